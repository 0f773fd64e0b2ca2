import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineHTTP
import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// One connection of the event loop: its socket, its protocol handler and its scheduling state.
final class ServerSession {
    /// The state machine of a connection's protocol.
    enum Handler {
        case resp(RedisConnection)
        case rpc(RPCSession)
        case http(HTTPSession)
        /// An outbound connection to a peer.
        case link(OutboundPeerSession)
    }

    /// The protocol of a connection. Outbound connections to peers count as `rpc`.
    enum Frontend: Hashable { case resp, rpc, http }

    /// The state of a connection while the node shuts down.
    enum DrainState: Equatable {
        /// A Redis connection whose commands are still read. `idleAt` is the number of bytes that
        /// it had received, if it was idle when the shutdown began.
        case reading(idleAt: UInt64?)
        /// The client receives its outstanding replies. A Redis connection receives no further
        /// command, and an RPC connection starts no new request.
        case answering
    }

    let id: UInt64
    private var handler: Handler
    let connection: Connection
    /// The events for which the socket is registered with the poller.
    var interest: PollInterest = [.read, .edgeTriggered]
    /// Whether input is read when it arrives. The socket may be registered for it nevertheless.
    var isReading = true
    /// Whether the session is queued to be flushed in this loop iteration.
    var isDirty = false
    /// Whether the remote end is a peer node, which does not count towards the client limit.
    var isPeer = false
    /// Whether the connection was accepted above the client limit.
    var isOverflow = false
    /// Whether the poller has refused the last change of `interest`, which must be repeated.
    var needsRearming = false
    /// Whether to close the connection once its remaining output is sent.
    var isClosing = false
    /// Nil until the node's shutdown reaches the connection.
    var drainState: DrainState?
    /// Whether the protocol handler has stopped consuming input because of backpressure.
    private(set) var isPaused = false
    /// Whether the remote end has shut down its sending side.
    var isHalfClosed = false
    /// Whether a Redis client can no longer be reached. The commands that it has sent still run,
    /// and their replies are discarded.
    var hasClientGone = false
    /// When to close a connection whose sending side is shut down. Its input is discarded.
    var lingerDeadline: Instant?
    /// The last loop iteration in which the session resumed processing its buffered input.
    var lastResumedIteration: UInt64 = 0
    /// Whether the session is already in one of the server's queues of sessions to resume
    /// (`runnableSessions` or `throttledSessions`).
    var isQueued = false
    /// The nanoseconds that the session's last turn took, and its rank in the queue for the next.
    var turn: (length: Int64, rank: Int64) = (0, 0)
    /// When an incomplete command started waiting for more input, and the total bytes received by
    /// then.
    var partialInput: (since: Instant, bytes: UInt64)?
    /// The offset in the output (see `Connection.outputEnd`) up to which replies are covered by a
    /// completed fsync and may be sent.
    var durableEnd: UInt64 = 0
    /// Whether the session is queued for the next fsync.
    var isAwaitingSync = false
    var budget: ConnectionBudget
    /// When the socket stopped accepting output, and the bytes transferred by then (`progress`).
    /// Used to detect a client that reads too slowly.
    var stalledOutput: (since: Instant, bytes: UInt64)?
    /// When the TLS handshake times out. While it is set, no input reaches the protocol handler.
    var admissionDeadline: Instant?
    /// Whether there has been input to read, which begins a TLS handshake if one is offered.
    var hasHadInput = false
    /// When the connection is closed unless it has logged in.
    var loginDeadline: Instant?
    /// The ID by which a client in this process refers to the connection.
    var inProcessID: UInt64?
    /// When an HTTP connection was accepted.
    private var acceptTime: Instant?

    init(_ connection: Connection, id: UInt64, _ handler: Handler, acceptTime: Instant? = nil) {
        self.id = id
        self.connection = connection
        self.acceptTime = acceptTime
        self.handler = handler
        budget = ConnectionBudget(session: id)
    }

