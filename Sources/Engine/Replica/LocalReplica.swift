import GrepvineDistCore
package import GrepvineStorage
import GrepvineTransport

/// This node's replica of the partitions that it owns.
///
/// Records, purge horizons, promises and the write-ahead log must change together, so every change
/// to them is in this file and the rest of the node can only read them. The extensions in other
/// files validate requests and build replies on top of these methods.
package struct LocalReplica: ~Copyable {
    package private(set) var store: RecordStore
    /// The purge horizon of each partition (T2–T4).
    private(set) var fenceTable = FenceTable()
    /// The Paxos promises that this replica has made (C2).
    private(set) var promises = Promises()
    private(set) var persistence = PersistenceState()
    private(set) var upkeep = StoreUpkeep()
    /// Keys that blocked clients of this node wait for, as in BLPOP.
    private(set) var awaited: Set<KeyHash> = []

    // These three do not depend on the records, and keep their own invariants in private fields.
    var partitions = PartitionStates()
    /// Replies to forwarded commands, saved for outcome recovery (C6).
    var keptAnswers: KeptAnswers
    /// A buffer that is reused for each batched frame.
    var spareBatch = FrameBatch()

    /// Never set; see `NodeContext.inMemory`.
    private let inMemory: (any Sendable)? = nil

    init(store: consuming RecordStore, keeper: (any SegmentKeeper)?, timeouts: NodeTimeouts) {
        self.store = store
        keptAnswers = KeptAnswers(span: timeouts.operation * 2 + .seconds(1))
        if let keeper { self.store.keep(with: keeper) }
    }
}

// Writes.
extension LocalReplica {
    /// Merges a replicated write, unless the purge horizon or a promise rejects it.
    mutating func merge(
        _ record: RecordView, _ hash: KeyHash, expected: Version?, ballot: Version?,
        _ context: inout NodeContext
    ) -> WriteCoordinator.Reply {
        guard context.isOwner(of: hash.partition) else {
            return .notOwner(epoch: context.topology?.epoch ?? 0)
        }
        if fenceTable.stops(record.clock, in: hash.partition),
            store.find(record.key, hash)?.version != record.version,
            context.configuration.plantedBug != .replayAfterPurge
        {
            return answerBehindFence(record, hash, expected: expected, &context)
        }
        let promise = promises.isEmpty ? nil : promises.ballot(of: hash)
        if let promise, let reply = answer(record, hash, promising: promise, to: ballot) {
            return reply
        }
        switch store.merge(record, hash: hash, ifNotAbove: expected) {
        case .accepted, .identical:
            if !awaited.isEmpty, !record.isTombstone, awaited.contains(hash) {
                context.events.append(.arrived(hash))
            }
            // A later atomic command's write also ends the promise, however it arrives. Its result
            // does not include the promised command, so that command's write must not be
            // acknowledged as applied and overwritten.
            if let promise,
                promise == record.version || ballot == record.version
                    || promise < record.version && record.version.isOperation
            {
                promises.end(upTo: record.version, of: hash)
            } else if promise != nil {
                promises.took(record.version, of: hash)
            }
            return partitions.countsForQuorum(hash.partition) ? .accepted : .held
        // Only newer writes have arrived since the atomic command's read, so its write counts as
        // applied and then overwritten.
        case .superseded where promise == record.version:
            promises.end(upTo: record.version, of: hash)
            store.noteOvertaken(record.version)
            return partitions.countsForQuorum(hash.partition) ? .accepted : .held
        case .differing:
            reused(record, &context)
            return .refused(.badRequest)
        // A version at least as new was evicted here, so the write needs no hint.
        case .evicted(let limit): return refused(record, behind: limit, context)
        case .superseded(let version):
            return context.configuration.plantedBug == .countSupersededAsAck
                ? .accepted : superseded(record, by: version, context)
        case .overloaded:
            context.metrics.overloaded += 1
            // Other owners may accept this write after their next comparison with this node, hence
            // the delay.
            noteMissed(record.partition, delay: context.configuration.repair.settling, context)
            return .overloaded
        }
    }

