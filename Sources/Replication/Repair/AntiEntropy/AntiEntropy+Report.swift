package import GrepvineDistCore
import GrepvineStorage

/// Manual repair requests and the status report of `grepvine repair`.
extension AntiEntropy {
    /// Handles an operator's repair request, and starts comparisons if it asks for them. Returns a
    /// failure if this node does not own the requested partition.
    package mutating func start(_ request: RepairRequest, _ context: inout NodeContext) -> Failure?
    {
        if let partition = request.partition, !context.isOwner(of: partition) {
            let text = "this node is not an owner of partition \(partition.number)"
            return Failure(.notOwner, text)
        }
        guard request.startsRepair else { return nil }
        if let partition = request.partition {
            markDirty(partition, &context)
        } else {
            compareNow(&context)
        }
        return nil
    }

    package func report(
        of partition: Partition?, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> RepairReport {
        var report = RepairReport()
        var ages: [Duration?] = []
        var verifiedAges: [Duration?] = []
        for shared in sharedPartitions(context) where partition.map({ $0 == shared }) ?? true {
            count(shared, into: &report, context, replica)
            verifiedAges.append(age(of: shared, context) { $0.verifiedAt })
            if !hasUnreachableOwner(shared, context) {
                ages.append(age(of: shared, context) { $0.inSyncAt })
            }
        }
        report.maxTimeSinceInSync = Self.oldest(ages)
        report.maxTimeSinceReplicated = Self.oldest(verifiedAges)
        report.running = inProgressCount
        report.rounds = context.metrics.antiEntropy.rounds
        report.exchanges = context.metrics.antiEntropy.exchanges
        report.differences = context.metrics.antiEntropy.differences
        report.applied = context.metrics.antiEntropy.applied
        report.sentBytes = context.metrics.antiEntropy.sentBytes
        report.receivedBytes = context.metrics.antiEntropy.receivedBytes
        return report
    }

    private func count(
        _ partition: Partition, into report: inout RepairReport, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        report.partitions += 1
        if hasUnreachableOwner(partition, context) { report.unreachable += 1 }
        if replica.state(of: partition, context).isRecovering { report.recovering += 1 }
        if peerStates.values.contains(where: { $0.dirty.contains(partition) }) {
            report.dirty += 1
        }
        if peerStates.values.contains(where: { $0.differing.contains(partition) }) {
            report.differing += 1
        }
    }

    /// For each replicated partition, the time since it last matched all other owners; nil if it
    /// never has.
    package func inSyncAges(_ context: borrowing NodeContext) -> [Duration?] {
        sharedPartitions(context).map { age(of: $0, context) { $0.inSyncAt } }
    }

    /// Counts the partitions in which this node may hold a value that another owner had replaced
    /// before `time`: those that await a reachable owner, and those that await an unreachable one.
    func reconciliation(
        since time: Instant, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> (pending: Int, unreachable: Int) {
        var counts = (pending: 0, unreachable: 0)
        for partition in Partition.all where replica.store.keys(in: partition) > 0 {
            let owners = context.topology?.establishedOwners(of: partition) ?? []
            let awaited = owners.filter {
                $0 != context.id
                    && peerStates[$0]?.reconciledAt[Int(partition.number)] ?? .start <= time
            }
            if awaited.contains(where: { context.isReachable($0) }) {
                counts.pending += 1
            } else if !awaited.isEmpty {
                counts.unreachable += 1
            }
        }
        return counts
    }

    private func sharedPartitions(_ context: borrowing NodeContext) -> [Partition] {
        guard let topology = context.topology, topology.maxOwnersPerPartition > 1 else { return [] }
        // Anti-entropy leaves out the destination of a move, which catches up by itself (rule M3).
        return topology.partitions(ownedBy: context.id).filter {
            topology.move(of: $0)?.destination != context.id
        }
    }

    private func hasUnreachableOwner(_ partition: Partition, _ context: borrowing NodeContext)
        -> Bool
    {
        context.topology?.establishedOwners(of: partition).contains { !context.isReachable($0) }
            ?? false
    }

    private static func oldest(_ ages: [Duration?]) -> Duration? {
        ages.contains(nil) ? nil : ages.compactMap(\.self).max() ?? .zero
    }

    private func age(
        of partition: Partition, _ context: borrowing NodeContext,
        _ times: (AntiEntropyPeerState) -> [Instant?]
    ) -> Duration? {
        var oldest = context.now.instant
        for owner in context.topology?.establishedOwners(of: partition) ?? []
        where owner != context.id {
            guard let time = peerStates[owner].flatMap({ times($0)[Int(partition.number)] })
            else { return nil }
            oldest = min(oldest, time)
        }
        return .milliseconds((context.now.instant - oldest).wholeMilliseconds)
    }
}
