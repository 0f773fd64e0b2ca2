import GrepvineDistCore

/// The hits of a query whose output is keys, for a consumer that may take any time.
struct HitListing: Sendable {
    let operations: KeyOperations
    private var pager: KeyPager
    private var page: ArraySlice<GrepHit> = []

    static let maxPageBytes = 16 << 20

    init(_ query: GrepQuery, _ operations: KeyOperations) {
        var query = query
        query.maxReplyBytes = Self.maxPageBytes
        self.operations = operations
        pager = KeyPager(query)
    }

    /// Whether all hits have been returned, and nothing remains to be reported.
    var isFinished: Bool { page.isEmpty && pager.isFinished && pager.gaps.isComplete }

    /// Returns the next hits, which may be none. Throws before a page that lacks a partition, and
    /// after the last hit if values were unreadable.
    mutating func next(upTo count: Int) async throws -> [GrepHit] {
        while page.isEmpty, !pager.isFinished {
            page = try await pager.next(operations) { $0 }[...]
            try pager.gaps.throwIfPartitionsAreMissing()
        }
        if page.isEmpty { try pager.gaps.throwIfIncomplete() }
        let hits = page.prefix(count)
        page = page.dropFirst(hits.count)
        return Array(hits)
    }
}
