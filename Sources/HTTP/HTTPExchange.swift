import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// One request on its way from the parsed head to the complete response.
final class HTTPExchange {
    var call: HTTPCall
    private(set) var route: HTTPRoute?
    /// The problem that ended the request, if any.
    private(set) var problem: HTTPProblem?
    /// Whether the request cannot proceed until the client sends more of the body.
    private(set) var needsInput = false
    /// Whether the request cannot proceed until the node has capacity. The session resets it.
    var isThrottled = false
    private(set) var body: HTTPBodyReader
    /// When the request, including its body, had been read completely.
    private var receivedAt: Instant?
    /// Responses of the node up to this number belong to earlier requests of the connection.
    let previousNumber: UInt64
    /// Whether the connection closes after the response.
    var isLast: Bool

    /// The handler; nil until the caller has been authorised.
    private var handler: (any HTTPHandler)?
    private var hasEndedBody = false
    /// Whether the client holds the body back until it gets `100 Continue`.
    private var owesContinue: Bool

    /// The bytes of body after which other connections get their turn. A slice counts as at least
    /// `minSliceCost`, so that tiny chunks do not prolong a turn.
    private static let bytesPerTurn = 512 << 10
    private static let minSliceCost = 256

    init(_ call: HTTPCall) {
        self.call = call
        body = HTTPBodyReader(call.request)
        receivedAt = body.isComplete ? call.started : nil
        previousNumber = call.lastNumber
        isLast = !call.request.keepsAlive
        owesContinue = call.request.expectsContinue && !body.isComplete
    }

    private var node: Node { call.node }

    var hasStarted: Bool { handler != nil }
    var isCancelledByHalfClose: Bool { handler?.isCancelledByHalfClose == true }
    var isFeed: Bool { handler?.isFeed == true }
    var memory: SessionMemory {
        SessionMemory(
            requests: call.bodyBytes + body.heldBytes, replies: handler?.heldBytes ?? 0,
            shared: handler?.sharedBytes ?? 0)
    }
    /// Whether no further response will be written.
    var isFinished: Bool { call.isFinished || problem != nil }

    /// Finds the route, and refuses a change that a web page asks for.
    func resolve(in table: [HTTPRoute]) throws(HTTPProblem) -> HTTPRoute {
        let (route, argument) = try HTTPRoute.matching(call.request, in: table)
        self.route = route
        call.pathArgument = argument
        // A browser adds this header to every such request. The web console changes nothing, and
        // comparing the header with Host would not stop DNS rebinding.
        guard route.changesData, call.request.header("origin") != nil else { return route }
        throw HTTPProblem(403, "cross-origin", "a request with an Origin header cannot change data")
    }

    /// Authorises the authenticated caller and starts the handler.
    func start(_ route: HTTPRoute, _ output: inout IOBuffer) throws(HTTPProblem) {
        switch route.permission {
        case .open: break
        case .operation(let operation): try call.authorize(operation)
        case .checkedByHandler:
            invariant(call.caller.isAuthenticated, rule: "U1", "a handler starts before a login")
        }
        call.parameters = try route.query(of: call.request)
        try route.checkPreconditions(of: call.request)
        switch route.body {
        case .none: call.bodyLimit = Self.maxIgnoredBodySize
        case .buffered(let limit), .streamed(let limit):
            call.bodyLimit = limit
            try body.setEncoding(of: call.request)
        }
        try body.checkLength(limit: call.bodyLimit)
        handler = try route.handler(call)
        updateKeepAlive()
        try handler?.start(&call, &output)
        if !isFinished { try body.checkLength(limit: call.bodyLimit) }
    }

    private static let maxIgnoredBodySize = 64 << 10

    /// Lets the handler continue, and passes it as much of the body as it wants.
    func proceed(_ input: inout IOBuffer, _ output: inout IOBuffer) throws(HTTPProblem) {
        needsInput = false
        call.hasYielded = false
        updateKeepAlive()
        if !isFinished { try handler?.resume(&call, &output) }
        var budget = Self.bytesPerTurn
        while !isFinished, !hasEndedBody, handler?.wantsBody == true, !output.isBacklogged {
            guard budget > 0 else { return call.yield() }
            let mustYield = input.count > TimeSlice.quickSize && node.isSliceOver
            isThrottled = route?.waitsForCapacity == true && (mustYield || !node.canAcceptRequests)
            if isThrottled { return }
            if owesContinue, call.status == nil { output.appendHTTPContinue() }
            owesContinue = false
            let step: HTTPBodyReader.Step
            do throws(HTTPProblem) {
                step = try body.next(in: &input, limit: call.bodyLimit)
            } catch {
                try handler?.failBody(error)
                return
            }
            switch step {
            case .needsInput:
                needsInput = true
                return
            case .bytes(let bytes):
                defer { body.advance(&input) }
                budget -= max(bytes.count, Self.minSliceCost)
                try pass(bytes, &output)
            case .end:
                hasEndedBody = true
                receivedAt = receivedAt ?? node.now.instant
                updateKeepAlive()
                try handler?.endBody(&call, &output)
                if let successor = handler?.successor { handler = successor }
            }
        }
    }

    func deliver(
        _ response: Response, _ number: UInt64, _ output: inout IOBuffer
    ) throws(HTTPProblem) {
        updateKeepAlive()
        try handler?.deliver(response, number, &call, &output)
    }

    /// Ends the request with a problem, which is the response unless another has begun.
    func fail(_ problem: HTTPProblem, _ output: inout IOBuffer) {
        guard !isFinished else { return }
        let isIngest = route?.name == "ingest"
        var problem =
            route?.changesData == true ? problem.forWrite(isAtLeastOnce: isIngest) : problem
        if problem.status == 400, let route { problem.status = route.badRequestStatus }
        if isIngest { problem.report(handler?.progress ?? IngestResult()) }
        abandon(problem)
        guard call.status == nil else {
            handler?.endResponse(with: problem, &call, &output)
            return
        }
        updateKeepAlive()
        call.respond(
            problem.status, headers: problem.responseHeaders,
            body: problem.document(requestID: call.id), &output)
    }

    /// Ends the request without writing anything.
    func abandon(_ problem: HTTPProblem) {
        self.problem = problem
        handler?.cancel(&call)
    }

    private func pass(_ bytes: UnsafeRawBufferPointer, _ output: inout IOBuffer)
        throws(HTTPProblem)
    {
        switch route?.body {
        case .buffered?:
            call.body += bytes
            call.holdBody(call.body.count)
        case .streamed? where !bytes.isEmpty:
            updateKeepAlive()
            try handler?.receive(body: bytes, &call, &output)
        default: break
        }
    }

    private func updateKeepAlive() {
        call.canKeepAlive = !isLast && !owesContinue && body.canDiscard
    }

    /// The index in `HTTPRoute.table` of each route, and whether its requests are timed. The
    /// response of a grep or a change feed is a stream, and an MCP call may wait for changes.
    private static let operations = Dictionary(
        uniqueKeysWithValues: HTTPRoute.table.enumerated().map { number, route in
            let untimed = HTTPRoute.grep + HTTPRoute.changes + HTTPRoute.mcp
            return (route.name, (number, !untimed.contains { $0.name == route.name }))
        })

    /// Notes this finished request for the metrics.
    func add(to answered: inout AnsweredRequests) {
        // A missing key is a miss, not an error.
        if let problem, problem.status != 404 { answered.addError(problem.code) }
        guard let (number, isTimed) = route.flatMap({ Self.operations[$0.name] }) else { return }
        answered.add(number, startedAt: (isTimed ? receivedAt : nil) ?? AnsweredRequests.untimed)
    }
}
