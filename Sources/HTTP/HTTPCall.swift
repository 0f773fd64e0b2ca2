import GrepvineDistCore
import GrepvineEngine
import GrepvineJSON
import GrepvineNodeCore
import GrepvineReports
import GrepvineSearch
import GrepvineServices
import GrepvineTransport

/// One HTTP request as its handler sees it: the head, the caller, and the means to use the node and
/// to respond.
struct HTTPCall {
    let request: HTTPRequest
    /// The session renews it with each event, because a node can restart during a request.
    var node: Node
    /// The request ID, which the response and the log carry.
    let id: String
    let started: Instant
    var caller: Caller
    /// The percent-decoded text in the place of the route's placeholder, such as the key.
    var pathArgument: [UInt8] = []
    var parameters: [HTTPParameter] = []
    /// The decoded body of a route that buffers it. It is complete in `HTTPHandler.endBody`.
    var body: [UInt8] = []
    /// The maximum decoded size of the body in bytes. A handler may lower it in `start`.
    var bodyLimit = 0
    /// Whether the connection could serve another request if the response began now.
    var canKeepAlive = false
    /// Set while the handler waits for `resume` in the next iteration of the event loop.
    var hasYielded = false
    var span: OpenSpan?
    /// The policy of the response. Only the page of the web console overrides the default.
    var contentSecurityPolicy = HTTPHeader.sandboxPolicy

    /// The number of the latest request passed to the node.
    private(set) var lastNumber: UInt64
    /// The status of the response; nil until it begins.
    private(set) var status: Int?
    private(set) var isFinished = false
    /// Whether the response has promised that the connection stays open.
    private(set) var keepsAlive = false
    /// The memory that holds the body, in bytes.
    private(set) var bodyBytes = 0
    private var isDecoding = false
    private var workerTask: WorkerTask?
    private var isCounted = false

    init(_ request: HTTPRequest, id: String, caller: Caller, lastNumber: UInt64, node: Node) {
        self.request = request
        self.id = id
        self.caller = caller
        self.lastNumber = lastNumber
        self.node = node
        started = node.now.instant
    }

    func parameter(_ name: String) -> [UInt8]? {
        parameters.first { $0.name.elementsEqual(name.utf8) }?.value
    }

    /// Returns the value of a query parameter as text, in which invalid UTF-8 is replaced.
    func text(_ name: String) -> String? {
        parameter(name).map { String(decoding: $0, as: UTF8.self) }
    }

    /// Returns the value of a boolean query parameter, which is true if it has no value.
    func flag(_ name: String) throws(HTTPProblem) -> Bool? {
        guard let value = parameter(name) else { return nil }
        do { return try GrepRequestBuilder.parseFlag(name, value) } catch {
            throw .badRequest(error.message)
        }
    }

    /// Returns the query parameter `prefix`, which is empty if there is none.
    func keyPrefix() throws(HTTPProblem) -> [UInt8] {
        let prefix = parameter("prefix") ?? []
        guard prefix.count <= GrepvineKey.maxLength else {
            throw .badRequest(
                "prefix is \(prefix.count) bytes, the limit is \(GrepvineKey.maxLength)")
        }
        return prefix
    }

    /// Returns the query parameter `limit`; nil if there is none.
    func limit(in range: ClosedRange<Int>) throws(HTTPProblem) -> Int? {
        guard let text = text("limit") else { return nil }
        if let limit = Int(text), range.contains(limit) { return limit }
        throw .badRequest("limit must be a number from \(range.lowerBound) to \(range.upperBound)")
    }

    /// Returns the level in the query parameter `consistency`; nil if there is none.
    func consistency() throws(HTTPProblem) -> GrepvineConsistency? {
        guard let text = text("consistency") else { return nil }
        guard let level = GrepvineConsistency(text) else {
            throw .badRequest("consistency must be one, local_quorum, quorum or all")
        }
        return level
    }

    /// Checks an operation (rule U1). The first check counts towards the caller's rate limit.
    mutating func authorize(_ operation: Operation) throws(HTTPProblem) {
        defer { isCounted = true }
        guard let denial = node.authorize(&caller, operation, isRepeated: isCounted) else { return }
        throw HTTPProblem(node.failure(for: denial, of: caller))
    }