    /// Turns the rejection of this node's own delayed write into an ack where `mergeOwn` allows.
    mutating func settled(
        _ answer: WriteCoordinator.Reply, _ record: RecordView, _ hash: KeyHash
    ) -> WriteCoordinator.Reply {
        switch answer {
        case .superseded, .forgotten: break
        default: return answer
        }
        guard partitions.countsForQuorum(record.partition),
            promises.certainlyNone(above: record.version, of: hash)
        else { return answer }
        store.noteOvertaken(record.version)
        return .accepted
    }

    /// Merges a record that anti-entropy or recovery copied from another owner.
    mutating func merge(
        copy record: RecordView, from sender: FenceMark, _ merged: inout MergedCopies,
        _ context: inout NodeContext
    ) {
        guard fenceTable.admits(record.clock, of: record.partition, from: sender) else {
            context.metrics.fences.fencedCopies += 1
            merged.isWhole = false
            return
        }
        // A timestamp too far ahead is skipped until the local clock approaches it (V3). The copy
        // is then incomplete, as it is when the store is full.
        guard context.clock.observe(record.version.clock, at: context.now.wall) else {
            merged.isWhole = false
            return
        }
        let hash = store.hash(of: record.key, partition: record.partition)
        // A promise blocks this record. It is copied again after the atomic command has ended (C2).
        let promise = promises.isEmpty ? nil : promises.ballot(of: hash)
        if let promise, record.version < promise {
            merged.isWhole = false
            return
        }
        switch store.merge(record, hash: hash, isCopy: true) {
        case .accepted:
            merged.accepted += 1
            if promise != nil, record.version.isOperation {
                promises.end(upTo: record.version, of: hash)
            }
        case .overloaded: (merged.isWhole, merged.isFull) = (false, true)
        case .differing: reused(record, &context)
        case .evicted:
            context.metrics.evictedCopies += 1
            EvictionNotice.append(record.key, record.version, to: &merged.decisions)
        case .identical, .superseded: break
        }
    }

    /// Stores a value under a new version. The node must be the only member of its cluster, so that
    /// no horizon or promise of another node has to be checked.
    @inline(__always)
    mutating func mergeAsSoleOwner(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, value: UnsafeRawBufferPointer,
        expiry: WallTime?, _ context: inout NodeContext
    ) -> MergeOutcome {
        store.merge(
            key: key, hash: hash, version: context.clock.next(at: context.now.wall), kind: .value,
            expiry: expiry, contentType: .bytes, value: value)
    }

    /// Sets the keys whose writes raise `InternalEvent.arrived`.
    mutating func watch(_ keys: Set<KeyHash>) { awaited = keys }

    mutating func watch(also keys: Set<KeyHash>) { awaited.formUnion(keys) }
}

// Purge horizons.
extension LocalReplica {
    /// Drops everything that this replica knows about a partition up to `limit`: it moves the
    /// horizon there, drops the records and the eviction history, and requires a checkpoint.
    ///
    /// - Parameter evenIfEmpty: if false and there was no record to drop, only the horizon moves.
    /// - Returns: false if only the horizon moved.
    @discardableResult
    mutating func reset(
        _ partition: Partition, upTo limit: HybridClock, evenIfEmpty: Bool = true
    ) -> Bool {
        fenceTable.begin(partition, above: limit)
        guard store.forget(partition, upTo: limit) > 0 || evenIfEmpty else { return false }
        store.forgetEvictions(of: partition)
        if isPersistent { persistence.recordReset(of: partition) }
        return true
    }

    /// Resets all owned partitions for FLUSHALL.
    ///
    /// - Returns: true if the flush is complete. Otherwise `InternalEvent.flushed` follows when the
    ///   next checkpoint is on disk.
    mutating func flush(
        upTo limit: HybridClock, _ number: UInt64, for peer: NodeID,
        _ context: borrowing NodeContext
    ) -> Bool {
        for partition in context.topology?.partitions(ownedBy: context.id) ?? [] {
            reset(partition, upTo: limit)
        }
        promises.outbidAll()
        if isPersistent { persistence.awaitCheckpoint(flush: number, for: peer) }
        return !isPersistent
    }

    /// Raises the horizon for a purge round, then returns the digest of the records below it.
    mutating func vouch(for partition: Partition, upTo limit: HybridClock) -> PartitionDigest {
        fenceTable.vouch(partition, upTo: limit)
        return store.digest(of: partition, upTo: limit)
    }

