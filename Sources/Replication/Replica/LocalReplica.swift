package import GrepvineDistCore
package import GrepvineStorage
import GrepvineTransport

/// This node's replica of the partitions that it owns.
///
/// Records, purge horizons, promises and the write-ahead log must change together, so every change
/// to them is in this file and the rest of the node can only read them. The extensions in other
/// files validate requests and build replies on top of these methods.
package struct LocalReplica: ~Copyable {
    package private(set) var store: RecordStore
    /// The purge horizon of each partition (rules T2–T4).
    package private(set) var horizons = PurgeHorizonTable()
    /// The Paxos promises that this replica has made (rule C2).
    package private(set) var promises = PaxosPromises()
    private(set) var persistence = PersistenceState()
    package private(set) var maintenance = StoreMaintenance()

    // The following properties may be changed from other files: they do not depend on the records,
    // and keep their own invariants in private fields.
    /// The keys that blocked clients wait for. A write to one raises `awaitedKeyWritten`.
    var blockedKeys: Set<KeyHash> = []
    package var flushFences = FlushFences()
    package var deferredReads = DeferredReads()
    package var partitions = PartitionStates()
    package var moves = LocalMoves()
    package var pinnedChunks = PinnedCollectionChunks()
    /// Replies to forwarded atomic commands, saved so that the forwarding node can obtain them if
    /// the proposer fails (rule C6).
    package var replyCache: ReplyCache

    /// Always nil. Works around very slow compilation; see `NodeContext.forceAddressOnly`.
    private let forceAddressOnly: (any Sendable)? = nil

    package init(
        store: consuming RecordStore, log: (any WriteAheadLogStorage)?, timeouts: NodeTimeouts
    ) {
        self.store = store
        replyCache = ReplyCache(retention: timeouts.operation * 2 + .seconds(1))
        if let log { self.store.persist(with: log) }
    }
}

// Writes.
extension LocalReplica {
    /// Merges a replicated write, unless it is older than tombstone GC's cutoff (the purge horizon)
    /// or a Paxos promise on the key blocks it.
    mutating func merge(
        _ record: RecordView, _ hash: KeyHash, expected: Version?, ballot: Version?,
        admission: WriteAdmission = .ordinary, isWeak: Bool = false, _ context: inout NodeContext
    ) -> WriteCoordinator.Reply {
        guard context.isOwner(of: hash.partition) else { return .notOwner(epoch: context.epoch) }
        if horizons.rejects(record.clock, in: hash.partition), !mayPassHorizon(record, hash),
            !context.configuration.plantedBugs.contains(.replayAfterPurge)
        {
            return belowHorizonReply(record, hash, expected: expected, &context)
        }
        var promise: Version?
        if !promises.isIdle {
            promise = promises.ballot(of: hash)
            if let promise,
                let reply = promiseRejection(record, hash, promising: promise, to: ballot)
            {
                if reply != .promised { store.recordUncertain(record.version) }
                return reply
            }
            if ballot == nil, expected == nil, holdsBack(record, hash, isWeak: isWeak, context) {
                return .promised
            }
            if promise != nil { recordStore(of: record, hash) }
            if ballot == record.version { promises.endRetry(on: hash) }
        }
        if withheld.isActive, withhold(record, hash, context) { return .acceptedWhileRecovering }
        switch store.merge(record, hash: hash, ifNotAbove: expected, admission: admission) {
        case .accepted, .identical:
            if !blockedKeys.isEmpty, !record.isTombstone, blockedKeys.contains(hash) {
                context.events.append(.awaitedKeyWritten(hash))
            }
            // A Paxos promise ends with the promised command's write, or with a later atomic
            // command's write, however that arrives. The later command did not see the promised
            // one, whose write must therefore not be acknowledged afterwards as applied and
            // overwritten.
            if promise != nil { endPromises(by: record, hash) }
            return acknowledgement(of: record.version, hash)
        // Only newer writes have arrived since the atomic command's read, so its write counts as
        // applied and then overwritten.
        case .superseded where promise == record.version:
            endPromises(by: record, hash)
            store.recordSuperseded(record.version)
            return acknowledgement(of: record.version, hash)
        case .conflictingValue:
            reportVersionReuse(record, &context)
            return .refused(.badRequest)
        // This replica has evicted a version of the key that is at least as new, so it does not
        // need this write, not even later as a hint.
        case .evicted(let limit): return belowLimitReply(record, upTo: limit, context)
        case .superseded(let version):
            // A preempted ballot must not get its promise back after this rejection.
            if promise != nil { endPromises(by: record, hash) }
            return context.configuration.plantedBugs.contains(.countSupersededAsAck)
                ? .accepted : supersededReply(record, by: version, context)
        case .overloaded:
            context.metrics.overloaded += 1
            // This replica now lacks the write. Other owners may accept it only after their next
            // anti-entropy comparison with this node, so comparisons within the grace period do not
            // count as catching up.
            markBehind(record.partition, delay: context.configuration.repair.gracePeriod, context)
            return .overloaded
        }
    }

