import GrepvineDistCore
import GrepvineStorage

/// The quorum reads of Paxos rounds and transactions. They share
/// the fast path with GET, and restart on the general path under the same ballot.
extension ReadPath {
    package mutating func read(
        _ request: QuorumReadRequest, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let hasBegun = request.key.bytes.withUnsafeBytes { key in
            begin(request, key, &context, &replica)
        }
        if !hasBegun { readOnGeneralPath(request, &context, &replica) }
    }

    mutating func readOnGeneralPath(
        _ request: QuorumReadRequest, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        read(
            request.key, level: .quorum, atLeast: request.atLeast, ballot: request.ballot,
            purpose: request.purpose, deadline: request.deadline, &context, &replica)
    }

    private mutating func begin(
        _ request: QuorumReadRequest, _ key: UnsafeRawBufferPointer, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        let hash =
            request.localCopy?.queue.hash
            ?? replica.store.hash(of: key, partition: Slot(of: key.bytes).partition)
        let prepare = request.ballot.map(request.purpose.prepare(under:))
        guard request.atLeast == .zero, !request.isRetry,
            mayBatch(request, key, hash, context, replica),
            prepare.map({ !replica.mustWait($0, hash) }) ?? !replica.promises.isLocked(hash),
            begin(
                key, hash, .quorum, .none, until: request.deadline, usesFastReply: false,
                prepare: prepare.map { PrepareBatchMessage.Suffix($0) }, &context)
        else { return false }
        let index = fastPath.indices.upperBound - 1
        fastPath[index].quorumRead = quorumReads.insert(request)
        fastPath[index].hasLocalVersion = request.localCopy != nil
        if let prepare,
            replica.promise(prepare, on: key, hash, sharing: request.key, &context) == nil
        {
            fallBack(index, &context, &replica)
        }
        return true
    }

    private func mayBatch(
        _ request: QuorumReadRequest, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> Bool {
        switch request.purpose {
        case .atomic: request.localCopy != nil
        // The general path limits the memory that large values take, and reports stable points.
        case .transaction(_, _, removalBound: nil):
            context.isOwner(of: hash.partition)
                && (!replica.store.hasLargeRecords
                    || replica.store.find(key, hash)?.valueLength ?? 0 <= Self.maxFastPathValueSize)
        default: false
        }
    }

    /// Reports a read for which enough other replicas have returned the same version. Falls back to
    /// the general path if the local replica disagrees.
    mutating func finishQuorumRead(
        _ index: Int, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let read = fastPath[index]
        fastPath.finish(at: index)
        guard let request = read.quorumRead.flatMap({ quorumReads.take($0) }),
            let version = read.version
        else { preconditionFailure("a complete quorum read lacks its request or version") }
        if let (localVersion, queue) = request.localCopy {
            guard localVersion == version else {
                return readOnGeneralPath(request, &context, &replica)
            }
            return context.events.append(.localCopyConfirmed(queue))
        }
        guard request.ballot != nil || !replica.promises.isLocked(read.hash),
            let local = replica.localCopy(of: request.key, read.hash, &context),
            local.storedVersion == version
        else { return readOnGeneralPath(request, &context, &replica) }
        context.events.append(.readFinished(request.key, request.purpose, local))
    }
}

extension LocalReplica {
    /// Returns the outcome that a read of the key has if a quorum agrees with this replica; nil if
    /// this replica does not count towards a quorum.
    ///
    /// - Parameter withValue: If false, an empty string stands in for the value.
    mutating func localCopy(
        of key: Key, _ hash: KeyHash, withValue: Bool = true, _ context: inout NodeContext
    ) -> ReadCoordinator.Outcome? {
        guard context.isOwner(of: hash.partition) else { return nil }
        return key.bytes.withUnsafeBytes { bytes -> ReadCoordinator.Outcome? in
            let record = withValue ? load(bytes, hash, &context) : store.read(bytes, hash)
            let reply = readReply(bytes, record, hash.partition, context)
            guard !reply.isRecovering else { return nil }
            switch reply.state {
            case .absent: return .absent
            case .tombstone: return .tombstone(reply.version)
            case .expired: return .expired(reply.version)
            case .evicted: return .evicted(reply.version)
            case .value:
                guard let record else { return nil }
                return .value(
                    Record(
                        key: key, version: reply.version, expiry: record.expiry,
                        contentType: withValue ? record.contentType : .bytes,
                        value: withValue ? Array(record.value) : []
                    ))
            }
        }
    }
}

extension ReadCoordinator.Outcome {
    /// The version in the read replies that give this outcome.
    var storedVersion: Version {
        if case .evicted(let version) = self { version } else { version ?? .zero }
    }
}

extension RequestID {
    /// The ID of a fast-path read or write for which no client waits directly.
    static var none: RequestID { RequestID(session: 0, number: 0) }
}
