package import GrepvineDistCore
package import GrepvineStorage
import GrepvineTransport

/// This node's replica of the partitions that it owns.
///
/// Records, purge horizons, promises and the write-ahead log must change together, so every change
/// to them is in this file and the rest of the node can only read them. The extensions in other
/// files validate requests and build replies on top of these methods. Only `StoreMaintenance`
/// borrows the store itself.
package final class LocalReplica {
    package private(set) var store: RecordStore
    /// The purge horizon of each partition (rules T2–T4).
    package private(set) var horizons = PurgeHorizonTable()
    /// The Paxos promises that this replica has made (rule C2).
    package private(set) var promises = PaxosPromises()
    private(set) var persistence = PersistenceState()
    private(set) var evictionRole = EvictionRole()

    // The following properties may be changed from other files: they do not depend on the records,
    // and keep their own invariants in private fields.
    package var flushSuspensions = FlushSuspensions()
    package var searchDemand = SearchDemand()
    package var deferredReads = DeferredReads()
    package var partitions = PartitionStates()
    package var moves = LocalMoves()
    package var pinnedChunks = PinnedCollectionChunks()
    /// Replies to forwarded atomic commands, saved so that the forwarding node can obtain them if
    /// the proposer fails (rule C6).
    package var replyCache: ReplyCache

    package init(
        store: consuming RecordStore, log: (any WriteAheadLogStorage)?, timeouts: NodeTimeouts
    ) {
        self.store = store
        replyCache = ReplyCache(retention: timeouts.operation * 2 + .seconds(1))
        if let log { self.store.persist(with: log) }
    }
}

/// Writes. The same rules apply whether this node or another one coordinates the write, and `merge`
/// is the way in for all of them.
extension LocalReplica {
    /// Merges a replicated write, unless it is older than tombstone GC's cutoff (the purge horizon)
    /// or a Paxos promise on the key blocks it.
    func merge(
        _ record: RecordView, _ hash: KeyHash, expected: GrepvineVersion?, ballot: GrepvineVersion?,
        admission: WriteAdmission = .ordinary, isWeak: Bool = false, _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        func merge() -> WriteCoordinator.Reply {
            checkAndStore(
                record, hash, expected: expected, ballot: ballot, admission: admission,
                isWeak: isWeak, context)
        }
        return _slowPath(Invariants.checksAll)
            ? checkingMerge(of: record, hash, context, merge) : merge()
    }

