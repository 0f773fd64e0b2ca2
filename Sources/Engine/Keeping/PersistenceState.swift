import GrepvineDistCore
import GrepvineStorage

/// State of this node's write-ahead log and checkpoint (decision 0038).
///
/// `LocalReplica` owns this value and passes in the records, horizons and promises to log or load.
struct PersistenceState {
    /// Whether every write and promise that the previous boot acknowledged was found on disk.
    private(set) var isWhole = false
    /// If `isIntact`, an upper bound on the timestamps that previous boots stored.
    private(set) var restored = HybridClock(rawValue: 0)
    /// Overwritten versions are not recorded yet, because the node does not know the time.
    var lacksHistory = false
    /// The number of metadata records and partition resets so far.
    private var noted: UInt64 = 0
    private var hasNotedEvictions = false
    /// Partitions that were reset since the last checkpoint, with `metadataSequence` at the time.
    /// Their horizons are not logged until the next checkpoint, because a restart would load the
    /// dropped records.
    private var resets: [Partition: UInt64] = [:]
    /// The latest timestamp that was logged.
    private var loggedClock = HybridClock(rawValue: 0)
    /// Flushes whose replies wait for a checkpoint.
    private var flushes: [(number: UInt64, peer: NodeID, noted: UInt64)] = []
    /// `metadataSequence` at the last checkpoint, and whether the replica was complete then.
    private var taken: UInt64 = 0
    private var wasComplete = false
}

// Loading.
extension PersistenceState {
    /// Loads the segments and checkpoint of a previous boot. Must run before the node contacts any
    /// peer.
    mutating func restore(
        _ kept: KeptRecords, _ store: inout RecordStore, _ fenceTable: inout FenceTable,
        _ promises: inout Promises, _ context: inout NodeContext
    ) {
        var found = KeptOutcome()
        // Records written during loading go to new files.
        store.succeed(freed: [], next: (kept.segments.map(\.serial).max() ?? 0) + 1)
        let segments = kept.segments.map { segment in
            (segment, dead: DeadRecords(words: kept.marks?.dead[segment.serial] ?? []))
        }
        store.reserve(segments.reduce(0) { $0 + $1.0.count - min($1.dead.count, $1.0.count) })
        for (segment, dead) in segments {
            let outcome = store.adopt(segment, dead: dead)
            for range in outcome.damaged {
                noteDamage(segment.serial, range, isExpected: !kept.isWhole, &context)
            }
            found.formUnion(outcome)
        }
        let marks = kept.marks
        isWhole = kept.isWhole && found.damaged.isEmpty
        noted = max(marks?.noted ?? 0, found.notes.map(\.number).max() ?? 0)
        // After a crash that lost writes, metadata newer than the checkpoint may depend on records
        // that never reached the disk.
        let later = kept.isWhole ? found.notes.filter { $0.number > marks?.noted ?? 0 } : []
        let notes = (marks?.notes ?? []) + later.sorted { $0.number < $1.number }.map(\.bytes)
        for note in notes.compactMap(Note.init(decoding:)) {
            restore(note, found.latest, &store, &fenceTable, &promises, &context)
        }
        for entry in fenceTable.entries {
            _ = store.purge(entry.partition, behind: entry.mark.stable)
        }
        // The memory limit may be lower than in the previous boot. The time is not known yet, so
        // nothing is treated as expired.
        _ = store.evict(budget: .max, now: WallTime(milliseconds: .min))
        // The stored timestamps were valid when accepted, however far ahead of the clock they are
        // now.
        context.clock.follow(found.latest)
        restored = context.clock.latest
        guard !kept.segments.isEmpty else { return }
        context.log(
            .info, "records-read",
            [
                "documents": .count(store.liveKeys), "files": .count(kept.segments.count),
                "torn": .count(found.torn), "intact": .text(isWhole ? "yes" : "no"),
            ])
    }

    /// Logs a corrupt byte range of a segment file.
    ///
    /// - Parameter isExpected: the log was already known to be incomplete, as after a machine
    ///   crash.
    private func noteDamage(
        _ serial: UInt64, _ range: Range<Int>, isExpected: Bool, _ context: inout NodeContext
    ) {
        let hint =
            isExpected
            ? "the machine stopped before these records reached the disk; they will be"
                + " recovered from other replicas"
            : "the records will be recovered from other replicas; check this disk"
        context.log(
            isExpected ? .warning : .error, "records-corrupt",
            [
                "file": .text(KeptFile.name(serial)),
                "offset": .count(KeptFile.headSize + range.lowerBound),
                "bytes": .count(range.count), "hint": .text(hint),
            ])
    }

