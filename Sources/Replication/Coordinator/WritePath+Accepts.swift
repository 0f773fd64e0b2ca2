package import GrepvineDistCore
import GrepvineStorage

/// Paxos phase 2.
extension WritePath {
    package mutating func write(
        _ request: AcceptRequest, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if begin(request, &context, &replica) { return }
        let record = request.record
        let partition = Partition(of: record.key)
        let owners = context.topology?.owners(of: partition) ?? []
        let coordinator = WriteCoordinator(
            owners: owners, rule: context.quorumRule(of: partition), level: request.level,
            version: record.version, kind: request.purpose.kind,
            deferredLocal: request.isSingleRecord && owners.count > 1 ? context.id : nil)
        write(
            PendingWrite(
                coordinator: coordinator, record: record.encoded(), partition: partition,
                purpose: request.purpose, deadline: context.operationDeadline,
                startedAt: context.now.instant, ballot: record.version,
                forwardedReplies: request.replies, admission: request.admission,
                reservedOn: request.reservedOn),
            &context, &replica)
    }

    /// Starts phase 2 on the fast path. Returns false, without side effects, if it must take the
    /// general path.
    private mutating func begin(
        _ request: AcceptRequest, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> Bool {
        guard request.level == .quorum, request.reservedOn.isEmpty,
            request.replies.count <= Self.maxFastPathValueSize
        else { return false }
        let end = context.operationDeadline
        let hasBegun = request.record.withSource(in: replica.store) { source, hash in
            request.replies.withUnsafeBytes { replies in
                begin(
                    source, hash, .none, until: end, usesFastReply: false,
                    accept: AcceptBatchMessage.Suffix(request.admission, replies: replies),
                    delta: Self.delta(source.value, against: request.deltaBase, context, replica),
                    defersLocalWrite: request.isSingleRecord, &context)
            }
        }
        guard hasBegun else { return false }
        let index = fastPath.indices.upperBound - 1
        fastPath[index].role = .accept(purpose: purposes.insert(request.purpose))
        if !request.isSingleRecord { storeLocally(index, &context, &replica) }
        return true
    }

    /// Returns the difference between a value and the local record under the key `base`, if that is
    /// worth sending instead of the value (docs/design/data-types.md).
    private static func delta(
        _ value: UnsafeRawBufferPointer, against base: Key, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> RecordDelta? {
        guard value.count >= context.limits.minDeltaSize, context.routes.maxOwnerCount > 1,
            let stored = replica.store.find(base), RecordDelta.isBase(stored, for: value),
            let base = replica.store.original(of: stored)
        else { return nil }
        return RecordDelta(value, against: base)
    }

    /// Sends the complete record to a replica that lacked the base of its delta.
    package mutating func resend(
        _ id: UInt64, to owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if let index = fastPath.index(of: id) { fallBack(index, &context) }
        let isDue = generalPath.update(id) { write in
            guard context.now.instant < write.deadline, write.coordinator.missing.contains(owner)
            else { return false }
            write.startedAt = nil
            return true
        }
        if isDue == true { send(id, to: [owner], isFirst: false, &context, &replica) }
    }

    /// Stores a write in the local replica, if this node is an owner, before the others reply.
    private mutating func storeLocally(
        _ index: Int, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let write = fastPath[index]
        let partition = write.hash.partition
        guard context.isOwner(of: partition) else { return }
        let reply = replica.merge(RecordView(start: fastPath.start(of: index)), of: write, &context)
        guard case .accepted = reply else {
            let id = fastPath.id(at: index)
            handleWriteReply(reply, of: id, from: context.id, &context, &replica)
            return
        }
        // There is another owner, so this acknowledgement is not a quorum.
        let local = context.routes.owner(write.owners - 1, of: partition)
        _ = fastPath[index].recordAck(from: local.preference)
    }

    /// Reports that a fast-path write has reached its quorum.
    mutating func report(_ write: PendingFastWrite, _ context: inout NodeContext) {
        guard case .accept(let index) = write.role else {
            context.metrics.writes += 1
            let receipt = WriteReceipt(
                version: write.version, acks: write.requiredAcks, owners: write.owners)
            return context.reply(.written(receipt), to: write.request)
        }
        switch purposes.take(index) {
        case nil, .cleanup: break
        case .atomic(let queue): context.events.append(.roundAccepted(queue))
        case let purpose?:
            let outcome = WriteCoordinator.Outcome.written(write.version, acks: write.requiredAcks)
            context.events.append(.writeFinished(purpose, write.hash.partition, outcome))
        }
    }

    /// Returns the purpose of a write that is about to leave the fast path.
    mutating func takePurpose(of write: PendingFastWrite, _ record: RecordView)
        -> PendingWrite.Purpose
    {
        guard !write.hasReplied else { return .cleanup }
        if case .accept(let index) = write.role { return purposes.take(index) ?? .cleanup }
        return .client(
            ClientWrite(write.request, Key(Array(record.key)), .quorum, until: write.deadline))
    }
}

extension LocalReplica {
    /// Merges the record of a fast-path write that this node coordinates.
    @inline(__always)
    mutating func merge(
        _ record: RecordView, of write: PendingFastWrite, _ context: inout NodeContext
    ) -> WriteCoordinator.Reply {
        switch write.role {
        case .set: mergeOwn(record, write.hash, &context)
        case .accept:
            accept(record, write.hash, AcceptBatchMessage.Suffix(after: record).admission, &context)
        }
    }
}

extension Record {
    fileprivate func withSource(
        in store: borrowing RecordStore, _ body: (RecordWriter.Source, KeyHash) -> Bool
    ) -> Bool {
        key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                let partition = Slot(of: key.bytes).partition
                let source = RecordWriter.Source(
                    key: key, version: version, kind: kind, expiry: expiry,
                    contentType: contentType, partition: partition, value: value)
                return body(source, store.hash(of: key, partition: partition))
            }
        }
    }
}
