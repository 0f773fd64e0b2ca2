import GrepvineDistCore
import GrepvineStorage

/// Release of Paxos promises that no write will fulfil (rule C2). A promise never expires by
/// itself.
extension AtomicCommandCoordinator {
    /// Releases a ballot's promise on all replicas, because the command will not write.
    mutating func releasePromise(
        _ ballot: Version?, on key: Key, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let ballot else { return }
        let partition = Partition(of: key)
        let message = PromiseReleaseMessage(ballot, on: key)
        for owner in context.topology?.owners(of: partition) ?? [] where owner != context.id {
            _ = context.send(message, context.nextID(), to: owner)
        }
        replica.releasePromise(ballot, on: key, partition)
    }

    /// The index with which a progress report names a Paxos round. No commit record has it.
    private static let roundIndex: UInt32 = 0

    /// Keeps the replicas from taking the promise of a large round for abandoned. They would
    /// otherwise preempt every attempt that takes more than a second.
    func reportLargeRound(of queue: CommandQueue, _ context: inout NodeContext) {
        guard let round = queue.round, let ballot = round.ballot,
            round.batch.reduce(queue.chunkBytesLoaded, { $0 + $1.command.size })
                > CommandQueue.largeRoundSize
        else { return }
        let partition = queue.hash.partition
        let id = CommitRecord.ID(partition: partition, index: Self.roundIndex, ballot: ballot)
        for owner in context.topology?.owners(of: partition) ?? [] where owner != context.id {
            _ = context.send(TransactionProgressMessage(id), 0, to: owner)
        }
    }

    private func isHeldByLargeRound(_ key: Key, _ replica: borrowing LocalReplica) -> Bool {
        let partition = Partition(of: key)
        let hash = key.bytes.withUnsafeBytes { replica.store.hash(of: $0, partition: partition) }
        guard let ballot = replica.promises.ballot(of: hash) else { return false }
        let id = CommitRecord.ID(partition: partition, index: Self.roundIndex, ballot: ballot)
        return activeTransactions[id] != nil
    }

    /// Resolves the Paxos promises that this replica holds for commands that appear to be
    /// abandoned. If a promise belongs to a transaction, that transaction is recovered. Otherwise
    /// the key's proposer rewrites the key unchanged, which ends the promise.
    package mutating func resolveOverduePromises(
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let now = context.now.instant
        activeTransactions = activeTransactions.filter { now < $0.value.deadline }
        guard !replica.promises.isEmpty, context.isSoleOwner || context.time.isKnown else { return }
        let overdue = replica.overduePromises(since: now - context.timeouts.retry * 2, now: now)
        for transaction in overdue.transactions {
            resolveTransaction(transaction, &context, &replica)
        }
        for key in overdue.keys where queues[key]?.round == nil {
            guard !isHeldByLargeRound(key, replica) else { continue }
            context.metrics.abandonedPromises += 1
            rewriteUnchanged(key, requester: .none, &context, &replica)
        }
    }
}