    private mutating func restore(
        _ note: Note, _ latest: HybridClock, _ store: inout RecordStore,
        _ fenceTable: inout FenceTable, _ promises: inout Promises, _ context: inout NodeContext
    ) {
        switch note {
        case .fence(let entry): fenceTable.restore(entry)
        case .promise(let ballot, let key, let program):
            let hash = key.bytes.withUnsafeBytes {
                store.hash(of: $0, partition: Partition(of: key))
            }
            let stored = key.bytes.withUnsafeBytes { store.find($0, hash)?.version }
            guard isWhole, stored ?? .zero < ballot else { return }
            promises.restore(ballot, key, hash, for: program, now: context.now.instant)
        case .clock(let latest): context.clock.follow(latest)
        case .evictions:
            hasNotedEvictions = true
            store.noteEvictions(upTo: latest)
        }
    }

}

// The log.
extension PersistenceState {
    /// Appends a metadata record to the log, if the store is persistent. Returns false if the log
    /// is full.
    mutating func append(_ note: Note, to store: inout RecordStore) -> Bool {
        guard store.keeper != nil else { return true }
        noted += 1
        return store.keep(note: note.encoded, number: noted)
    }

    func hasUnloggedEvictions(_ store: borrowing RecordStore) -> Bool {
        store.hasEvicted && !hasNotedEvictions
    }

    /// Logs the first eviction, and the horizons that have changed.
    mutating func appendChanges(of fenceTable: inout FenceTable, to store: inout RecordStore) {
        if hasUnloggedEvictions(store) { hasNotedEvictions = append(.evictions, to: &store) }
        guard !fenceTable.changed.isEmpty else { return }
        let changed = fenceTable.changed.filter { resets[$0] == nil }
        for partition in changed.sorted(by: { $0.number < $1.number }) {
            // If the log is full, the next call retries. A lost horizon costs a partition copy.
            guard append(.fence(fenceTable.entry(of: partition)), to: &store) else { return }
            fenceTable.wasKept(partition)
        }
    }

    /// Logs the latest timestamp if it is further ahead than a restarted node would assume.
    mutating func appendClock(to store: inout RecordStore, _ context: borrowing NodeContext) {
        let latest = context.clock.latest
        guard store.keeper != nil, latest.wall > loggedClock.wall,
            latest.wall - context.now.wall > VersionClock.tolerance,
            append(.clock(latest), to: &store)
        else { return }
        loggedClock = latest
    }
}

// Checkpoints.
extension PersistenceState {
    mutating func recordReset(of partition: Partition) {
        noted += 1
        resets[partition] = noted
    }

    mutating func awaitCheckpoint(flush number: UInt64, for peer: NodeID) {
        flushes.append((number, peer, noted))
    }

    /// Whether the checkpoint on disk is out of date.
    func wantsCheckpoint(isComplete: Bool) -> Bool { !resets.isEmpty || wasComplete != isComplete }

    /// Whether a reply waits for a checkpoint, or the one on disk wrongly claims completeness.
    func needsCheckpoint(isComplete: Bool) -> Bool {
        (wasComplete && !isComplete) || flushes.contains { $0.noted > taken }
    }

    mutating func takeCheckpoint(
        of store: borrowing RecordStore, _ fenceTable: FenceTable, _ promises: Promises,
        isComplete: Bool, _ context: borrowing NodeContext
    ) -> KeptMarks {
        var notes = fenceTable.entries.map { Note.fence($0) }
        notes += promises.all.map { .promise($0.ballot, $0.key, program: $0.program) }
        if hasNotedEvictions { notes.append(.evictions) }
        notes.append(.clock(context.clock.latest))
        loggedClock = context.clock.latest
        (taken, wasComplete) = (noted, isComplete)
        return KeptMarks(
            owner: context.id, isComplete: isComplete, notes: notes.map(\.encoded), noted: noted,
            dead: store.deadRecords.mapValues(\.words), next: store.nextSerial)
    }

    /// Completes the resets and flushes covered by the checkpoint taken at `metadataSequence`.
    mutating func checkpointWasWritten(_ noted: UInt64, _ context: inout NodeContext) {
        resets = resets.filter { $0.value > noted }
        for flush in flushes where flush.noted <= noted {
            context.events.append(.flushed(flush.number, for: flush.peer))
        }
        flushes.removeAll { $0.noted <= noted }
    }
}
