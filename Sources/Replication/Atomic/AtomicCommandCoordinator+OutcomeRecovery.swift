import GrepvineDataTypes
package import GrepvineDistCore

/// State for determining the outcome of a forwarded command after its proposer has failed or paused
/// (design decision 0047).
///
/// The forwarding node queries the other replicas. Each has either received the command's reply
/// along with the record that it wrote, or rejects that record from now on. The client therefore
/// still gets a reply when a proposer fails, and the command is applied once (rule C6).
struct PendingOutcomeRecovery {
    /// The highest version that a replica has reported for the record that the command produced.
    var version: Version?
    var response: [UInt8] = []
    var replies: [NodeID: OutcomeReply] = [:]
    /// Whether a quorum read has already been used to repair a record that only some replicas had.
    var didReadRepair = false
    /// The request ID of the current query. It changes after the read repair, so that earlier
    /// replies are ignored.
    var id: UInt64
}

extension AtomicCommandCoordinator {
    /// Starts outcome recovery as soon as new commands avoid a silent proposer, because those wait
    /// behind their connection's earlier commands on the same key.
    package mutating func recoverFromSilentProposers(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let now = context.now.instant
        guard forwarded.count > 0, nextEarlyRecovery <= now else { return }
        let silent = context.peers.all.filter(\.health.isSilent).map(\.id)
        for requestID in silent.flatMap(forwarded.ids(at:)) {
            guard let pending = forwarded[requestID], pending.recovery == nil,
                !pending.hadSingleOwner, pending.command.size < CommandQueue.largeRoundSize
            else { continue }
            nextEarlyRecovery = now + context.timeouts.operation
            forwarded[requestID]?.awaitsProposerUntil = now + context.timeouts.retry * 2
            recoverOutcome(requestID, &context, &replica)
        }
    }

    /// Starts outcome recovery for a forwarded command, because the proposer is disconnected or
    /// silent.
    mutating func recoverOutcome(
        _ requestID: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let pending = forwarded[requestID], pending.recovery == nil else { return }
        // A command that changes nothing is safe to retry.
        guard pending.command.mayWrite, !pending.command.isNoOp,
            context.configuration.plantedBug != .repeatedCommands
        else {
            return retryForwarded(requestID, &context, &replica)
        }
        startQuery(requestID, PendingOutcomeRecovery(id: context.nextID()), &context, &replica)
    }

    private mutating func startQuery(
        _ requestID: UInt64, _ recovery: PendingOutcomeRecovery, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        forwarded[requestID]?.recovery = recovery
        outcomeQueries[recovery.id] = requestID
        sendOutcomeQueries(requestID, &context, &replica)
    }

    /// Asks the replicas that have not replied yet whether they accepted the forwarded command's
    /// write. The proposer is asked too, so that it drops the command if it still can, but its
    /// reply is not counted.
    mutating func sendOutcomeQueries(
        _ requestID: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let pending = forwarded[requestID], let recovery = pending.recovery else { return }
        let message = ForwardedCommandOutcomeQuery(
            requestID: requestID, forwardedAt: pending.forwardedAt, version: recovery.version,
            key: pending.key)
        for owner in context.topology?.owners(of: Partition(of: pending.key)) ?? []
        where recovery.replies[owner] == nil {
            if owner == context.id {
                forwarded[requestID]?.recovery?.replies[owner] = replica.handleOutcomeQuery(
                    message, for: context.id, epoch: context.epoch, context)
            } else if !context.send(message, recovery.id, to: owner) {
                forwarded[requestID]?.recovery?.replies[owner] = .unknown
            }
        }
        evaluateOutcomeReplies(requestID, &context, &replica)
    }

    package mutating func handleOutcomeReply(
        _ reply: OutcomeReply, of id: UInt64, from owner: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let requestID = outcomeQueries[id] else { return }
        forwarded[requestID]?.recovery?.replies[owner] = reply
        evaluateOutcomeReplies(requestID, &context, &replica)
    }

