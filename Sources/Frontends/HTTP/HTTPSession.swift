package import GrepvineDistCore
package import GrepvineEngine
package import GrepvineTransport

/// The server side of one HTTP connection. It does no I/O: it parses an input buffer, calls the
/// node and fills an output buffer. Requests are handled one at a time.
package struct HTTPSession {
    package let id: UInt64
    package private(set) var isOver = false
    private let decoder = HTTPRequestDecoder(limits: HTTPLimits(body: Self.largestBody))
    /// True if `100 Continue` was sent for the current request.
    private var hasContinued = false
    /// The grep response that is being streamed, if any.
    private var grep: HTTPGrep?
    /// The number of the latest request passed to the node.
    private var lastNumber: UInt64 = 0

    /// Maximum size of a request body in bytes.
    package static let largestBody = 1 << 20

    package init(id: UInt64) { self.id = id }

    /// False if the connection is closing or is waiting for the node's next batch of hits.
    package var wantsInput: Bool { !isOver && grep?.isWaiting != true }

    /// True while a grep response is in progress.
    package var isStreaming: Bool { grep != nil }

    package mutating func receive(_ input: inout IOBuffer, node: inout Node, output: inout IOBuffer)
    {
        proceed(&node, &output)
        while wantsInput, grep == nil, output.count < RedisConnection.pauseOutput {
            switch decoder.decode(UnsafeRawBufferPointer(input.readable)) {
            case .needMore(_, let sendContinue):
                if sendContinue, !hasContinued { output.appendHTTPContinue() }
                hasContinued = sendContinue
                return
            case .invalid(let error):
                node.context.metrics.httpRequests += 1
                HTTPProblem(error).append(to: &output, keepsAlive: false)
                isOver = true
            case .request(let request):
                node.context.metrics.httpRequests += 1
                hasContinued = false
                let body = UnsafeRawBufferPointer(rebasing: input.readable[request.body])
                answer(request, body, &node, &output)
                input.consume(request.length)
                if grep == nil, !request.keepsAlive { isOver = true }
            }
        }
    }

    private mutating func answer(
        _ request: HTTPRequest, _ body: UnsafeRawBufferPointer, _ node: inout Node,
        _ output: inout IOBuffer
    ) {
        do throws(HTTPProblem) {
            switch try HTTPRoute.of(request).resource {
            case .live: HTTPText.live.append(to: &output, request)
            case .ready: try HTTPText.readiness(node).append(to: &output, request)
            case .metrics: HTTPText.metrics(node).append(to: &output, request)
            case .grep: try open(GrepAsk(request, body), request, &node)
            }
        } catch {
            error.append(to: &output, keepsAlive: request.keepsAlive, isHead: request.isHead)
        }
    }
}

/// Streaming of grep results. All other responses are written at once.
extension HTTPSession {
    private mutating func open(_ ask: GrepAsk, _ request: HTTPRequest, _ node: inout Node) {
        lastNumber += 1
        grep = HTTPGrep(ask.query, request, started: node.now.instant)
        let id = RequestID(session: self.id, number: lastNumber)
        node.handle(.request(.grep(ask.query), id, deadline: ask.timeout), at: node.now)
    }

    /// Handles the node's response to request `number`. Responses to earlier requests are ignored.
    package mutating func deliver(
        _ response: Response, _ number: UInt64, node: inout Node, output: inout IOBuffer
    ) {
        guard number == lastNumber, grep?.isWaiting == true else { return }
        switch response {
        case .hits(let batch): grep?.take(batch, now: node.now.instant)
        case .failure(let failure): grep?.fail(failure)
        default: grep?.fail(Failure(.badRequest, "unexpected response to a grep request"))
        }
        proceed(&node, &output)
    }

    /// Writes buffered hits until the output buffer is full, and requests the next batch once all
    /// are written.
    private mutating func proceed(_ node: inout Node, _ output: inout IOBuffer) {
        guard var grep, !grep.isWaiting else { return }
        let step = grep.write(to: &output, upTo: RedisConnection.pauseOutput)
        self.grep = grep
        switch step {
        case .paused: return
        case .wantsMore(let stream):
            self.grep?.wait()
            ask(.grepNext(stream: stream), &node)
        case .ended(let stream):
            self.grep = nil
            isOver = isOver || !grep.keepsAlive
            if let stream { ask(.grepCancel(stream: stream), &node) }
        }
    }

    private mutating func ask(_ request: Request, _ node: inout Node) {
        lastNumber += 1
        let id = RequestID(session: self.id, number: lastNumber)
        node.handle(.request(request, id, deadline: nil), at: node.now)
    }
}
