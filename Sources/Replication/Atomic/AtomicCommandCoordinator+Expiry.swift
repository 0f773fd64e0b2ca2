package import GrepvineDistCore

/// An expiry change that runs as an atomic command, because rewriting the value that it has read
/// could undo a concurrent write.
package struct AtomicExpiryChange {
    let change: ExpiryChange
    let key: Key
    /// The version that the request has read or tried to write. A changed record has a higher one.
    let seen: Version

    /// A batch whose replies say whether the key exists and whether its expiry was changed.
    fileprivate var command: AtomicCommand {
        let words: [String]
        switch change.expiration {
        case .never: words = ["persist"]
        case .keep: words = ["exists"]
        case .at(let time): words = ["pexpireat", "\(time.milliseconds)"]
        case .after(let time): words = ["pexpire", "\(time.wholeMilliseconds)"]
        }
        let change = AtomicCommand(words.map { Array($0.utf8) })
        return AtomicCommand(batching: [AtomicCommand("exists"), change])
    }

    /// Replies to the request. The command has waited only for a majority, so at ALL a read must
    /// confirm it first.
    func finish(with result: Response, until deadline: Instant, _ context: inout NodeContext) {
        let response = response(from: result, context)
        guard change.level == .all, case .written(let receipt) = response else {
            return context.reply(response, to: change.request)
        }
        let read = QuorumReadRequest(
            key: key, ballot: nil, purpose: .confirmExpiry(change.request, receipt),
            atLeast: .zero, deadline: deadline, level: .all)
        context.events.append(.read(read))
    }

    /// Converts the response to the command into the response to the request.
    private func response(from response: Response, _ context: borrowing NodeContext) -> Response {
        guard case .atomic(let reply, let version) = response else { return response }
        guard case .array(let replies) = reply, replies.count == 2,
            case .integer(let changed) = replies[1]
        else {
            return .failure(Failure(.badRequest, "the expiry is out of range; nothing was written"))
        }
        let owners = context.topology?.establishedOwners(of: Partition(of: key)).count ?? 1
        return .written(
            WriteReceipt(
                version: changed == 1 && version > seen ? version : .zero,
                acks: Consistency.quorum.required(of: owners), owners: owners,
                existed: replies[0] == .integer(1)))
    }
}

extension AtomicExpiryChange {
    /// Replaces a mutation that would move a value above a FLUSHALL that has deleted it, or above
    /// the purge horizon, below which another owner may hold a newer write. Returns nil for any
    /// other mutation.
    init?(ifTooOld mutation: Mutation, isSoleOwner: Bool, _ replica: borrowing LocalReplica) {
        guard let change = mutation.expiryChange,
            case .successorOf(let seen) = mutation.versionChoice
        else { return nil }
        let isFlushed = seen.clock <= replica.flushFences.flushedUpTo
        let isBelowHorizon = replica.horizons.rejects(seen.clock, in: Partition(of: mutation.key))
        guard isFlushed || (isBelowHorizon && !isSoleOwner) else { return nil }
        self.init(change: change, key: mutation.key, seen: seen)
    }
}

extension WriteReceipt {
    /// The response to a write that a majority has stored, after a read from all of its `owners`.
    func response(
        confirmedBy outcome: ReadCoordinator.Outcome, on owners: Int,
        _ context: borrowing NodeContext
    ) -> Response {
        guard case .failed(let quorumFailure) = outcome else {
            return .written(
                WriteReceipt(version: version, acks: owners, owners: owners, existed: existed))
        }
        let failure = quorumFailure.failure(naming: { context.name(of: $0) })
        return .failure(Failure(failure.code, cause: failure.cause, outcome: .unknown))
    }
}

extension AtomicCommandCoordinator {
    package mutating func execute(
        _ expiry: AtomicExpiryChange, until deadline: Instant, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        execute(
            expiry.command, on: expiry.key, .expiryChange(expiry, deadline: deadline),
            until: deadline, &context,
            &replica)
    }
}