    /// Asks the new owners of these partitions about the commands whose outcome is being recovered.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for requestID in outcomeQueries.values.sorted() {
            guard let pending = forwarded[requestID], var recovery = pending.recovery,
                changed.contains(Partition(of: pending.key))
            else { continue }
            outcomeQueries[recovery.id] = nil
            (recovery.replies, recovery.id) = ([:], context.nextID())
            startQuery(requestID, recovery, &context, &replica)
        }
    }

    /// Counts a disconnected replica as having replied `unknown` to every query that still awaits
    /// it.
    mutating func failOutcomeQueries(
        at owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for requestID in outcomeQueries.values.sorted()
        where forwarded[requestID]?.recovery?.replies[owner] == nil {
            forwarded[requestID]?.recovery?.replies[owner] = .unknown
            evaluateOutcomeReplies(requestID, &context, &replica)
        }
    }

    private mutating func evaluateOutcomeReplies(
        _ requestID: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let pending = forwarded[requestID], var recovery = pending.recovery else { return }
        let owners = context.topology?.owners(of: Partition(of: pending.key)) ?? []
        let others = owners.filter { $0 != pending.proposer }
        let replies = others.compactMap { recovery.replies[$0] }
        var acceptedCount = 0
        for case .accepted(let version, let response) in replies {
            // A preempted proposer writes again with a higher ballot; only the latest write counts.
            if version > recovery.version ?? .zero {
                (recovery.version, recovery.response, acceptedCount) = (version, [], 0)
            }
            guard version == recovery.version else { continue }
            acceptedCount += 1
            if !response.isEmpty { recovery.response = response }
        }
        if acceptedCount
            >= Consistency.quorum.required(
                of: owners.count, under: context.quorumRule(of: Partition(of: pending.key)))
        {
            return finishAsApplied(requestID, recovery.response, &context, &replica)
        }
        // A proposer stores the record only after another replica has. If all others reject the
        // command, it was not applied. That does not hold for a proposer that was the only owner.
        if !pending.hadSingleOwner, !others.isEmpty,
            replies.filter({ $0 == .rejected }).count == others.count
        {
            return retryForwarded(requestID, &context, &replica)
        }
        guard replies.count == others.count else { return }
        guard recovery.version != nil, !recovery.didReadRepair else {
            return finishAsUnknown(requestID, &context, &replica)
        }
        // Only some replicas have the command's write. A quorum read copies it to a majority by
        // read repair, or finds a newer record that superseded it.
        recovery.didReadRepair = true
        forwarded[requestID]?.recovery = recovery
        context.read(
            pending.key, under: nil, for: .outcomeRecovery(requestID), until: pending.deadline)
    }

    /// Asks the replicas again whether a forwarded command was applied, after a quorum read has
    /// repaired its key. A majority can now report the outcome.
    mutating func handleRecoveryRead(
        _ requestID: UInt64, _ outcome: ReadCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard var recovery = forwarded[requestID]?.recovery else { return }
        if case .failed = outcome { return finishAsUnknown(requestID, &context, &replica) }
        outcomeQueries[recovery.id] = nil
        recovery.replies = [:]
        recovery.id = context.nextID()
        startQuery(requestID, recovery, &context, &replica)
    }

    /// Sends the client the cached reply of a command that was applied.
    private mutating func finishAsApplied(
        _ requestID: UInt64, _ response: [UInt8], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let response = response.withUnsafeBytes(CompactReply.response(decoding:)) else {
            return finishAsUnknown(requestID, &context, &replica)
        }
        guard let pending = removeForwarded(requestID) else { return }
        context.metrics.outcomesRecovered += 1
        sendReply(pending.requester, response, &context, &replica)
    }

    /// Executes a forwarded command again. The caller knows that the command was not applied and
    /// never will be, or that it changes nothing.
    mutating func retryForwarded(
        _ requestID: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let pending = removeForwarded(requestID) else { return }
        guard pending.deadline > context.now.instant else {
            return sendReply(pending.requester, .failure(Self.queueTimeout), &context, &replica)
        }
        context.metrics.outcomesRecovered += 1
        execute(
            pending.command, on: pending.key, pending.requester, until: pending.deadline, &context,
            &replica)
    }

    private mutating func finishAsUnknown(
        _ requestID: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard forwarded[requestID]?.awaitsProposerUntil ?? .start <= context.now.instant,
            let pending = removeForwarded(requestID)
        else { return }
        let text =
            "\(context.name(of: pending.proposer)), to which the command was forwarded, is not"
            + " responding"
        sendReply(
            pending.requester, .failure(Self.unknownOutcome(.unavailable, text)), &context, &replica
        )
    }

    /// Removes and returns a forwarded command, ending any outcome recovery for it.
    mutating func removeForwarded(_ requestID: UInt64) -> ForwardedCommand? {
        guard let pending = forwarded.remove(requestID) else { return nil }
        if let id = pending.recovery?.id { outcomeQueries[id] = nil }
        return pending
    }

    static func unknownOutcome(_ code: Failure.Code, _ reason: String) -> Failure {
        Failure(code, cause: reason, outcome: .unknown)
    }
}
