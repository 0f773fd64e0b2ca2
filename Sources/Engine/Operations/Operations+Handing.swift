import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// All nodes hand the operations on a key to the same owner, so that none of them is stopped by
/// another one. Any owner can take over at once: what it must not do wrong, ballots see to.
extension Operations {
    mutating func operate(
        _ operation: Operation, on key: Key, _ asker: WaitingOperation.Asker,
        until deadline: Instant, _ ground: inout Ground
    ) {
        let partition = Partition(of: key)
        let owners = ground.topology?.owners(of: partition) ?? []
        if let shortfall = Shortfall.ifAny(
            owners: owners, level: .quorum, isLive: { ground.isReachable($0) })
        {
            let failure = shortfall.failure(naming: { ground.name(of: $0) })
            return answer(asker, .failure(failure), &ground)
        }
        guard let leader = leader(of: partition, ground) else { return }
        guard leader != ground.id else {
            let waiting = WaitingOperation(
                operation: operation, asker: asker, deadline: deadline)
            return lead(waiting, on: key, &ground)
        }
        let number = ground.nextID()
        let message = OperateMessage(operation, on: key)
        guard handed.count < ground.limits.pendingOperations,
            ground.send(message, number, to: leader, deadline: deadline, isDated: true)
        else {
            ground.metrics.overloaded += 1
            let text = "no room for more operations on their way to \(ground.name(of: leader))"
            return answer(
                asker, .failure(Failure(.overloaded, text + "; nothing was written")), &ground)
        }
        handed[number] = HandedOperation(
            operation: operation, key: key, asker: asker, leader: leader, deadline: deadline,
            stamp: ground.clock.latest)
        ground.deadlines.add(
            .handed(number), due: min(deadline, ground.now.instant + ground.timeouts.retry))
    }

    /// Has a key written once more as it is. The answer is what it holds.
    mutating func settle(_ key: Key, asker: WaitingOperation.Asker, _ ground: inout Ground) {
        let deadline = ground.now.instant + ground.timeouts.operation
        operate(.settle, on: key, asker, until: deadline, &ground)
    }

    /// The first owner that is there, whole and quick to answer, as far as this node knows.
    func leader(of partition: Partition, _ ground: borrowing Ground) -> NodeID? {
        var best: (id: NodeID, flaws: Int)?
        for owner in ground.topology?.owners(of: partition) ?? [] where ground.isReachable(owner) {
            let flaws: Int
            if owner == ground.id {
                flaws = ground.isInSync(partition) ? 0 : 1
            } else {
                let isFilling = (ground.gossip.member(owner)?.metadata.recovering ?? 0) > 0
                let isSlow = ground.peers[owner]?.route.isAvoided(at: ground.now.instant) ?? true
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
        _ ground: inout Ground
    ) {
        let timeout = ground.timeouts.operation
        guard
            isNew(header.requestID, from: peer, within: timeout * 2, now: ground.now.instant)
        else { return }
        // It comes late, and is or may be done elsewhere.
        let id = HandedID(node: peer, number: header.requestID)
        guard !ground.keptAnswers.isRevoked(id) else { return }
        let span = header.deadline == 0 ? timeout : .milliseconds(Int64(header.deadline))
        let left = span - ground.age(of: header, from: peer)
        guard left > .zero else { return }
        let waiting = WaitingOperation(
            operation: operation, asker: .peer(peer, header.requestID),
            deadline: ground.now.instant + min(left, timeout))
        guard ground.isOwner(of: Partition(of: key)) else {
            let failure = Failure(
                .notOwner, "the node that was asked to do it is no owner; nothing was written",
                epoch: ground.topology?.epoch)
            _ = ground.send(OperateReplyMessage(.failure(failure)), header.requestID, to: peer)
            return
        }
        lead(waiting, on: key, &ground)
    }

    mutating func onOperateReply(
        _ response: Response, of number: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        guard let handed = self.handed[number], handed.leader == peer else { return }
        // It has just started or stood still, and will know soon what it needs; or another one
        // leads by then.
        if case .failure(let failure) = response, failure.isDefinite,
            [.notReady, .unavailable, .notOwner].contains(failure.code),
            handed.deadline > ground.now.instant + Self.restOfLeader
        {
            self.handed[number]?.isRefused = true
            // It does not reach the others, and one of those may.
            if failure.code == .unavailable { ground.noteSilence(of: peer) }
            return ground.goOn(.handed(number), after: Self.restOfLeader)
        }
        _ = take(number)
        answer(handed.asker, response, &ground)
    }

    /// The leader has not answered for a while, or the time is over.
    mutating func handedDue(_ number: UInt64, _ ground: inout Ground) {
        guard let handed = self.handed[number] else { return }
        guard handed.deadline > ground.now.instant else {
            ground.noteSilence(of: handed.leader)
            _ = take(number)
            let text = "\(ground.name(of: handed.leader)) has not answered in time"
            return answer(handed.asker, .failure(Self.perhaps(.timedOut, text)), &ground)
        }
        guard !handed.isRefused else { return doAnew(number, &ground) }
        let next = min(handed.deadline, ground.now.instant + ground.timeouts.retry)
        ground.deadlines.add(.handed(number), due: next)
        if handed.inquiry != nil { return ask(number, &ground) }
        ground.noteSilence(of: handed.leader)
        // Members ask one another for the time once a second. One that answers nothing at all is
        // stopped or cut off; one that is busy, or waits itself, is left alone.
        if ground.silence(of: handed.leader) >= ground.timeouts.retry * 3 { lose(number, &ground) }
    }

    /// Before an operation that nothing has been done of is handed on once more.
    private static let restOfLeader = Duration.milliseconds(50)

    /// The connection to an owner broke. What it led is asked of the others.
    mutating func failAll(at owner: NodeID, _ ground: inout Ground) {
        failInquiries(at: owner, &ground)
        for number in handed.filter({ $0.value.leader == owner }).keys.sorted() {
            lose(number, &ground)
        }
    }
}
