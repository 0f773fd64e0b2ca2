import GrepvineDistCore
import GrepvineGossip

/// Serves the requests of `grepvine topology` and `grepvine check`.
extension Node {
    /// Reports the current topology or, without changing anything, the one that starts `change`.
    func topologyReport(after change: TopologyChange?) -> Response {
        answer { (view) throws(Failure) in
            if let change { return .topologyReport(try view.report(after: change)) }
            var report = view.report(autoJoin: context.configuration.rebalance.autoJoin)
            report.waiting += bystanders(view)
            return .topologyReport(report)
        }
    }

    /// The reasons why the current rebalance cannot proceed; empty if none is known.
    package var rebalanceObstacles: [String] {
        guard case .topologyReport(let report) = topologyReport(after: nil) else { return [] }
        return report.obstacles
    }

    func stopCheck(of names: [String]) -> Response {
        answer { (view) throws(Failure) in .stopCheck(reasons: try view.reasonsNotToStop(names)) }
    }

    private func answer(_ body: (ClusterView) throws(Failure) -> Response) -> Response {
        guard var view = rebalancer.view(context) else { return .failure(notReadyFailure) }
        guard !rebalancer.hasLeft else {
            return .failure(Failure(.notReady, "this node has left the cluster"))
        }
        // A peer's own report shows a restart sooner than gossip does.
        for peer in context.peers.all where view.reachable.contains(peer.id) {
            if !peer.isReportCurrent || peer.report?.isInSync != true {
                view.recovering.insert(peer.id)
            }
        }
        if !replica.isInSync { view.recovering.insert(context.id) }
        do throws(Failure) { return try body(view) } catch { return .failure(error) }
    }

    /// The live nodes that belong to no cluster, and have not asked to join this one.
    private func bystanders(_ view: ClusterView) -> [TopologyReport.WaitingNode] {
        let known = Set((view.topology.members + view.candidates).map(\.id))
        return context.gossip.members.filter {
            $0.liveness == .alive && !known.contains($0.id)
                && ($0.metadataVersion == 0 || $0.metadata.clusterID == NodeID.none)
        }.map {
            TopologyReport.WaitingNode(
                name: $0.name, address: $0.address, admission: .notRequested,
                reason: "it is starting or waits to replace a member; see its log")
        }
    }
}
