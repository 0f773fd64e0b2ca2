import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

extension NodeLimits {
    /// Maximum size in bytes of the reply to a command, a script or EXEC.
    package var maxReplySize: Int { min(CommandReply.maxSize, clientMemory) }

    /// Maximum size in bytes of the values that a transaction reads.
    var maxTransactionReads: Int { max(2 * clientMemory, 4 * maxValueSize) }
}

extension RunningTransaction {
    var holder: MemoryHolder { MemoryHolder(.transactions, request) }

    /// Whether the transaction waits if it is large and the budget is short.
    var mayWait: Bool { transaction.reservedBytes == 0 && transaction.blockTimeout == nil }

    /// The size in bytes of the values that have been read and are kept.
    var bytesKept: Int { isBlind ? 0 : bytesRead }

    /// The limit for one run. A long block gets enough time for ordinary commands.
    func timeLimit(_ context: borrowing NodeContext) -> Duration {
        let limit = context.timeouts.script
        guard case .commands(let commands) = transaction.body else { return limit }
        return limit + min(Duration.microseconds(30 * commands.count), limit * 6)
    }

    /// Maximum bytes that the transaction may add and publish. Its arguments exist already.
    func maxGrowth(_ context: borrowing NodeContext) -> Int {
        let limit = max(context.limits.clientMemory / 2, 2 * context.clusterMaxValueSize)
        return min(RecordStore.maxBatchSize, max(limit, size))
    }

    /// The bytes that the transaction may take now without waiting.
    func allowance(_ context: inout NodeContext) -> Int {
        guard mayWait, context.budget.isShort || !context.hasFewPendingReplies else { return .max }
        if context.hasFewPendingReplies, context.budget.hasRoom(for: holder) { return .max }
        return MemoryBudget.largeSize + 2 * size + bytesKept
            + context.budget.bytes(of: MemoryHolder(.reads, request))
    }

    /// Counts the transaction's arguments and `bytes` more in the budget, unless they are small.
    func hold(_ bytes: Int, _ context: inout NodeContext) {
        let total = max(size + bytes, transaction.reservedBytes)
        if total >= MemoryBudget.smallSize { context.budget.hold(total, for: holder) }
    }
}

/// The limits on the time and memory of transactions (docs/design/data-types.md).
extension TransactionCoordinator {
    /// Ends a transaction that has exceeded a limit before it has written anything. If it only
    /// lacks memory, it starts again with a reservation.
    mutating func stop(
        _ id: UInt64, at limit: RunMeter.Limit, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id] else { return }
        let text: String
        switch limit {
        case .time: text = "\(run.timeLimit(context).wholeMilliseconds) ms (script-time-limit)"
        case .reads: text = "\(context.limits.maxTransactionReads) bytes of reads (client-memory)"
        case .writes: text = "\(run.maxGrowth(context)) bytes of writes and messages"
        case .allowance:
            // A waiting transaction has no locks, no place in the queue and no other reservation.
            cancel(id, &context, &replica)
            context.budget.release(MemoryHolder(.reads, run.request))
            run.hold(0, &context)
            var transaction = run.transaction
            transaction.reservedBytes = run.size + context.limits.clientMemory / 4
            return context.wait(
                for: transaction.reservedBytes, run.holder,
                then: .transaction(transaction, run.request))
        }
        let cause = "script or transaction exceeded the limit of " + text
        let failure = Failure(.tooLarge, cause: cause, outcome: .notApplied)
        finishTransaction(id, .failure(failure), &context, &replica)
    }

    /// Reads the further keys that a run has asked for, and runs the transaction again.
    mutating func rerun(
        _ id: UInt64, with keys: [Key], after time: Duration, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        transactions[id]?.discoveryTime += time
        guard let run = transactions[id] else { return }
        let limit = run.timeLimit(context)
        guard run.discoveryTime < limit * 4 else { return stop(id, at: .time, &context, &replica) }
        guard context.isSoleOwner, run.discoveryTime > limit / 4 else {
            return read(keys, for: id, &context, &replica)
        }
        // The reads of a single node finish at once, so that all runs would be in one turn.
        transactions[id]?.discoveredKeys = keys + Array(run.values.keys)
        pause(id, for: .milliseconds(1), &context, &replica)
    }
}