    mutating func recordSuperseded(_ version: Version) { store.recordSuperseded(version) }

    /// Merges a record that anti-entropy or recovery copied from another owner.
    mutating func merge(
        copy record: RecordView, from sender: PurgeHorizon, admission: WriteAdmission = .ordinary,
        _ merged: inout RepairMergeResult, _ context: inout NodeContext
    ) {
        let hash = store.hash(of: record.key, partition: record.partition)
        guard admits(copy: record, hash, from: sender, &context) else {
            merged.isComplete = false
            return
        }
        if withheld.isActive, withhold(record, hash, context) { return }
        if !promises.isEmpty { recordStore(of: record, hash) }
        switch store.merge(record, hash: hash, isCopy: true, admission: admission) {
        case .accepted:
            merged.accepted += 1
            if !promises.isEmpty { endPromises(by: record, hash) }
        case .overloaded: (merged.isComplete, merged.isFull) = (false, true)
        case .conflictingValue: reportVersionReuse(record, &context)
        case .evicted:
            context.metrics.evictedCopies += 1
            PeerEvictionNotice.append(record.key, record.version, to: &merged.evictionNotices)
        case .identical, .superseded: break
        }
    }

    /// Stores a value under a new version, without checking purge horizons or Paxos promises. The
    /// node must be the only member of its cluster.
    @inline(__always)
    mutating func mergeAsSoleOwner(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, value: UnsafeRawBufferPointer,
        _ contentType: ContentType, expiry: WallTime?, _ context: inout NodeContext
    ) -> MergeOutcome {
        store.merge(
            key: key, hash: hash, version: context.clock.next(at: context.now.wall), kind: .value,
            expiry: expiry, contentType: contentType, value: value)
    }

    /// Stores all records or none, and ends their promises. The caller checks the purge horizons.
    mutating func mergeAsSoleOwner(
        batch records: [Record], _ hashes: [KeyHash], _ admission: WriteAdmission
    ) -> MergeOutcome {
        let outcome = store.merge(batch: records, admission: admission)
        guard case .accepted = outcome else { return outcome }
        for (record, hash) in zip(records, hashes) { promises.end(upTo: record.version, of: hash) }
        return outcome
    }
}

// Purge horizons.
extension LocalReplica {
    /// Drops everything that this replica knows about a partition up to the timestamp `limit`: it
    /// raises the purge horizon to `limit`, drops the records and the eviction history, and
    /// requires a checkpoint.
    ///
    /// - Parameter evenIfEmpty: if false and there was no record to drop, only the horizon moves.
    /// - Returns: false if only the horizon moved.
    @discardableResult
    mutating func reset(
        _ partition: Partition, upTo limit: HybridTimestamp, evenIfEmpty: Bool = true
    ) -> Bool {
        horizons.reset(partition, above: limit)
        let count = withheld.removeAll(in: partition) { $0.version.clock <= limit }
        guard count + store.discard(partition, upTo: limit) > 0 || evenIfEmpty else { return false }
        store.resetEvictionHistory(of: partition)
        if isPersistent { persistence.recordReset(of: partition) }
        return true
    }

