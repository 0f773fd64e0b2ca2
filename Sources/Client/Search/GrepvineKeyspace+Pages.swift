public import GrepvineDistCore

/// Some of the values that match a query, and the way to the next ones.
public struct GrepvinePage<ID: GrepvineID, Value: Sendable>: Sendable {
    /// The values with their IDs, in the query's order.
    public fileprivate(set) var values: [(id: ID, value: Value)] = []
    /// The cursor of the next page, or nil if this is the last. It is safe in a URL.
    public fileprivate(set) var cursor: String?
    /// The errors of the matches that could not be decoded. They count towards the limit.
    public fileprivate(set) var errors: [ID: GrepvineError] = [:]
    /// The number of values that the nodes met but could not search, such as damaged archives.
    public fileprivate(set) var unreadableValues = 0
}

extension GrepvineKeyspace {
    /// Returns one page of the values that match a query.
    ///
    ///     let first = try await products.page(matching: "Lamp", limit: 20)
    ///     let second = try await products.page(matching: "Lamp", limit: 20, after: first.cursor)
    ///
    /// Pages are no snapshot. In the order of IDs, a value that matches all the time is on exactly
    /// one of them. A value that is replaced during the call may no longer match.
    ///
    /// - Parameters:
    ///   - query: The search, without a limit, cursor or grouping; the default selects all values.
    ///     The order `key` is that of the IDs, which is numeric for integers. Set `order` and
    ///     `timeField` to order by a member that is a time.
    ///   - limit: The number of values, at least 1. Only the last page has fewer.
    ///   - cursor: The cursor of the previous page of the same query, or nil for the first page.
    /// - Throws: `badCursor`, `badPattern`, or the error of a search or a read, also if a partition
    ///   cannot be searched.
    public func page(matching query: GrepQuery = "", limit: Int, after cursor: String? = nil)
        async throws -> GrepvinePage<ID, Value>
    {
        guard limit > 0 else {
            throw GrepvineError.notApplied(.badRequest, "the limit is \(limit), the minimum is 1")
        }
        guard query.limit == nil, query.cursor == nil, query.grouping == nil else {
            throw GrepvineError.notApplied(
                .badRequest, "the query of a page must have no limit, cursor or grouping")
        }
        let query = confined(query).findingKeys
        let operations = operations.started()
        return try await client.observe(.grep) {
            let found =
                ID.isNumeric && query.order == .key
                ? try await numericPage(query, limit, after: cursor, operations)
                : try await searchedPage(query, limit, after: cursor, operations)
            var page = GrepvinePage<ID, Value>()
            page.cursor = found.cursor
            page.unreadableValues = found.unreadableValues
            for match in found.matches {
                switch try await value(of: match, operations) {
                case (let id, .success(let value))?: page.values.append((id, value))
                case (let id, .failure(let error))?: page.errors[id] = error
                case nil: break
                }
            }
            return page
        }
    }

    private typealias Matches = (matches: [SearchMatch], cursor: String?, unreadableValues: Int)

    private func searchedPage(
        _ query: GrepQuery, _ limit: Int, after cursor: String?, _ operations: KeyOperations
    ) async throws -> Matches {
        var query = query
        query.limit = limit
        query.cursor = cursor
        query.maxReplyBytes = nil
        let search = CheckedSearch(try await operations.hidingTags(query), operations, admits: isID)
        var matches: [SearchMatch] = []
        while true {
            matches += try await search.next()
            guard let summary = search.summary else { continue }
            try summary.throwIfPartitionsAreMissing()
            return (matches, summary.cursor, summary.unreadableValues)
        }
    }

    /// The cursor of such a page is its last ID.
    private func numericPage(
        _ query: GrepQuery, _ limit: Int, after cursor: String?, _ operations: KeyOperations
    ) async throws -> Matches {
        typealias Numeral = NumericOrder.Numeral
        var last = cursor.flatMap { Numeral($0.utf8) }
        guard cursor == nil || last?.length ?? .max <= String(Int128.min).count else {
            throw GrepvineError.notApplied(.badCursor, "the cursor is not that of such a page")
        }
        let viewed = try await operations.hidingTags(query)
        var hits: [String: GrepHit] = [:]
        var unreadableValues = 0
        var listingSize = 2 * min(max(limit, 128), 25_000)
        let order = NumericOrder(maxGlobs: GrepFilter.maxGlobs - viewed.filter.globs.count) {
            var search = viewed
            search.filter.globs += $0
            search.limit = $1 ? nil : listingSize
            search.maxReplyBytes = HitListing.maxPageBytes
            var pager = KeyPager(search)
            var numbers: [Numeral] = []
            repeat {
                for hit in try await pager.next(operations, \.self) {
                    guard let number = Numeral(hit.key.bytes[prefix.count...]) else { continue }
                    hits[number.text] = hit
                    numbers.append(number)
                }
                try pager.gaps.throwIfPartitionsAreMissing()
            } while $1 && !pager.isFinished
            unreadableValues = max(unreadableValues, pager.gaps.unreadableValues)
            return (numbers, pager.isFinished)
        }
        var matches: [SearchMatch] = []
        var isLast = false
        // One match beyond the limit shows that another page follows.
        while matches.count <= limit, !isLast {
            let run = try await order.next(after: last)
            var rest = run.numbers.compactMap { hits[$0.text] }.filter { isID($0.key) }[...]
            var batchSize = min(limit, SearchMatch.batchSize) + 1
            while matches.count <= limit, !rest.isEmpty {
                matches += try await operations.matches(among: rest.prefix(batchSize))
                rest = rest.dropFirst(batchSize)
                batchSize = min(2 * batchSize, SearchMatch.batchSize)
            }
            last = run.numbers.last ?? last
            isLast = run.isLast
            hits = [:]
            listingSize = min(2 * listingSize, 50_000)
        }
        guard matches.count > limit else { return (matches, nil, unreadableValues) }
        let id = matches[limit - 1].hit.key.bytes[prefix.count...]
        return (Array(matches[..<limit]), String(decoding: id, as: UTF8.self), unreadableValues)
    }
}

extension GrepQuery {
    /// The query for the keys of the documents that this one selects.
    fileprivate var findingKeys: GrepQuery {
        var query = self
        guard output != .keysWithoutMatch else { return query }
        query.output = .keys
        // The empty pattern matches every line, but an empty value has none.
        if pattern.isEmpty, target == .values, !options.inverted, !filter.examinesContent,
            timeField == nil
        {
            query.options.inverted = true
            query.output = .keysWithoutMatch
        }
        return query
    }
}
