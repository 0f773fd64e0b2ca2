import GrepvineDistCore
import GrepvineReplication
import GrepvineScan

/// Coordinates cluster-wide greps for clients, and runs searches of this node's data for any
/// coordinator.
package struct GrepCoordinator {
    /// A search of the data stored on this node.
    package struct LocalSearch {
        /// The coordinator, which may be this node, and its request ID for the search.
        let peer: NodeID
        let request: UInt64
        /// The partitions that are not searched; reported with the first batch.
        var skipped: SkippedPartitions
        var batchesSent: UInt64 = 0
        /// Whether the coordinator is waiting for a batch that the search thread has not produced
        /// yet.
        var isBatchRequested = true
        /// A batch that was produced before the coordinator requested it.
        var prefetched: SearchResultBatch?
        var lastUse: Instant
        var span: OpenSpan?
    }

    package var streams: [UInt64: CoordinatedGrep] = [:]
    /// Maps the ID of each search that is open on a replica to the ID of the client's grep stream
    /// that it belongs to.
    var streamIDBySearch: [UInt64: UInt64] = [:]
    package var localSearches: [UInt64: LocalSearch] = [:]
    var hedging = GrepHedging()
    var chunkPresence = ChunkPresenceCheck()

    package init() {}

    /// Returns the span of the client's grep for which this node has opened a search.
    func span(ofSearch search: UInt64) -> OpenSpan? {
        guard let id = streamIDBySearch[search] else { return nil }
        return streams[streams[id]?.confirming?.grep ?? id]?.span
    }

    /// Finds the local search for a coordinator's request. At most one exists, because duplicate
    /// open requests are ignored.
    func localSearchID(of peer: NodeID, request: UInt64) -> UInt64? {
        localSearches.first { $0.value.peer == peer && $0.value.request == request }?.key
    }
}
