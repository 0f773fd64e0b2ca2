package import GrepvineDistCore

/// The local replica's part in the moves of partitions (docs/design/topology.md).
///
/// A partition that moves here is first copied while this node is only a learner. In the joint
/// phase this node catches up with the old owners, and reports that once its copy is on disk.
package struct LocalMoves {
    /// Whether partitions are moving while this node or one of its sources serves clients.
    var isUnderLoad = false
    /// The partitions whose next move has this node as its destination.
    private(set) var learning = PartitionSet()
    /// The partitions in `learning` that were copied in full from one owner.
    package private(set) var copied = PartitionSet()
    /// The joint partitions for which this node must catch up, and the sources that are done.
    private(set) var catchingUp = PartitionSet()
    private(set) var finishedSources: [Partition: [NodeID]] = [:]
    /// The joint partitions that have caught up: not yet on disk, awaiting a checkpoint, and done.
    private var unsynced = PartitionSet()
    private var syncing: (sequence: UInt64, partitions: PartitionSet)?
    private(set) var caughtUp = PartitionSet()
    /// The joint partitions for which this node is a receiver.
    private var receiving = PartitionSet()
    /// For each joint partition, an upper bound on the ballots promised before the joint phase.
    private var drainLimits: [Partition: HybridTimestamp] = [:]
    private var historyStarts: [Partition: HybridTimestamp] = [:]
    /// The node's clock at the end of each joint partition's catch-up. It starts the history only
    /// when the joint phase ends, because the former owner answers for itself until then (rule M8).
    private var catchUpEnds: [Partition: HybridTimestamp] = [:]
    /// The node's clock at the end of its latest catch-up.
    private(set) var caughtUpAt = HybridTimestamp(rawValue: 0)
    /// When a learner last asked this node for a page of each partition.
    private var lastPages: [Partition: Instant] = [:]
    /// The partitions whose records this node no longer needs.
    private var obsolete: [Partition] = []

    func isLearner(of partition: Partition) -> Bool { learning.contains(partition) }

    func drainLimit(of partition: Partition) -> HybridTimestamp? { drainLimits[partition] }

    /// The timestamp up to which a former owner may have accepted writes in this replica's place.
    func historyStart(of partition: Partition) -> HybridTimestamp? {
        historyStarts.isEmpty ? nil : historyStarts[partition]
    }

    /// Whether a purge of tombstones would make a learner start its copy again (rule T5).
    package func delaysPurge(of partition: Partition, _ context: NodeContext) -> Bool {
        guard !lastPages.isEmpty, let lastPage = lastPages[partition],
            let learner = context.topology?.nextMove(of: partition)?.destination
        else { return false }
        // A complete copy may wait for the joint phases of other partitions to end.
        let delay = context.timeouts.retry * (context.isReachable(learner) ? 60 : 10)
        return context.linkTime(of: learner) < lastPage + delay
    }

    mutating func delayPurge(of partition: Partition, _ context: NodeContext) {
        lastPages[partition] = context.now.instant
    }

    package var dropCount: Int { obsolete.count }

    /// Whether a completed catch-up is not on disk yet.
    var awaitsCheckpoint: Bool { !unsynced.isEmpty || syncing != nil }

    /// Applies the context's new topology.
    ///
    /// - Parameter old: The previous topology; nil for the first one of this boot.
    mutating func adopt(_ new: Topology, after old: Topology?, _ context: NodeContext) {
        learning = PartitionSet(
            Partition.all.filter { new.nextMove(of: $0)?.destination == context.id })
        copied = PartitionSet(copied.elements.filter(learning.contains))
        for partition in Partition.all where new.changedAt(partition) >= (old?.epoch ?? 0) + 1 {
            let isNextEpoch = new.epoch == (old?.epoch ?? 0) + 1
            let keepsSource =
                isNextEpoch
                && old?.move(of: partition)?.source.map { new.isOwner($0, of: partition) } == true
            if let end = catchUpEnds.removeValue(forKey: partition), !keepsSource {
                historyStarts[partition] = max(end, historyStarts[partition] ?? end)
            }
            // The catch-up has set the start of the history, and a joint quorum needs no more.
            let isHandedOver =
                caughtUp.contains(partition) && isNextEpoch
                && old?.owners(of: partition).allSatisfy { new.member($0) != nil } == true
            forgetCatchUp(of: partition)
            receiving.remove(partition)
            lastPages[partition] = nil
            drainLimits[partition] = new.isJoint(partition) ? context.clock.latest : nil
            if new.receivers(of: partition).contains(context.id) {
                receiving.insert(partition)
                catchingUp.insert(partition)
            }
            // Without a successor, the remaining owners stand for the one that is gone (rule M6).
            guard !isHandedOver, let before = old?.establishedOwners(of: partition) else {
                continue
            }
            let after = new.establishedOwners(of: partition)
            if before.count(where: { !after.contains($0) })
                > after.count(where: { !before.contains($0) })
            {
                historyStarts[partition] = context.clockForClients
            }
        }
        guard !context.configuration.plantedBugs.contains(.keptPartitions) else { return }
        obsolete = Partition.all.filter { !context.isOwner(of: $0) && !learning.contains($0) }
    }

    /// Discards the progress of a partition whose local records were lost.
    mutating func restart(_ partition: Partition) {
        copied.remove(partition)
        forgetCatchUp(of: partition)
        if receiving.contains(partition) { catchingUp.insert(partition) }
    }

    private mutating func forgetCatchUp(of partition: Partition) {
        catchingUp.remove(partition)
        finishedSources[partition] = nil
        unsynced.remove(partition)
        syncing?.partitions.remove(partition)
        caughtUp.remove(partition)
    }

    mutating func recordCopy(of partition: Partition) {
        if learning.contains(partition) { copied.insert(partition) }
    }

    mutating func recordCatchUp(of partition: Partition, with source: NodeID) {
        if catchingUp.contains(partition) { finishedSources[partition, default: []].append(source) }
    }

    /// Records that enough sources are done.
    mutating func finishCatchUp(of partition: Partition, _ context: NodeContext) {
        // The node's latest timestamp is above those of all sources.
        let clock = context.clock.latest
        forgetCatchUp(of: partition)
        unsynced.insert(partition)
        caughtUpAt = clock
        catchUpEnds[partition] = clock
        if context.configuration.plantedBugs.contains(.earlyHistoryStart) {
            historyStarts[partition] = clock
        }
    }

    /// Whether `beginSync` has partitions to cover.
    var needsSync: Bool { syncing == nil && !unsynced.isEmpty }

    /// Waits for the checkpoint with this sequence number on behalf of the finished catch-ups.
    mutating func beginSync(sequence: UInt64) {
        syncing = (sequence, unsynced)
        unsynced = PartitionSet()
    }

    /// Marks the catch-ups that are on disk as done. Returns whether there were any.
    mutating func endSync(durableSequence: UInt64) -> Bool {
        guard let (sequence, partitions) = syncing, sequence <= durableSequence else {
            return false
        }
        caughtUp.formUnion(partitions)
        syncing = nil
        return true
    }

    mutating func takeObsoletePartition() -> Partition? { obsolete.popLast() }
}
