import GrepvineDistCore

/// The intents that finished attempts of transactions have yet to release. A large transaction
/// releases them in steps, so that neither its node nor the replicas stall.
struct IntentReleases {
    struct Attempt: Sendable {
        var slots: ArraySlice<TransactionAttempt.KeySlot>
        /// Whether a write has released the intent of each slot; empty if none has.
        let writtenSlots: [Bool]
        let commit: CommitRecord.ID
        let willRetry: Bool
    }

    private var attempts: [Attempt] = []

    /// Releases the first intents of an attempt, and keeps the others for `advance`.
    mutating func begin(
        _ attempt: Attempt, _ commitIDs: inout CommitIDPool,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        var attempt = attempt
        repeat {
            guard Self.step(&attempt, &commitIDs, context, replica) else { return }
        } while context.isSoleOwner
        if attempts.isEmpty { context.schedule(.intentReleases, after: .milliseconds(1)) }
        attempts.append(attempt)
    }

    /// Performs the next step of the oldest attempt.
    mutating func advance(
        _ commitIDs: inout CommitIDPool, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !attempts.isEmpty else { return }
        if !Self.step(&attempts[0], &commitIDs, context, replica) {
            context.perform(.discard(attempts.removeFirst()))
        }
        if !attempts.isEmpty { context.schedule(.intentReleases, after: .milliseconds(1)) }
    }

    /// Returns whether intents are left.
    private static func step(
        _ attempt: inout Attempt, _ commitIDs: inout CommitIDPool, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        let step = attempt.slots.takeStep(keys: context.stepKeys) { $0.key.bytes.count }
        for index in step.indices where attempt.writtenSlots.isEmpty || !attempt.writtenSlots[index]
        {
            replica.releaseEverywhere(
                step[index].ballot, on: step[index].key, willRetry: attempt.willRetry, context)
        }
        guard attempt.slots.isEmpty else {
            context.reportProgress(of: attempt.commit)
            return true
        }
        commitIDs.release(attempt.commit.index)
        return false
    }
}

extension NodeContext {
    /// Keeps the replicas from taking the intents of a large transaction for abandoned.
    func reportProgress(of commit: CommitRecord.ID) {
        for member in topology?.members ?? [] where !isSoleOwner {
            _ = send(TransactionProgressMessage(commit), 0, to: member.id)
        }
    }
}
