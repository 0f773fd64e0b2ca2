package import GrepvineDistCore
import GrepvineStorage

/// Blocking commands such as BLPOP, which are transactions that run again until they find data.
extension TransactionCoordinator {
    /// Pauses a blocking command that found no data. It polls again within 100 ms, or earlier if
    /// one of its keys is written.
    mutating func block(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let run = transactions[id], context.now.instant < run.deadline else {
            return finishTransaction(id, .atomic(.null, .zero), &context, &replica)
        }
        if let moved = Self.redirectionAfterLeaving(for: run.keys, context, replica) {
            return finishTransaction(id, .atomic(.error(moved), .zero), &context, &replica)
        }
        transactions[id]?.isProbing = true
        transactions[id]?.conflicts = 0
        transactions[id]?.discoveryTime = .zero
        context.budget.release(run.holder)
        run.hold(0, &context)
        transactionQueue.remove(id)
        let remaining =
            run.deadline == .distantFuture ? .seconds(1) : run.deadline - context.now.instant
        pause(
            id, for: min(remaining, .milliseconds(min(100, 10 + Int64(run.attempts)))), &context,
            &replica)
        guard run.blockedKeys.isEmpty else { return }
        let blockedKeys = Set(
            run.keys.map { key in
                key.bytes.withUnsafeBytes {
                    replica.store.hash(of: $0, partition: Partition(of: key))
                }
            })
        transactions[id]?.blockedKeys = blockedKeys
        replica.blockedKeys.formUnion(blockedKeys)
    }

    /// The MOVED error that sends a blocked Redis Cluster client to its keys' master before this
    /// node shuts down. Nil while the node is a member, which can wait for any key.
    private static func redirectionAfterLeaving(
        for keys: [Key], _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> String? {
        guard context.configuration.respMode == .cluster,
            context.topology?.position(of: context.id) == nil, let key = keys.first
        else { return nil }
        return context.redirection(for: Slot(of: key), replica)
    }

    /// Wakes the client that has been blocked longest on a key that was just written. The client's
    /// command runs after one round trip, by when the other replicas should have the write too.
    package mutating func wakeBlockedClient(at key: KeyHash, _ context: inout NodeContext) {
        let first = transactions.filter { $1.pauseState == .paused && $1.blockedKeys.contains(key) }
            .keys.min()
        guard let first else { return }
        transactions[first]?.pauseState = .woken
        context.schedule(.transactionRetry(first), after: context.nearestRoundTrip)
    }

    /// Stops watching the keys on which no client is blocked any more.
    package func updateBlockedKeys(_ replica: inout LocalReplica) {
        guard !replica.blockedKeys.isEmpty else { return }
        replica.blockedKeys = transactions.values.reduce(into: []) { $0.formUnion($1.blockedKeys) }
    }

    package mutating func unblock(
        _ session: UInt64, withError: Bool, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) -> Bool {
        let blocked = transactions.first { $1.request.session == session && $1.isBlocked }
        guard let id = blocked?.key else { return false }
        let text = "UNBLOCKED client unblocked via CLIENT UNBLOCK"
        finishTransaction(id, .atomic(withError ? .error(text) : .null, .zero), &context, &replica)
        return true
    }
}