    /// Drops a partition that this node does not own, except its horizon. Returns the record count.
    mutating func drop(_ partition: Partition) -> Int {
        let count = store.discard(partition, upTo: HybridTimestamp(rawValue: .max))
        store.resetEvictionHistory(of: partition)
        if count > 0, isPersistent { persistence.recordReset(of: partition) }
        return count
    }

    /// Drops the records up to `limit`, for FLUSHALL. All partitions are flushed, so that the
    /// acknowledgement holds in every topology.
    ///
    /// - Returns: true if the flush is complete. Otherwise `ComponentEvent.flushPersisted` follows
    ///   when the next checkpoint is on disk.
    package mutating func flush(
        upTo limit: HybridTimestamp, _ number: UInt64, for peer: NodeID,
        _ context: borrowing NodeContext
    ) -> Bool {
        flushFences.flushedUpTo = max(flushFences.flushedUpTo, limit)
        for partition in Partition.all { reset(partition, upTo: limit) }
        promises.endAll(upTo: limit)
        store.keyChanges.recordFlush(upTo: limit)
        if isPersistent { persistence.awaitCheckpoint(flush: number, for: peer) }
        return !isPersistent
    }

    /// Joins a round of tombstone GC: rejects writes with timestamps up to `limit` from now on,
    /// then returns the digest of the records up to `limit`.
    mutating func joinPurgeRound(for partition: Partition, upTo limit: HybridTimestamp)
        -> PartitionDigest
    {
        horizons.joinRound(partition, upTo: limit)
        store.evictionTime = max(store.evictionTime, limit.wall)
        return store.digest(of: partition, upTo: limit)
    }

    /// Rejects writes up to `limit` from now on, which is always safe.
    mutating func raiseHorizon(of partition: Partition, to limit: HybridTimestamp) {
        horizons.raise(partition, to: limit)
    }

    /// Purges the tombstones with timestamps up to `limit` and returns their number; nil if this
    /// replica did not take part in the tombstone GC round in which the owners agreed on `limit`.
    mutating func purge(_ partition: Partition, upTo limit: HybridTimestamp) -> Int? {
        horizons.markStable(partition, upTo: limit) ? store.purge(partition, behind: limit) : nil
    }

    /// Sets a partition's purge horizon as if it were read from a checkpoint. No record changes.
    mutating func restoreHorizon(_ entry: PurgeHorizonTable.Entry) { horizons.restore(entry) }
}

// Promises.
extension LocalReplica {
    /// Makes and logs a Paxos promise. Returns false if a higher one exists or the log is full.
    mutating func recordPromise(
        _ promise: PaxosPrepareMessage, on key: Key, _ hash: KeyHash,
        _ context: borrowing NodeContext
    ) -> Bool {
        let (ballot, transaction) = (promise.ballot, promise.transaction)
        // Abandoned promises must be able to end, so a takeover is never refused, and intents leave
        // room for the promises on commit records.
        let bytes = promises.checkpointBytes + key.bytes.count + (transaction == nil ? 0 : 64 << 10)
        guard
            context.isSoleOwner
                || store.segmentLog?.reserveCheckpointSpace(promiseBytes: bytes) != false
                || promises.ballot(of: hash) != nil
        else { return false }
        guard promises.grant(ballot, key, hash, for: transaction, now: context.now.instant) else {
            return false
        }
        // A single node logs no promise, because no peer could rely on it after a restart.
        if context.isSoleOwner || !isPersistent { return true }
        if persistence.append(.promise(ballot, key, transaction: transaction), to: &store) {
            return true
        }
        promises.release(ballot, of: hash)
        return false
    }

    /// Makes the key's record provisional until its promise ends. Returns false if the log is full.
    mutating func markProvisional(_ key: Key, _ hash: KeyHash) -> Bool {
        promises.markProvisional(hash)
        return persistence.append(.provisional(key), to: &store)
    }

    private mutating func recordStore(of record: RecordView, _ hash: KeyHash) {
        let stored = store.find(record.key, hash)?.version ?? .zero
        promises.recordStore(of: record.version, replacing: stored, hash)
    }

