package import GrepvineDistCore
package import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
package import GrepvineTransport

/// The server side of one HTTP connection. It does no I/O: it parses an input buffer, calls the
/// node and fills an output buffer. Requests are handled one at a time.
package final class HTTPSession {
    package let id: UInt64
    /// The remote end. The server sets it before the first input.
    package var origin = ConnectionOrigin(address: "")
    package private(set) var isClosing = false
    /// Whether any request on this connection has authenticated. Each request must do so again.
    package private(set) var isAuthenticated = false
    /// When the latest response ended; nil before the first.
    package private(set) var lastResponseTime: Instant?
    /// Whether the node has ended a stream of changes, whose last record is an error.
    package private(set) var hasInterruptedFeed = false
    var routes = HTTPRoute.table
    package var answered = AnsweredRequests(.http) { HTTPRoute.table[$0].name }

    /// The caller of the latest request; nil before the first input.
    private var caller: Caller?
    private var login = ResumableLogin()
    private var head = HTTPHeadDecoder()
    private var exchange: HTTPExchange?
    /// The rest of a body whose request has been answered.
    private var unreadBody: HTTPBodyReader?
    private var hasPartialHead = false
    /// The number of the latest request passed to the node by a finished exchange.
    private var lastNumber: UInt64 = 0
    private var requestCount: UInt64 = 0
    private var isDraining = false

    /// Set if the node listens only on loopback and has no TLS.
    package var hostCheck: HostCheck?

    package init(id: UInt64) { self.id = id }

    /// False if the connection is closing, or is waiting for a login or for capacity.
    package var wantsInput: Bool { !isClosing && !login.isPending && !isThrottled }

    /// Whether the request in progress is still answered after the client has half-closed.
    package var repliesAfterHalfClose: Bool {
        exchange?.isCancelledByHalfClose == false && !awaitsClient
    }

    /// Whether `receive` must be called again when the node has capacity for more requests.
    package var isThrottled: Bool { exchange?.isThrottled == true }

    package var memory: SessionMemory { exchange?.memory ?? SessionMemory() }
    /// Whether a request has begun and its response is not complete.
    package var hasRequest: Bool { exchange != nil }

    /// Whether `receive` must be called again although no input has arrived.
    package var hasYielded: Bool { exchange?.call.hasYielded == true }

    /// Whether the session waits for the rest of a request. False while it applies back-pressure.
    package var awaitsClient: Bool {
        !isClosing && (exchange?.needsInput ?? (hasPartialHead || unreadBody != nil))
    }

    package func receive(_ input: inout IOBuffer, node: Node, output: inout IOBuffer) {
        if caller == nil {
            caller = node.openCaller(origin, session: id)
            isAuthenticated = caller?.isAuthenticated == true
        }
        hasPartialHead = false
        exchange?.isThrottled = false
        while wantsInput, !output.isBacklogged {
            guard let exchange = currentExchange(on: node) ?? nextExchange(&input, node, &output)
            else { return }
            do throws(HTTPProblem) {
                if !exchange.hasStarted {
                    if let hostCheck, node.allowsAnonymousClients {
                        try hostCheck.verify(exchange.call.request.header("host"))
                    }
                    let route = try exchange.resolve(in: routes)
                    exchange.isThrottled = node.isHoldingRequests && !route.describesNode
                    if exchange.isThrottled { return }
                    guard try authenticate(&exchange.call, for: route, node) else { return }
                    exchange.call.beginSpan(for: route, isEncrypted: origin.isEncrypted)
                    try exchange.start(route, &output)
                }
                try exchange.proceed(&input, &output)
            } catch {
                exchange.fail(error, &output)
            }
            guard exchange.isFinished else {
                if isDraining { drain(node: node, output: &output) }
                return
            }
            finish(exchange, node)
        }
    }

    /// Handles the node's response to request `number`. The server calls `receive` afterwards.
    package func deliver(
        _ response: Response, _ number: UInt64, node: Node, output: inout IOBuffer
    ) {
        guard let exchange = currentExchange(on: node), number > exchange.previousNumber else {
            return
        }
        guard exchange.hasStarted else { return login.receive(response) }
        do { try exchange.deliver(response, number, &output) } catch {
            exchange.fail(error, &output)
        }
        if exchange.isFinished { finish(exchange, node) }
    }

    /// Makes the next response the last of the connection, because the node is shutting down. A
    /// stream of changes ends at once.
    package func drain(node: Node, output: inout IOBuffer) {
        isDraining = true
        exchange?.isLast = true
        let text = "this node is shutting down; resume from the last cursor at another node"
        interruptFeed(.notApplied(.unavailable, text), node, &output)
    }

    /// Ends the request in progress, and then the connection, if it is a stream of changes.
    private func interruptFeed(
        _ failure: GrepvineError, _ node: Node, _ output: inout IOBuffer
    ) {
        guard let exchange = currentExchange(on: node), exchange.isFeed else { return }
        exchange.isLast = true
        hasInterruptedFeed = true
        exchange.fail(HTTPProblem(failure), &output)
        finish(exchange, node)
    }

    /// Answers a request that arrives too slowly, and closes the connection.
    package func timeOut(node: Node, output: inout IOBuffer) {
        let problem = HTTPProblem(408, "request-timeout", "the request arrived too slowly")
        if let exchange = currentExchange(on: node) {
            exchange.isLast = true
            exchange.fail(problem, &output)
            finish(exchange, node)
        } else if unreadBody == nil {
            refuse(problem, node, &output)
        }
        isClosing = true
    }

    /// Ends the request in progress, because the connection is closed.
    package func close(node: Node) {
        isClosing = true
        guard let exchange = currentExchange(on: node) else { return }
        exchange.abandon(.disconnected)
        finish(exchange, node)
    }

    /// Returns the request in progress, which continues on this node.
    private func currentExchange(on node: Node) -> HTTPExchange? {
        exchange?.call.node = node
        return exchange
    }

    private func nextExchange(
        _ input: inout IOBuffer, _ node: Node, _ output: inout IOBuffer
    ) -> HTTPExchange? {
        unreadBody?.discard(&input)
        guard unreadBody?.isComplete != false else { return nil }
        unreadBody = nil
        do {
            guard let request = try head.decode(&input) else {
                hasPartialHead = head.hasStarted || !input.isEmpty
                return nil
            }
            let id = beginRequest(offeredID: request.header("x-request-id"), node)
            exchange = HTTPExchange(
                HTTPCall(
                    request, id: id, caller: Caller(origin: origin, session: self.id),
                    lastNumber: lastNumber, node: node))
            if isDraining { exchange?.isLast = true }
        } catch {
            refuse(error, node, &output)
        }
        return exchange
    }

    /// Counts a request and returns its ID: the client's if that is safe to log and to echo.
    private func beginRequest(offeredID: String?, _ node: Node) -> String {
        requestCount += 1
        if let offered = offeredID?.utf8, (1...128).contains(offered.count),
            offered.allSatisfy({ (0x21...0x7e).contains($0) && !#""\"#.utf8.contains($0) })
        {
            return String(offered)
        }
        let time = UInt64(truncatingIfNeeded: node.now.wall.milliseconds)
        return [time, (node.id.high ^ node.id.low) & 0xffff_ffff, id, requestCount]
            .map { String($0, radix: 16) }.joined(separator: "-")
    }

    /// Answers a request whose head could not be read.
    private func refuse(_ problem: HTTPProblem, _ node: Node, _ output: inout IOBuffer) {
        let id = beginRequest(offeredID: nil, node)
        let body = problem.document(requestID: id)
        output.appendHTTPHead(
            status: problem.status,
            headers: problem.responseHeaders + HTTPHeader.common(requestID: id)
                + [HTTPHeader.date(node.now.wall)],
            bodyLength: body.count, keepsAlive: false)
        output.append(body)
        var record = HTTPRequestRecord(id: id, status: problem.status, address: origin.address)
        record.code = problem.code
        node.record(record)
        answered.addError(problem.code)
        isClosing = true
    }

    private func finish(_ exchange: HTTPExchange, _ node: Node) {
        exchange.call.releaseMemory()
        let call = exchange.call
        var record = HTTPRequestRecord(
            id: call.id, status: call.status ?? HTTPProblem.disconnected.status,
            address: origin.address)
        record.method = call.request.method
        record.route = exchange.route?.name
        record.user = call.caller.isAuthenticated ? call.caller.name : nil
        record.code = exchange.problem?.code
        record.elapsed = node.now.instant - call.started
        record.span = call.span
        call.endSpan(problem: exchange.problem)
        record.isRoutine = HTTPRoute.monitoring.contains { $0.name == record.route }
        node.record(record)
        if !record.isRoutine { exchange.add(to: &answered) }
        if call.caller.isAuthenticated { caller = call.caller }
        lastNumber = call.lastNumber
        lastResponseTime = node.now.instant
        self.exchange = nil
        if call.isFinished, call.keepsAlive, !exchange.isLast {
            unreadBody = exchange.body.isComplete ? nil : exchange.body
        } else {
            isClosing = true
        }
    }
}

/// Authentication.
extension HTTPSession {
    /// Identifies the sender of a request. Returns false if the request must wait for a login.
    private func authenticate(
        _ call: inout HTTPCall, for route: HTTPRoute, _ node: Node
    ) throws(HTTPProblem) -> Bool {
        if case .open = route.permission { return true }
        var caller = node.openCaller(origin, session: id)
        if let header = call.request.header("authorization") {
            let credentials = Credentials(authorization: header)
            if let credentials, login.isAnswered || !Self.ignores(credentials, node) {
                switch login.logIn(&caller, credentials, call.nextRequestID(), node: node) {
                case .accepted: break
                case .pending: return false
                case .refused(let failure): throw HTTPProblem(failure)
                }
            } else if !node.allowsAnonymousClients {
                let text = "the Authorization header holds neither a token nor a user and password"
                throw HTTPProblem(.notApplied(.unauthenticated, text))
            }
        }
        guard caller.isAuthenticated else {
            throw HTTPProblem(node.failure(for: .unauthenticated, of: caller))
        }
        call.caller = caller
        isAuthenticated = true
        return true
    }

    /// Returns whether an open node does not know the user, who may be that of a proxy before it.
    private static func ignores(_ credentials: Credentials, _ node: Node) -> Bool {
        node.allowsAnonymousClients && credentials.tokenID == nil
            && node.access.user(named: credentials.user ?? "") == nil
    }

    /// Applies a change of the users and tokens. Returns false if the connection must close,
    /// because its credentials are no longer valid or a request in progress has other permissions.
    package func revalidate(node: Node, output: inout IOBuffer) -> Bool {
        var isValid = true
        if let exchange, exchange.call.caller.isAuthenticated {
            let permissions = exchange.call.caller.permissions
            let isKnown = node.revalidate(&exchange.call.caller)
            isValid = isKnown && exchange.call.caller.permissions.selectors == permissions.selectors
            if !isValid {
                let failure =
                    isKnown
                    ? GrepvineError.notApplied(
                        .permissionDenied, "the caller's permissions have changed")
                    : GrepvineError.notApplied(
                        .unauthenticated, "the credentials have expired or were revoked")
                interruptFeed(failure, node, &output)
            }
        } else if var caller {
            isValid = node.revalidate(&caller)
            self.caller = caller
        }
        if !isValid { close(node: node) }
        return isValid
    }
}
