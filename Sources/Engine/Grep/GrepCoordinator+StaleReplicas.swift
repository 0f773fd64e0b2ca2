import GrepvineDistCore

/// Waiting for replicas that have missed writes or lack a version that the client has already seen
/// (rule G4).
extension GrepCoordinator {
    /// Schedules a retry for partitions whose live owners are all stale, since the missing writes
    /// are usually in flight. Meanwhile a placeholder search holds back the other replicas' hits,
    /// because results are in key order and these partitions may contain earlier keys.
    mutating func deferSearch(
        _ partitions: PartitionSet, after: Key?, attempts: FailedSearchAttempts, for id: UInt64,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard !attempts.allowsStale else { return }
        let delay = context.timeouts.retry
        let since = attempts.staleSince ?? context.now.instant
        guard context.now.instant < since + delay * 2 else {
            streams[id]?.markMissing(partitions, .stale)
            // Stop waiting: search the stale data, and report the result as incomplete.
            var finalAttempt = FailedSearchAttempts(failed: attempts.failed)
            finalAttempt.allowsStale = true
            return search(
                partitions, after: after, attempts: finalAttempt, for: id, &context, replica)
        }
        let retry = FailedSearchAttempts(failed: attempts.failed, staleSince: since)
        let search = context.nextID()
        streams[id]?.add(
            CoordinatedGrep.ReplicaSearch(
                owner: .none, attempts: retry, partitions: partitions, search: search,
                lastKey: after,
                requestedAt: context.now.instant, deadline: .distantFuture))
        streamIDBySearch[search] = id
        context.timers.add(.deferredSearch(search), due: context.now.instant + delay)
    }

    mutating func resumeDeferredSearch(
        _ search: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let id = streamIDBySearch.removeValue(forKey: search),
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index]
        else { return }
        streams[id]?.end(index)
        self.search(
            source.partitions, after: source.lastKey, attempts: source.attempts, for: id, &context,
            replica)
        pump(id, &context)
    }
}
