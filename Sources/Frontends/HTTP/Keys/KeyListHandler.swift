import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// The handler of a listing. It fills one page from greps that select every key. Each grep starts
/// after the page's last entry, which skips the remaining keys of a common prefix.
struct KeyListHandler: HTTPHandler {
    private var page: KeyListingPage
    private var query: GrepQuery
    private let level: GrepQuery.Consistency?
    private var greps = 0
    /// The grep stream that is open, if any.
    private var stream: UInt64?

    static let limits = 1...10_000
    static let defaultLimit = 1000
    /// The page ends early after this many greps, or after this time.
    private static let maxGreps = 100
    private static let maxDuration = Duration.seconds(2)
    /// The number of keys that one grep returns if the listing has a delimiter.
    private static let keysPerGrep = 500

    init(_ call: HTTPCall) throws(HTTPProblem) {
        let prefix = call.parameter("prefix") ?? []
        guard let limit = Int(call.text("limit") ?? "\(Self.defaultLimit)"),
            Self.limits.contains(limit)
        else { throw .badRequest("limit must be a number from 1 to \(Self.limits.upperBound)") }
        let cursor = call.text("cursor") ?? ""
        let position = KeyListingPage.Position(cursor: cursor)
        guard cursor.isEmpty || position?.name.starts(with: prefix) == true else {
            let text = "the cursor is corrupt or belongs to a listing of another prefix"
            throw HTTPProblem(Failure(.badCursor, text))
        }
        level = call.text("consistency").flatMap { GrepQuery.Consistency($0) }
        guard level != nil || call.text("consistency") == nil else {
            throw .badRequest("the consistency of a listing must be one or quorum")
        }
        query = .listingKeys(withPrefix: prefix)
        page = KeyListingPage(
            prefix: prefix, delimiter: call.parameter("delimiter") ?? [], limit: limit,
            after: position)
    }

    mutating func start(_ call: inout HTTPCall, _ node: inout Node, _ output: inout IOBuffer)
        throws(HTTPProblem)
    {
        query.maxReplyBytes = KeyListingPage.maxBytes
        query.restriction = call.caller.grepRestriction
        query.consistency = level ?? (node.configuration.readConsistency == .one ? .one : .quorum)
        search(&call, &node, &output)
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ node: inout Node,
        _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        stream = nil
        guard case .hits(let batch) = response else { throw HTTPProblem(unexpected: response) }
        for hit in batch.hits { page.add(hit.key, hit.version) }
        guard let summary = batch.summary else {
            stream = batch.stream
            call.submit(.grepNext(stream: batch.stream), &node)
            return
        }
        guard summary.isComplete else { throw Self.incomplete(summary, &node) }
        let hasMore = summary.limitReached || page.hasOverflowed
        let mayContinue =
            page.room > 0 && greps < Self.maxGreps
            && node.now.instant - call.started < Self.maxDuration
        guard hasMore, mayContinue else { return respond(isLast: !hasMore, &call, &node, &output) }
        search(&call, &node, &output)
    }

    func cancel(_ call: inout HTTPCall, _ node: inout Node) {
        if let stream { call.submit(.grepCancel(stream: stream), &node) }
    }

    private mutating func search(
        _ call: inout HTTPCall, _ node: inout Node, _ output: inout IOBuffer
    ) {
        if let position = page.position {
            guard let next = position.next else {
                return respond(isLast: true, &call, &node, &output)
            }
            // A node that has no topology gives no cursor, and then refuses the grep.
            query.cursor = node.greps.cursor(at: next, of: query, node.context)
        }
        query.limit = page.delimiter.isEmpty ? page.room : Self.keysPerGrep
        greps += 1
        call.submit(.grep(query), &node)
    }

    private func respond(
        isLast: Bool, _ call: inout HTTPCall, _ node: inout Node, _ output: inout IOBuffer
    ) {
        node.context.metrics.httpKeys[.listed] += 1
        var headers = [.contentType("application/json"), HTTPHeader("cache-control", "no-store")]
        if query.consistency == .one, node.topology?.replicas ?? 1 > 1 {
            headers.append(HTTPHeader(KeyRequest.staleHeader, "true"))
        }
        call.respond(200, headers: headers, body: page.document(isLast: isLast), &output)
    }

    private static func incomplete(_ summary: GrepSummary, _ node: inout Node) -> HTTPProblem {
        node.context.metrics.httpKeys[.incompleteListing] += 1
        let text =
            "\(summary.missingPartitions) of \(Partition.count) partitions could not be listed"
            + " (\(summary.reasonNames.joined(separator: ", "))); repeat the request"
        return HTTPProblem(Failure(.unavailable, text))
    }
}
