import GrepvineDataTypes
import GrepvineDistCore

/// A queued transaction that commits together with a running one, its leader.
struct TransactionFollower {
    let id: UInt64
    var reply = CommandReply.null
}

/// Group commit (docs/design/atomic-commands.md). A transaction that starts an attempt also locks
/// the keys of the transactions that wait only for it, executes them in order and writes the
/// combined result.
///
/// Followers stay in the `TransactionQueue`, behind their leader. A follower that is dropped from
/// its group before anything is written therefore starts later like any other transaction.
extension TransactionCoordinator {
    /// Bounds on a group's weight and on the size of its values, which it must read in one step.
    /// A value counts once for each member that accesses it, because all members execute without
    /// a pause for the node's other work.
    private static let maxGroupWeight = 256
    private static let maxGroupBytes = RunningTransaction.maxStepBytes / 2
    /// No further follower executes once the group's scripts have run for this long.
    private static let maxGroupTime = Duration.milliseconds(25)

    /// Chooses the followers for a transaction's next attempt. Returns the keys of the whole group.
    mutating func formGroup(
        ledBy id: UInt64, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> [Key] {
        guard let leader = transactions[id] else { return [] }
        guard leader.mayJoinGroup, transactionQueue.hasSuccessors(id) else { return leader.keys }
        var (keys, weight, bytes) = (leader.keys, leader.weight, 0)
        var known = Set(keys)
        for key in keys { bytes += replica.expectedLength(of: key, context) }
        let followers = transactionQueue.followers(of: id, atMost: Self.maxGroupWeight) { next in
            guard let run = transactions[next], run.mayJoinGroup, !run.followsFailure,
                run.isBlind == leader.isBlind,
                run.transaction.writeLevel == leader.transaction.writeLevel,
                weight + run.weight <= Self.maxGroupWeight
            else { return false }
            var size = bytes
            for key in run.keys { size += replica.expectedLength(of: key, context) }
            guard size <= Self.maxGroupBytes else { return false }
            for key in run.keys where known.insert(key).inserted { keys.append(key) }
            (weight, bytes) = (weight + run.weight, size)
            return true
        }
        transactions[id]?.followers = followers.map { TransactionFollower(id: $0) }
        return keys
    }

    /// Executes the followers in order after their leader, and adds their writes to `changes`. Each
    /// gets only its declared keys. The group ends before the first follower that needs more.
    mutating func executeFollowers(
        of run: inout RunningTransaction, after leader: TransactionExecution,
        _ changes: inout [Key: StoredValue?], _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let candidates = run.followers
        run.followers = []
        var (time, replySize) = (leader.result.meter.time, leader.reply.footprint)
        var valueBytes = leader.size(of: run.keys)
        var memory = leader.result.meter.bytes
        defer { run.hold(run.bytesKept + memory, &context) }
        for (index, follower) in candidates.enumerated() {
            guard time < Self.maxGroupTime, valueBytes < Self.maxGroupBytes,
                replySize < context.limits.maxUnencodedReplyBytes
            else { return }
            // The follower's client may have disconnected.
            guard let next = transactions[follower.id] else { continue }
            var values = [Key: StoredValue?](minimumCapacity: next.keys.count)
            for key in next.keys { values[key] = changes[key] ?? run.values[key] }
            let execution = execute(next, on: values, &context, &replica)
            guard execution.isFinal else { return excludeFromGroups(candidates[index...]) }
            // A key stays in `changes` even if its value is restored, so that WATCH notices.
            changes.merge(execution.changes(from: values, run.versions)) { $1 }
            run.followers.append(TransactionFollower(id: follower.id, reply: execution.reply))
            memory += execution.result.meter.bytes
            run.bytesRead += execution.chunkBytes
            valueBytes += execution.size(of: next.keys)
            time += execution.result.meter.time
            replySize += execution.reply.footprint
        }
    }

    /// Ends a group that has written nothing. Its transactions then run one at a time.
    mutating func dissolveGroup(ledBy id: UInt64) {
        guard let followers = transactions[id]?.followers, !followers.isEmpty else { return }
        transactions[id]?.followers = []
        transactions[id]?.runsAlone = true
        excludeFromGroups(followers[...])
    }

    /// Makes transactions run alone, so that their keys are locked in vain at most once.
    private mutating func excludeFromGroups(_ followers: ArraySlice<TransactionFollower>) {
        for follower in followers { transactions[follower.id]?.runsAlone = true }
    }

    /// Removes the followers of a group that has committed, or may have, and replies to them.
    ///
    /// - Parameter response: The leader's response. A failure applies to the followers too.
    /// - Returns: The transactions that waited only for the followers.
    mutating func finishFollowers(
        _ followers: [TransactionFollower], _ response: Response, _ context: inout NodeContext
    ) -> [UInt64] {
        for follower in followers {
            guard let run = transactions.removeValue(forKey: follower.id) else { continue }
            context.budget.release(run.holder)
            context.metrics.atomicCommands += 1
            context.metrics.transactionsGrouped += 1
            if case .failure = response {
                context.reply(response, to: run.request)
            } else {
                context.reply(.atomic(follower.reply, .zero), to: run.request)
            }
        }
        // In reverse order, no follower becomes ready before it is removed.
        return followers.reversed().flatMap { transactionQueue.remove($0.id) }
    }
}

extension RunningTransaction {
    /// Whether the transaction may lead or follow others. Repeated conflicts can be due to a key of
    /// another member.
    fileprivate var mayJoinGroup: Bool {
        !runsAlone && conflicts < 2 && transaction.watched.isEmpty
            && transaction.blockTimeout == nil && transaction.tracking == .none
    }
}