    /// Performs the checks of `merge`, stores the record, and returns the reply.
    private func checkAndStore(
        _ record: RecordView, _ hash: KeyHash, expected: GrepvineVersion?, ballot: GrepvineVersion?,
        admission: WriteAdmission, isWeak: Bool, _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        // The coordinator has another topology, and learns this epoch from the reply (rule P4).
        guard context.isOwner(of: hash.partition) else { return .notOwner(epoch: context.epoch) }
        // The tombstone of a later delete may have been purged, so the write could revive the key
        // (rule T2).
        if horizons.rejects(record.clock, in: hash.partition), !mayPassHorizon(record, hash),
            !context.configuration.plantedBugs.contains(.replayAfterPurge)
        {
            return belowHorizonReply(record, hash, expected: expected, context)
        }
        var promise: GrepvineVersion?
        // A Paxos round on the key can keep the write out (rules C2, C3).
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
            if promise != nil { recordStore(of: record, hash, under: ballot) }
            if ballot == record.version { promises.endRetry(on: hash) }
        }
        // After a power failure, a part of a collection waits until recovery has found the rest.
        if withheld.isActive, withhold(record, hash, context) { return .acceptedWhileRecovering }
        context.readReports.send(beforeWriting: record.size, context)
        var admission = admission
        if evictionRole.isCatchingUp, admission == .ordinary {
            admission = evictionRole.admit(record, &store, context)
        }
        switch store.merge(record, hash: hash, ifNotAbove: expected, admission: admission) {
        case .accepted, .identical:
            // A Paxos promise ends with the promised command's write, or with a later atomic
            // command's write, however that arrives. The later command did not see the promised
            // one, whose write must therefore not be acknowledged afterwards as applied and
            // overwritten.
            if promise != nil { endPromises(by: record, hash) }
            costlyInvariant(
                promises.ballot(of: hash) == promise
                    || record.version.isReadModifyWrite && record.version >= promise ?? .zero,
                rule: "C4", "only a write under the same or a higher ballot ends a promise")
            return acknowledgement(of: record.version, hash)
        // Only newer writes have arrived since the atomic command's read, so its write counts as
        // applied and then overwritten.
        case .superseded where promise == record.version:
            endPromises(by: record, hash)
            store.recordSuperseded(record.version)
            return acknowledgement(of: record.version, hash)
        case .conflictingValue:
            reportVersionReuse(record, context)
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
            context.storeShortage = store.shortage
            // This replica now lacks the write. Other owners may accept it only after their next
            // anti-entropy comparison with this node, so comparisons within the grace period do not
            // count as catching up.
            markBehind(record.partition, delay: context.configuration.repair.gracePeriod, context)
            return .overloaded
        }
    }

    /// Returns the reply to a write whose version this replica holds or has held.
    @inline(__always)
    func acknowledgement(of version: GrepvineVersion, _ hash: KeyHash) -> WriteCoordinator.Reply {
        // A recovering replica may have lost a newer version, so it cannot order writes (rule R5).
        guard partitions.countsForQuorum(hash.partition) else { return .acceptedWhileRecovering }
        guard !promises.isEmpty else { return .accepted }
        if version < promises.provisionalLimit, promises.isProvisional(version, of: hash) {
            return .acceptedWhileRecovering
        }
        return promises.hasIntent(below: version, of: hash) ? .acceptedWhileLocked : .accepted
    }

    /// Validates and merges an encoded record, with the same checks as for a write from a peer.
    func mergeEncoded(
        _ record: [UInt8], expected: GrepvineVersion?, ballot: GrepvineVersion? = nil,
        admission: WriteAdmission = .ordinary, isWeak: Bool = false, _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        var record = record
        if context.configuration.plantedBugs.contains(.equalVersionDifferentBytes) {
            Self.corruptValue(&record)
        }
        return record.withUnsafeBytes { bytes in
            guard let view = RecordView.validated(bytes, checkingCRC: false) else {
                return .refused(.badRequest)
            }
            // Apply the same clock skew check as the other owners do (rule V3).
            guard context.clock.observe(view.version.clock, at: context.now.wall) else {
                return .refused(.clockSkew)
            }
            return merge(
                view, store.hash(of: view), expected: expected, ballot: ballot,
                admission: admission, isWeak: isWeak, context)
        }
    }

    /// Merges a record whose version was assigned by another node or a client.
    ///
    /// - Parameter replies: The replies to the forwarded commands that produced the record.
    @inline(__always)
    func mergeRemote(
        _ record: RecordView, _ hash: KeyHash, _ terms: WriteTerms, replies: UnsafeRawBufferPointer,
        _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        guard context.clock.observe(record.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        if !replies.isEmpty {
            replyCache.store(replies, of: record.version, now: context.now.instant)
        }
        // A one-phase round has evaluated its commands on another version than this replica has.
        if let base = terms.base, !prepareConditionally(for: record, hash, ifStoring: base, context)
        {
            return refusal(of: record, hash, context)
        }
        return merge(
            record, hash, expected: terms.isRepair ? record.version : nil, ballot: terms.ballot,
            admission: terms.admission, isWeak: terms.isWeak, context)
    }

    /// Merges the record of a write that this node coordinates.
    ///
    /// - Parameter wasNewest: Whether the version was above all local versions when it was
    ///   assigned, so that a newer stored version must have arrived later. The write then counts as
    ///   applied and overwritten, unless an atomic command may have read the key in between (rule W2).
    @inline(__always)
    func mergeOwn(
        _ record: RecordView, _ hash: KeyHash, _ terms: WriteTerms, wasNewest: Bool,
        _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        // No peer is known to have accepted the record, so it may have been derived from a stale one.
        guard terms.base == nil else { return refusal(of: record, hash, context) }
        let reply =
            context.configuration.plantedBugs.contains(.equalVersionDifferentBytes)
            ? mergeEncoded(
                Array(record.encoded), expected: terms.isRepair ? record.version : nil,
                ballot: terms.ballot, admission: terms.admission, isWeak: terms.isWeak, context)
            : mergeRemote(record, hash, terms, replies: .init(start: nil, count: 0), context)
        guard case .accepted = reply else {
            return wasNewest ? resolveOwnWrite(reply, record, hash, context) : reply
        }
        assertSameValue(as: record, hash)
        return reply
    }

    /// Handles a write that this node coordinates and stores last, if a newer version has arrived
    /// meanwhile. Turns the rejection into an acknowledgement (applied, then overwritten), unless
    /// the partition is recovering or an atomic command may have read the key in between.
    private func resolveOwnWrite(
        _ reply: WriteCoordinator.Reply, _ record: RecordView, _ hash: KeyHash,
        _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        switch reply {
        case .superseded, .supersededMayHaveHeld: break
        default: return reply
        }
        guard partitions.countsForQuorum(record.partition),
            record.clock > partitions.recoveredAt,
            hasHistory(at: record.clock, in: record.partition, context),
            !promises.mayHaveSkipped(record.version, of: hash)
        else { return reply }
        store.recordSuperseded(record.version)
        return acknowledgement(of: record.version, hash)
    }

    /// Stores a value under a new version, without checking purge horizons or Paxos promises. The
    /// node must be the only member of its cluster.
    @inline(__always)
    func mergeAsSoleOwner(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, value: UnsafeRawBufferPointer,
        _ contentType: GrepvineContentType, expiry: GrepvineTime?, _ context: NodeContext
    ) -> MergeOutcome {
        store.merge(
            key: key, hash: hash, version: context.clock.next(at: context.now.wall), kind: .value,
            expiry: expiry, contentType: contentType, value: value)
    }

    /// Stores all records or none, and ends their promises. The caller checks the purge horizons.
    func mergeBatchAsSoleOwner(
        _ records: [Record], _ hashes: [KeyHash], _ admission: WriteAdmission
    ) -> MergeOutcome {
        let outcome = store.merge(batch: records, admission: admission)
        guard case .accepted = outcome else { return outcome }
        for (record, hash) in zip(records, hashes) { promises.end(upTo: record.version, of: hash) }
        return outcome
    }

    /// Takes over the count of reads that came with a copied record (rule E2).
    func raiseFrequency(of record: RecordView, to frequency: UInt8) {
        store.raiseFrequency(of: record, to: frequency)
    }

    /// Merges a record that anti-entropy or recovery copied from another owner.
    func mergeCopy(
        _ record: RecordView, from sender: PurgeHorizon, admission: WriteAdmission = .ordinary,
        _ merged: inout RepairMergeResult, _ context: NodeContext
    ) {
        let hash = store.hash(of: record.key, partition: record.partition)
        // The record cannot be merged now, so the partition does not count as repaired.
        guard admits(copy: record, hash, from: sender, context) else {
            merged.isComplete = false
            return
        }
        if withheld.isActive, withhold(record, hash, context) { return }
        if !promises.isEmpty { recordStore(of: record, hash, under: nil) }
        switch store.merge(record, hash: hash, isCopy: true, admission: admission) {
        case .accepted:
            merged.accepted += 1
            invariant(
                record.clock > horizons[hash.partition].stable
                    || sender.stable >= horizons[hash.partition].stable, rule: "T2",
                "\(record.version) was copied from an owner that has missed a purge")
            invariant(
                record.clock <= context.clock.latest, rule: "V3",
                "\(record.version) was copied, although the clock has not accepted its timestamp")
            if !promises.isEmpty { endPromises(by: record, hash) }
        case .overloaded:
            merged.isComplete = false
            merged.isFull = true
            if !context.isOwner(of: hash.partition) {
                evictionRole.recordOverflow(of: hash.partition)
            }
        case .conflictingValue: reportVersionReuse(record, context)
        case .evicted:
            PeerEvictionNotice.append(record.key, record.version, to: &merged.evictionNotices)
        case .identical, .superseded: break
        }
    }
}

