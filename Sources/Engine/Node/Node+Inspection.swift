package import GrepvineDistCore
import GrepvineQueries
import GrepvineReplication

/// The state of the components, for operators and the simulator.
extension Node {
    package var problem: String? { memoryMonitor.problem(context, replica) }

    /// The members whose journals a stream of changes has read without a hole since its reader's
    /// start.
    package func unbrokenSources(ofStream id: UInt64) -> [NodeID] {
        let sources = feeds.stream(id)?.sources ?? []
        return sources.filter { $0.progress?.isFromStart == true }.map(\.node)
    }

    package var pendingWork: PendingWorkCounts {
        var work = PendingWorkCounts()
        work.writes = writes.count
        work.writeBytes = writes.generalPath.bytes + writes.fastPath.bytes
        work.hints = handoff.count
        work.reads = reads.count
        work.atomicCommands =
            atomicCommands.count + replica.promises.count
        work.pulls = recovery.pendingCount + replica.moves.dropCount
        work.exchanges = antiEntropy.inProgressCount
        work.dirtyPartitions = antiEntropy.dirtyCount
        work.tombstoneGCRounds = tombstoneGC.inProgressCount
        work.grepStreams = greps.streams.count
        work.changeStreams = feeds.count
        work.journalSubscriptions = journalService.subscriptions.count
        work.searches = greps.localSearches.count
        work.keyspaceQueries = keyspaceQueries.pending.count + keyspaceQueries.statistics.count
        return work
    }
}
