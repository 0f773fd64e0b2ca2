import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// All nodes hand the operations on a key to the same owner, so that none of them is stopped by
/// another one. Any owner can take over at once: what it must not do wrong, ballots see to.
extension Operations {
    mutating func operate(
        _ operation: Operation, on key: Key, _ asker: WaitingOperation.Asker,
        until deadline: Instant, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let partition = Partition(of: key)
        let owners = context.topology?.owners(of: partition) ?? []
        if let shortfall = Shortfall.ifAny(
            owners: owners, level: .quorum, isLive: { context.isReachable($0) })
        {
            let failure = shortfall.failure(naming: { context.name(of: $0) })
            return answer(asker, .failure(failure), &context, &replica)
        }
        guard let leader = leader(of: partition, context, replica) else { return }
        guard leader != context.id else {
            let waiting = WaitingOperation(
                operation: operation, asker: asker, deadline: deadline)
            return lead(waiting, on: key, &context, &replica)
        }
        let number = context.nextID()
        let message = OperateMessage(operation, on: key)
        guard handed.count < context.limits.pendingOperations,
            context.send(message, number, to: leader, deadline: deadline, isDated: true)
        else {
            context.metrics.overloaded += 1
            let text = "no room for more operations on their way to \(context.name(of: leader))"
            return answer(
                asker, .failure(Failure(.overloaded, text + "; nothing was written")), &context,
                &replica)
        }
        handed[number] = HandedOperation(
            operation: operation, key: key, asker: asker, leader: leader, deadline: deadline,
            stamp: context.clock.latest)
        context.timers.add(
            .handed(number), due: min(deadline, context.now.instant + context.timeouts.retry))
    }

    /// Has a key written once more as it is. The answer is what it holds.
    mutating func settle(
        _ key: Key, asker: WaitingOperation.Asker, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let deadline = context.now.instant + context.timeouts.operation
        operate(.settle, on: key, asker, until: deadline, &context, &replica)
    }

    /// The first owner that is there, whole and quick to answer, as far as this node knows.
    func leader(
        of partition: Partition, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> NodeID? {
        var best: (id: NodeID, flaws: Int)?
        for owner in context.topology?.owners(of: partition) ?? [] where context.isReachable(owner)
        {
            let flaws: Int
            if owner == context.id {
                flaws = replica.state(of: partition, context).countsForQuorum ? 0 : 1
            } else {
                let isFilling = (context.gossip.member(owner)?.metadata.recovering ?? 0) > 0
                let isSlow = context.peers[owner]?.route.isAvoided(at: context.now.instant) ?? true
                flaws = (isFilling ? 1 : 0) + (isSlow ? 2 : 0)
            }
            if flaws == 0 { return owner }
            if flaws < best?.flaws ?? .max { best = (owner, flaws) }
        }
        return best?.id
    }

    /// Another node hands an operation to this one, which leads it whoever else might.
    mutating func onOperate(
        _ operation: Operation, on key: Key, _ header: FrameHeader, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let timeout = context.timeouts.operation
        guard
            isNew(header.requestID, from: peer, within: timeout * 2, now: context.now.instant)
        else { return }
        // It comes late, and is or may be done elsewhere.
        let id = HandedID(node: peer, number: header.requestID)
        guard !replica.keptAnswers.isRevoked(id) else { return }
        let span = header.deadline == 0 ? timeout : .milliseconds(Int64(header.deadline))
        let left = span - context.age(of: header, from: peer)
        guard left > .zero else { return }
        let waiting = WaitingOperation(
            operation: operation, asker: .peer(peer, header.requestID),
            deadline: context.now.instant + min(left, timeout))
        guard context.isOwner(of: Partition(of: key)) else {
            let failure = Failure(
                .notOwner, "the node that was asked to do it is no owner; nothing was written",
                epoch: context.topology?.epoch)
            _ = context.send(OperateReplyMessage(.failure(failure)), header.requestID, to: peer)
            return
        }
        lead(waiting, on: key, &context, &replica)
    }

    mutating func onOperateReply(
        _ response: Response, of number: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let handed = self.handed[number], handed.leader == peer else { return }
        // It has just started or stood still, and will know soon what it needs; or another one
        // leads by then.
        if case .failure(let failure) = response, failure.isDefinite,
            [.notReady, .unavailable, .notOwner].contains(failure.code),
            handed.deadline > context.now.instant + Self.restOfLeader
        {
            self.handed[number]?.isRefused = true
            // It does not reach the others, and one of those may.
            if failure.code == .unavailable { context.noteSilence(of: peer) }
            return context.goOn(.handed(number), after: Self.restOfLeader)
        }
        _ = take(number)
        answer(handed.asker, response, &context, &replica)
    }

    /// The leader has not answered for a while, or the time is over.
    mutating func handedDue(
        _ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let handed = self.handed[number] else { return }
        guard handed.deadline > context.now.instant else {
            context.noteSilence(of: handed.leader)
            _ = take(number)
            let text = "\(context.name(of: handed.leader)) has not answered in time"
            return answer(handed.asker, .failure(Self.perhaps(.timedOut, text)), &context, &replica)
        }
        guard !handed.isRefused else { return doAnew(number, &context, &replica) }
        let next = min(handed.deadline, context.now.instant + context.timeouts.retry)
        context.timers.add(.handed(number), due: next)
        if handed.inquiry != nil { return ask(number, &context, &replica) }
        context.noteSilence(of: handed.leader)
        // Members ask one another for the time once a second. One that answers nothing at all is
        // stopped or cut off; one that is busy, or waits itself, is left alone.
        if context.silence(of: handed.leader) >= context.timeouts.retry * 3 {
            lose(number, &context, &replica)
        }
    }

    /// Before an operation that nothing has been done of is handed on once more.
    private static let restOfLeader = Duration.milliseconds(50)

    /// The connection to an owner broke. What it led is asked of the others.
    mutating func failAll(
        at owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        failInquiries(at: owner, &context, &replica)
        for number in handed.filter({ $0.value.leader == owner }).keys.sorted() {
            lose(number, &context, &replica)
        }
    }
}
