import GrepvineDistCore
import GrepvineStorage

/// What a node knows about the copy of its memory that survives it.
struct KeepingState {
    /// All that an earlier life acknowledged, and all that it had promised, was there at the start.
    var isWhole = false
    /// Records from before are there, and this node does not know yet whether its clock is right.
    /// Until then it does not know which of them have expired.
    var waitsForTime = false
    /// Versions that were written over are not remembered before the time is known.
    var remembersNothing = false
    /// Above every stamp that an earlier life has taken, when it is whole.
    var restored = HybridClock(rawValue: 0)
    /// Notes so far, and times that something was forgotten.
    var noted: UInt64 = 0
    var hasNotedEvictions = false
    /// Partitions that forgot what is old, as far as the marks on the disk do not know it: with the
    /// number of `noted` at that time. Until then notes about them must wait, because the records
    /// would still be there.
    var forgot: [Partition: UInt64] = [:]
    /// The latest stamp that was noted.
    var clock = HybridClock(rawValue: 0)
    /// Whoever waits until a flush is on the disk.
    var flushes: [(number: UInt64, peer: NodeID, noted: UInt64)] = []
    /// `noted` when marks were taken last, and whether they said that the node had everything.
    var taken: UInt64 = 0
    var wasComplete = false
}

/// A node whose records survive it (docs/decisions/0038).
extension Ground {
    /// What expired before that has expired for sure: nothing, as long as this node does not know
    /// the time.
    func certainlyPast() -> WallTime {
        time.isKnown || isSoleOwner ? now.certainlyPast : WallTime(milliseconds: 0)
    }

    /// Takes over what an earlier life has left, before the node hears of anybody.
    mutating func adopt(_ kept: KeptRecords) {
        var found = KeptOutcome()
        // What it writes meanwhile gets files of its own.
        store.succeed(freed: [], next: (kept.segments.map(\.serial).max() ?? 0) + 1)
        let segments = kept.segments.map { segment in
            (segment, dead: DeadRecords(words: kept.marks?.dead[segment.serial] ?? []))
        }
        store.reserve(segments.reduce(0) { $0 + $1.0.count - min($1.dead.count, $1.0.count) })
        for (segment, dead) in segments {
            let outcome = store.adopt(segment, dead: dead)
            for range in outcome.damaged {
                noteDamage(segment.serial, range, isExpected: !kept.isWhole)
            }
            found.formUnion(outcome)
        }
        let marks = kept.marks
        keeping.isWhole = kept.isWhole && found.damaged.isEmpty
        keeping.noted = max(marks?.noted ?? 0, found.notes.map(\.number).max() ?? 0)
        // What was noted after the marks may rest on records that were not on the disk yet.
        let later = kept.isWhole ? found.notes.filter { $0.number > marks?.noted ?? 0 } : []
        let notes = (marks?.notes ?? []) + later.sorted { $0.number < $1.number }.map(\.bytes)
        for note in notes.compactMap(Note.init(decoding:)) { restore(note, found.latest) }
        for entry in fenceTable.entries {
            _ = store.purge(entry.partition, behind: entry.mark.stable)
        }
        // It may have had more room in its earlier life. What has expired it cannot know yet.
        _ = store.evict(budget: .max, now: WallTime(milliseconds: .min))
        // They were right when they came, however far ahead of the time they are now.
        clock.follow(found.latest)
        keeping.restored = clock.latest
        guard !kept.segments.isEmpty else { return }
        keeping.waitsForTime = true
        log(
            .info, "records-read",
            [
                "documents": .count(store.liveKeys), "files": .count(kept.segments.count),
                "torn": .count(found.torn), "whole": .text(keeping.isWhole ? "yes" : "no"),
            ])
    }

    /// - Parameter isExpected: the machine has ended before all was on the disk.
    private mutating func noteDamage(_ serial: UInt64, _ range: Range<Int>, isExpected: Bool) {
        let hint =
            isExpected
            ? "the machine ended before the disk had them; the other owners give them back"
            : "the other owners give them back; look at this disk"
        log(
            isExpected ? .warning : .error, "records-damaged",
            [
                "file": .text(KeptFile.name(serial)),
                "offset": .count(KeptFile.headSize + range.lowerBound),
                "bytes": .count(range.count), "hint": .text(hint),
            ])
    }

    private mutating func restore(_ note: Note, _ latest: HybridClock) {
        switch note {
        case .fence(let entry): fenceTable.restore(entry)
        case .promise(let ballot, let key, let program):
            let hash = key.bytes.withUnsafeBytes {
                store.hash(of: $0, partition: Partition(of: key))
            }
            let stored = key.bytes.withUnsafeBytes { store.find($0, hash)?.version }
            guard keeping.isWhole, stored ?? .zero < ballot else { return }
            promises.restore(ballot, key, hash, for: program, now: now.instant)
        case .clock(let latest): clock.follow(latest)
        case .evictions:
            keeping.hasNotedEvictions = true
            store.noteEvictions(upTo: latest)
        }
    }

    package var hasUnkept: Bool {
        store.hasUnkept || !fenceTable.changed.isEmpty
            || (store.hasEvicted && !keeping.hasNotedEvictions)
    }