/// The replies to writes that arrive after a newer version, a purge or an eviction.
extension LocalReplica {
    /// Returns the reply to a write when a newer version is stored. If this replica held the
    /// write's version before, the write has been applied and is acknowledged (rule W2).
    private func supersededReply(
        _ record: RecordView, by newer: GrepvineVersion, _ context: NodeContext
    )
        -> WriteCoordinator.Reply
    {
        switch wasStored(record.version, in: record.partition, context) {
        case true? where !partitions.countsForQuorum(record.partition): .acceptedWhileRecovering
        // The newer record may be one that recovery brought back. It was then committed before this
        // write began, and the replica would have rejected the write had it not lost the record.
        case true?
        where record.clock <= partitions.recoveredAt
            && !record.version.isReadModifyWrite:
            .supersededMayHaveHeld(newer)
        case true?: acknowledgement(of: record.version, store.hash(of: record))
        case false?: .superseded(newer)
        // The store's history does not show whether it ever held this version. In a one-node
        // cluster it cannot have, because no other node could have sent it the write, unless
        // the cluster has shrunk.
        case nil where context.isSoleOwner && moves.historyStart(of: record.partition) == nil:
            .superseded(newer)
        case nil: .supersededMayHaveHeld(newer)
        }
    }

    /// Whether the version was once stored here and then replaced or removed. Nil if that is no
    /// longer known, or if the answer cannot stand for an owner that the partition has lost.
    func wasStored(
        _ version: GrepvineVersion, in partition: Partition, isFromThisBoot: Bool = false,
        _ context: NodeContext
    ) -> Bool? {
        guard hasHistory(at: version.clock, in: partition, context),
            version >= promises.provisionalLimit
        else { return nil }
        return store.wasStored(version, isFromThisBoot: isFromThisBoot)
    }

    /// Whether no former owner of the partition can have counted towards a quorum for a write with
    /// this timestamp that this replica does not know of (rule M6).
    private func hasHistory(
        at timestamp: HybridTimestamp, in partition: Partition, _ context: NodeContext
    ) -> Bool {
        moves.historyStart(of: partition).map { timestamp > $0 } ?? true
            || context.topology?.move(of: partition)?.destination == context.id
            || context.configuration.plantedBugs.contains(.nodeWideHistory)
    }

    /// Whether a write at or below the purge horizon repeats the stored version, or evicts it at a
    /// time after the horizon (docs/design/deletion.md).
    private func mayPassHorizon(_ record: RecordView, _ hash: KeyHash) -> Bool {
        let stored = store.find(record.key, hash)?.version
        return stored == record.version
            || record.isTombstone && stored?.afterEviction == record.version
                && !record.isPurgeable(behind: horizons.horizon(of: hash.partition))
    }

    /// Returns the reply to a write that is too old to accept, because tombstones up to its
    /// timestamp may have been purged, and whose version is not already stored (rule T2).
    private func belowHorizonReply(
        _ record: RecordView, _ hash: KeyHash, expected: GrepvineVersion?, _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        let stored = store.find(record.key, hash)?.version
        // The owners have agreed that this version is deleted, and have purged it. A read repair of
        // the same version can treat it as stored.
        if stored == nil, expected == record.version,
            record.isPurgeable(behind: horizons[record.partition].stable)
        {
            return partitions.countsForQuorum(record.partition)
                ? .accepted : .acceptedWhileRecovering
        }
        let horizon = horizons.horizon(of: record.partition)
        // Read repair omits the time of an eviction, and a notice can be late.
        if record.isTombstone, stored?.afterEviction == record.version {
            let time = horizon.wall + .milliseconds(1)
            return mergeEviction(of: record.key, record.version, at: time, context)
        }
        context.metrics.tombstoneGC.rejectedWrites += 1
        if let stored, stored.clock > horizon {
            return supersededReply(record, by: stored, context)
        }
        return belowLimitReply(record, upTo: horizon, context)
    }

    /// Returns the reply to a write that is rejected as too old: its timestamp is at or below
    /// `limit`, up to which tombstones may have been purged or the key may have been evicted.
    private func belowLimitReply(
        _ record: RecordView, upTo limit: HybridTimestamp, _ context: NodeContext
    )
        -> WriteCoordinator.Reply
    {
        switch supersededReply(record, by: .upperBound(limit), context) {
        case .superseded: .belowHorizon(limit, wasNeverHeld: true)
        case .supersededMayHaveHeld: .belowHorizon(limit, wasNeverHeld: false)
        case let ack: ack
        }
    }

    /// Counts and logs a record that has the stored version but a different value, which violates
    /// version uniqueness (rule V2). The stored value is kept.
    private func reportVersionReuse(_ record: RecordView, _ context: NodeContext) {
        context.metrics.versionsReused += 1
        context.log(
            .error, "version-reused",
            ["partition": .count(record.partition.number), "version": .of(record.version)])
    }
}

/// The Paxos acceptor role of a replica, for atomic commands and transactions (rule C2).
extension LocalReplica {
    /// Performs phase 1 for a conditional accept, if it would return `base` and preempt no
    /// proposer. The record is stored next, so no promise is recorded (rule C14).
    private func prepareConditionally(
        for record: RecordView, _ hash: KeyHash, ifStoring base: GrepvineVersion,
        _ context: NodeContext
    ) -> Bool {
        guard context.isOwner(of: hash.partition), !isContended(hash, context) else { return false }
        let stored = store.access(record.key, hash)
        let reply = readReply(record.key, stored, hash.partition, context)
        let hasBase =
            reply.version == base
            || base.isUpperBound && !reply.isStoredRecord && reply.version < base
        guard hasBase, !reply.isRecovering,
            admits(
                PaxosPrepareMessage(record.version, for: nil), above: reply.version,
                in: hash.partition, context)
        else { return false }
        promises.recordSkip(of: (stored?.version ?? .zero)..<record.version, hash)
        return true
    }

