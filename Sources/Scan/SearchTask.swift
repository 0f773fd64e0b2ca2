package import GrepvineDistCore
package import GrepvineSearch
package import GrepvineStorage

/// A matcher that has not searched yet. The coordinator compiles a query to validate it, and hands
/// the result to the search on its own node.
package final class CompiledQuery: Sendable {
    package let matcher: LineMatcher

    package init(_ query: GrepQuery) throws(PatternError) {
        matcher = try LineMatcher(query, maxHitBytes: HitList.maxHitBytes)
    }
}

/// A request to search this node's replicas, run on the search thread. It refers only to immutable
/// data, so it needs no lock.
package struct SearchTask: Sendable {
    package let id: UInt64
    package let query: GrepQuery
    package let partitions: PartitionSet
    /// Restricts the search to hits after this one. Used to resume where a failed owner stopped.
    package internal(set) var after: GrepPosition?
    /// The pagination cursor's position. Earlier pages returned all hits up to it.
    package var position: GrepPosition?
    /// The time against which expiry is checked. Expired values do not match.
    package let time: GrepvineTime
    package internal(set) var snapshot: [SegmentSnapshot]
    /// The time after which the search is abandoned.
    package let timeout: Duration
    /// The maximum number of bytes to scan (rule G3), or nil for no limit.
    package var maxBytes: Int?
    /// Whether the snapshot may contain collections. If not, the search does not look for them.
    package var hasCollections = true
    /// The number of partitions that have values in the snapshot. It affects only the speed.
    package var storedPartitions = Partition.count
    /// Whether the snapshot is a `StoreSlice`, which may have only a part of a partition.
    package var isSlice = false
    /// Whether the snapshot may contain values or fields that expire.
    package var hasExpiringValues = true
    package var maxBatchDocuments: Int
    /// The memory that the coordinator has reserved for one batch, in bytes; nil for no limit.
    package var allowance: Int?
    /// The matcher of `query`; nil if the search has to compile it.
    package var compiled: CompiledQuery?
    /// The seed of the `CountTable`.
    package var hashSeed: UInt64 = 0

    /// The largest allowance with which a batch is produced before it is requested.
    package static let maxPrefetchBytes = 2 << 20

    package init(
        id: UInt64, query: GrepQuery, partitions: PartitionSet, after: GrepPosition? = nil,
        position: GrepPosition? = nil, time: GrepvineTime, snapshot: [SegmentSnapshot],
        timeout: Duration, maxBytes: Int? = nil, maxBatchDocuments: Int = 256
    ) {
        self.id = id
        self.query = query
        self.partitions = partitions
        self.after = after
        self.position = position
        self.time = time
        self.snapshot = snapshot
        self.timeout = timeout
        self.maxBytes = maxBytes
        self.maxBatchDocuments = maxBatchDocuments
    }

    /// Returns whether this task may use the results of a scan that has begun for `other`. Above
    /// ONE, those must not include values that have expired since (rule G5).
    func mayJoin(_ other: SearchTask) -> Bool {
        (query.consistency == .one || !hasExpiringValues || time <= other.time)
            && snapshot.elementsEqual(other.snapshot) { $0.hasSameRecords(as: $1) }
    }
}

/// The status of a search after a batch: still in progress, or the reason it ended.
package enum SearchState: UInt8, Sendable {
    case inProgress = 0
    /// The search covered all requested data.
    case complete = 1
    /// The deadline passed before the search finished.
    case timedOut = 2
    /// The search scanned its maximum number of bytes.
    case byteLimitReached = 3
    /// The owner does not know this search or cannot run it. The coordinator should try another
    /// owner.
    case unavailable = 4
    /// The owner accepts no more searches at present and searched nothing. The coordinator should
    /// try another owner.
    case overloaded = 5

    package var isFinal: Bool { self != .inProgress }

    /// The reason that the owner has rejected the search, or nil if it has not.
    package var rejection: GrepSummary.IncompleteReason? {
        switch self {
        case .inProgress, .complete, .timedOut, .byteLimitReached: nil
        case .unavailable: .unreachable
        case .overloaded: .overloaded
        }
    }
}

/// One batch of a search's hits, in the query's order, with the search's status.
package struct SearchResultBatch: Sendable {
    package var id: UInt64
    package var hits: HitList = []
    package var state: SearchState
    /// Whether a search in progress has used up its byte budget, so that hits may be missing among
    /// these. A page may end before the final state reports it.
    package var isBudgetExhausted = false
    /// Whether lines of the last document were dropped to fit the batch into a frame.
    package var isTruncated = false
    /// The size of the next hit if it did not fit into the allowance, or else 0.
    package var neededBytes = 0
    /// Work statistics. Set only in the final report.
    package var work = SearchStats()
    /// The serial number of a segment that the search found corrupt on disk.
    package var corruptSegment: UInt64?
    /// Whether this search shared the scan of an identical search, which did most of the work
    /// counted in `work`.
    package var isShared = false
    /// Whether the search was cancelled. `work` then covers the time up to the cancellation.
    package var isCancelled = false

    /// The target size of one batch, in bytes.
    package static let targetBytes = 256 << 10

    package init(
        id: UInt64, hits: HitList = [], state: SearchState, work: SearchStats = SearchStats(),
        corruptSegment: UInt64? = nil, isShared: Bool = false, isCancelled: Bool = false
    ) {
        self.id = id
        self.hits = hits
        self.state = state
        self.work = work
        self.corruptSegment = corruptSegment
        self.isShared = isShared
        self.isCancelled = isCancelled
    }

    /// Returns the report for a search that this node has no capacity to run.
    package static func rejection(_ id: UInt64) -> SearchResultBatch {
        SearchResultBatch(id: id, state: .overloaded)
    }
}