    /// Rejects writes up to `limit` from now on, which is always safe.
    mutating func raiseHorizon(of partition: Partition, to limit: HybridClock) {
        fenceTable.raise(partition, to: limit)
    }

    /// Purges the tombstones up to `limit` and returns their number; nil if this replica did not
    /// take part in the round that agreed on `limit`.
    mutating func purge(_ partition: Partition, upTo limit: HybridClock) -> Int? {
        fenceTable.settle(partition, upTo: limit) ? store.purge(partition, behind: limit) : nil
    }

    /// Sets a horizon as if it had been read from a checkpoint, without touching any record.
    mutating func restoreHorizon(_ entry: FenceTable.Entry) { fenceTable.restore(entry) }
}

// Promises.
extension LocalReplica {
    /// Makes a promise and logs it. Returns false if a higher ballot was promised or the log is
    /// full.
    mutating func record(
        _ promise: PromiseMessage, on key: Key, _ hash: KeyHash, _ context: borrowing NodeContext
    ) -> Bool {
        let (ballot, program) = (promise.ballot, promise.program)
        guard promises.grant(ballot, key, hash, for: program, now: context.now.instant) else {
            return false
        }
        // A single node logs no promise, because no peer could rely on it after a restart.
        if context.isSoleOwner { return true }
        if persistence.append(.promise(ballot, key, program: program), to: &store) { return true }
        promises.release(ballot, of: hash)
        return false
    }

    mutating func releasePromise(_ ballot: Version, on key: Key, _ partition: Partition) {
        let hash = key.bytes.withUnsafeBytes { store.hash(of: $0, partition: partition) }
        promises.release(ballot, of: hash)
    }

    /// Detaches the intents of a transaction whose outcome is known.
    mutating func freeIntents(of program: CommitRecord.ID) { promises.free(from: program) }

    mutating func overduePromises(
        since time: Instant, now: Instant
    ) -> (keys: [Key], programs: [CommitRecord.ID]) {
        promises.overdue(since: time, now: now)
    }
}

// Corrupt records.
extension LocalReplica {
    /// Returns a key's record, loading its value from disk if necessary. A corrupt record is
    /// dropped and reported as nil, and its partition is recovered from the other owners.
    mutating func load(_ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ context: inout NodeContext)
        -> RecordView?
    {
        if let record = store.load(key, hash) { return record }
        if store.hasDamaged { repairDamage(&context) }
        return nil
    }

    /// Drops corrupt records and starts recovering their partitions from the other owners.
    mutating func drop(_ damaged: [Key], _ context: inout NodeContext) {
        guard !damaged.isEmpty else { return }
        for key in damaged { store.dropDamaged(key) }
        repairDamage(&context)
    }

    /// Salvages an on-disk segment in which corruption was found, and recovers the affected
    /// partitions.
    mutating func salvage(_ serial: UInt64, _ context: inout NodeContext) {
        store.salvage(serial: serial)
        repairDamage(&context)
    }

    private mutating func repairDamage(_ context: inout NodeContext) {
        let damaged = store.takeDamaged()
        recover(damaged, &context)
    }

    /// Verifies every record of a partition. If one was corrupt, the caller must call
    /// `markDataLost`.
    mutating func scrub(_ partition: Partition) -> ScrubOutcome { store.scrub(partition) }
}

// Eviction, expiry, compaction and indexes.
extension LocalReplica {
    mutating func beginUpkeep(_ context: borrowing NodeContext) { upkeep.begin(&store, context) }

    mutating func continueUpkeep(_ context: borrowing NodeContext) { upkeep.goOn(&store, context) }

    mutating func takeEvictionNotices() -> [UInt8] { store.takeDecisions() }

    /// Evicts a key that another owner has evicted.
    mutating func evict(_ key: UnsafeRawBufferPointer, _ hash: KeyHash, upTo version: Version) {
        _ = store.letGo(of: key, hash, upTo: version)
    }