    /// Passes a request to the node, without authorising it. The handler gets the response with the
    /// returned number, never before this call returns. Many requests may be in flight.
    @discardableResult
    mutating func submit(_ request: Request, deadline: Duration? = nil) -> UInt64 {
        let id = nextRequestID()
        let outer = node.enter(span)
        defer { node.enter(outer) }
        node.handle(.request(request, id, deadline: deadline), at: node.now)
        return id.number
    }

    /// Has a worker thread decode a value. The handler gets `Entry.decodingResponse` or a failure.
    mutating func decode(_ entry: StoredEntry) {
        let time = node.now.wall
        runOnWorker(holding: entry.value.count) { entry.decodingResponse(at: time) }
    }

    /// Has a worker thread compute the handler's next response from a value of `bytes` bytes.
    mutating func runOnWorker(holding bytes: Int, _ work: @escaping @Sendable () -> Response) {
        let task = WorkerTask(work)
        workerTask = task
        isDecoding = true
        node.decode(bytes, into: DecodedValue.maxBytes, nextRequestID()) { [weak task] in
            task?.run() ?? .failure(.notApplied(.cancelled, "the call has ended"))
        }
    }

    /// Reserves memory for all pages if the response is the root of a chunked collection. Returns
    /// false if the handler must wait; it then gets the response again.
    mutating func reservePages(after response: Response) -> Bool {
        guard case .entry(let root?) = response, root.contentType.isChunked else { return true }
        isDecoding = true
        return node.reserveDecoding(DecodedValue.maxBytes, orRepeat: response, nextRequestID())
    }

    private var decoding: MemoryHolder { MemoryHolder(.decoding, session: caller.session) }

    /// Returns an ID under which a result of the node reaches the handler.
    mutating func nextRequestID() -> RequestID {
        lastNumber += 1
        return RequestID(session: caller.session, number: lastNumber)
    }

    /// Asks for `HTTPHandler.resume` after other connections have had their turn.
    mutating func yield() { hasYielded = true }

    /// Sets the memory that holds the body. The server reads more only while the budget has room.
    mutating func holdBody(_ bytes: Int) {
        node.metrics.http.bufferedBytes += bytes - bodyBytes
        bodyBytes = bytes
    }

    mutating func releaseMemory() {
        holdBody(0)
        if isDecoding { node.releaseMemory(of: decoding) }
        workerTask = nil
    }
}

/// Work that a call has queued for a worker thread. Only the call retains it, so that a client
/// which disconnects leaves neither its value nor its work in the queue.
private final class WorkerTask: Sendable {
    let run: @Sendable () -> Response

    init(_ run: @escaping @Sendable () -> Response) { self.run = run }
}

/// Responses. The body is left out for HEAD, and for the statuses 204 and 304.
extension HTTPCall {
    mutating func respond(
        _ status: Int, headers: [HTTPHeader] = [], body: UnsafeRawBufferPointer,
        _ output: inout IOBuffer
    ) {
        begin(status, headers, length: body.count, &output)
        if !request.isHead, status != 204, status != 304 { output.append(body) }
        isFinished = true
    }

    mutating func respond(
        _ status: Int, headers: [HTTPHeader] = [], body: [UInt8] = [], _ output: inout IOBuffer
    ) {
        body.withUnsafeBytes { respond(status, headers: headers, body: $0, &output) }
    }

    /// Answers HEAD with status 200, for a body of `length` bytes that was not read.
    mutating func respondToHead(headers: [HTTPHeader], length: Int, _ output: inout IOBuffer) {
        precondition(request.isHead, "only a response to HEAD omits its body")
        begin(200, headers, length: length, &output)
        isFinished = true
    }

    /// Writes a complete response whose body is a JSON object with the given members.
    mutating func respond(
        _ status: Int, headers: [HTTPHeader] = [], _ output: inout IOBuffer,
        json members: (inout JSONWriter) -> Void
    ) {
        let bytes = JSONWriter.record(members)
        respond(status, headers: [.contentType("application/json")] + headers, body: bytes, &output)
    }

