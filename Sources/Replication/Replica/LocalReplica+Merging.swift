import GrepvineDistCore
import GrepvineStorage

/// Merges writes into the local replica and builds the replies. The same rules apply whether this
/// node or another one coordinates the write.
extension LocalReplica {
    /// Handles a write that this node coordinates and stores last, if a newer version has arrived
    /// meanwhile. Turns the rejection into an acknowledgement (applied, then overwritten), unless
    /// the partition is recovering or an atomic command may have read the key in between.
    mutating func resolveOwnWrite(
        _ reply: WriteCoordinator.Reply, _ record: RecordView, _ hash: KeyHash,
        _ context: borrowing NodeContext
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
        recordSuperseded(record.version)
        return acknowledgement(of: record.version, hash)
    }

    /// Validates and merges an encoded record, with the same checks as for a write from a peer.
    mutating func merge(
        _ record: [UInt8], expected: Version?, ballot: Version? = nil,
        admission: WriteAdmission = .ordinary, isWeak: Bool = false, _ context: inout NodeContext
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
                admission: admission, isWeak: isWeak, &context)
        }
    }

    /// Merges the record of a write that this node coordinates.
    mutating func merge(_ write: PendingWrite, _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        merge(
            write.record, expected: write.expected, ballot: write.ballot,
            admission: write.admission(on: context.id), isWeak: write.coordinator.isWeak, &context)
    }

    /// Planted bug: flips a bit in the byte before the value's last newline, if there is one.
    private static func corruptValue(_ record: inout [UInt8]) {
        let value = record.withUnsafeBytes { RecordView(start: $0.baseAddress!).valueStart }
        guard let end = record.lastIndex(of: UInt8(ascii: "\n")), end > value else { return }
        record[end - 1] ^= 1
    }

    /// Stores a write that this node coordinates, after the other owners have accepted it. Its
    /// version was above all local versions when assigned, so a newer stored version must have
    /// arrived later. In that case the write counts as applied and then overwritten, unless an
    /// atomic command may have read the key in between (rule W2).
    mutating func mergeOwn(_ record: RecordView, _ hash: KeyHash, _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        let reply = merge(record, hash, expected: nil, ballot: nil, &context)
        return resolveOwnWrite(reply, record, hash, context)
    }

    mutating func mergeOwn(_ write: PendingWrite, _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        let reply = merge(write, &context)
        guard write.ballot == nil, write.coordinator.kind == .new, !write.hasReplied else {
            return reply
        }
        return write.record.withUnsafeBytes { bytes in
            let view = RecordView(start: bytes.baseAddress!)
            return resolveOwnWrite(reply, view, store.hash(of: view), context)
        }
    }

    /// Whether the version was once stored here and then replaced or removed. Nil if that is no
    /// longer known, or if the answer cannot stand for an owner that the partition has lost.
    func wasStored(
        _ version: Version, in partition: Partition, isFromThisBoot: Bool = false,
        _ context: borrowing NodeContext
    ) -> Bool? {
        guard hasHistory(at: version.clock, in: partition, context),
            version >= promises.provisionalLimit
        else { return nil }
        return store.wasStored(version, isFromThisBoot: isFromThisBoot)
    }

    /// Whether no former owner of the partition can have counted towards a quorum for a write with
    /// this timestamp that this replica does not know of (rule M6).
    func hasHistory(
        at timestamp: HybridTimestamp, in partition: Partition, _ context: borrowing NodeContext
    ) -> Bool {
        moves.historyStart(of: partition).map { timestamp > $0 } ?? true
            || context.topology?.move(of: partition)?.destination == context.id
            || context.configuration.plantedBugs.contains(.nodeWideHistory)
    }

    /// Returns the reply to a write when a newer version is stored. If this replica held the
    /// write's version before, the write has been applied and is acknowledged (rule W2).
    func supersededReply(_ record: RecordView, by newer: Version, _ context: borrowing NodeContext)
        -> WriteCoordinator.Reply
    {
        switch wasStored(record.version, in: record.partition, context) {
        case true? where !partitions.countsForQuorum(record.partition): .acceptedWhileRecovering
        // The newer record may be one that recovery brought back. It was then committed before this
        // write began, and the replica would have rejected the write had it not lost the record.
        case true?
        where context.now.instant < partitions.recoveryWritesDeadline
            && !record.version.isReadModifyWrite:
            .supersededMayHaveHeld(newer)
        case true?: acknowledgement(of: record.version, store.hash(of: record))
        case false?: .superseded(newer)
        // The store's history does not show whether it ever held this version. In a one-node
        // cluster it cannot have, because no other node could have sent it the write.
        case nil: context.isSoleOwner ? .superseded(newer) : .supersededMayHaveHeld(newer)
        }
    }

    /// Returns the reply to a write that is rejected as too old: its timestamp is at or below
    /// `limit`, up to which tombstones may have been purged or the key may have been evicted.
    func belowLimitReply(
        _ record: RecordView, upTo limit: HybridTimestamp, _ context: borrowing NodeContext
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
    func reportVersionReuse(_ record: RecordView, _ context: inout NodeContext) {
        context.metrics.versionsReused += 1
        context.log(
            .error, "version-reused",
            ["partition": .count(record.partition.number), "version": .of(record.version)])
    }

    /// Whether a write at or below the purge horizon repeats the stored version, or evicts it at a
    /// time after the horizon (docs/design/deletion.md).
    func mayPassHorizon(_ record: RecordView, _ hash: KeyHash) -> Bool {
        let stored = store.find(record.key, hash)?.version
        return stored == record.version
            || record.isTombstone && stored?.afterEviction == record.version
                && !record.isPurgeable(behind: horizons.horizon(of: hash.partition))
    }

    /// Merges the tombstone of an eviction under `volatile-s3fifo`.
    @discardableResult
    mutating func merge(
        evictionOf key: UnsafeRawBufferPointer, _ version: Version, at time: WallTime,
        _ context: inout NodeContext
    ) -> WriteCoordinator.Reply {
        var tombstone = Record.tombstone(Key(Array(key)), version)
        tombstone.expiry = time
        return merge(tombstone.encoded(), expected: nil, &context)
    }

    /// Returns the reply to a write that is too old to accept, because tombstones up to its
    /// timestamp may have been purged, and whose version is not already stored (rule T2).
    mutating func belowHorizonReply(
        _ record: RecordView, _ hash: KeyHash, expected: Version?, _ context: inout NodeContext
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
            return merge(evictionOf: record.key, record.version, at: time, &context)
        }
        context.metrics.tombstoneGC.rejectedWrites += 1
        if let stored, stored.clock > horizon {
            return supersededReply(record, by: stored, context)
        }
        return belowLimitReply(record, upTo: horizon, context)
    }
}
