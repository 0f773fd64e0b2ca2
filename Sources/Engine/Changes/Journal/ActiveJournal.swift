import GrepvineDistCore
import GrepvineStorage

/// One activation of a node's journal: its entries, its ID and the partitions that it covers.
struct ActiveJournal {
    let id: UInt64
    let entries: ChangeJournal
    /// The coverage at the last `updateCoverage`, and the number of times that it has changed.
    private(set) var coverage = JournalCoverage()
    private(set) var coverageVersion: UInt64 = 0
    /// Whether no partition was recovering or catching up at the last `updateSyncState`.
    private(set) var isInSync = false
    /// The interval of each partition, whatever the partition's state.
    private var intervals: [JournalCoverage.Interval]

    init(_ context: inout NodeContext) {
        id = FastHash.fold(NodeContext.origin(context.id, context.bootEpoch), context.nextID()) | 1
        entries = ChangeJournal(memoryLimit: context.limits.maxJournalMemory, now: context.now.wall)
        intervals = Array(repeating: Self.newInterval(context), count: Partition.count)
    }

    private static func newInterval(_ context: borrowing NodeContext) -> JournalCoverage.Interval {
        JournalCoverage.Interval(floor: context.now.wall + VersionClock.tolerance)
    }

    /// Records that a partition may have had changes that were not journaled.
    mutating func raiseFloor(of partition: Partition, _ context: borrowing NodeContext) {
        let index = Int(partition.number)
        let floor = max(intervals[index].floor, Self.newInterval(context).floor)
        intervals[index] = JournalCoverage.Interval(floor: floor)
    }

    /// Applies the context's new topology, before the replica does.
    mutating func adoptTopology(
        after old: Topology?, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let old else { return }
        for partition in Partition.all {
            let wasOwner = old.isOwner(context.id, of: partition)
            guard wasOwner != context.isOwner(of: partition) else { continue }
            if wasOwner {
                // The destination of a move that was abandoned has never had all records.
                guard old.establishedOwners(of: partition).contains(context.id),
                    replica.partitions.countsForQuorum(partition)
                else { continue }
                intervals[Int(partition.number)].end = context.now.wall
            } else if !replica.moves.copied.contains(partition) {
                // After a copy, the floor can stay, because the catch-up is journaled.
                raiseFloor(of: partition, context)
            }
        }
    }

    func interval(
        of partition: Partition, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> JournalCoverage.Interval? {
        let interval = intervals[Int(partition.number)]
        return interval.end != nil || replica.state(of: partition, context).countsForQuorum
            ? interval : nil
    }

    /// Updates `isInSync`. Must precede any batch, because it is stale after a pause of the
    /// process.
    mutating func updateSyncState(_ replica: borrowing LocalReplica) {
        isInSync = replica.partitions.behindCount == 0 && replica.recoveringCount == 0
    }

    mutating func updateCoverage(
        _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) {
        updateSyncState(replica)
        var current = JournalCoverage()
        for partition in Partition.all {
            current[partition] = interval(of: partition, context, replica)
        }
        if current != coverage { (coverage, coverageVersion) = (current, coverageVersion + 1) }
    }

    /// Returns the offset of a position, or nil if the journal does not have it.
    func offset(of position: JournalPosition) -> UInt64? {
        position.journal == id && (entries.oldest...entries.head).contains(position.offset)
            ? position.offset : nil
    }
}

extension ChangeJournal {
    /// A time before which every stored change precedes an offset in `oldest...head`.
    func time(at offset: UInt64) -> WallTime { offset == head ? now : self[offset].time }

    /// Whether an entry is still the state of its key, given the key's stored record. Without a
    /// record, only the journal shows whether the key was deleted and purged or merely dropped.
    func isCurrent(_ entry: Entry, stored: RecordView?) -> Bool {
        if let stored { return stored.version <= entry.version }
        guard entry.version > flushedUpTo else { return false }
        return latestEntries(of: entry.key, entry.hash).write.map { $0.version <= entry.version }
            ?? true
    }
}

extension ChangedState {
    /// Creates the state of an entry that is not a flush.
    init(_ entry: ChangeJournal.Entry) {
        self.init(
            version: entry.version,
            kind: entry.kind == .set ? .set : entry.kind == .delete ? .delete : .expire,
            contentType: entry.contentType.unchunked, expiry: entry.expiry)
    }

    init(stored record: RecordView) {
        let kind: GrepvineChange.Kind =
            !record.isTombstone ? .set : record.expiry == nil ? .delete : .expire
        self.init(
            version: record.version, kind: kind,
            contentType: kind == .delete ? .bytes : record.contentType.unchunked,
            expiry: record.expiry)
    }
}
