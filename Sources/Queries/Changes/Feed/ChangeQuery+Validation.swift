import GrepvineDistCore
import GrepvineSearch

extension ChangeQuery {
    /// The upper bounds of `maxBatchEvents` and `maxBatchBytes`.
    static let batchLimits = (events: 10_000, bytes: 4 << 20)

    /// Returns the query as a stream runs it: with bounded batches, and with the relative age of a
    /// followed grep converted to a time. Throws for an option that has no meaning in a stream.
    func validated(at now: WallTime) throws(Failure) -> ChangeQuery {
        var query = self
        query.maxBatchEvents = min(max(1, maxBatchEvents), Self.batchLimits.events)
        query.maxBatchBytes = min(max(1, maxBatchBytes), Self.batchLimits.bytes)
        query.restriction = restriction ?? grep?.restriction
        let length = (grep?.keyPrefix ?? prefix).count
        guard length <= Key.maxLength else {
            throw Failure(.tooLarge, "prefix is \(length) bytes, the limit is \(Key.maxLength)")
        }
        guard var grep else { return query }
        if let option = meaninglessOption(of: grep) {
            throw Failure(.badRequest, "a followed grep cannot have \(option)")
        }
        if let problem = grep.targetProblem { throw Failure(.badRequest, problem) }
        do throws(PatternError) {
            _ = try LineMatcher(grep)
        } catch {
            throw Failure(.badPattern, error.description)
        }
        if let age = grep.filter.newerThan.take() { grep.filter.notBefore = now + (.zero - age) }
        (grep.consistency, grep.partitions) = (.one, nil)
        query.grep = grep
        return query
    }

    private func meaninglessOption(of grep: GrepQuery) -> String? {
        let options = [
            (grep.limit != nil, "a limit; stop reading instead"),
            (grep.cursor != nil, "the cursor of a page; start from the cursor of a feed instead"),
            (grep.maxBytes != nil, "a limit on scanned bytes"),
            (grep.maxReplyBytes != nil, "a limit on the size of a page"),
            (!grep.atLeast.isEmpty, "minimum versions; it reads existing documents at QUORUM"),
            (grep.target == .unreadableValues, "unreadable values as its target"),
            (includesValues, "values"),
            (includesExpiries, "expiries"),
        ]
        return options.first { $0.0 }?.1
    }
}