    var resp: RedisConnection? { if case .resp(let resp) = handler { resp } else { nil } }
    private var rpc: RPCSession? { if case .rpc(let rpc) = handler { rpc } else { nil } }
    private var http: HTTPSession? { if case .http(let http) = handler { http } else { nil } }
    var link: OutboundPeerSession? { if case .link(let link) = handler { link } else { nil } }

    /// Tells the protocol handler who the client is. Call before the first input.
    func setOrigin(_ origin: ConnectionOrigin) {
        switch handler {
        case .resp(let resp): resp.origin = origin
        case .rpc(let rpc): rpc.origin = origin
        case .http(let http): http.origin = origin
        case .link: break
        }
    }

    /// Parses a Redis client's input ahead of execution and collects the keys to prefetch. Returns
    /// false if the input should be processed immediately instead.
    func prepare(node: Node, into prefetches: inout [RecordStore.Prefetch]) -> Bool {
        resp?.prepare(
            connection.input, node: node, output: connection.output, into: &prefetches) ?? false
    }

    /// Passes the buffered input to the protocol handler.
    func receive(node: Node) {
        switch handler {
        case .resp(let resp):
            resp.receive(&connection.input, node: node, output: &connection.output)
            isClosing = isClosing || resp.isClosing
        case .rpc(let rpc):
            guard drainState == nil || isPeer else { return }
            rpc.receive(&connection.input, node: node, output: &connection.output)
            isClosing = isClosing || rpc.state == .closing
        case .http(let http):
            http.receive(&connection.input, node: node, output: &connection.output)
            isClosing = isClosing || http.isClosing
        case .link(var link):
            link.receive(&connection.input, node: node)
            handler = .link(link)
            isClosing = isClosing || link.state == .closing
        }
        isPaused = !wantsInput || hasYielded
        if isPeer, node.hasManyEffects { isPaused = true }
    }

    /// Whether requests have their replies and are not yet in the node's metrics.
    var hasAnsweredRequests: Bool {
        switch handler {
        case .resp(let resp): !resp.answered.isEmpty
        case .rpc(let rpc): !rpc.answered.isEmpty
        case .http(let http): !http.answered.isEmpty
        case .link: false
        }
    }

    /// Ends the timing of the requests whose replies have just been written.
    ///
    /// - Parameter durableEnd: The offset in the output after which replies wait for an fsync.
    func recordAnsweredRequests(in metrics: inout OperationMetrics, durableEnd: UInt64 = .max) {
        let now = SystemClock.instant()
        let end = durableEnd == .max ? 0 : connection.outputEnd
        switch handler {
        case .resp(let resp):
            resp.answered.record(in: &metrics, at: now, outputEnd: end, durableEnd: durableEnd)
        case .rpc(let rpc):
            rpc.answered.record(in: &metrics, at: now, outputEnd: end, durableEnd: durableEnd)
        case .http(let http):
            http.answered.record(in: &metrics, at: now, outputEnd: end, durableEnd: durableEnd)
        case .link: break
        }
    }

    var frontend: Frontend {
        switch handler {
        case .resp: .resp
        case .http: .http
        case .rpc, .link: .rpc
        }
    }

    /// Whether the client's next request waits for the node to have capacity.
    var isThrottled: Bool {
        switch handler {
        case .resp(let resp): resp.isThrottled
        case .rpc(let rpc): rpc.isThrottled
        case .http(let http): http.isThrottled
        case .link: false
        }
    }

    /// Returns the values that must be loaded from disk before the client's next commands can run.
    /// A repeated call does not return the same values again.
    func takeAwaitedValues() -> [ColdValueLocation]? {
        if let resp { return resp.coldValueWait.takeValuesToLoad() }
        return rpc?.coldValueWait.takeValuesToLoad()
    }

    func coldValuesLoaded() {
        resp?.coldValueWait.finish()
        rpc?.coldValueWait.finish()
    }