    /// Merges the eviction history of another owner.
    ///
    /// - Parameter keyHashes: the keys that the other owner stores; nil if they are the same as
    ///   here.
    mutating func learn(
        _ evictions: EvictionList, of partition: Partition, holding names: Set<UInt64>?
    ) {
        store.learnEvictions(
            of: partition, floor: evictions.floor, evictions.entries, holding: names)
    }

    mutating func findIndexableSegments() { store.lookAtSegments() }

    mutating func attach(_ index: SearchIndex, to order: IndexingOrder) -> Bool {
        store.attach(index, to: order)
    }

    mutating func collectKeyEvents(_ wanted: KeyEvents.Wanted) { store.keyEvents.wanted = wanted }

    mutating func takeKeyEvents() -> [KeyEvents.Event] { store.keyEvents.take() }

    mutating func takeNewPieces() -> [Key] { store.takeNewPieces() }

    mutating func takeUpcomingPage() -> UpcomingPage? { store.takeUpcomingPage() }
}

// Persistence.
extension LocalReplica {
    /// Whether the records are also written to a data directory.
    package var isPersistent: Bool { store.keeper != nil }

    /// Loads what a previous boot has persisted. Call it before the node contacts any peer.
    mutating func restore(_ kept: KeptRecords, _ context: inout NodeContext) {
        persistence.restore(kept, &store, &fenceTable, &promises, &context)
        if !kept.segments.isEmpty { partitions.waitForTime() }
    }

    /// Passes on the bytes that were appended to the log since the last call.
    mutating func keepAll(_ body: (UInt64, Int, UnsafeRawBufferPointer) -> Void) {
        persistence.appendChanges(of: &fenceTable, to: &store)
        store.keepAll(body)
    }

    mutating func noteClock(_ context: borrowing NodeContext) {
        persistence.appendClock(to: &store, context)
    }

    /// Returns a checkpoint, and the segments whose files may be deleted once it is on disk.
    mutating func takeMarks(
        _ context: borrowing NodeContext
    ) -> (marks: KeptMarks, freed: [UInt64]) {
        let isComplete = isComplete(context)
        let marks = persistence.takeCheckpoint(
            of: store, fenceTable, promises, isComplete: isComplete, context)
        return (marks, store.takeFreed())
    }

    mutating func marksWereKept(_ noted: UInt64, _ context: inout NodeContext) {
        persistence.checkpointWasWritten(noted, &context)
    }

    /// Starts the version history after a restart. A previous boot may have held any version up to
    /// its highest timestamp. If that timestamp was lost, it may be as late as the present, so the
    /// history cannot start until the cluster time is known.
    mutating func rememberFromNow(_ context: borrowing NodeContext) {
        if persistence.isWhole { return remember(after: persistence.restored) }
        persistence.lacksHistory = !context.time.isKnown
        guard context.time.isKnown else { return remember(after: HybridClock(rawValue: .max)) }
        // `context.now` may still come from a local clock that was just found to be wrong.
        var time = context.time
        let present = max(time.moment(context.now).wall, context.clock.latest.wall)
        remember(after: HybridClock(present + VersionClock.tolerance))
    }

    /// Starts recording overwritten versions and replies to atomic commands, which other owners and
    /// coordinators may query. Both histories are incomplete for timestamps up to `start`.
    mutating func remember(after start: HybridClock) {
        store.rememberPast(after: start)
        keptAnswers.begin(after: start)
    }

    /// Drops all records, for a node that restarts under another id. Returns the files that the new
    /// replica must delete, and the first serial number that it may use.
    mutating func retire() -> (freed: [UInt64], next: UInt64) {
        store.removeAll()
        return (store.takeFreed(), store.nextSerial)
    }

    mutating func succeed(_ retired: (freed: [UInt64], next: UInt64)) {
        store.succeed(freed: retired.freed, next: retired.next)
    }
}

// Planted bugs, which break the invariants so that the simulator can show that it finds them.
extension LocalReplica {
    mutating func purgeWithoutAgreement(_ partition: Partition, behind limit: HybridClock) {
        _ = store.purge(partition, behind: limit)
    }

    mutating func removeWithoutTombstone(_ record: Record, _ hash: KeyHash) {
        record.key.bytes.withUnsafeBytes { _ = store.remove($0, hash, ifVersion: record.version) }
    }
}