    /// Begins a response of unknown length. A handler stops writing when `output.isBacklogged`, and
    /// continues in `resume`.
    mutating func beginStream(_ status: Int, headers: [HTTPHeader] = [], _ output: inout IOBuffer) {
        begin(status, headers, length: nil, &output)
    }

    func write(_ bytes: [UInt8], _ output: inout IOBuffer) {
        bytes.withUnsafeBytes { write($0, &output) }
    }

    func write(_ bytes: UnsafeRawBufferPointer, _ output: inout IOBuffer) {
        guard !request.isHead else { return }
        guard request.acceptsChunkedEncoding else { return output.append(bytes) }
        output.appendHTTPChunk(bytes)
    }

    mutating func endStream(_ output: inout IOBuffer) {
        if request.acceptsChunkedEncoding, !request.isHead { output.appendHTTPLastChunk() }
        isFinished = true
    }

    private mutating func begin(
        _ status: Int, _ headers: [HTTPHeader], length: Int?, _ output: inout IOBuffer
    ) {
        precondition(self.status == nil, "request \(id) has two responses")
        self.status = status
        // Without chunked encoding, only closing the connection can mark the end of a stream.
        keepsAlive = canKeepAlive && (length != nil || request.acceptsChunkedEncoding)
        var headers = headers + HTTPHeader.common(requestID: id, policy: contentSecurityPolicy)
        headers.append(.date(node.now.wall))
        if keepsAlive, !request.acceptsChunkedEncoding {
            headers.append(HTTPHeader("connection", "keep-alive"))
        }
        output.appendHTTPHead(
            status: status, headers: headers, bodyLength: length,
            isChunked: request.acceptsChunkedEncoding, keepsAlive: keepsAlive)
    }
}

extension HTTPHeader {
    static func contentType(_ type: String) -> HTTPHeader { HTTPHeader("content-type", type) }

    static let uncachedJSON = [
        contentType("application/json"), HTTPHeader("cache-control", "no-store"),
    ]
    static let sandboxPolicy = "default-src 'none'; sandbox"

    /// The headers of every response. They keep a browser from running a stored value as a page.
    static func common(requestID: String, policy: String = sandboxPolicy) -> [HTTPHeader] {
        [
            HTTPHeader("x-request-id", requestID), HTTPHeader("x-content-type-options", "nosniff"),
            HTTPHeader("content-security-policy", policy),
        ]
    }
}

/// The span of an HTTP request, named by OpenTelemetry's conventions for HTTP servers. It has no
/// `url.path`, because a path can hold a key.
extension HTTPCall {
    /// Starts the span if the request is sampled. The caller must have been authenticated, so that
    /// unauthenticated clients cannot use up the rate limit.
    mutating func beginSpan(for route: HTTPRoute, isEncrypted: Bool) {
        guard node.isTracing,
            !HTTPRoute.monitoring.contains(where: { $0.name == route.name })
        else { return }
        // Several headers are as invalid as the list that a proxy could make of them.
        let headers = request.headers.filter { $0.name == "traceparent" }
        let parent = headers.count == 1 ? TraceParent(headers[0].value) : nil
        guard parent?.isSampled ?? node.isSampleDue() else { return }
        let method = request.isHead ? "HEAD" : route.method
        span = node.beginRequestSpan(
            "\(method) \(route.path)", remote: parent?.context, session: caller.session,
            numbers: lastNumber + 1..<UInt64.max)
        span?.set("http.request.method", method)
        span?.set("http.route", route.path)
        span?.set("url.scheme", isEncrypted ? "https" : "http")
    }

    /// Ends the span. A response with a status below 500 is not a server error.
    func endSpan(problem: HTTPProblem?) {
        guard let span else { return }
        if let status { span.set("http.response.status_code", status) }
        if let problem, !isFinished || problem.status >= 500 { span.fail(problem.code) }
        if let status, status >= 500 { span.fail("\(status)") }
        span.end()
    }
}