    /// Processes frames passed on by the fault injector, instead of those in the connection's input
    /// buffer.
    func receive(frames: inout IOBuffer, node: Node) {
        rpc?.receive(&frames, node: node, output: &connection.output, canDefer: false)
        isClosing = isClosing || rpc?.state == .closing
    }

    /// Applies a change of the users and tokens. Returns false if the connection must be closed.
    func revalidate(node: Node) -> Bool {
        switch handler {
        case .resp(let resp): resp.revalidate(node: node)
        case .rpc(let rpc): rpc.revalidate(node: node)
        case .http(let http): http.revalidate(node: node, output: &connection.output)
        case .link: true
        }
    }

    /// Returns whether the remote end has proved who it is. Outbound connections count as such.
    func isAuthenticated(node: Node) -> Bool {
        switch handler {
        case .resp(let resp): resp.hasIdentity(node: node)
        case .rpc(let rpc): rpc.isAuthenticated
        case .http(let http): http.isAuthenticated
        case .link: true
        }
    }

    /// Returns whether an RPC client may read the key without a request.
    func mayGet(_ key: GrepvineKey) -> Bool { !isClosing && rpc?.mayGet(key) == true }

    /// Tells an RPC client of a changed topology. Returns whether there is new output.
    func announceTopology(of node: Node) -> Bool {
        guard !isClosing, lingerDeadline == nil else { return false }
        return rpc?.announceTopology(node: node, output: &connection.output) ?? false
    }

    /// Delivers the response to a request that completed asynchronously.
    func deliver(_ response: Response, _ number: UInt64, node: Node) {
        switch handler {
        case .resp(let resp):
            resp.deliver(response, number, node: node, output: &connection.output)
            isClosing = isClosing || resp.isClosing
        case .rpc(let rpc): rpc.deliver(response, number, node: node, output: &connection.output)
        case .http(let http):
            http.deliver(response, number, node: node, output: &connection.output)
            isClosing = isClosing || http.isClosing
            isPaused = true
        case .link: break
        }
    }

    /// Delivers the replies to a Redis client's plain GETs and SETs (the fast path) that completed
    /// asynchronously.
    func deliver(_ run: Range<Int>, of replies: borrowing FastPathReplies, node: Node) {
        guard let resp else { return }
        for index in run {
            resp.deliver(
                replies.replies[index], of: replies, node: node, output: &connection.output)
        }
    }

    func deliver(_ message: PublishedMessage, _ payloads: SharedPayloads) {
        resp?.deliver(message, payloads, output: &connection.output)
        isClosing = isClosing || resp?.isClosing == true
    }

    func deliver(_ message: CacheInvalidation) {
        resp?.deliver(message, output: &connection.output)
        isClosing = isClosing || resp?.isClosing == true
    }

    /// Ends a Redis client's session for CLIENT KILL.
    func kill(node: Node) {
        resp?.kill(node: node)
        isClosing = true
    }

    /// Lets an RPC or HTTP client have its outstanding replies, because the node is shutting down.
    func drain(node: Node) {
        drainState = .answering
        http?.drain(node: node, output: &connection.output)
        isClosing = isClosing || hasInterruptedFeed
    }

    /// Whether the output ends with the error record of an HTTP stream of changes.
    var hasInterruptedFeed: Bool { http?.hasInterruptedFeed == true }

    /// Answers an HTTP request that arrives too slowly. Returns false for other protocols.
    func timeOutRequest(node: Node) -> Bool {
        guard let http, admissionDeadline == nil else { return false }
        http.timeOut(node: node, output: &connection.output)
        isClosing = true
        partialInput = nil
        return true
    }

    /// Releases what the protocol handler holds in the node, because the connection is closed.
    func release(node: Node) {
        budget.close(&node.context.budget)
        resp?.discardReplies()
        http?.close(node: node)
    }