    /// Returns the reply to a conditional accept that this replica does not store.
    private func refusal(of record: RecordView, _ hash: KeyHash, _ context: NodeContext)
        -> WriteCoordinator.Reply
    {
        let version = record.version
        let partition = hash.partition
        guard context.isOwner(of: partition) else { return .notOwner(epoch: context.epoch) }
        let stored = store.find(record.key, hash)
        if let newer = stored?.version, newer >= version {
            return newer == version
                ? acknowledgement(of: version, hash) : supersededReply(record, by: newer, context)
        }
        var limit = horizons.horizon(of: partition)
        if stored?.isTombstone != false,
            let evicted = store.evictionLimit(of: record.key, partition)
        {
            limit = max(limit, evicted)
        }
        guard record.clock > limit else { return belowLimitReply(record, upTo: limit, context) }
        // Versions only rise, so only a replica that has lost data can have held this one.
        switch wasStored(version, in: partition, context) {
        case true?: return .acceptedWhileRecovering
        case nil where !partitions.countsForQuorum(partition): return .promised
        default: return .baseMismatch
        }
    }

    /// Makes a promise that counts towards a quorum, and returns the key's version. Returns nil if
    /// the prepare is rejected or has to wait, or if this replica is recovering or not an owner.
    func promise(
        _ prepare: PaxosPrepareMessage, on key: UnsafeRawBufferPointer, _ hash: KeyHash,
        sharing keyStorage: GrepvineKey? = nil, _ context: NodeContext
    ) -> GrepvineVersion? {
        guard context.isOwner(of: hash.partition), !mustWait(prepare, hash) else { return nil }
        let reply = readReply(key, store.access(key, hash), hash.partition, context)
        guard !reply.isRecovering,
            promiseIfAdmitted(
                prepare, on: keyStorage ?? GrepvineKey(Array(key)), hash, holding: reply.version,
                context)
        else { return nil }
        checkCountingReply(to: prepare, hash)
        return reply.version
    }

    /// Handles Paxos phase 1 on an owner whose read reply for the key has the version `stored`, and
    /// returns false if the ballot is rejected. The ballot's timestamp must be above that version
    /// and the purge horizon, so that it can also serve as a fencing token. A recovering replica
    /// returns true without promising, because its read reply does not count.
    func promiseIfAdmitted(
        _ promise: PaxosPrepareMessage, on key: GrepvineKey, _ hash: KeyHash,
        holding stored: GrepvineVersion,
        _ context: NodeContext
    ) -> Bool {
        guard admits(promise, above: stored, in: hash.partition, context) else { return false }
        guard partitions.countsForQuorum(hash.partition) else { return true }
        guard !context.configuration.plantedBugs.contains(.forgottenPromises) else { return true }
        return recordPromise(promise, on: key, hash, context)
    }

    /// Whether a ballot is above the stored version and the purge horizon, and no flush is under way.
    private func admits(
        _ prepare: PaxosPrepareMessage, above stored: GrepvineVersion, in partition: Partition,
        _ context: NodeContext
    ) -> Bool {
        // Checking a transaction's first ballot keeps it from reading on both sides of a flush.
        let firstBallot = prepare.transaction?.ballot ?? prepare.ballot
        return context.clock.observe(prepare.ballot.clock, at: context.now.wall)
            && !flushSuspensions.isActive(at: context.now.instant)
            && prepare.ballot.clock > stored.clock
            && firstBallot.clock > horizons.horizon(of: partition)
    }

    /// The space in a checkpoint that intents leave for the promises on commit records, without which
    /// their transactions could not end.
    private static let commitPromiseBytes = 64 << 10

    /// Makes and logs a Paxos promise. Returns false if a higher one exists or the log is full.
    private func recordPromise(
        _ promise: PaxosPrepareMessage, on key: GrepvineKey, _ hash: KeyHash, _ context: NodeContext
    ) -> Bool {
        invariant(
            partitions.countsForQuorum(hash.partition), rule: "C4",
            "a replica that has lost its data makes no promise")
        let ballot = promise.ballot
        let transaction = promise.transaction
        // Abandoned promises must be able to end, so a takeover is never refused, and intents leave
        // room for the promises on commit records.
        let bytes =
            promises.checkpointBytes + key.bytes.count
            + (transaction == nil ? 0 : Self.commitPromiseBytes)
        guard
            context.isSoleOwner
                || store.segmentLog?.reserveCheckpointSpace(promiseBytes: bytes) != false
                || promises.ballot(of: hash) != nil
        else { return false }
        promises.maxCount = context.limits.maxPromises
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

    /// Asserts what a coordinator concludes from a read reply that counts towards its quorum.
    func checkCountingReply(to prepare: PaxosPrepareMessage, _ hash: KeyHash) {
        invariant(
            promises.ballot(of: hash) == prepare.ballot, rule: "C2",
            "a replica that answers the prepare \(prepare.ballot) holds its promise")
    }

    /// Whether a proposer holds the key's promise, or has announced that it will prepare again.
    func isContended(_ hash: KeyHash, _ context: NodeContext) -> Bool {
        !promises.isIdle
            && (promises.ballot(of: hash) != nil
                || promises.holdsBackWrites(
                    to: hash, after: context.now.instant - context.timeouts.retry))
    }

    /// Whether a new plain write waits for a round, which such writes could otherwise starve. The
    /// wait is short, so that a write does not depend on the proposer (rule C3).
    private func holdsBack(
        _ record: RecordView, _ hash: KeyHash, isWeak: Bool, _ context: NodeContext
    ) -> Bool {
        !record.version.isReadModifyWrite
            && promises.holdsBackWrites(
                to: hash, isWeak: isWeak, after: context.now.instant - context.timeouts.retry)
            && store.find(record.key, hash)?.version ?? .zero < record.version
    }

    /// Returns the reply to a record that a promise blocks, or nil if it can be merged normally.
    ///
    /// A proposer's read repair passes its own promise, but not one that it has preempted. Once the
    /// promise is overdue, the reply names the proposer's ballot, under which it must write the
    /// value instead (C2). That is the last resort, because it hides the outcome from the writer.
    func promiseRejection(
        _ record: RecordView, _ hash: KeyHash, promising promise: GrepvineVersion,
        to ballot: GrepvineVersion?
    ) -> WriteCoordinator.Reply? {
        guard record.version < promise,
            ballot != promise || promises.hasPreemptedBallot(above: record.version, of: hash),
            store.find(record.key, hash)?.version ?? .zero < record.version
        else { return nil }
        let isOverdue = promises.reports(of: hash) > 0
        return ballot == promise && isOverdue && partitions.countsForQuorum(hash.partition)
            ? .supersededMayHaveHeld(promise) : .promised
    }

    /// - Parameter ballot: That of the round whose write or repair the record is.
    private func recordStore(of record: RecordView, _ hash: KeyHash, under ballot: GrepvineVersion?)
    {
        let stored = store.find(record.key, hash)?.version ?? .zero
        if stored < record.version, let promise = promises.ballot(of: hash),
            record.version < promise
        {
            invariant(
                ballot == promise || promises.isProvisional(record.version, of: hash), rule: "C2",
                "\(record.version) is not stored below the promise \(promise)")
        }
        promises.recordStore(of: record.version, replacing: stored, hash)
    }

    /// Makes the key's record provisional until its promise ends. Returns false if the log is full.
    func markProvisional(_ key: GrepvineKey, _ hash: KeyHash) -> Bool {
        promises.markProvisional(hash)
        return persistence.append(.provisional(key), to: &store)
    }
}

/// The end of promises.
extension LocalReplica {
    /// Ends the promises up to the ballot of a record that this replica holds or has moved past.
    /// A plain write ends none.
    private func endPromises(by record: RecordView, _ hash: KeyHash) {
        guard record.version.isReadModifyWrite else { return }
        // After a restart, the stored version shows that a round has ended. An intent can outlast
        // it.
        if isPersistent, promises.isLocked(hash) {
            _ = persistence.append(
                .fulfilled(record.version, GrepvineKey(Array(record.key))), to: &store)
        }
        promises.end(upTo: record.version, of: hash)
    }

