package import GrepvineDistCore
import GrepvineStorage

/// The replica's side of outcome recovery, which determines whether a forwarded atomic command was
/// applied after its proposer failed to reply.
extension LocalReplica {
    package mutating func handleOutcomeQuery(
        _ message: ForwardedCommandOutcomeQuery, for peer: NodeID, epoch: UInt64,
        _ context: borrowing NodeContext
    ) -> OutcomeReply {
        let id = ForwardedCommandID(node: peer, requestID: message.requestID)
        let partition = Partition(of: message.key)
        guard context.isOwner(of: partition), partitions.countsForQuorum(partition),
            context.admits(epoch: epoch, for: partition)
        else {
            return .unknown
        }
        replyCache.revoke(id, now: context.now.instant)
        let cached = replyCache.reply(to: id)
        guard let version = max(cached?.version ?? .zero, message.version ?? .zero).nonZero else {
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
    func hasAccepted(
        _ version: Version, on key: Key, _ partition: Partition, _ context: borrowing NodeContext
    ) -> Bool? {
        let stored = key.bytes.withUnsafeBytes { bytes in
            store.find(bytes, store.hash(of: bytes, partition: partition))?.version
        }
        return stored == version && version >= promises.provisionalLimit
            ? true : wasStored(version, in: partition, context)
    }

    /// Caches the replies to forwarded atomic commands, which a proposer sends along with the
    /// record that they produced. Returns a rejection of the record if a forwarding node has
    /// revoked one of the commands, and so may execute it again, unless the record is known to have
    /// been stored here already.
    mutating func cacheReplies(
        _ replies: UnsafeRawBufferPointer, of record: RecordView, _ context: borrowing NodeContext
    ) -> WriteCoordinator.Reply? {
        guard !replies.isEmpty else { return nil }
        if replyCache.isAnyRevoked(in: replies), mayAcknowledge(record) {
            switch wasStored(record.version, in: record.partition, context) {
            case true?: break
            case false?: return .refused(.conflict)
            case nil: return .supersededMayHaveHeld(record.version.successor(salt: 0))
            }
        }
        replyCache.store(replies, of: record.version, now: context.now.instant)
        return nil
    }

    /// Whether `merge` could acknowledge a record for the first time. That includes an older record
    /// under an open promise, which counts as applied and then overwritten.
    private func mayAcknowledge(_ record: RecordView) -> Bool {
        let hash = store.hash(of: record)
        return store.find(record.key, hash)?.version ?? .zero < record.version
            || promises.ballot(of: hash) == record.version
    }
}

extension Version {
    fileprivate var nonZero: Version? { self == .zero ? nil : self }
}
