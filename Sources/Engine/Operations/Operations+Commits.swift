import GrepvineDistCore
import GrepvineTransport

/// Recovery of transactions whose coordinator has failed or is slow (decision 0037). Each replica
/// that holds an overdue intent reads the transaction's commit record. It applies the writes if the
/// record exists, and otherwise releases the intent.
extension Operations {
    mutating func decide(
        _ program: CommitRecord.ID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard decisions[program] == nil else { return }
        decisions[program] = Decision()
        // Rewriting the key under a higher ballot stops the coordinator from committing if it has
        // not done so yet.
        settle(program.key, asker: .decision(program), &context, &replica)
    }

    /// Handles the result of reading a transaction's commit record, which may not exist. If the
    /// read failed, the replica retries the next time that the intent is overdue.
    mutating func learned(
        _ response: Response, of program: CommitRecord.ID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard case .operated(let reply, _) = response else {
            decisions[program] = nil
            return
        }
        guard case .bytes(let value) = reply, let record = CommitRecord(decoding: value),
            record.id == program
        else {
            decisions[program] = nil
            return replica.freeIntents(of: program)
        }
        decisions[program] = Decision(open: record.records.count, value: value)
        for record in record.records { context.write(record, for: .decided(program)) }
    }

    /// Handles the outcome of one write of a recovered transaction. Once all writes have succeeded,
    /// releases the intents and deletes the commit record.
    mutating func wrote(
        _ outcome: WriteCoordinator.Outcome, of program: CommitRecord.ID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var decision = decisions[program] else { return }
        decision.open -= 1
        if case .failed = outcome { decision.hasFailed = true }
        decisions[program] = decision.open > 0 ? decision : nil
        guard decision.open == 0, !decision.hasFailed else { return }
        context.metrics.programsFinished += 1
        replica.freeIntents(of: program)
        let delete = Operation([Array("delifeq".utf8), decision.value])
        let deadline = context.now.instant + context.timeouts.operation
        operate(delete, on: program.key, .none, until: deadline, &context, &replica)
    }

    /// Deletes the commit record of a transaction coordinated by this node, after all of its keys
    /// have been written.
    mutating func forget(_ program: CommitRecord.ID, _ context: inout NodeContext) {
        context.write(
            Record(program.key, nil, context.clock.nextBallot(at: context.now.wall)), for: .cleanup)
    }
}
