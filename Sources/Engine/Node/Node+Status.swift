package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineQueries
import GrepvineServices

/// Status reports about this node and its view of the cluster.
extension Node {
    package func members() -> [MemberStatus] { context.memberStatuses(replica) }

    func handleRepairRequest(_ request: RepairRequest) -> Response {
        guard context.topology != nil else { return .failure(notReadyFailure) }
        if let failure = antiEntropy.start(request, context) { return .failure(failure) }
        return .repair(repairReport(of: request.partition))
    }

    /// - Parameter partition: Nil to report on all partitions that this node shares with other
    ///   nodes.
    func repairReport(of partition: Partition?) -> RepairReport {
        var report = antiEntropy.report(of: partition, context, replica)
        report.hints = handoff.count
        return report
    }

    /// A health summary for operators: the most important problem, if any, the key count and the
    /// memory usage.
    package var health: NodeHealth {
        var health = NodeHealth(context, replica)
        health.recentReads = recentReads
        health.warning = context.peers.distance.warning
        let behind = replica.partitions.behindCount
        let condition =
            notReadyReason.map { "not ready: \($0)" } ?? problem
            ?? context.connectionProblem ?? clockSync.connectivityWarning(context)
            ?? (behind > 0
                ? "catching up: \(behind.counted("partition")) may be missing writes" : nil)
            ?? context.locationProblem
        health.problem =
            splitBrain.warning(context) ?? SettingsComparison(context)?.problem ?? condition
        return health
    }

    package var problem: String? { memoryMonitor.problem(context, replica) }

    package var recentReads: ReadCounts { readWindow.recent(of: context.metrics.reads) }

    /// Whether any read, write or atomic command is still waiting for its outcome.
    package var hasRequestsInFlight: Bool {
        reads.count > 0 || writes.hasWaitingClients || atomicCommands.count > 0
            || transactions.hasRequestsInFlight || !deletePacer.isEmpty
    }

    /// The reason why the node is not ready to serve requests; nil if it is ready.
    package var notReadyReason: String? {
        if rebalancer.hasLeft { return "this node has left the cluster" }
        guard let topology = context.topology else { return notReadyFailure.message }
        if isStopping || isShuttingDown { return "the node is stopping" }
        if let problem = context.splitBrainProblem { return problem }
        if !replica.partitions.lease.isHeld {
            return "waiting for a majority of the council, which may have removed this node"
        }
        if topology.plan != nil, topology.member(id)?.state == .joining,
            case let count = topology.incomingPartitions(of: id), count > 0
        {
            return "joining the cluster, with \(count.counted("partition")) left to receive"
        }
        if !context.time.isKnown, !context.isSoleOwner {
            return "synchronising its clock with the other members"
        }
        if replica.recoveringCount > 0 {
            let count = replica.recoveringCount
            return "recovering \(count.counted("partition from its", "partitions from their"))"
                + " other owners"
                + (recovery.lacksSpace(replica) ? ", but \(ReplicaRecovery.spaceAdvice)" : "")
        }
        return context.quorumLossReason ?? context.partitionLossReason
    }

    /// Replies to `request` with the member's report or with a failure. Throws if no query can be
    /// made, which says nothing about the member's health.
    package func ask(_ member: NodeID, for kind: StatusQueries.Report, _ request: RequestID)
        throws(GrepvineError)
    {
        guard member != id else { return context.reply(report(kind), to: request) }
        try statusQueries.ask(member, for: kind, request, context)
    }

    func report(_ report: StatusQueries.Report) -> Response {
        switch report {
        case .health:
            var report = health
            report.activity = context.activity
            report.memoryUses = MemoryUse.all(of: self)
            return .health(report)
        case .repair:
            return topology == nil ? .failure(notReadyFailure) : .repair(repairReport(of: nil))
        case .settings:
            let certificate = context.metrics.tls?.reports(at: context.now) ?? []
            return .settings(context.flags.reports(in: topology) + certificate)
        }
    }

    /// The timestamp below which this node has no write in flight. The purge horizon, up to which
    /// tombstone GC blocks writes, never passes it (rule T1).
    ///
    /// Every earlier write from this node has reached all of its replicas, or has been abandoned
    /// and left to anti-entropy. Hints do not hold the watermark back: replicas reject a hint below
    /// the purge horizon, and if one replica has already accepted it, anti-entropy copies it to the
    /// rest.
    var watermark: HybridTimestamp {
        let latest = max(context.clock.latest, HybridTimestamp(context.now.wall))
        // A ballot is older than the writes that began during its phase 1.
        let timestamps = [
            writes.lowestTimestamp, atomicCommands.proposer.lowestBallot,
            transactions.lowestBallot,
            replica.promises.lowestTransactionBallot,
        ]
        guard let lowest = timestamps.compactMap({ $0 }).min() else { return latest }
        return min(latest, HybridTimestamp(rawValue: max(1, lowest.rawValue) - 1))
    }
}