    /// Whether the response to an HTTP request is not complete or not sent. An interrupted stream
    /// of changes does not count, because its reader can resume elsewhere.
    var hasHTTPRequest: Bool {
        guard let http, !http.hasInterruptedFeed else { return false }
        return http.hasRequest || !connection.output.isEmpty
    }

    /// Since when an HTTP connection has had no request; nil if it has one, or is not HTTP.
    var idleSince: Instant? {
        guard let http, !hasHTTPRequest, !http.awaitsClient else { return nil }
        return http.lastResponseTime ?? acceptTime
    }

    /// Whether a part of a request has arrived and only the client can make it proceed.
    var awaitsClient: Bool {
        !isPaused && !budget.isWaiting
            && (http?.awaitsClient ?? (!connection.input.isEmpty && !isWaiting))
    }

    /// Whether the protocol handler can accept more input now.
    var wantsInput: Bool {
        if isClosing || connection.output.isBacklogged {
            return false
        }
        switch handler {
        case .resp(let resp): return resp.wantsInput
        case .rpc(let rpc): return rpc.wantsInput
        case .http(let http): return http.wantsInput
        case .link: return true
        }
    }

    /// Whether to read from the socket. Reading continues during a streaming response, a GREP or a
    /// blocking command, so that a disconnect is detected.
    var shouldReadSocket: Bool {
        if budget.isWaiting { return false }
        if lingerDeadline != nil || connection.isNegotiating { return true }
        if drainState == .answering, resp?.discardsInput == false { return false }
        // An HTTP handler applies back-pressure by leaving the body in the input buffer.
        if http != nil { return !isClosing && connection.input.count < Self.maxInputWhileBlocked }
        if wantsInput { return true }
        // Many Redis libraries send an entire pipeline before they read any reply, and would
        // otherwise deadlock (docs/design/node.md).
        if resp != nil, !isClosing, connection.output.isBacklogged {
            return connection.input.count < connection.inputLimit
        }
        return resp?.isInLongCommand == true && connection.input.count < Self.maxInputWhileBlocked
    }

    /// Bytes transferred on the connection so far, used to detect a stalled client. Received bytes
    /// count only for Redis clients.
    var progress: UInt64 { connection.bytesSent &+ (resp == nil ? 0 : connection.bytesReceived) }

    /// Maximum bytes of further requests to buffer during a streaming response or a blocking
    /// command.
    private static let maxInputWhileBlocked = 64 << 10

    /// Whether the protocol handler was paused and can now continue.
    var canResume: Bool { isPaused && wantsInput && !(budget.isWaiting && hasYielded) }

    /// Whether an HTTP request continues without further input, as a compressed body does.
    var hasYielded: Bool { http?.hasYielded == true }

    /// The node ID that the remote peer gave in its handshake; nil for clients and outbound
    /// connections.
    var peer: NodeID? {
        if case .peer(let id)? = rpc?.state { return id }
        return nil
    }

    /// Whether Redis or RPC requests are in flight. HTTP requests are not considered.
    var isWaiting: Bool {
        switch handler {
        case .resp(let resp): !resp.isIdle
        case .rpc(let rpc): rpc.pendingRequests > 0
        case .http, .link: false
        }
    }

    /// Whether outstanding replies are still sent after the client has half-closed, as Redis
    /// and HTTP clients expect. For RPC, greps, blocking commands and an incomplete HTTP request,
    /// a half-close is treated as a disconnect.
    var repliesAfterHalfClose: Bool {
        if let http { return http.repliesAfterHalfClose }
        return resp.map { (!$0.isIdle || $0.isThrottled) && !$0.waitsForGrep && !$0.isBlocked }
            ?? false
    }

    /// Whether the input is still executed after the connection has failed.
    var outlivesFailure: Bool {
        resp != nil && !isClosing && connection.tlsFailure == nil && !connection.isNegotiating
    }

    /// Lets the commands behind a search or a blocking command run after the end of the input.
    /// Returns false if none will.
    func endLongCommand(node: Node) -> Bool {
        guard let resp, !isClosing, resp.isBlocked || resp.waitsForGrep, !connection.input.isEmpty
        else { return false }
        return resp.endLongCommand(node: node, output: &connection.output)
    }