    /// Ends the promises up to the ballot of a record that this replica holds or has moved past.
    /// A plain write ends none.
    private mutating func endPromises(by record: RecordView, _ hash: KeyHash) {
        guard record.version.isReadModifyWrite else { return }
        // After a restart, the stored version shows that a round has ended. An intent can outlast
        // it.
        if isPersistent, promises.isLocked(hash) {
            _ = persistence.append(.fulfilled(record.version, Key(Array(record.key))), to: &store)
        }
        promises.end(upTo: record.version, of: hash)
    }

    /// Releases a promise. If the log is full, a restart revives it until it is overdue.
    package mutating func release(
        _ message: PromiseReleaseMessage, _ context: borrowing NodeContext
    ) {
        let (ballot, hash) = (message.ballot, store.hash(of: message.key))
        if promises.release(ballot, of: hash), !context.isSoleOwner {
            _ = persistence.append(.released(ballot, message.key), to: &store)
        }
        if message.willRetry {
            promises.beginRetry(on: hash, now: context.now.instant)
        } else {
            promises.endRetry(on: hash)
        }
        deferredReads.removePrepare(ballot, of: hash)
    }

    mutating func endPromises(in partitions: PartitionSet) { promises.endAll(in: partitions) }

    package mutating func takeFreedKey() -> KeyHash? { promises.takeFreedKey() }

    /// Turns the key locks (intents) of a transaction whose outcome is known into ordinary Paxos
    /// promises, which are then resolved as abandoned.
    mutating func freeIntents(of transaction: CommitRecord.ID) {
        promises.clearIntents(of: transaction)
    }

    mutating func overduePromises(
        since time: Instant, now: Instant
    ) -> (keys: [Key], transactions: [CommitRecord.ID]) {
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
        if store.hasCorruptRecords { recover(store.takeCorruptPartitions(), &context) }
        return nil
    }

    /// Drops corrupt records and starts recovering their partitions from the other owners.
    mutating func dropCorrupt(_ corrupt: [Key], _ context: inout NodeContext) {
        guard !corrupt.isEmpty else { return }
        for key in corrupt { store.dropCorrupt(key) }
        recover(store.takeCorruptPartitions(), &context)
    }

    /// Salvages an on-disk segment in which corruption was found, and recovers the affected
    /// partitions.
    package mutating func salvage(_ serial: UInt64, _ context: inout NodeContext) {
        store.salvage(serial: serial)
        recover(store.takeCorruptPartitions(), &context)
    }

    /// Verifies every record of a partition. If one was corrupt, the caller must call
    /// `markDataLost`.
    mutating func scrub(_ partition: Partition) -> ScrubOutcome { store.scrub(partition) }
}

// Eviction, expiry, compaction and indexes.
extension LocalReplica {
    package mutating func beginMaintenance(_ context: borrowing NodeContext) {
        maintenance.beginCycle(&store, context)
    }

    package mutating func continueMaintenance(_ context: borrowing NodeContext) {
        maintenance.runSlice(&store, context)
    }

    package mutating func compress(after job: CompressionJob.Result?, _ context: inout NodeContext)
    {
        maintenance.compress(after: job, &store, &context)
    }

    mutating func beginFullCompaction() -> Bool { store.beginFullCompaction() }

    package mutating func endFullCompaction() -> Int { store.endFullCompaction() }

    package mutating func compress(toFit size: Int) { store.compress(toFit: size) }

    package mutating func compactForLogSpace(minDeadBytes: Int) {
        store.compactForLogSpace(minDeadBytes: minDeadBytes)
    }

    mutating func takeEvictionNotices() -> [UInt8] { store.takeEvictionNotices() }

    /// Evicts a key that another owner has evicted.
    mutating func evict(_ key: UnsafeRawBufferPointer, _ hash: KeyHash, upTo version: Version) {
        _ = store.evictRecord(of: key, hash, upTo: version)
    }

    /// Merges the eviction history of another owner.
    ///
    /// - Parameter keyHashes: the keys of the other owner; nil if they are the same as here.
    mutating func mergeEvictionHistory(
        _ evictions: EvictionList, of partition: Partition, holding keyHashes: Set<UInt64>?
    ) {
        store.mergeEvictionHistory(
            of: partition, floor: evictions.floor, evictions.entries, holding: keyHashes)
    }

