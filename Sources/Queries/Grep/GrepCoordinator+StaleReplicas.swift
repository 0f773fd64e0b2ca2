import GrepvineDistCore
package import GrepvineReplication
import GrepvineStorage

/// Waiting for replicas that have missed writes or lack a version that the client has already seen
/// (rule G4).
extension GrepCoordinator {
    /// Schedules a retry for partitions whose live owners are all stale, since the missing writes
    /// are usually in flight.
    mutating func deferSearch(
        _ partitions: PartitionSet, after: GrepPosition?, attempts: FailedSearchAttempts,
        for id: UInt64,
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
        addDeferredSearch(partitions, after: after, attempts: retry, for: id, &context)
    }

    /// Adds a placeholder that is assigned after the retry interval, or once the node has adopted
    /// `epoch`. It holds back the other replicas' hits, because results are in key order and these
    /// partitions may contain earlier keys.
    mutating func addDeferredSearch(
        _ partitions: PartitionSet, after: GrepPosition?, attempts: FailedSearchAttempts,
        untilEpoch epoch: UInt64 = .max, onAllOwners: Bool = false, for id: UInt64,
        _ context: inout NodeContext
    ) {
        let search = context.nextID()
        streams[id]?.add(
            CoordinatedGrep.ReplicaSearch(
                owner: .none, attempts: attempts, partitions: partitions, search: search,
                last: after,
                requestedAt: context.now.instant, deadline: .distantFuture, epoch: epoch,
                resumesOnAllOwners: onAllOwners))
        streamIDBySearch[search] = id
        context.schedule(.deferredSearch(search), after: context.timeouts.retry)
    }

    package mutating func resumeDeferredSearch(
        _ search: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let id = streamIDBySearch.removeValue(forKey: search),
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index]
        else { return }
        streams[id]?.end(index)
        if let stream = streams[id], prefersQuorum(for: source, of: stream, context) {
            cancelSearches(stream.sources.filter { !$0.isFinished }, &context)
            for source in stream.sources { streamIDBySearch[source.search] = nil }
            streams[id]?.raiseToQuorum(hashSeed: replica.store.configuration.seed)
            context.metrics.grep.quorumGreps += 1
            let partitions = stream.query.partitions ?? PartitionSet(Partition.all)
            self.search(partitions, after: nil, for: id, &context, replica)
        } else {
            self.search(
                source.partitions, after: source.last, onAllOwners: source.resumesOnAllOwners,
                attempts: source.attempts, for: id, &context, replica)
        }
        pump(id, &context, replica)
    }

    /// Whether a grep at ONE should continue at QUORUM instead of retrying a deferred search. Nodes
    /// that keep stalling may never know that they have caught up, but a quorum of them has every
    /// acknowledged write (rule G5). It scans more, so a grep with a byte limit stays at ONE.
    private func prefersQuorum(
        for deferred: CoordinatedGrep.ReplicaSearch, of stream: CoordinatedGrep,
        _ context: borrowing NodeContext
    ) -> Bool {
        // A quorum is no more likely than one owner to have a version that the client requires.
        var behind = deferred.partitions
        for seen in stream.query.atLeast { behind.remove(Partition(of: seen.key)) }
        guard deferred.attempts.staleSince != nil, !behind.isEmpty, !stream.isAtQuorum,
            !stream.query.options.searchesAllOwners, stream.missing.isEmpty,
            maxBytes(for: stream.query, context) == nil, let topology = context.topology
        else { return false }
        // Without a quorum of every partition, stale hits are better than none.
        let doubtful = Set(doubtfulMembers(context))
        return Partition.all.allSatisfy {
            topology.owners(of: $0).count { !doubtful.contains($0) }
                >= topology.repliesNeeded(at: .quorum, for: $0)
        }
    }
}