    /// Frees the buffers of a client, and those that a burst of a peer's traffic has enlarged.
    func shrink() {
        connection.shrink(keeping: isClient ? 0 : ConnectionBudget.allowance / 2)
        resp?.shrink()
        rpc?.shrink()
    }

    var isHandshaking: Bool { rpc?.state == .handshake || link?.state == .handshake }
}

/// The end of a Redis connection in a shutdown (docs/design/node.md).
extension ServerSession {
    func beginRedisDrain() {
        let isIdle = hasRepliedToInput && connection.input.isEmpty && connection.output.isEmpty
        drainState = .reading(idleAt: isIdle ? connection.bytesReceived : nil)
    }

    /// Whether the connection can be closed without a reply: it has had no command since the
    /// shutdown began, or has not completed its TLS handshake.
    var hasStayedIdle: Bool {
        connection.isNegotiating || hasHadNoCommandInDrain && connection.output.isEmpty
    }

    /// Whether the output answers all that the client expects on this connection.
    var mayCloseWithReply: Bool {
        guard let resp, hasRepliedToInput else { return false }
        guard drainState != .answering else { return true }
        return !hasHadNoCommandInDrain && resp.isBetweenOperations && connection.input.isEmpty
            && !connection.mayHaveMoreInput
    }

    private var hasHadNoCommandInDrain: Bool {
        drainState == .reading(idleAt: connection.bytesReceived)
    }

    /// Whether the reply to each complete command that has been parsed is in the output.
    private var hasRepliedToInput: Bool {
        !isWaiting && !isPaused && !isThrottled && resp?.isMidCommand != true
    }
}

/// The session's part of the `MemoryBudget`.
extension ServerSession {
    /// Whether the connection is open and its remote end is not a member.
    var isClient: Bool { !isPeer && link == nil && connection.descriptor >= 0 }

    var memory: SessionMemory {
        var memory =
            switch handler {
            case .resp(let resp): resp.memory
            case .rpc(let rpc): rpc.memory
            case .http(let http): http.memory
            case .link: SessionMemory()
            }
        memory.requests += tlsBytes
        return memory
    }

    /// The memory of a TLS handshake in bytes, as measured for one that stalls in a large message.
    private static let handshakeBytes = 96 << 10
    /// The time before its deadline from which a handshake counts as stalled. A client that opens
    /// a whole pool at once takes seconds to answer.
    private static let lateHandshake = Duration.seconds(5)

    /// The memory that OpenSSL keeps until the client sends more. A handshake that waits for its
    /// reservation has not begun.
    private var tlsBytes: Int {
        guard connection.isNegotiating else {
            return connection.hasPartialRecord ? Connection.readSize : 0
        }
        return hasHadInput && !budget.isWaiting ? Self.handshakeBytes : 0
    }

    /// Whether only the client can make the session release its memory.
    func isBlocking(_ shared: MemoryBudget, at now: Instant) -> Bool {
        if stalledOutput != nil || awaitsClient { return true }
        // A client can keep a blocking command, a MULTI block or subscriptions for ever.
        let holdsMuch = memory.requests >= shared.minLargeSize
        if resp?.isBlocked == true { return holdsMuch }
        guard !isPaused, !budget.isWaiting else { return false }
        if let admissionDeadline { return admissionDeadline - now < Self.lateHandshake }
        return resp?.isIdle == true && holdsMuch || connection.hasPartialRecord && !isWaiting
    }

    /// Handles `NodeEffect.resume`.
    func resume(_ shared: MemoryBudget) {
        budget.resume(shared)
        rpc?.resume(shared)
    }

    /// Moves queued messages to the output buffer. Returns whether there were any.
    func refill(node: Node) -> Bool { resp?.refill(&connection.output, node: node) ?? false }
}
