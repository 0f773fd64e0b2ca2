import GrepvineDistCore
package import GrepvineEngine
import GrepvineNodeCore
import GrepvineQueries
import GrepvineServices
import GrepvineStorage

/// Counts of a node's in-flight work. All drop to zero when clients are idle and peers are
/// responsive.
package struct PendingWorkCounts: Hashable, Sendable {
    package var writes = 0
    /// Total size in bytes of the pending writes' records.
    package var writeBytes = 0
    /// Hints stored for owners that missed writes.
    package var hints = 0
    package var reads = 0
    /// Atomic commands that this node is proposing or has forwarded, plus its outstanding Paxos
    /// promises.
    package var atomicCommands = 0
    /// Partition transfers that are queued or running, and partitions that are yet to be dropped.
    package var pulls = 0
    /// Anti-entropy exchanges in progress.
    package var exchanges = 0
    /// Partitions in which some owner may be missing writes.
    package var dirtyPartitions = 0
    /// Tombstone GC rounds in progress, in which owners agree on a timestamp up to which tombstones
    /// may be purged.
    package var tombstoneGCRounds = 0
    package var grepStreams = 0
    /// Change feeds and followed greps that this node is coordinating.
    package var changeStreams = 0
    /// Change feeds and followed greps that read this node's journal.
    package var journalSubscriptions = 0
    /// Searches of this node's own data.
    package var searches = 0
    package var keyspaceQueries = 0
    package var barriers = 0

    package static let zero = PendingWorkCounts()
}

/// The state of a node's components, for the checks and the tests.
extension Node {
    var hasOmittedPlaceholders: Bool {
        replica.keyChanges.journal?.omittedPlaceholders.isEmpty == false
    }

    /// The members whose journals a stream of changes has read without a hole since its reader's
    /// start.
    func unbrokenSources(ofStream id: UInt64) -> [NodeID] {
        let sources = feeds.stream(id)?.sources ?? []
        return sources.filter { $0.progress?.isFromStart == true }.map(\.node)
    }

    package var pendingWork: PendingWorkCounts {
        PendingWorkCounts(
            writes: writes.count, writeBytes: writes.bytes,
            hints: handoff.count, reads: reads.count,
            atomicCommands: atomicCommands.count + replica.promises.count,
            pulls: recovery.pendingCount + replica.moves.dropCount,
            exchanges: antiEntropy.inProgressCount,
            dirtyPartitions: antiEntropy.dirtyCount, tombstoneGCRounds: tombstoneGC.inProgressCount,
            grepStreams: greps.streams.count, changeStreams: feeds.count,
            journalSubscriptions: journalService.subscriptions.count,
            searches: searches.count,
            keyspaceQueries: keyspaceQueries.pendingCount + listings.count + databaseFlushes.count,
            barriers: barrier.pendingCount)
    }
}
