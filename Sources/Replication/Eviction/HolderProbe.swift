package import GrepvineDistCore
import GrepvineStorage

/// Asks the holders whether they are up to date, before the store may demote its latest values
/// (rule E6, docs/design/witnesses.md).
///
/// It sends each holder a request after the store has sealed a segment. A link delivers in order,
/// so the reply shows that the holder has all that this node has sent before.
package struct HolderProbe {
    /// One request to each holder.
    private struct Round {
        let id: UInt64
        let sentAt: Instant
        /// The position of the store when the requests were sent.
        let mark: DemotionMark
        var unanswered: [NodeID]
        var confirmed = PartitionSet()
    }

    private var round: Round?
    /// The store's `sealCount` at the start of the last round; nil if another one is due anyway.
    private var probedSeals: UInt64?

    package init() {}

    /// Whether `wake` has work to do.
    package func isDue(_ replica: LocalReplica) -> Bool {
        probedSeals != replica.store.sealCount && round == nil
            && !replica.witnessRole.holders.isEmpty
    }

    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        guard isDue(replica) else { return }
        let id = context.nextID()
        let holders = replica.witnessRole.holders
        let mark = DemotionMark(seals: replica.store.sealCount, clock: context.clock.latest)
        probedSeals = replica.store.sealCount
        round = Round(id: id, sentAt: context.now.instant, mark: mark, unanswered: holders)
        for holder in holders {
            _ = context.send(.holderProbe, id, to: holder)
        }
    }

    /// Asks again if a holder has not answered, or has not confirmed all of its partitions.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        guard let round else {
            if replica.store.demotablePartitions != replica.witnessRole.offered {
                probedSeals = nil
            }
            return
        }
        let deadline = round.sentAt + context.timeouts.operation
        let isInVain = round.unanswered.contains {
            deadline <= context.linkTime(of: $0) || !replica.witnessRole.holders.contains($0)
        }
        if isInVain {
            self.round = nil
            probedSeals = nil
        }
    }

    package func handleProbe(
        _ envelope: MessageEnvelope, _ context: NodeContext, _ replica: LocalReplica
    ) {
        var current = replica.witnessRole.held
        if replica.partitions.behindCount > 0 {
            current = PartitionSet(
                current.elements.filter { !replica.partitions.missed.contains($0) })
        }
        let reply = HolderProbeReplyMessage(partitions: current)
        _ = context.send(reply, envelope.request, to: envelope.sender)
    }

    package mutating func handleReply(
        _ message: HolderProbeReplyMessage, _ envelope: MessageEnvelope, _ replica: LocalReplica
    ) {
        guard var round, round.id == envelope.request else { return }
        round.unanswered.removeAll { $0 == envelope.sender }
        round.confirmed.formUnion(message.partitions)
        guard round.unanswered.isEmpty else {
            self.round = round
            return
        }
        self.round = nil
        round.confirmed.formIntersection(replica.witnessRole.offered)
        replica.allowDemotion(in: round.confirmed, upTo: round.mark)
    }
}

/// Answers a `holderProbe` with the partitions that the sender holds, and in which it knows of no
/// write that it has missed.
package struct HolderProbeReplyMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.holderProbeReply
    package static let layout = WireLayout(Self.init, \.partitions)

    var partitions: PartitionSet
}