    mutating func forgetEvictions(of partition: Partition) {
        store.resetEvictionHistory(of: partition)
    }

    package mutating func attach(_ index: SerializedSearchIndex, to job: SegmentIndexingJob) -> Bool
    {
        store.attach(index, to: job)
    }

    package var keyChanges: KeyChangeBuffer {
        get { store.keyChanges }
        _modify { yield &store.keyChanges }
    }

    mutating func takeChangedCollections() -> [Key] { store.takeChangedCollections() }
    mutating func evictCollection(_ key: Key) { store.evictCollection(key) }

    package mutating func takeUpcomingPage() -> HugePageToPrefault? { store.takeUpcomingPage() }
}

// Persistence.
extension LocalReplica {
    /// Loads what a previous boot has persisted. Call it before the node contacts any peer.
    package mutating func restore(_ persisted: PersistedLogContents, _ context: inout NodeContext) {
        persistence.restore(persisted, &store, &horizons, &promises, &context)
        if !persisted.segments.isEmpty { partitions.waitForTime() }
    }

    var withheld: WithheldRecords {
        get { persistence.withheld }
        _modify { yield &persistence.withheld }
    }

    /// Merges a record that was withheld, or its replacement. Returns false if the store is full.
    mutating func merge(settled record: Record) -> Bool {
        let outcome = record.encoded().withUnsafeBytes { bytes in
            let view = RecordView(start: bytes.baseAddress!)
            return store.merge(view, hash: store.hash(of: view), isCopy: true, admission: .repair)
        }
        if case .overloaded = outcome { return false } else { return true }
    }

    package mutating func recordSync(upTo position: LogPosition) {
        store.recordSync(upTo: position)
    }

    /// Passes on the bytes that were appended to the log since the last call.
    package mutating func drainLog(_ body: (UInt64, Int, UnsafeRawBufferPointer) -> Void) {
        persistence.appendChanges(of: &horizons, to: &store)
        store.drainUnpersisted(body)
    }

    package mutating func persistProgress(_ context: inout NodeContext) {
        persistence.appendProgress(to: &store, &context)
    }

    /// Returns a checkpoint, and the segments whose files may be deleted once it is on disk.
    package mutating func makeCheckpoint(
        _ context: borrowing NodeContext
    ) -> (checkpoint: Checkpoint, freed: [UInt64]) {
        let isComplete = isComplete(context)
        let checkpoint = persistence.takeCheckpoint(
            of: store, horizons, promises, isComplete: isComplete, context)
        return (checkpoint, store.takeFreed())
    }

    mutating func requestCheckpoint() -> UInt64 { persistence.requestCheckpoint() }

    package mutating func checkpointWasWritten(
        _ metadataSequence: UInt64, _ context: inout NodeContext
    ) {
        persistence.checkpointWasWritten(metadataSequence, &context)
    }

    mutating func setLacksHistory(_ lacksHistory: Bool) { persistence.lacksHistory = lacksHistory }

    /// Starts two histories that other nodes may query: the versions that were overwritten here,
    /// and the replies to forwarded atomic commands. Both are incomplete for timestamps up to
    /// `start`.
    mutating func startHistory(after start: HybridTimestamp) {
        store.enableVersionHistory(after: start)
        replyCache.begin(after: start)
    }

    /// Drops all records, for a node that restarts under another id. Returns the files that the new
    /// replica must delete, and the first serial number that it may use.
    package mutating func retire() -> (freed: [UInt64], next: UInt64) {
        store.removeAll()
        return (store.takeFreed(), store.nextSerial)
    }

    package mutating func inheritFiles(_ retired: (freed: [UInt64], next: UInt64)) {
        store.inheritLog(freed: retired.freed, next: retired.next)
    }
}

// Planted bugs, which break the invariants so that the simulator can show that it finds them.
extension LocalReplica {
    mutating func purgeWithoutAgreement(_ partition: Partition, upTo limit: HybridTimestamp) {
        _ = store.purge(partition, behind: limit)
    }

    mutating func removeWithoutTombstone(_ record: Record, _ hash: KeyHash) {
        record.key.bytes.withUnsafeBytes { _ = store.remove($0, hash, ifVersion: record.version) }
    }
}
