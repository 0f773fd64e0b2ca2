import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// The handler of a listing, which responds with one page of a `KeyListing`.
struct KeyListHandler: HTTPHandler {
    private var listing: KeyListing
    private let level: GrepQuery.Consistency?
    /// The grep stream that is open, if any.
    private var stream: UInt64?

    static let limits = 1...10_000
    static let defaultLimit = 1000

    init(_ call: HTTPCall) throws(HTTPProblem) {
        let limit = try call.limit(in: Self.limits) ?? Self.defaultLimit
        let delimiters = call.parameters.filter { $0.name.elementsEqual("delimiter".utf8) }
        guard delimiters.count <= 4 else { throw .badRequest("a listing has at most 4 delimiters") }
        do {
            listing = try KeyListing(
                prefix: call.parameter("prefix") ?? [], delimiters: delimiters.map(\.value),
                limit: limit,
                cursor: call.text("cursor").flatMap { $0.isEmpty ? nil : $0 })
        } catch {
            throw HTTPProblem(error)
        }
        level = call.text("consistency").flatMap { GrepQuery.Consistency($0) }
        guard level != nil || call.text("consistency") == nil else {
            throw .badRequest("the consistency of a listing must be one or quorum")
        }
    }

    mutating func start(_ call: inout HTTPCall, _ output: inout IOBuffer) throws(HTTPProblem) {
        listing.query.restriction = call.caller.grepRestriction
        listing.query.consistency = level
        search(&call, &output)
    }

    mutating func deliver(
        _ response: Response, _ number: UInt64, _ call: inout HTTPCall, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        stream = nil
        guard case .hits(let batch) = response else { throw HTTPProblem(unexpected: response) }
        switch listing.add(batch, elapsed: call.node.now.instant - call.started) {
        case .nextBatch:
            stream = batch.stream
            call.submit(.grepNext(stream: batch.stream))
        case .nextGrep: search(&call, &output)
        case .done:
            guard listing.summary.isComplete else { throw Self.incomplete(listing.summary) }
            respond(&call, &output)
        }
    }

    func cancel(_ call: inout HTTPCall) {
        if let stream { call.submit(.grepCancel(stream: stream)) }
    }

    private mutating func search(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        guard let grep = listing.nextGrep(cluster: call.node.topology?.clusterID) else {
            return respond(&call, &output)
        }
        call.submit(grep)
    }

    private func respond(_ call: inout HTTPCall, _ output: inout IOBuffer) {
        var headers = HTTPHeader.uncachedJSON
        let used = level ?? .init(reading: call.node.configuration.readConsistency)
        if used == .one, call.node.topology?.replicas ?? 1 > 1 {
            headers.append(HTTPHeader(KeyRequest.staleHeader, "true"))
        }
        let body = listing.page.document(isLast: !listing.hasMore)
        call.respond(200, headers: headers, body: body, &output)
    }

    private static func incomplete(_ summary: GrepSummary) -> HTTPProblem {
        let text =
            "\(summary.missingPartitions) of \(Partition.count) partitions could not be listed"
            + " (\(summary.reasonNames.joined(separator: ", "))); repeat the request"
        return HTTPProblem(.notApplied(.unavailable, text))
    }
}
