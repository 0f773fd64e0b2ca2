package import GrepvineDistCore
import GrepvineTransport

/// A listing of the cluster's keys in order, fetched one page at a time. A page is received in full
/// before it is used, so a slow consumer cannot make the search time out.
package struct KeyPager: Sendable {
    private static let pageSize = 50_000

    private var query: GrepQuery
    package private(set) var isFinished = false
    /// The partitions that could not be searched for at least one page of keys, and the reasons.
    package private(set) var gaps = GrepSummary()

    /// - Parameter query: A query made by `GrepQuery.listingKeys`. Without a limit, a page has
    ///   50,000 keys.
    package init(_ query: GrepQuery) {
        self.query = query
        self.query.limit = query.limit ?? Self.pageSize
    }

    /// Fetches the next page. It is empty at the end, or if all of its keys have been deleted
    /// meanwhile.
    package mutating func next(_ operations: KeyOperations) async throws -> [GrepvineKey] {
        try await next(operations, \.key)
    }

    /// Fetches the next page, and returns what `element` takes from each hit.
    mutating func next<Element>(_ operations: KeyOperations, _ element: (GrepHit) -> Element)
        async throws -> [Element]
    {
        defer { keepCallerIsolation() }
        var elements: [Element] = []
        isFinished = true
        for try await event in operations.grep(query) {
            switch event {
            case .hit(let hit): elements.append(element(hit))
            case .summary(let summary):
                gaps.missing = Set(gaps.missing + summary.missing).sorted()
                gaps.reasons.formUnion(summary.reasons)
                gaps.unreadableValues += summary.unreadableValues
                query.cursor = summary.cursor
                isFinished = !summary.limitReached || summary.cursor == nil
            }
        }
        return elements
    }
}
