import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// Forwarding of atomic commands. All nodes forward the commands for a key to the same replica, the
/// proposer, so that the commands do not preempt each other. Any replica can become the proposer at
/// any time; ballots keep concurrent proposers safe.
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
            let text = "too many commands are being forwarded to \(context.name(of: leader))"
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

    /// Rewrites a key with its current value in a Paxos round, which ends older promises on it. The
    /// requester receives the value.
    mutating func settle(
        _ key: Key, asker: WaitingOperation.Asker, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let deadline = context.now.instant + context.timeouts.operation
        operate(.settle, on: key, asker, until: deadline, &context, &replica)
    }

    /// Chooses the proposer for a partition: the first reachable owner that is neither recovering
    /// nor slow, as far as this node knows. Falls back to a recovering owner, then to a slow one.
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

    /// Handles a command forwarded by another node. This node proposes it even if it would itself
    /// choose a different proposer.
    mutating func onOperate(
        _ operation: Operation, on key: Key, _ header: FrameHeader, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let timeout = context.timeouts.operation
        guard
            isNew(header.requestID, from: peer, within: timeout * 2, now: context.now.instant)
        else { return }
        // Drop a delayed command that was revoked: it may already have been executed elsewhere.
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
                .notOwner, "the command was forwarded to a node that does not own the key;"
                    + " nothing was written",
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
        // Retry shortly: the proposer has just started or resumed and will be ready soon, or
        // another replica will have taken over.
        if case .failure(let failure) = response, failure.isDefinite,
            [.notReady, .unavailable, .notOwner].contains(failure.code),
            handed.deadline > context.now.instant + Self.restOfLeader
        {
            self.handed[number]?.isRefused = true
            // The proposer cannot reach a quorum. Avoid it, since another replica may be able to.
            if failure.code == .unavailable { context.noteSilence(of: peer) }
            return context.goOn(.handed(number), after: Self.restOfLeader)
        }
        _ = take(number)
        answer(handed.asker, response, &context, &replica)
    }

    /// Handles the timer of a forwarded command: fails the command at its deadline, retries it
    /// after a rejection, or starts outcome recovery if the proposer is silent.
    mutating func handedDue(
        _ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let handed = self.handed[number] else { return }
        guard handed.deadline > context.now.instant else {
            context.noteSilence(of: handed.leader)
            _ = take(number)
            let text = "timed out waiting for a reply from \(context.name(of: handed.leader))"
            return answer(handed.asker, .failure(Self.perhaps(.timedOut, text)), &context, &replica)
        }
        guard !handed.isRefused else { return doAnew(number, &context, &replica) }
        let next = min(handed.deadline, context.now.instant + context.timeouts.retry)
        context.timers.add(.handed(number), due: next)
        if handed.inquiry != nil { return ask(number, &context, &replica) }
        context.noteSilence(of: handed.leader)
        // Members exchange clock requests every second, so a proposer that sends nothing at all is
        // paused or unreachable. A proposer that is only busy or blocked is given more time.
        if context.silence(of: handed.leader) >= context.timeouts.retry * 3 {
            lose(number, &context, &replica)
        }
    }

    /// Delay before a command that the proposer rejected without applying it is forwarded again.
    private static let restOfLeader = Duration.milliseconds(50)

    /// Handles a broken connection to `owner`, starting outcome recovery for the commands that were
    /// forwarded to it.
    mutating func failAll(
        at owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        failInquiries(at: owner, &context, &replica)
        for number in handed.filter({ $0.value.leader == owner }).keys.sorted() {
            lose(number, &context, &replica)
        }
    }
}
