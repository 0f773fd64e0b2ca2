import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineGossip

/// Forwarding of atomic commands. All nodes forward the commands for a key to the same replica, the
/// proposer, so that the commands do not preempt each other. Any replica can become the proposer at
/// any time; ballots keep concurrent proposers safe.
extension AtomicCommandCoordinator {
    package mutating func execute(
        _ command: AtomicCommand, on key: Key, _ requester: QueuedCommand.Requester,
        until deadline: Instant, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let partition = Partition(of: key)
        var proposer = healthyFirstOwner(of: partition, context, replica)
        var ownerCount = context.routes.ownerCount(of: partition)
        if proposer == nil {
            let owners = context.topology?.owners(of: partition) ?? []
            if let quorumFailure = QuorumFailure.ifUnavailable(
                owners: owners, rule: context.quorumRule(of: partition), level: .quorum,
                isLive: { context.isReachable($0) })
            {
                let failure = quorumFailure.failure(naming: { context.name(of: $0) })
                return sendReply(requester, .failure(failure), &context, &replica)
            }
            (proposer, ownerCount) = (self.proposer(of: partition, context, replica), owners.count)
        }
        guard let proposer else { return }
        // Any node may propose, so a command that is too large to forward is proposed here.
        guard proposer != context.id, ForwardCommandMessage.fitsInFrame(command, on: key) else {
            let queued = QueuedCommand(command: command, requester: requester, deadline: deadline)
            return propose(queued, on: key, &context, &replica)
        }
        let pending = ForwardedCommand(
            requestID: context.nextID(), command: command, key: key, requester: requester,
            proposer: proposer, deadline: deadline, forwardedAt: context.clock.latest,
            hadSingleOwner: ownerCount == 1)
        guard forwarded.count < context.limits.maxPendingOperations, send(pending, &context) else {
            context.metrics.overloaded += 1
            let text = "too many commands are being forwarded to \(context.name(of: proposer))"
            return sendReply(
                requester, .failure(Failure(.overloaded, text + "; nothing was written")), &context,
                &replica)
        }
        // The proposer is silent while it applies a command, which takes longer for a large one.
        let wait = context.retryNanoseconds * Int64(1 + command.size / CommandQueue.largeRoundSize)
        let check = Instant(nanoseconds: context.now.instant.nanoseconds + wait)
        forwarded.insert(pending, checkAt: min(deadline, check))
    }

    /// Sends a command to its proposer. Returns false if it definitely will not be sent.
    private mutating func send(_ pending: ForwardedCommand, _ context: inout NodeContext) -> Bool {
        let remaining = (pending.deadline.nanoseconds - context.now.instant.nanoseconds) / 1_000_000
        let item = ForwardBatchMessage.Item(
            sentAt: max(context.clock.latest, HybridTimestamp(context.now.wall)),
            timeout: UInt32(clamping: max(1, remaining)), key: pending.key,
            command: pending.command)
        guard item.size <= ForwardBatchMessage.maxItemSize,
            let peer = context.paxosBatchPeer(pending.proposer)
        else {
            return context.send(
                ForwardCommandMessage(pending.command, on: pending.key), pending.requestID,
                to: pending.proposer, deadline: pending.deadline, includesSendTime: true)
        }
        scratch.removeAll()
        item.write(to: &scratch)
        return context.add(scratch.bytes, .forwardBatch, pending.requestID, toPeerAt: peer)
    }

    /// Sends the response to a command that `node` has forwarded.
    mutating func reply(
        _ response: Response, to requestID: UInt64, of node: NodeID, _ context: inout NodeContext
    ) {
        guard let span = context.spans.served(CallID(.forward, requestID), for: node) else {
            return send(response, to: requestID, of: node, &context)
        }
        // The reply must be the first in its frame, even if the span is the current one.
        let outer = context.switchSpan(to: span)
        send(response, to: requestID, of: node, &context)
        _ = context.switchSpan(to: outer)
        if case .failure(let failure) = response { span.end(failure.code) } else { span.end() }
    }