    /// Hands over what was appended to the store since the last call.
    package mutating func keepAll(
        _ body: (_ serial: UInt64, _ offset: Int, _ bytes: UnsafeRawBufferPointer) -> Void
    ) {
        noteChanges()
        store.keepAll(body)
    }

    private mutating func noteChanges() {
        if store.hasEvicted, !keeping.hasNotedEvictions {
            keeping.hasNotedEvictions = keep(.evictions)
        }
        guard !fenceTable.changed.isEmpty else { return }
        let changed = fenceTable.changed.filter { keeping.forgot[$0] == nil }
        for partition in changed.sorted(by: { $0.number < $1.number }) {
            // Without room it is tried again. What is not noted costs a copy of the partition.
            guard keep(.fence(fenceTable.entry(of: partition))) else { return }
            fenceTable.wasKept(partition)
        }
    }

    /// Writes a note to the log, if there is one. False without room.
    mutating func keep(_ note: Note) -> Bool {
        guard store.keeper != nil else { return true }
        keeping.noted += 1
        return store.keep(note: note.encoded, number: keeping.noted)
    }

    mutating func noteForgetting(_ partition: Partition) {
        guard store.keeper != nil else { return }
        keeping.noted += 1
        keeping.forgot[partition] = keeping.noted
    }

    /// Starts remembering overwritten versions from now on. An earlier life may have held any
    /// version up to its latest stamp. If that stamp is lost, it may have been as late as now, so
    /// this node must know what time it is.
    mutating func rememberFromNow() {
        if keeping.isWhole { return remember(after: keeping.restored) }
        keeping.remembersNothing = !time.isKnown
        guard time.isKnown else { return remember(after: HybridClock(rawValue: .max)) }
        // `now` may still be what the own clock says, which was found to be wrong a moment ago.
        var time = time
        let present = max(time.moment(now).wall, clock.latest.wall)
        remember(after: HybridClock(present + VersionClock.tolerance))
    }

    /// What other owners and coordinators will ask for is kept from now on: which versions made
    /// room for others, and what operations have answered. Up to `start` some may have come before.
    mutating func remember(after start: HybridClock) {
        store.rememberPast(after: start)
        keptAnswers.begin(after: start)
    }

    /// True when this node has waited, and knows the time now.
    mutating func endWaitForTime() -> Bool {
        if keeping.remembersNothing, time.isKnown { rememberFromNow() }
        guard keeping.waitsForTime, time.isKnown else { return false }
        keeping.waitsForTime = false
        return true
    }

    /// The latest stamp is further ahead of the time than that of a restarted node would be.
    mutating func noteClock() {
        guard store.keeper != nil, clock.latest.wall > keeping.clock.wall,
            clock.latest.wall - now.wall > VersionClock.tolerance, keep(.clock(clock.latest))
        else { return }
        keeping.clock = clock.latest
    }

    /// Something waits for marks on the disk, or would be better off with them.
    package var wantsMarks: Bool {
        store.hasFreed || !keeping.forgot.isEmpty || keeping.wasComplete != isComplete
    }

    /// The marks must be written now: a reply waits for them, or those on disk promise too much.
    package var needsMarks: Bool {
        (keeping.wasComplete && !isComplete)
            || keeping.flushes.contains { $0.noted > keeping.taken }
    }

    /// This node has everything that it should have.
    private var isComplete: Bool { topology != nil && unsynced == 0 }

    /// What to keep beside the records as they are now, and the segments whose copies may go then.
    package mutating func takeMarks() -> (marks: KeptMarks, freed: [UInt64]) {
        var notes = fenceTable.entries.map { Note.fence($0) }
        notes += promises.all.map { .promise($0.ballot, $0.key, program: $0.program) }
        if keeping.hasNotedEvictions { notes.append(.evictions) }
        notes.append(.clock(clock.latest))
        keeping.clock = clock.latest
        (keeping.taken, keeping.wasComplete) = (keeping.noted, isComplete)
        let marks = KeptMarks(
            owner: id, isComplete: isComplete, notes: notes.map(\.encoded), noted: keeping.noted,
            dead: store.deadRecords.mapValues(\.words), next: store.nextSerial)
        return (marks, store.takeFreed())
    }

    /// Marks that were taken are on the disk. What came of the flushes that waited for them is left
    /// in `events`.
    fileprivate mutating func marksWereKept(_ noted: UInt64) {
        keeping.forgot = keeping.forgot.filter { $0.value > noted }
        for flush in keeping.flushes where flush.noted <= noted {
            events.append(.flushed(flush.number, for: flush.peer))
        }
        keeping.flushes.removeAll { $0.noted <= noted }
    }
}

extension Node {
    /// Marks that were taken are on the disk.
    package mutating func marksWereKept(_ noted: UInt64) {
        ground.marksWereKept(noted)
        passOn()
    }
}

/// The files that hold copies of segments.
package enum KeptFile {
    /// Bytes before the first record (docs/storage.md): a multiple of a page, so that a file can
    /// take the place of memory.
    package static let headSize = 16 << 10

    package static func name(_ serial: UInt64) -> String {
        String(repeating: "0", count: max(0, 10 - String(serial).count)) + "\(serial).records"
    }

    /// Nil for the name of another file.
    package static func serial(of name: String) -> UInt64? {
        let parts = name.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[1] == "records", let serial = UInt64(parts[0]) else {
            return nil
        }
        return Self.name(serial) == name ? serial : nil
    }
}