    /// Releases a promise. If the log is full, a restart revives it until it is overdue.
    package func release(_ message: PromiseReleaseMessage, _ context: NodeContext) {
        let ballot = message.ballot
        let hash = store.hash(of: message.key)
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

    /// Releases a ballot's promise on all replicas, because its proposer will not write under it.
    ///
    /// - Parameter willRetry: Whether plain writes should go on waiting for the next ballot.
    func releaseEverywhere(
        _ ballot: GrepvineVersion?, on key: GrepvineKey, willRetry: Bool = false,
        _ context: NodeContext
    ) {
        guard let ballot else { return }
        let message = PromiseReleaseMessage(ballot: ballot, key: key, willRetry: willRetry)
        let item = message.encoded()
        for owner in context.topology?.owners(of: Partition(of: key)) ?? []
        where owner != context.id {
            let id = context.nextID()
            guard let peer = context.peers.connectedPeer(owner) else { continue }
            _ = context.add(item, PromiseReleaseMessage.kind, id, toPeerAt: peer)
        }
        release(message, context)
    }

    func endAllPromises(in partitions: PartitionSet) { promises.endAll(in: partitions) }

    package func takeFreedKey() -> KeyHash? { promises.takeFreedKey() }

    /// Turns the key locks (intents) of a transaction whose outcome is known into ordinary Paxos
    /// promises, which are then resolved as abandoned.
    func freeIntents(of transaction: CommitRecord.ID) {
        promises.clearIntents(of: transaction)
    }

    func overduePromises(
        since time: Instant, now: Instant
    ) -> (keys: [GrepvineKey], transactions: [CommitRecord.ID]) {
        promises.overdue(since: time, now: now)
    }
}

/// The replica's side of outcome recovery, which determines whether a forwarded atomic command was
/// applied after its proposer failed to reply.
extension LocalReplica {
    package func handleOutcomeQuery(
        _ message: ForwardedCommandOutcomeQuery, for peer: NodeID, epoch: UInt64,
        _ context: NodeContext
    ) -> OutcomeReply {
        let id = ForwardedCommandID(node: peer, requestID: message.requestID)
        let partition = Partition(of: message.key)
        guard context.isOwner(of: partition), partitions.countsForQuorum(partition),
            context.admits(epoch: epoch, for: partition)
        else {
            return .unknown
        }
        let cached = replyCache.reply(to: id)
        let version = max(cached?.version ?? .zero, message.version ?? .zero)
        guard version != .zero else {
            let isKnown =
                replyCache.isComplete(after: message.forwardedAt)
                && hasHistory(at: message.forwardedAt, in: partition, context)
            return isKnown ? .rejected : .unknown
        }
        guard let isAccepted = hasAccepted(version, on: message.key, partition, context) else {
            return .unknown
        }
        guard isAccepted else { return .rejected }
        return .accepted(
            version, response: version == cached?.version ? cached?.response ?? [] : [])
    }

    /// Whether this replica stores or has stored the version; nil if its version history no longer
    /// covers it.
    package func hasAccepted(
        _ version: GrepvineVersion, on key: GrepvineKey, _ partition: Partition,
        _ context: NodeContext
    ) -> Bool? {
        store.find(key)?.version == version && version >= promises.provisionalLimit
            ? true : wasStored(version, in: partition, context)
    }
}

/// Purge horizons, from rounds of tombstone GC, from flushes, and from peers, which attach them to
/// every transfer of records (rules T2–T5).
extension LocalReplica {
    /// Joins a round of tombstone GC: rejects writes with timestamps up to `limit` from now on,
    /// then returns the digest of the records up to `limit`.
    func joinPurgeRound(for partition: Partition, upTo limit: HybridTimestamp) -> PartitionDigest {
        horizons.joinRound(partition, upTo: limit)
        store.evictionTime = max(store.evictionTime, limit.wall)
        return store.digest(of: partition, upTo: limit)
    }