    private mutating func send(
        _ response: Response, to requestID: UInt64, of node: NodeID, _ context: inout NodeContext
    ) {
        guard case .atomic(let reply, let version) = response,
            let peer = context.paxosBatchPeer(node)
        else {
            _ = context.send(ForwardCommandReplyMessage(response), requestID, to: node)
            return
        }
        scratch.removeAll()
        if let compact = CompactReply(reply, version) {
            scratch.write(UInt32(compact.size))
            compact.write(to: &scratch)
        } else {
            let body = ForwardCommandReplyMessage(response).encoded()
            guard body.count <= ForwardBatchMessage.maxItemSize else {
                _ = context.send(.forwardReply, requestID, body, to: node)
                return
            }
            scratch.write(UInt32(body.count))
            scratch.write(raw: body)
        }
        _ = context.add(scratch.bytes, .forwardBatchReply, requestID, toPeerAt: peer)
    }

    /// Rewrites a key with its current value in a Paxos round, which ends older promises on it. The
    /// requester receives the value.
    package mutating func rewriteUnchanged(
        _ key: Key, requester: QueuedCommand.Requester, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let deadline = context.now.instant + context.timeouts.operation
        execute(.noOp, on: key, requester, until: deadline, &context, &replica)
    }

    /// Chooses the proposer for a partition: the first reachable owner that is neither recovering
    /// nor slow, as far as this node knows. Falls back to a recovering owner, then to a slow one.
    func proposer(
        of partition: Partition, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> NodeID? {
        var best: (id: NodeID, penalty: Int)?
        for owner in context.topology?.establishedOwners(of: partition) ?? []
        where context.isReachable(owner) {
            let flaws = flaws(ofProposer: owner, partition, context, replica)
            if flaws == 0 { return owner }
            if flaws < best?.penalty ?? .max { best = (owner, flaws) }
        }
        return best?.id
    }

    /// Returns the result of `proposer(of:)` without allocating, if that is the first reachable
    /// owner and a quorum is reachable.
    private func healthyFirstOwner(
        of partition: Partition, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> NodeID? {
        let owners = context.routes.ownerCount(of: partition)
        let local = context.isOwner(of: partition) ? owners - 1 : -1
        var (reachable, first) = (0, (preference: Int.max, peer: -1))
        for position in 0..<owners {
            let owner = context.routes.owner(position, of: partition)
            guard position == local || owner.peer >= 0 && context.peers.isReachable(at: owner.peer)
            else { continue }
            reachable += 1
            if owner.preference < first.preference { first = (owner.preference, owner.peer) }
        }
        guard owners > 0, reachable >= Consistency.quorum.required(of: owners) else { return nil }
        let node = first.peer < 0 ? context.id : context.peers.all[first.peer].id
        return flaws(ofProposer: node, partition, context, replica) == 0 ? node : nil
    }

    /// Rates a reachable owner as a proposer: 1 if it is recovering, plus 2 if it is slow.
    private func flaws(
        ofProposer owner: NodeID, _ partition: Partition, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Int {
        guard owner != context.id else {
            return replica.partitions.countsForQuorum(partition) ? 0 : 1
        }
        let isSlow = context.peers.position(of: owner).map {
            context.peers.all[$0].health.isAvoided(at: context.now.instant)
        }
        return (context.gossip.isRecovering(owner) ? 1 : 0) + (isSlow ?? true ? 2 : 0)
    }

    /// Handles a command forwarded by another node. This node proposes it even if it would itself
    /// choose a different proposer.
    mutating func handleForward(
        _ item: ForwardBatchMessage.Item, _ requestID: UInt64, from peer: NodeID, epoch: UInt64,
        isFromBatch: Bool, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        // Drop a command that arrives after its sender has given up on this proposer and revoked
        // it: it may already have been executed elsewhere.
        let id = ForwardedCommandID(node: peer, requestID: requestID)
        guard !replica.replyCache.isRevoked(id) else { return }
        // A process that resumes after a pause has only the sender's time, which is accurate to the
        // clock skew, to tell that buffered commands are old.
        let age = max(0, context.now.wall.milliseconds - item.sentAt.wall.milliseconds)
        let timeout =
            item.timeout == 0 ? context.timeouts.operation.wholeMilliseconds : Int64(item.timeout)
        guard timeout > age else { return }
        let end = context.now.instant.nanoseconds + (timeout - age) * 1_000_000
        let queued = QueuedCommand(
            command: item.command, requester: .peer(peer, requestID),
            deadline: min(Instant(nanoseconds: end), context.operationDeadline),
            forwardedIn: epoch, isFromBatch: isFromBatch)
        if let span = context.keepServerSpan() {
            span.deadline = queued.deadline + context.timeouts.operation
            context.spans.register(span, as: .served(CallID(.forward, requestID), for: peer))
        }
        // A node that has just lost the partition proposes too, which is faster than a rejection.
        guard context.routes.maxOwnerCount > 0 else {
            let reason = "the command was forwarded to a node that is not a member yet"
            let failure = Failure(.notReady, cause: reason, outcome: .notApplied)
            return reply(.failure(failure), to: requestID, of: peer, &context)
        }
        propose(queued, on: item.key, &context, &replica)
    }

    package mutating func handleForwardReply(
        _ response: Response, of requestID: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard forwarded[requestID]?.proposer == peer else { return }
        // Retry shortly: the proposer has just started or resumed and will be ready soon, or
        // another replica will have taken over.
        if case .failure(let failure) = response, failure.isDefinite,
            [.notReady, .unavailable, .notOwner].contains(failure.code),
            forwarded[requestID]?.deadline ?? .start > context.now.instant + Self.forwardRetryDelay
        {
            forwarded[requestID]?.wasRejected = true
            if failure.code == .notOwner, failure.epoch ?? .max <= context.epoch {
                return retryForwarded(requestID, &context, &replica)
            }
            // The proposer cannot reach a quorum. Avoid it, since another replica may be able to.
            if failure.code == .unavailable { context.recordTimeout(of: peer) }
            return forwarded.check(requestID, at: context.now.instant + Self.forwardRetryDelay)
        }
        guard let forwarded = removeForwarded(requestID) else { return }
        // The reply does not fit into a frame. A command that changes nothing can run again here.
        if case .failure(let failure) = response, failure.code == .tooLarge,
            !forwarded.command.mayWrite
        {
            let queued = QueuedCommand(
                command: forwarded.command, requester: forwarded.requester,
                deadline: forwarded.deadline)
            return propose(queued, on: forwarded.key, &context, &replica)
        }
        sendReply(forwarded.requester, response, &context, &replica)
    }

    /// Handles the timer of a command that was forwarded to its key's proposer: fails the command
    /// at its deadline, retries it after a rejection, or, if the proposer is silent, asks the
    /// replicas whether it was applied.
    package mutating func handleForwardTimer(
        _ requestID: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let forwarded = self.forwarded[requestID] else { return }
        guard forwarded.deadline > context.now.instant else {
            context.recordTimeout(of: forwarded.proposer)
            _ = removeForwarded(requestID)
            let text = "timed out waiting for a reply from \(context.name(of: forwarded.proposer))"
            return sendReply(
                forwarded.requester, .failure(Self.unknownOutcome(.timedOut, text)), &context,
                &replica)
        }
        guard !forwarded.wasRejected else { return retryForwarded(requestID, &context, &replica) }
        let next = min(forwarded.deadline, context.now.instant + context.timeouts.retry)
        self.forwarded.check(requestID, at: next)
        if forwarded.recovery != nil { return sendOutcomeQueries(requestID, &context, &replica) }
        context.recordTimeout(of: forwarded.proposer)
        // Members exchange clock requests every second, so a proposer that sends nothing at all is
        // paused or unreachable. A proposer that is only busy or blocked is given more time.
        if context.timeSinceLastFrame(from: forwarded.proposer) >= context.timeouts.retry * 3 {
            recoverOutcome(requestID, &context, &replica)
        }
    }

    /// Delay before a command that the proposer rejected without applying it is forwarded again.
    private static let forwardRetryDelay = Duration.milliseconds(50)

    /// Handles a broken connection to `owner`: for each command that was forwarded to it, asks the
    /// replicas whether the command was applied.
    package mutating func linkDown(
        _ owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        activeTransactions = activeTransactions.filter { $0.value.coordinator != owner }
        failOutcomeQueries(at: owner, &context, &replica)
        for requestID in forwarded.ids(at: owner) {
            recoverOutcome(requestID, &context, &replica)
        }
    }
}

extension Failure {
    /// The rejection of a command that was forwarded before its key's owners changed.
    static func misrouted(_ epoch: UInt64) -> Failure {
        let cause = "the key's owners changed while the command was being forwarded"
        return Failure(.notOwner, cause: cause, outcome: .notApplied, epoch: epoch)
    }
}
