import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// State for determining the outcome of a forwarded command after its proposer has failed or paused
/// (decision 0047).
///
/// Each of the other replicas has either received the reply along with the record, or rejects the
/// record from now on. Clients of other nodes therefore still get a reply when a proposer fails,
/// and the command is applied once (C6).
struct Inquiry {
    /// The highest version that a replica has reported for the write that contains the command.
    var version: Version?
    var response: [UInt8] = []
    var replies: [NodeID: ReclaimReply] = [:]
    /// Whether a quorum read has already been used to repair a record that only some replicas had.
    var hasRead = false
    /// The request ID of the current query. It changes after the read repair, so that earlier
    /// replies are ignored.
    var id: UInt64
}

extension Operations {
    /// Starts outcome recovery for a forwarded command, because the proposer is disconnected or
    /// silent.
    mutating func lose(
        _ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let lost = handed[number], lost.inquiry == nil else { return }
        // A command that changes nothing is safe to retry.
        guard lost.operation.mayWrite, !lost.operation.isSettling,
            context.configuration.plantedBug != .repeatedOperations
        else {
            return doAnew(number, &context, &replica)
        }
        inquire(number, Inquiry(id: context.nextID()), &context, &replica)
    }

    private mutating func inquire(
        _ number: UInt64, _ inquiry: Inquiry, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        handed[number]?.inquiry = inquiry
        inquiries[inquiry.id] = number
        ask(number, &context, &replica)
    }

    /// Queries the replicas that have not replied yet. The proposer is included, so that it drops
    /// the command if it still can, but its reply is not counted.
    mutating func ask(_ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica)
    {
        guard let lost = handed[number], let inquiry = lost.inquiry else { return }
        let message = ReclaimMessage(
            number: number, stamp: lost.stamp, version: inquiry.version, key: lost.key)
        for owner in context.topology?.owners(of: Partition(of: lost.key)) ?? []
        where inquiry.replies[owner] == nil {
            if owner == context.id {
                handed[number]?.inquiry?.replies[owner] = replica.reclaim(
                    message, for: context.id, context)
            } else if !context.send(message, inquiry.id, to: owner) {
                handed[number]?.inquiry?.replies[owner] = .unknown
            }
        }
        decide(number, &context, &replica)
    }

    mutating func onReclaimReply(
        _ reply: ReclaimReply, of id: UInt64, from owner: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let number = inquiries[id] else { return }
        handed[number]?.inquiry?.replies[owner] = reply
        decide(number, &context, &replica)
    }

    /// Counts a disconnected replica as having replied `unknown` to every query that still awaits
    /// it.
    mutating func failInquiries(
        at owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for number in inquiries.values.sorted()
        where handed[number]?.inquiry?.replies[owner] == nil {
            handed[number]?.inquiry?.replies[owner] = .unknown
            decide(number, &context, &replica)
        }
    }

    private mutating func decide(
        _ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let lost = handed[number], var inquiry = lost.inquiry else { return }
        let owners = context.topology?.owners(of: Partition(of: lost.key)) ?? []
        let others = owners.filter { $0 != lost.leader }
        let replies = others.compactMap { inquiry.replies[$0] }
        var takers = 0
        for case .taken(let version, let response) in replies {
            // A preempted proposer writes again with a higher ballot; only the latest write counts.
            if version > inquiry.version ?? .zero {
                (inquiry.version, inquiry.response, takers) = (version, [], 0)
            }
            guard version == inquiry.version else { continue }
            takers += 1
            if !response.isEmpty { inquiry.response = response }
        }
        if takers >= Consistency.quorum.required(of: owners.count) {
            return conclude(number, inquiry.response, &context, &replica)
        }
        // A proposer stores the record only after another replica has. If all others reject the
        // command, it was not applied.
        if !others.isEmpty, replies.filter({ $0 == .refused }).count == others.count {
            return doAnew(number, &context, &replica)
        }
        guard replies.count == others.count else { return }
        guard inquiry.version != nil, !inquiry.hasRead else {
            return giveUp(number, &context, &replica)
        }
        // A quorum read repairs the record onto a majority, or finds a newer record that superseded
        // it.
        inquiry.hasRead = true
        handed[number]?.inquiry = inquiry
        context.read(lost.key, under: nil, for: .reclaimed(number), until: lost.deadline)
    }

    /// Queries the replicas again after the quorum read, since a majority can now report the
    /// outcome.
    mutating func hasReadReclaimed(
        _ number: UInt64, _ outcome: ReadCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard var inquiry = handed[number]?.inquiry else { return }
        if case .failed = outcome { return giveUp(number, &context, &replica) }
        inquiries[inquiry.id] = nil
        inquiry.replies = [:]
        inquiry.id = context.nextID()
        inquire(number, inquiry, &context, &replica)
    }

    /// Sends the client the cached reply of a command that was applied.
    private mutating func conclude(
        _ number: UInt64, _ response: [UInt8], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let response = response.withUnsafeBytes({ try? Response(decoding: $0) }) else {
            return giveUp(number, &context, &replica)
        }
        guard let lost = take(number) else { return }
        context.metrics.operationsReclaimed += 1
        answer(lost.asker, response, &context, &replica)
    }

    /// Executes a forwarded command again. The caller knows that the command was not applied and
    /// never will be, or that it changes nothing.
    mutating func doAnew(
        _ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let lost = take(number) else { return }
        guard lost.deadline > context.now.instant else {
            return answer(lost.asker, .failure(Self.operationTooLate), &context, &replica)
        }
        context.metrics.operationsReclaimed += 1
        operate(lost.operation, on: lost.key, lost.asker, until: lost.deadline, &context, &replica)
    }

    private mutating func giveUp(
        _ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let lost = take(number) else { return }
        let text = "\(context.name(of: lost.leader)), to which the command was forwarded, is not"
            + " responding"
        answer(lost.asker, .failure(Self.perhaps(.unavailable, text)), &context, &replica)
    }

    /// Removes and returns a forwarded command, ending any outcome recovery for it.
    mutating func take(_ number: UInt64) -> HandedOperation? {
        guard let lost = handed.removeValue(forKey: number) else { return nil }
        if let id = lost.inquiry?.id { inquiries[id] = nil }
        return lost
    }

    static func perhaps(_ code: Failure.Code, _ reason: String) -> Failure {
        Failure(code, cause: reason, outcome: .unknown)
    }
}