    /// Purges the tombstones up to `limit`, after all participants of a round have been found to
    /// hold the same records up to there.
    package func completePurgeRound(
        _ partition: Partition, upTo limit: HybridTimestamp, _ context: NodeContext
    ) {
        if context.isOwner(of: partition) { _ = purge(partition, upTo: limit) }
    }

    /// Purges the tombstones with timestamps up to `limit`. Returns false instead if this
    /// replica did not take part in the tombstone GC round in which the owners agreed on `limit`.
    func purge(_ partition: Partition, upTo limit: HybridTimestamp) -> Bool {
        guard horizons.markStable(partition, upTo: limit) else { return false }
        removeTombstones(of: partition, upTo: limit)
        return true
    }

    private func removeTombstones(of partition: Partition, upTo limit: HybridTimestamp) {
        let horizon = horizons[partition]
        invariant(
            limit <= horizon.stable, rule: "T1",
            "tombstones are purged up to \(limit), but the owners agree up to \(horizon.stable)")
        invariant(
            horizon.stable <= horizon.limit, rule: "T2",
            "writes below the stable point of \(partition) are accepted")
        _ = store.purge(partition, behind: limit)
    }

    /// Rejects writes up to `limit` from now on, which is always safe.
    func raiseHorizon(of partition: Partition, to limit: HybridTimestamp) {
        horizons.raise(partition, to: limit)
    }

    /// Calls `adoptHorizon` for each partition of a list.
    func adoptHorizons(_ horizons: HorizonList, _ context: NodeContext) {
        for entry in horizons.entries {
            adoptHorizon(entry.horizon, of: entry.partition, context)
        }
    }

    /// Raises the local purge horizon to a peer's. If the peer has purged tombstones in a GC round
    /// that this replica did not take part in, the replica was excluded or has lost its data since.
    /// Its records from before that purge may have been deleted elsewhere, so it drops them and
    /// recovers the partition.
    ///
    /// - Returns: true if the partition was reset in this way.
    @discardableResult
    func adoptHorizon(_ horizon: PurgeHorizon, of partition: Partition, _ context: NodeContext)
        -> Bool
    {
        // The partition is not kept here, or the horizon is too far ahead of the clock (rule V3).
        guard stores(partition, context), context.clock.observe(horizon.limit, at: context.now.wall)
        else { return false }
        raiseHorizon(of: partition, to: horizon.limit)
        // The peer has purged nothing that this replica has not.
        guard horizon.stable > horizons[partition].stable else { return false }
        // This replica took part in the round, and has only missed its last message.
        if purge(partition, upTo: horizon.stable) { return false }
        if store.keyChanges.journal != nil { context.emit(.journalBypassed(partition)) }
        let isInSync = state(of: partition, context).countsForQuorum
        // An in-sync replica must recover even if it had no records to drop, because it may lack
        // records that the others agreed on.
        guard reset(partition, upTo: horizon.stable, evenIfEmpty: isInSync) else { return false }
        context.metrics.tombstoneGC.partitionResets += 1
        let wasRecovered = recoveringCount == 0
        partitions.beginRecovery(of: partition)
        moves.restart(partition)
        context.emit(.partitionReset(partition))
        if wasRecovered, recoveringCount > 0 {
            context.log(
                .warning, "resync-required",
                [
                    "hint": .text(
                        "this node missed a tombstone purge or a flush and must copy the"
                            + " affected partitions again")
                ])
            context.emit(.metadataChanged)
        }
        return true
    }

    /// Drops the records up to `limit`, for FLUSHALL. All partitions are flushed, so that the
    /// acknowledgement holds in every topology.
    ///
    /// - Returns: true if the flush is complete. Otherwise `ComponentEvent.flushPersisted` follows
    ///   when the next checkpoint is on disk.
    package func flush(
        upTo limit: HybridTimestamp, _ number: UInt64, for peer: NodeID, _ context: NodeContext
    ) -> Bool {
        flushSuspensions.flushedUpTo = max(flushSuspensions.flushedUpTo, limit)
        context.perform(.discard(store.flush(upTo: limit)))
        // No record is left for these calls to drop one by one.
        for partition in Partition.all { reset(partition, upTo: limit) }
        promises.endAll(upTo: limit)
        if isPersistent { persistence.awaitCheckpoint(flush: number, for: peer) }
        return !isPersistent
    }

    /// Drops everything that this replica knows about a partition up to the timestamp `limit`: it
    /// raises the purge horizon to `limit`, drops the records, and requires a checkpoint. The
    /// eviction history stays, because it may stand for later writes (rule E1).
    ///
    /// - Parameter evenIfEmpty: if false and there was no record to drop, only the horizon moves.
    /// - Returns: false if only the horizon moved.
    @discardableResult
    func reset(
        _ partition: Partition, upTo limit: HybridTimestamp, evenIfEmpty: Bool = true
    ) -> Bool {
        horizons.reset(partition, above: limit)
        let count = withheld.removeAll(in: partition) { $0.version.clock <= limit }
        guard count + store.discard(partition, upTo: limit) > 0 || evenIfEmpty else { return false }
        if isPersistent { persistence.recordReset(of: partition) }
        return true
    }

    /// Drops a partition that this node does not own, except its horizon. Returns the record count.
    func drop(_ partition: Partition) -> Int {
        let count = store.discard(partition, upTo: HybridTimestamp(rawValue: .max))
        store.resetEvictionHistory(of: partition)
        if count > 0, isPersistent { persistence.recordReset(of: partition) }
        return count
    }

