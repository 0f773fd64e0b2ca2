import GrepvineDistCore
import GrepvineTransport

/// Programs on several keys whose node is gone or slow (docs/decisions/0037): each owner that has
/// promised something to one asks for its commit record, and does what that says.
extension Operations {
    mutating func decide(
        _ program: CommitRecord.ID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard decisions[program] == nil else { return }
        decisions[program] = Decision()
        // Whoever has not written the record by now never will.
        settle(program.key, asker: .decision(program), &context, &replica)
    }

    /// The commit record of a program, or that there is none. Without an answer the owner asks
    /// again when its promise is overdue once more.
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

    /// One of its keys has been written, or could not be.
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

    /// All keys of a program of this node are written.
    mutating func forget(_ program: CommitRecord.ID, _ context: inout NodeContext) {
        context.write(
            Record(program.key, nil, context.clock.nextBallot(at: context.now.wall)), for: .cleanup)
    }
}
