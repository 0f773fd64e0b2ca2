import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// What this node answers as one of the owners of a key.
extension LocalReplica {
    /// What this owner makes of a replica write, whoever coordinates it; nil for what is none.
    mutating func replicaWrite(
        _ body: UnsafeRawBufferPointer, longestValue: Int, _ context: inout NodeContext
    ) -> WriteCoordinator.Reply? {
        guard let (message, bytes) = WriteMessage.decode(body),
            let record = RecordView.validated(bytes, checkingCRC: false)
        else { return nil }
        guard record.valueLength <= longestValue else { return .refused(.tooLarge) }
        guard context.clock.observe(record.version.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        if let refusal = keepAnswers(WriteMessage.answers(in: body), of: record, context) {
            return refusal
        }
        return merge(
            record, store.hash(of: record), expected: message.expected, ballot: message.ballot,
            &context)
    }

    /// The body of the answer to a replica read, whoever coordinates it, and what it says.
    mutating func replicaRead(
        _ key: UnsafeRawBufferPointer, wantsValue: Bool, _ context: inout NodeContext
    ) -> (body: [UInt8], answer: ReadAnswer?) {
        let partition = Slot(of: key.bytes).partition
        guard context.isOwner(of: partition) else { return (ReadReplyMessage(nil).encoded(), nil) }
        let hash = store.hash(of: key, partition: partition)
        let record = wantsValue ? load(key, hash, &context) : store.read(key, hash)
        let answer = answer(key, record, partition, context)
        guard wantsValue, let record, answer.isRecord else {
            return (ReadReplyMessage(answer).encoded(), answer)
        }
        return (ReadReplyMessage.encoded(answer, with: record.encoded), answer)
    }

    /// What this owner knows of a key, without the value.
    func answer(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ context: borrowing NodeContext
    ) -> ReadAnswer {
        let record = store.read(key, store.hash(of: key, partition: partition))
        return answer(key, record, partition, context)
    }

    func answer(
        _ key: UnsafeRawBufferPointer, _ record: RecordView?, _ partition: Partition,
        _ context: borrowing NodeContext
    ) -> ReadAnswer {
        let isRecovering = !partitions.countsForQuorum(partition)
        // What all owners have settled since says more than an older eviction: it may have been a
        // newer value that they deleted.
        if record?.isTombstone ?? true, let limit = store.evictionLimit(of: key, partition),
            limit >= record?.clock ?? fenceTable[partition].stable,
            context.configuration.plantedBug != .forgottenEvictions
        {
            return .evicted(upTo: limit, isRecovering: isRecovering)
        }
        guard let record else {
            return .absent(settled: fenceTable[partition].stable, isRecovering: isRecovering)
        }
        // Who does not know the time cannot tell whether it has expired, and others must.
        if record.kind == .value, record.expiry != nil, !context.isSoleOwner, !context.time.isKnown
        {
            return .absent(isRecovering: true)
        }
        let state: ReadAnswer.State =
            record.kind == .tombstone
            ? .tombstone : record.isExpired(at: context.now.wall) ? .expired : .value
        return ReadAnswer(version: record.version, state: state, isRecovering: isRecovering)
    }

    /// What `answer` says, if the version says it all; nil otherwise. Whether a value has expired
    /// the owners' clocks decide together.
    @inline(__always)
    func ordinaryAnswer(
        _ key: UnsafeRawBufferPointer, _ record: RecordView?, _ partition: Partition,
        _ context: borrowing NodeContext
    ) -> (version: Version, state: ReadAnswer.State)? {
        // Most reads find a live value, and are spared the making of a whole answer.
        if let record, record.isLive(at: context.now.wall), context.time.isKnown,
            partitions.countsForQuorum(partition)
        {
            return (record.version, .value)
        }
        let answer = answer(key, record, partition, context)
        guard !answer.isRecovering, answer.state != .evicted, answer.state != .expired else {
            return nil
        }
        return (answer.version, answer.state)
    }

    /// What this node holds of a key, which may not be the newest; nil when that is nothing.
    mutating func ownValue(of key: Key, _ context: inout NodeContext) -> StoredValue? {
        let partition = Partition(of: key)
        guard context.isOwner(of: partition), (1...Key.longest).contains(key.bytes.count),
            let record = stored(key, partition, &context), record.isLive(at: context.now.wall)
        else { return nil }
        return StoredValue(record)
    }

    /// In bytes; 0 without a value.
    func valueLength(of key: Key, _ partition: Partition) -> Int {
        key.bytes.withUnsafeBytes { bytes in
            store.find(bytes, store.hash(of: bytes, partition: partition))?.valueLength ?? 0
        }
    }

    /// The record of a key with its value.
    mutating func stored(_ key: Key, _ partition: Partition, _ context: inout NodeContext)
        -> Record?
    {
        key.bytes.withUnsafeBytes { bytes in
            load(bytes, store.hash(of: bytes, partition: partition), &context).map(\.record)
        }
    }
}
