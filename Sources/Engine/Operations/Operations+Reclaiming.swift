import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The owner that led an operation is lost or stands still, and nobody has heard what became of it.
/// The other owners know: each has got the answer with the record, or refuses the record from now
/// on. So such a node costs clients of other nodes no answer (C6, docs/decisions/0047).
struct Inquiry {
    /// The write that the operation was part of, as the first owner has named it that took it.
    var version: Version?
    var response: [UInt8] = []
    var replies: [NodeID: ReclaimReply] = [:]
    /// What only some owners had was brought to the others since.
    var hasRead = false
    /// The owners are asked again after that, and earlier answers say nothing of it.
    var id: UInt64
}

extension Operations {
    /// The connection to the leader broke, or it is silent.
    mutating func lose(
        _ number: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let lost = handed[number], lost.inquiry == nil else { return }
        // What changes nothing can be asked again.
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

    /// Asks the owners that have said nothing yet. That includes the leader, so that it leaves the
    /// operation alone if it can; its answer does not count.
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

    /// An owner that was asked cannot answer any more.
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
            // A leader that others were ahead of has written once more: the last one counts.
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
        // The leader's own store takes the record only after another one has.
        if !others.isEmpty, replies.filter({ $0 == .refused }).count == others.count {
            return doAnew(number, &context, &replica)
        }
        guard replies.count == others.count else { return }
        guard inquiry.version != nil, !inquiry.hasRead else {
            return giveUp(number, &context, &replica)
        }
        // A read brings to a majority what only some have, or finds what was written over it.
        inquiry.hasRead = true
        handed[number]?.inquiry = inquiry
        context.read(lost.key, under: nil, for: .reclaimed(number), until: lost.deadline)
    }

    /// The read has ended: now a majority of the owners can tell.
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

    /// Gives the client the reply of a reclaimed operation that has taken effect.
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

    /// Retries a reclaimed operation that has not taken effect and never will.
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
        let text = "\(context.name(of: lost.leader)), which did it, does not answer"
        answer(lost.asker, .failure(Self.perhaps(.unavailable, text)), &context, &replica)
    }

    /// Nobody waits for the leader or for other owners any more.
    mutating func take(_ number: UInt64) -> HandedOperation? {
        guard let lost = handed.removeValue(forKey: number) else { return nil }
        if let id = lost.inquiry?.id { inquiries[id] = nil }
        return lost
    }

    static func perhaps(_ code: Failure.Code, _ reason: String) -> Failure {
        Failure(code, cause: reason, outcome: .unknown)
    }
}
