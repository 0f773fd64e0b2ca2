import GrepvineDistCore

/// Waiting for replicas that have missed writes or lack a version that the client has already seen
/// (G4).
extension Greps {
    /// Schedules a retry for partitions whose live owners are all stale, since the missing writes
    /// are usually in flight. Meanwhile a placeholder search holds back the merge, because these
    /// partitions may contain earlier keys.
    mutating func rest(
        _ partitions: PartitionSet, after: Key?, tried: GrepTrials, for id: UInt64,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard !tried.takesGaps else { return }
        let pause = context.timeouts.retry
        let since = tried.behindSince ?? context.now.instant
        guard context.now.instant < since + pause * 2 else {
            streams[id]?.miss(partitions, .stale)
            // Stop waiting: search the stale data, and report the result as incomplete.
            var last = GrepTrials(failed: tried.failed)
            last.takesGaps = true
            return search(partitions, after: after, tried: last, for: id, &context, replica)
        }
        let again = GrepTrials(failed: tried.failed, behindSince: since)
        let search = context.nextID()
        streams[id]?.add(
            GrepStream.Source(
                owner: .none, tried: again, partitions: partitions, search: search, last: after,
                asked: context.now.instant, deadline: .distantFuture))
        streamOfSearch[search] = id
        context.timers.add(.resting(search), due: context.now.instant + pause)
    }

    mutating func restDue(
        _ search: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let id = streamOfSearch.removeValue(forKey: search),
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index]
        else { return }
        streams[id]?.end(index)
        self.search(
            source.partitions, after: source.last, tried: source.tried, for: id, &context, replica)
        pump(id, &context)
    }
}
