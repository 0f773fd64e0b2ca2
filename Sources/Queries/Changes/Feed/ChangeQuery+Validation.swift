import GrepvineDistCore
import GrepvineSearch

extension ChangeQuery {
    /// The upper bounds of `maxBatchEvents` and `maxBatchBytes`.
    static let batchLimits = (events: 10_000, bytes: 4 << 20)

    /// Returns the query as a stream runs it: with bounded batches, and with the relative age of a
    /// followed grep converted to a time. Throws for an option that has no meaning in a stream.
    ///
    /// - Parameter compiledBytes: Receives the memory that the grep takes on each replica.
    func validated(at now: GrepvineTime, compiledBytes: inout Int) throws(GrepvineError)
        -> ChangeQuery
    {
        var query = self
        query.maxBatchEvents = min(max(1, maxBatchEvents), Self.batchLimits.events)
        query.maxBatchBytes = min(max(1, maxBatchBytes), Self.batchLimits.bytes)
        query.restriction = restriction ?? grep?.restriction
        let length = (grep?.keyPrefix ?? prefix).count
        guard length <= GrepvineKey.maxLength else {
            throw .notApplied(
                .tooLarge, "prefix is \(length) bytes, the limit is \(GrepvineKey.maxLength)")
        }
        guard var grep else { return query }
        if let option = meaninglessOption(of: grep) {
            throw .notApplied(.badRequest, "a followed grep cannot have \(option)")
        }
        try grep.checkLimits()
        do throws(PatternError) {
            compiledBytes = try LineMatcher(grep).compiledBytes
        } catch {
            throw .notApplied(.badPattern, error.description)
        }
        grep.filter.resolveAges(at: now)
        grep.consistency = nil
        grep.partitions = nil
        query.grep = grep
        return query
    }

    private func meaninglessOption(of grep: GrepQuery) -> String? {
        let options: [(Bool, String)] = [
            (grep.limit != nil, "a limit; stop reading instead"),
            (grep.cursor != nil, "the cursor of a page; start from the cursor of a feed instead"),
            (grep.maxBytes != nil, "a limit on scanned bytes"),
            (grep.maxReplyBytes != nil, "a limit on the size of a page"),
            (!grep.atLeast.isEmpty, "minimum versions; it reads existing documents at QUORUM"),
            (grep.target.isListing, "unreadable or unrecognized values as its target"),
            (grep.order != .key, "a sort order"),
            (grep.timeField != nil, "a time field"),
            (grep.grouping != nil, "a total or counts by group"),
            (grep.filter.olderThan != nil, "a minimum age, which no new write has"),
            (includesValues, "values"),
            (includesExpiries, "expiries"),
        ]
        return options.first { $0.0 }?.1
    }
}