    /// Empties the partitions that a topology resets, and returns them (rule M7).
    ///
    /// - Parameter old: The previous topology; nil for the first one of this boot.
    package func applyResets(
        of new: Topology, after old: Topology?, _ context: NodeContext
    ) -> [Partition] {
        let resets = new.rebalance.resets.filter { partition, limit in
            old.map { $0.rebalance.resets[partition] != limit }
                ?? (horizons[partition].stable < limit)
        }.sorted { $0.key < $1.key }
        for (partition, limit) in resets {
            context.clock.advance(limit)
            reset(partition, upTo: limit)
            guard old != nil else { continue }
            // The decision may have been delayed, so that there are versions above the limit.
            _ = drop(partition)
            moves.restart(partition)
        }
        guard old != nil, !resets.isEmpty else { return [] }
        endAllPromises(in: PartitionSet(resets.map(\.key)))
        context.log(.warning, "partitions-reset", ["partitions": .count(resets.count)])
        return resets.map(\.key)
    }

    /// Sets a partition's purge horizon as if it were read from a checkpoint. No record changes.
    func restoreHorizon(_ entry: PurgeHorizonTable.Entry) { horizons.restore(entry) }
}

/// Changes of the store that need no horizon or promise: compaction, compression and indexes.
extension LocalReplica {
    /// The periodic work on the log, the lease and the saved replies.
    package func tick(_ context: NodeContext) {
        persistence.appendProgress(to: &store, context)
        watchAbsentOwners(context)
        partitions.lease.update(context)
        replyCache.expire(now: context.now.instant)
    }

    /// Lends the store to the background work.
    func withStore(_: StoreMaintenance.Permit, _ work: (inout RecordStore) -> Void) { work(&store) }

    /// Compresses for writes to come, unless eviction can make room for them.
    package func compress(toFit size: Int) {
        if !store.isEvicting || size > store.room { store.compress(toFit: size) }
    }

    package func compactForLogSpace(minDeadBytes: Int) {
        store.compactForLogSpace(minDeadBytes: minDeadBytes)
    }

    func beginFullCompaction() -> Bool { store.beginFullCompaction() }

    package func endFullCompaction() -> Int { store.endFullCompaction() }

    package func attach(_ index: SerializedSearchIndex, to job: SegmentIndexingJob) {
        _ = store.attach(index, to: job)
    }

    package func takeUpcomingPage() -> HugePageToPrefault? { store.takeUpcomingPage() }

    package func setDigestSecret(_ secret: SipHash.Key) { store.setDigestSecret(secret) }

    func keepDigestHistory(_ isKept: Bool) { store.keepDigestHistory(isKept) }

    package var keyChanges: KeyChangeBuffer {
        get { store.keyChanges }
        _modify { yield &store.keyChanges }
    }

    func takeChangedCollections() -> [GrepvineKey] { store.takeChangedCollections() }
}

/// Evictions, which a replica remembers (rule E1). `EvictionExchange` has the messages about them.
extension LocalReplica {
    func takeEvictionNotices() -> [UInt8] { store.takeEvictionNotices() }

    /// Evicts a key that another owner has evicted.
    func evict(_ key: UnsafeRawBufferPointer, _ hash: KeyHash, upTo version: GrepvineVersion) {
        _ = store.evictRecord(of: key, hash, upTo: version)
    }

    /// Merges the tombstone of an eviction under `volatile-s3fifo`.
    @discardableResult
    func mergeEviction(
        of key: UnsafeRawBufferPointer, _ version: GrepvineVersion, at time: GrepvineTime,
        _ context: NodeContext
    ) -> WriteCoordinator.Reply {
        var tombstone = Record.tombstone(GrepvineKey(Array(key)), version)
        tombstone.expiry = time
        return mergeEncoded(tombstone.encoded(), expected: nil, context)
    }

    func evictCollection(_ key: GrepvineKey) { store.evictCollection(key) }

    func makeRoom(_ bytes: Int) { store.makeRoom(bytes) }

    /// Decides again in which partitions this replica evicts. Must be called periodically.
    func updateEvictionRole(_ context: NodeContext) {
        evictionRole.tick(isInSync: isInSync && partitions.behindCount == 0, &store, context)
    }

    /// Leaves evictions to the other owners until this replica has caught up (rule E2).
    func recordAbsence(_ context: NodeContext) {
        evictionRole.recordAbsence(&store, context)
    }

    /// Merges the eviction history of another owner.
    ///
    /// - Parameter keyHashes: the keys of the other owner; nil if they are the same as here.
    func mergeEvictionHistory(
        _ evictions: EvictionList, of partition: Partition, holding keyHashes: Set<UInt64>?
    ) {
        store.mergeEvictionHistory(
            of: partition, floor: evictions.floor, evictions.entries, holding: keyHashes)
    }

    func forgetEvictions(of partition: Partition) {
        store.resetEvictionHistory(of: partition)
    }
}

/// Persistence.
extension LocalReplica {
    /// Passes on the bytes that were appended to the log since the last call.
    package func drainLog(_ body: (UInt64, Int, UnsafeRawBufferPointer) -> Void) {
        persistence.appendChanges(of: &horizons, to: &store)
        store.drainUnpersisted(body)
    }

    /// Keeps track of the writes that unreachable owners miss.
    func watchAbsentOwners(including lost: NodeID? = nil, _ context: NodeContext) {
        guard isPersistent else { return }
        let absent = absentOwners(including: lost, context)
        persistence.watchOwners(absent, in: &store)
    }

    package func recordSync(upTo position: LogPosition) {
        store.recordSync(upTo: position)
    }

    func requestCheckpoint() -> UInt64 { persistence.requestCheckpoint() }

    /// Returns a checkpoint, and the segments whose files may be deleted once it is on disk.
    package func makeCheckpoint(
        _ context: NodeContext
    ) -> (checkpoint: Checkpoint, freed: [UInt64]) {
        let isComplete = isComplete(context)
        let checkpoint = persistence.takeCheckpoint(
            of: store, horizons, promises, isComplete: isComplete, context)
        return (checkpoint, store.takeFreed())
    }

    package func checkpointWasWritten(_ metadataSequence: UInt64, _ context: NodeContext) {
        persistence.checkpointWasWritten(metadataSequence, context)
    }

    /// Loads what a previous boot has persisted. Call it before the node contacts any peer.
    package func restoreLog(_ persisted: PersistedLogContents, _ context: NodeContext) {
        persistence.restore(persisted, &store, &horizons, &promises, context)
        if !persisted.segments.isEmpty { partitions.waitForTime() }
    }

