import GrepvineDistCore
import GrepvineQueries

/// The greps that fill one page of a listing, for HTTP and MCP. Each selects every key, and starts
/// after the page's last entry, which skips the remaining keys of a common prefix.
struct KeyListing {
    enum Step { case nextBatch, nextGrep, done }

    private(set) var page: KeyListingPage
    /// The query of each grep. It runs at QUORUM unless the caller changes that.
    var query: GrepQuery
    /// The summary of the latest grep. The page ends with the first that is incomplete.
    private(set) var summary = GrepSummary()
    /// Whether further entries may follow the page.
    private(set) var hasMore = false
    private var greps = 0

    /// The page ends early after this many greps, or after this time.
    private static let maxGreps = 100
    private static let maxDuration = Duration.seconds(2)
    /// The number of keys that one grep returns if the listing has a delimiter.
    private static let keysPerGrep = 500
    private static let bytesPerGrep = 1 << 20

    /// - Parameters:
    ///   - maxBytes: The size of the entries at which the page ends.
    ///   - entryOverhead: The size that is counted for each entry in addition to its name.
    init(
        prefix: [UInt8], delimiters: [[UInt8]] = [], limit: Int, cursor: String? = nil,
        maxBytes: Int = 1 << 20, entryOverhead: Int = 0
    ) throws(GrepvineError) {
        let position = cursor.flatMap(KeyListingPage.Position.init(cursor:))
        guard cursor == nil || position?.name.starts(with: prefix) == true else {
            throw .notApplied(
                .badCursor, "the cursor is corrupt or belongs to a listing of another prefix")
        }
        query = .listingKeys(withPrefix: prefix)
        query.consistency = .quorum
        query.maxReplyBytes = Self.bytesPerGrep
        page = KeyListingPage(
            prefix: prefix, delimiters: delimiters.filter { !$0.isEmpty }, limit: limit,
            after: position, maxBytes: maxBytes, entryOverhead: entryOverhead)
    }

    /// Returns the grep that continues the page; nil if no key can follow.
    ///
    /// - Parameter cluster: The cluster's ID, which is needed once the page has a position. A node
    ///   that has no topology has none, and refuses the grep.
    mutating func nextGrep(cluster: NodeID?) -> Request? {
        if let position = page.position {
            hasMore = false
            guard let next = position.next else { return nil }
            query.cursor = cluster.map { GrepCursor.text(at: next, of: query, cluster: $0) }
        }
        query.limit = page.delimiters.isEmpty ? page.room : Self.keysPerGrep
        greps += 1
        return .grep(query)
    }

    /// Adds a batch that arrived `elapsed` after the listing began.
    mutating func add(_ batch: GrepBatch, elapsed: Duration) -> Step {
        for hit in batch.hits { page.add(hit.key, hit.version) }
        guard let last = batch.summary else { return .nextBatch }
        summary = last
        hasMore = last.limitReached || last.deadlinePassed || page.hasOverflowed
        let mayContinue = page.room > 0 && greps < Self.maxGreps && elapsed < Self.maxDuration
        return hasMore && mayContinue && last.isComplete ? .nextGrep : .done
    }
}
