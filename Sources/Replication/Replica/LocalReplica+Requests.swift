package import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineStorage
import GrepvineTransport

/// Replica reads and writes, served for any coordinator.
extension LocalReplica {
    /// Decodes, validates and merges a replica write. Returns nil if the message is malformed.
    package mutating func replicaWrite(
        _ body: UnsafeRawBufferPointer, epoch: UInt64, maxValueSize: Int,
        isFromClient: Bool = false,
        _ context: inout NodeContext
    ) -> WriteCoordinator.Reply? {
        guard let (message, bytes) = WriteMessage.decode(body),
            let record = RecordView.validated(bytes, checkingCRC: false)
        else { return nil }
        if isFromClient, InternalKey.contains(record.key) || record.contentType.isInternal {
            return .refused(.badRequest)
        }
        guard
            isFromClient
                ? context.admitsClient(epoch: epoch, for: record.partition)
                : context.admits(epoch: epoch, for: record.partition)
        else { return .notOwner(epoch: context.epoch) }
        if isFromClient { context.sampleDirectWrite(of: record.key, in: record.partition) }
        guard record.valueLength <= maxValueSize else { return .refused(.tooLarge) }
        guard context.clock.observe(record.version.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        replyCache.store(
            WriteMessage.replies(in: body), of: record.version, now: context.now.instant)
        return merge(
            record, store.hash(of: record), expected: message.expected, ballot: message.ballot,
            admission: message.admission, isWeak: message.isWeak, &context)
    }

    /// Merges a record whose version was assigned by another node or a client, after checking its
    /// timestamp for clock skew.
    mutating func mergeRemote(_ record: RecordView, _ hash: KeyHash, _ context: inout NodeContext)
        -> WriteCoordinator.Reply
    {
        guard context.clock.observe(record.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        return merge(record, hash, expected: nil, ballot: nil, &context)
    }

    /// Serves a replica read. Returns the encoded reply body and the reply itself, which is nil if
    /// this node does not own the key.
    mutating func replicaRead(
        _ key: UnsafeRawBufferPointer, wantsValue: Bool, isPrepare: Bool = false,
        _ context: inout NodeContext
    ) -> (body: [UInt8], reply: ReplicaReadReply?) {
        let partition = Slot(of: key.bytes).partition
        guard context.isOwner(of: partition) else { return (ReadReplyMessage(nil).encoded(), nil) }
        let hash = store.hash(of: key, partition: partition)
        let record = wantsValue ? load(key, hash, &context) : store.read(key, hash)
        var reply = readReply(key, record, partition, context)
        if !isPrepare, promises.isLocked(hash) { reply.markProvisional() }
        guard wantsValue, let record, reply.isStoredRecord else {
            return (ReadReplyMessage(reply).encoded(), reply)
        }
        return (ReadReplyMessage.encoded(reply, with: record.encoded), reply)
    }

    /// Returns the version and state of a key on this replica, without its value.
    package func readReply(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ context: borrowing NodeContext
    ) -> ReplicaReadReply {
        let record = store.read(key, store.hash(of: key, partition: partition))
        return readReply(key, record, partition, context)
    }

    package func readReply(
        _ key: UnsafeRawBufferPointer, _ record: RecordView?, _ partition: Partition,
        _ context: borrowing NodeContext
    ) -> ReplicaReadReply {
        var reply = storedState(key, record, partition, context)
        if promises.hasProvisionalKeys,
            promises.isProvisional(reply.version, of: store.hash(of: key, partition: partition))
        {
            reply.markProvisional()
        }
        return reply
    }

    private func storedState(
        _ key: UnsafeRawBufferPointer, _ record: RecordView?, _ partition: Partition,
        _ context: borrowing NodeContext
    ) -> ReplicaReadReply {
        let isRecovering = !partitions.countsForQuorum(partition)
        // Report the key as evicted only if the eviction is at least as recent as its tombstone or,
        // without one, as the last tombstone purge (`stable`). Otherwise the owners may since have
        // deleted a newer value and purged its tombstone.
        if record?.isTombstone ?? true, let limit = store.evictionLimit(of: key, partition),
            limit >= record?.clock ?? horizons[partition].stable,
            !context.configuration.plantedBugs.contains(.forgottenEvictions)
        {
            return .evicted(upTo: limit, isRecovering: isRecovering)
        }
        guard let record else {
            return .absent(stablePoint: horizons[partition].stable, isRecovering: isRecovering)
        }
        // Without the cluster time, this replica cannot tell whether the value has expired. Report
        // it as recovering, so that other owners decide.
        if record.kind == .value, record.expiry != nil, !context.isSoleOwner, !context.time.isKnown
        {
            return .absent(isRecovering: true)
        }
        let state: ReplicaReadReply.State =
            record.kind == .tombstone
            ? .tombstone : record.isExpired(at: context.now.wall) ? .expired : .value
        return ReplicaReadReply(version: record.version, state: state, isRecovering: isRecovering)
    }

    /// Fast-path variant of `readReply`. Returns nil if the reply needs more than a version: the
    /// replica is recovering, or the value was evicted or has expired. The owners' clocks decide
    /// expiry together.
    @inline(__always)
    func fastReadReply(
        _ key: UnsafeRawBufferPointer, _ record: RecordView?, _ partition: Partition,
        _ context: borrowing NodeContext
    ) -> (version: Version, state: ReplicaReadReply.State)? {
        // Most reads find a live value and can skip building the full reply.
        if let record, record.isLive(at: context.now.wall), context.time.isKnown,
            partitions.countsForQuorum(partition), !promises.hasProvisionalKeys
        {
            return (record.version, .value)
        }
        let reply = readReply(key, record, partition, context)
        guard !reply.isRecovering, reply.state != .evicted, reply.state != .expired else {
            return nil
        }
        return (reply.version, reply.state)
    }

    /// Returns the live value of a key on this replica, which may be stale; nil if there is none.
    package mutating func localValue(of key: Key, _ context: inout NodeContext) -> StoredValue? {
        let partition = Partition(of: key)
        guard context.isOwner(of: partition), (1...Key.maxLength).contains(key.bytes.count),
            let record = loadRecord(key, partition, &context), record.isLive(at: context.now.wall)
        else { return nil }
        return StoredValue(record)
    }

    /// The length of the key's value in bytes, or 0 if there is none.
    package func valueLength(of key: Key, _ partition: Partition) -> Int {
        key.bytes.withUnsafeBytes { bytes in
            store.find(bytes, store.hash(of: bytes, partition: partition))?.valueLength ?? 0
        }
    }

    /// Returns a copy of the key's record, loading its value from disk if necessary.
    mutating func loadRecord(_ key: Key, _ partition: Partition, _ context: inout NodeContext)
        -> Record?
    {
        key.bytes.withUnsafeBytes { bytes in
            load(bytes, store.hash(of: bytes, partition: partition), &context).map(\.record)
        }
    }

    /// Appends the key's version or record to a batched reply and returns its state. Returns nil
    /// and appends nothing if the read needs a separate `readReply` frame.
    @inline(__always)
    mutating func appendBatchedReply(
        _ id: UInt64, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, wantsValue: Bool,
        timestamp: HybridTimestamp, to outbox: Outbox, _ context: inout NodeContext
    ) -> ReplicaReadReply.State? {
        guard context.isOwner(of: hash.partition), !promises.isLocked(hash) else { return nil }
        // Avoid loading or decompressing a value that is too large for a batched reply.
        if wantsValue, store.hasColdValues || store.hasLargeCompressedValues,
            store.find(key, hash)?.valueLength ?? 0 > ReadPath.maxFastPathValueSize
        {
            return nil
        }
        let record = wantsValue ? load(key, hash, &context) : store.read(key, hash)
        guard let reply = fastReadReply(key, record, hash.partition, context) else { return nil }
        if wantsValue, reply.state == .value, let record {
            guard record.valueLength <= ReadPath.maxFastPathValueSize else { return nil }
            outbox.add(
                context.header(of: .readBatchReply, timestamp: timestamp), .readBatchReply, id,
                record.encoded)
        } else {
            let version = reply.version
            withUnsafeBytes(of: (version.clock.rawValue.littleEndian, version.origin.littleEndian))
            {
                _ = outbox.add(
                    context.header(of: .versionBatchReply, timestamp: timestamp),
                    .versionBatchReply, id, $0)
            }
        }
        return reply.state
    }
}
