package import GrepvineDistCore
import GrepvineGossip
package import GrepvineReplication

/// Serves the requests of `grepvine topology` and `grepvine check`. Without a topology, there is no
/// response.
extension Rebalancer {
    /// Reports the current topology or, without changing anything, the one that starts `change`.
    package func report(
        after change: TopologyChange?, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Response? {
        do throws(Failure) {
            guard let view = try currentView(context, replica) else { return nil }
            if let change { return .topologyReport(try view.report(after: change)) }
            var report = view.report(autoJoin: context.configuration.rebalance.autoJoin)
            report.waiting += bystanders(view, context)
            return .topologyReport(report)
        } catch {
            return .failure(error)
        }
    }

    package func stopCheck(
        of names: [String], _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> Response? {
        do throws(Failure) {
            guard let view = try currentView(context, replica) else { return nil }
            return .stopCheck(reasons: try view.reasonsNotToStop(names))
        } catch {
            return .failure(error)
        }
    }

    private func currentView(_ context: borrowing NodeContext, _ replica: borrowing LocalReplica)
        throws(Failure) -> ClusterView?
    {
        guard var view = view(context) else { return nil }
        guard !hasLeft else { throw Failure(.notReady, "this node has left the cluster") }
        // A peer's own report shows a restart sooner than gossip does.
        for peer in context.peers.all where view.reachable.contains(peer.id) {
            if !peer.isReportCurrent || peer.report?.isInSync != true {
                view.recovering.insert(peer.id)
            }
        }
        if !replica.isInSync { view.recovering.insert(context.id) }
        return view
    }

    /// The live nodes that belong to no cluster, and have not asked to join this one.
    private func bystanders(_ view: ClusterView, _ context: borrowing NodeContext)
        -> [TopologyReport.WaitingNode]
    {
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
