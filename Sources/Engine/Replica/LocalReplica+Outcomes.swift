import GrepvineDistCore
import GrepvineStorage

/// The replica's side of outcome recovery, which determines whether a forwarded atomic command was
/// applied after its proposer failed to reply.
extension LocalReplica {
    mutating func reclaim(
        _ message: ReclaimMessage, for peer: NodeID, _ context: borrowing NodeContext
    ) -> ReclaimReply {
        let id = HandedID(node: peer, number: message.number)
        let partition = Partition(of: message.key)
        guard context.isOwner(of: partition), partitions.countsForQuorum(partition) else {
            return .unknown
        }
        keptAnswers.revoke(id, now: context.now.instant)
        let kept = keptAnswers.answer(to: id)
        guard let version = max(kept?.version ?? .zero, message.version ?? .zero).ifAny else {
            return keptAnswers.isComplete(after: message.stamp) ? .refused : .unknown
        }
        guard let isTaken = hasTaken(version, on: message.key, partition) else { return .unknown }
        guard isTaken else { return .refused }
        return .taken(version, response: version == kept?.version ? kept?.response ?? [] : [])
    }

    /// Whether this replica stores or has stored the version; nil if its version history no longer
    /// covers it.
    func hasTaken(_ version: Version, on key: Key, _ partition: Partition) -> Bool? {
        let stored = key.bytes.withUnsafeBytes { bytes in
            store.find(bytes, store.hash(of: bytes, partition: partition))?.version
        }
        return stored == version ? true : store.held(version)
    }

    /// Caches the replies to forwarded commands that a proposer sends along with their resulting
    /// record. Returns a rejection if one of the commands has been revoked by an outcome query and
    /// the record is not known to have been stored here, since the command may be executed again.
    mutating func keepAnswers(
        _ answers: UnsafeRawBufferPointer, of record: RecordView, _ context: borrowing NodeContext
    ) -> WriteCoordinator.Reply? {
        guard !answers.isEmpty else { return nil }
        if keptAnswers.haveRevoked(oneOf: answers),
            store.find(record.key, store.hash(of: record))?.version ?? .zero < record.version
        {
            switch store.held(record.version) {
            case true?: break
            case false?: return .refused(.conflict)
            case nil: return .forgotten(record.version.changed(salt: 0))
            }
        }
        keptAnswers.keep(answers, of: record.version, now: context.now.instant)
        return nil
    }
}

extension Version {
    fileprivate var ifAny: Version? { self == .zero ? nil : self }
}
