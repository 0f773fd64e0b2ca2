import GrepvineDistCore
import GrepvineNodeCore
package import GrepvineStorage

/// One activation of a node's journal: its entries, its ID and the partitions that it covers.
package struct ActiveJournal {
    /// The state of one partition since the activation or its last bulk copy.
    private struct Recording {
        /// An upper bound on the versions that the node had stored before.
        let priorClock: HybridTimestamp
        /// Nil until `coverage` has the interval.
        var floor: Instant?
        var takeover: JournalCoverage.Interval.Takeover?
        var end: JournalCoverage.Interval.End?
    }

    let id: UInt64
    package let entries: ChangeJournal
    /// The coverage at the last `updateCoverage`.
    private(set) var coverage = JournalCoverage()
    private var recordings: [Recording]

    init(_ context: NodeContext) {
        id = FastHash.fold(NodeContext.origin(context.id, context.bootEpoch), context.nextID()) | 1
        entries = ChangeJournal(memoryLimit: context.limits.maxJournalMemory, now: context.now.wall)
        recordings = Array(
            repeating: Recording(priorClock: context.clock.latest), count: Partition.count)
    }

    /// Records that a partition may have had changes that were not journaled.
    mutating func raiseFloor(of partition: Partition, _ context: NodeContext) {
        recordings[Int(partition.number)] = Recording(priorClock: context.clock.latest)
    }

    /// Applies the context's new topology, before the replica does.
    mutating func adoptTopology(
        after old: Topology?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let old, let new = context.topology else { return }
        for partition in Partition.all {
            let index = Int(partition.number)
            let wasOwner = old.isOwner(context.id, of: partition)
            guard wasOwner != context.isOwner(of: partition) else { continue }
            if wasOwner {
                // The destination of a move that was abandoned has never had all records.
                guard old.establishedOwners(of: partition).contains(context.id),
                    replica.partitions.countsForQuorum(partition)
                else { continue }
                recordings[index].end = .init(epoch: old.epoch, offset: entries.head)
            } else if replica.moves.copied.contains(partition), recordings[index].end == nil {
                // After a copy, the floor can stay, because the catch-up is journaled.
                let intersection = old.quorumIntersection(of: partition)
                recordings[index].takeover = .init(epoch: new.epoch, intersection: intersection)
            } else {
                raiseFloor(of: partition, context)
            }
        }
    }

    /// Returns the floor of a partition's coverage, and an upper bound on the versions before it.
    func floor(of partition: Partition) -> (time: Instant, priorClock: HybridTimestamp)? {
        let recording = recordings[Int(partition.number)]
        return recording.floor.map { ($0, recording.priorClock) }
    }

    mutating func updateCoverage(_ context: NodeContext, _ replica: LocalReplica) {
        let version = max(context.now.instant, coverage.version + .nanoseconds(1))
        let current = replica.quorumPartitions(context)
        for partition in Partition.all {
            let index = Int(partition.number)
            var recording = recordings[index]
            var interval = JournalCoverage.Interval?.none
            if recording.end != nil || current.contains(partition) {
                interval = .init(
                    floor: recording.floor ?? version, takeover: recording.takeover,
                    end: recording.end,
                    omitsPlaceholders: entries.omittedPlaceholders.contains(partition))
            } else {
                recording.takeover = nil
            }
            recording.floor = interval?.floor
            recordings[index] = recording
            guard interval != coverage.intervals[index] else { continue }
            coverage.intervals[index] = interval
            coverage.version = version
        }
    }

    /// Returns the offset of a position, or nil if the journal does not have it.
    func offset(of position: JournalPosition) -> UInt64? {
        position.journal == id && (entries.oldest...entries.head).contains(position.offset)
            ? position.offset : nil
    }
}

extension ChangeJournal {
    /// Whether an entry is still the state of its key, given the key's stored record. Without a
    /// record, only the journal shows whether the key was deleted and purged or merely dropped.
    /// A placeholder counts as no record, so that it hides no change (rule F6).
    func isCurrent(_ entry: Entry, stored: RecordView?) -> Bool {
        if let stored, !stored.isPlaceholder { return stored.version <= entry.version }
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
