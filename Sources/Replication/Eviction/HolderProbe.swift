import GrepvineDistCore
import GrepvineStorage

/// Confirms that the holders have outlived the writes whose values this node may demote (rule E6,
/// docs/design/witnesses.md).
///
/// After the store has sealed a segment, it sends each holder a request without a body. A link
/// delivers in order, so the reply shows that the holder has all that this node has sent before.
package struct HolderProbe {
    /// One request to each holder.
    private struct Round {
        let id: UInt64
        let sentAt: Instant
        /// What the store had when the requests were sent.
        let mark: DemotionMark
        let holders: [NodeID]
        var unanswered: [NodeID]
    }

    private var round: Round?

    package init() {}

    /// Whether `wake` has work to do.
    package func isDue(_ replica: LocalReplica) -> Bool {
        round == nil && replica.store.awaitsHolders
    }

    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        guard isDue(replica) else { return }
        let id = context.nextID()
        let holders = replica.witnessRole.holders
        let mark = DemotionMark(seals: replica.store.sealCount, clock: context.clock.latest)
        round = Round(
            id: id, sentAt: context.now.instant, mark: mark, holders: holders, unanswered: holders)
        for holder in holders {
            _ = context.send(.holderProbe, id, to: holder)
        }
    }

    /// Abandons a round that has timed out, or whose holders have changed.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        guard let round else { return }
        let deadline = round.sentAt + context.timeouts.operation
        let isOverdue = round.unanswered.contains { deadline <= context.linkTime(of: $0) }
        if isOverdue || round.holders != replica.witnessRole.holders { self.round = nil }
    }

    package mutating func handleReply(_ envelope: MessageEnvelope, _ replica: LocalReplica) {
        guard var round, round.id == envelope.request else { return }
        round.unanswered.removeAll { $0 == envelope.sender }
        self.round = round.unanswered.isEmpty ? nil : round
        if round.unanswered.isEmpty, round.holders == replica.witnessRole.holders {
            replica.allowDemotion(upTo: round.mark)
        }
    }
}
