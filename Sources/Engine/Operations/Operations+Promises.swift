import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// This node as one of the owners that operations ask for promises (C2).
extension Operations {
    /// The operation writes nothing: its promises end everywhere.
    mutating func endPromise(
        _ ballot: Version?, on key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let ballot else { return }
        let partition = Partition(of: key)
        let message = PromiseOverMessage(ballot, on: key)
        for owner in context.topology?.owners(of: partition) ?? [] where owner != context.id {
            _ = context.send(message, context.nextID(), to: owner)
        }
        replica.releasePromise(ballot, on: key, partition)
    }

    /// Operations that seem to be given up leave promises behind. The owner that leads the key
    /// writes it once more as it is. What a program had decided is done first.
    mutating func endOldPromises(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard !replica.promises.isEmpty, context.isSoleOwner || context.time.isKnown else { return }
        let old = replica.overduePromises(
            since: context.now.instant - context.timeouts.retry * 2, now: context.now.instant)
        for program in old.programs { decide(program, &context, &replica) }
        for key in old.keys where lines[key]?.round == nil {
            context.metrics.promisesEnded += 1
            settle(key, asker: .none, &context, &replica)
        }
    }
}