    var withheld: WithheldRecords {
        get { persistence.withheld }
        _modify { yield &persistence.withheld }
    }

    /// Merges a record that was withheld, or its replacement. Returns false if the store is full.
    func mergeSettled(_ record: Record) -> Bool {
        let outcome = record.encoded().withUnsafeBytes { bytes in
            let view = RecordView(start: bytes.baseAddress!)
            return store.merge(view, hash: store.hash(of: view), isCopy: true, admission: .repair)
        }
        if case .overloaded = outcome { return false } else { return true }
    }

    func setLacksHistory(_ lacksHistory: Bool) { persistence.lacksHistory = lacksHistory }

    /// Starts two histories that other nodes may query: the versions that were overwritten here,
    /// and the replies to forwarded atomic commands. Both are incomplete for timestamps up to
    /// `start`.
    func startHistory(after start: HybridTimestamp) {
        store.enableVersionHistory(after: start)
        replyCache.begin(after: start)
    }

    /// Drops all records, for a node that restarts under another id. Returns the files that the new
    /// replica must delete, and the first serial number that it may use.
    package func retire() -> (freed: [UInt64], next: UInt64) {
        store.removeAll()
        return (store.takeFreed(), store.nextSerial)
    }

    package func inheritFiles(_ retired: (freed: [UInt64], next: UInt64)) {
        store.inheritLog(freed: retired.freed, next: retired.next)
    }
}

/// Corrupt records.
extension LocalReplica {
    /// Returns a key's record, loading its value from disk if necessary. A corrupt record is
    /// dropped and reported as nil, and its partition is recovered from the other owners.
    func load(_ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ context: NodeContext)
        -> RecordView?
    {
        if let record = store.load(key, hash) { return record }
        if store.hasCorruptRecords { recover(store.takeCorruptPartitions(), context) }
        return nil
    }

    /// Drops corrupt records and starts recovering their partitions from the other owners.
    func dropCorrupt(_ corrupt: [GrepvineKey], _ context: NodeContext) {
        guard !corrupt.isEmpty else { return }
        for key in corrupt { store.dropCorrupt(key) }
        recover(store.takeCorruptPartitions(), context)
    }

    /// Salvages an on-disk segment in which corruption was found, and recovers the affected
    /// partitions.
    package func salvage(_ serial: UInt64, _ context: NodeContext) {
        store.salvage(serial: serial)
        recover(store.takeCorruptPartitions(), context)
    }

    /// Verifies every record of a partition. If one was corrupt, the caller must call
    /// `markDamaged`.
    func scrub(_ partition: Partition) -> ScrubOutcome { store.scrub(partition) }

    /// Starts the recovery of partitions from which corrupt records were dropped.
    func recover(_ corrupt: [Partition], _ context: NodeContext) {
        context.metrics.antiEntropy.corruptRecords += UInt64(corrupt.count)
        for partition in corrupt {
            context.log(.error, "record-corrupt", ["partition": .count(partition.number)])
            context.markDirty(partition)
            markDamaged(partition, context)
        }
    }

    /// Starts the recovery of a partition from which corrupt records were dropped, or stops a node
    /// whose data directory has its only replica.
    func markDamaged(_ partition: Partition, _ context: NodeContext) {
        if isPersistent, !context.configuration.startsInRecovery {
            let damage =
                persistence.damage ?? "a record of partition \(partition.number) is corrupt"
            persistence.damage = damage
            if context.topology?.establishedOwners(of: partition) == [context.id] {
                context.perform(.recordsLost(damage))
            }
        }
        markDataLost(partition, context)
    }

    /// Starts recovery of a partition that has lost acknowledged records. Until recovery completes,
    /// the partition counts towards no quorum (rule R5).
    func markDataLost(_ partition: Partition, _ context: NodeContext) {
        partitions.beginRecovery(of: partition)
        moves.restart(partition)
        context.emit(.dataLost)
    }
}

/// Planted bugs, which break the invariants so that the simulator can show that it finds them.
extension LocalReplica {
    func purgeWithoutAgreement(_ partition: Partition, upTo limit: HybridTimestamp) {
        removeTombstones(of: partition, upTo: limit)
    }

    func removeWithoutTombstone(_ record: Record, _ hash: KeyHash) {
        record.key.bytes.withUnsafeBytes { _ = store.remove($0, hash, ifVersion: record.version) }
    }

    /// Planted bug: flips a bit in the byte before the value's last newline, if there is one.
    private static func corruptValue(_ record: inout [UInt8]) {
        let value = record.withUnsafeBytes { RecordView(start: $0.baseAddress!).valueStart }
        guard let end = record.lastIndex(of: UInt8(ascii: "\n")), end > value else { return }
        record[end - 1] ^= 1
    }
}

extension NodeConfiguration {
    /// Returns the empty store of a node that starts with this topology.
    package func makeStore(in topology: Topology?, spills: Bool, seed: UInt64) -> RecordStore {
        var settings = StoreConfiguration(
            memoryLimit: limits.maxMemory,
            evicts: limits.eviction != .noeviction, spills: spills,
            evictionHistorySize: limits.evictionHistorySize,
            seed: seed)
        settings.evictsOnlyExpiring = settings.evicts && limits.eviction == .volatileS3fifo
        settings.reservesSearchIndexes = indexesForGrep
        if let total = limits.maxTotalMemory, let limit = limits.maxMemory {
            settings.maxExcess = MemoryAllowance.storeExcess(of: total - limit)
        }
        settings.compression = limits.valueCompression.mode
        if let bytes = limits.minCompressionBytes { settings.minCompressionBytes = bytes }
        var store = RecordStore(configuration: settings)
        if let topology { store.setDigestSecret(topology.settings.digestSecret) }
        // Eviction affects the other owners, so it waits until their settings are known.
        if topology.map({ $0.maxOwnersPerPartition > 1 }) ?? !seeds.isEmpty {
            store.setEvictionMode(.paused)
        }
        return store
    }
}
