import GrepvineDistCore
import GrepvineTransport

/// Recovery of transactions whose coordinator has failed or is slow (design decision 0037). A
/// replica on which a transaction has held a key lock (an intent) for too long reads the
/// transaction's commit record. It applies the writes if the record exists, and otherwise releases
/// the lock.
extension AtomicCommandCoordinator {
    mutating func resolveTransaction(
        _ transaction: CommitRecord.ID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard transactionRecoveries[transaction] == nil else { return }
        transactionRecoveries[transaction] = TransactionRecovery()
        // Rewriting the commit record's key under a higher Paxos ballot stops the transaction's
        // coordinator from committing if it has not done so yet.
        rewriteUnchanged(
            transaction.key, requester: .transactionRecovery(transaction), &context, &replica)
    }

    /// Handles the result of reading a transaction's commit record, which may not exist. If the
    /// read failed, the replica retries when it next finds the transaction's key lock (intent)
    /// overdue.
    mutating func handleCommitRecord(
        _ response: Response, of transaction: CommitRecord.ID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard case .atomic(let reply, _) = response else {
            transactionRecoveries[transaction] = nil
            return
        }
        guard case .bytes(let value) = reply, let record = CommitRecord(decoding: value),
            record.id == transaction
        else {
            transactionRecoveries[transaction] = nil
            return replica.freeIntents(of: transaction)
        }
        transactionRecoveries[transaction] = TransactionRecovery(
            outstanding: record.records.count, value: value)
        for record in record.records {
            context.write(record, for: .transactionRecovery(transaction), admission: .removal)
        }
    }

    /// Handles the outcome of one write of a recovered transaction. Once all writes have succeeded,
    /// releases the intents and deletes the commit record.
    mutating func handleRecoveryWrite(
        _ outcome: WriteCoordinator.Outcome, of transaction: CommitRecord.ID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var recovery = transactionRecoveries[transaction] else { return }
        recovery.outstanding -= 1
        if case .failed = outcome { recovery.hasFailed = true }
        transactionRecoveries[transaction] = recovery.outstanding > 0 ? recovery : nil
        guard recovery.outstanding == 0, !recovery.hasFailed else { return }
        context.metrics.transactionsRecovered += 1
        replica.freeIntents(of: transaction)
        let delete = AtomicCommand([Array("delifeq".utf8), recovery.value])
        let deadline = context.now.instant + context.timeouts.operation
        execute(delete, on: transaction.key, .none, until: deadline, &context, &replica)
    }

    /// Deletes the commit record of a transaction coordinated by this node, after all of its keys
    /// have been written.
    mutating func deleteCommitRecord(_ transaction: CommitRecord.ID, _ context: inout NodeContext) {
        context.write(
            Record(transaction.key, nil, context.clock.nextBallot(at: context.now.wall)),
            for: .cleanup, admission: .removal)
    }
}
