import GrepvineDistCore

/// Recovery of transactions whose coordinator has failed or is slow (design decision 0037). A
/// replica on which a transaction has held a key lock (an intent) for too long reads the
/// transaction's commit record. It applies the writes if the record exists, and otherwise releases
/// the lock.
extension AtomicCommandCoordinator {
    mutating func resolveTransaction(
        _ transaction: CommitRecord.ID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard transactionRecoveries[transaction] == nil, activeTransactions[transaction] == nil
        else { return }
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
        let parts = record.records.filter { $0.contentType == .commit }.map(\.key)
        transactionRecoveries[transaction] = TransactionRecovery(
            value: value, unwritten: parts.isEmpty ? record.records[...] : [], parts: parts,
            unreadParts: parts[...])
        continueRecovery(of: transaction, &context, &replica)
    }

    /// Handles the result of reading one part of a commit record. Parts are deleted only after all
    /// keys were written, so a missing part leaves nothing to do.
    mutating func handleCommitPart(
        _ outcome: ReadCoordinator.Outcome, of transaction: CommitRecord.ID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        switch outcome {
        case .value(let record):
            let part = CommitRecord(decoding: record.value)
            transactionRecoveries[transaction]?.unwritten = part?.records[...] ?? []
            transactionRecoveries[transaction]?.hasFailed = part == nil
        case .failed: transactionRecoveries[transaction]?.hasFailed = true
        case .absent, .tombstone, .expired, .evicted: break
        }
        continueRecovery(of: transaction, &context, &replica)
    }

    /// Handles the outcome of one write of a recovered transaction.
    mutating func handleRecoveryWrite(
        _ outcome: WriteCoordinator.Outcome, of transaction: CommitRecord.ID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        transactionRecoveries[transaction]?.outstanding -= 1
        if case .failed = outcome { transactionRecoveries[transaction]?.hasFailed = true }
        guard transactionRecoveries[transaction]?.outstanding == 0 else { return }
        continueRecovery(of: transaction, &context, &replica)
    }

    /// Writes the next records or reads the next part. Once all writes have succeeded, releases the
    /// intents and deletes the commit record.
    private mutating func continueRecovery(
        of transaction: CommitRecord.ID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var recovery = transactionRecoveries.removeValue(forKey: transaction),
            !recovery.hasFailed
        else { return }
        let deadline = context.now.instant + context.timeouts.operation
        let step = recovery.unwritten.takeStep()
        if !step.isEmpty {
            recovery.outstanding = step.count
            // The coordinator reserved the memory before it committed.
            for record in step {
                context.write(record, for: .transactionRecovery(transaction), admission: .reserved)
            }
        } else if let part = recovery.unreadParts.popFirst() {
            context.read(part, under: nil, for: .commitPart(transaction), until: deadline)
        } else {
            context.metrics.transactionsRecovered += 1
            replica.freeIntents(of: transaction)
            deleteCommitRecords(recovery.parts, &context)
            let delete = AtomicCommand([Array("delifeq".utf8), recovery.value])
            return execute(delete, on: transaction.key, .none, until: deadline, &context, &replica)
        }
        transactionRecoveries[transaction] = recovery
    }
}
