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
        store.find(key)?.version == version && version >= promises.provisionalLimit
            ? true : wasStored(version, in: partition, context)
    }

}

extension Version {
    fileprivate var nonZero: Version? { self == .zero ? nil : self }
}
