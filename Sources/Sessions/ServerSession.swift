package import GrepvineDistCore
package import GrepvineEngine
package import GrepvineFrontends
package import GrepvineHTTP
import GrepvineNodeCore
import GrepvineStorage
package import GrepvineTransport

/// One connection of a `SessionTable`: its buffers, its protocol handler and its scheduling state.
package final class ServerSession {
    /// The state machine of a connection's protocol.
    package enum Handler {
        case resp(RedisConnection)
        case rpc(RPCSession)
        case http(HTTPSession)
        /// An outbound connection to a peer.
        case link(OutboundPeerSession)
    }

    /// The protocol of a connection. Outbound connections to peers count as `rpc`.
    package enum Frontend: Hashable { case resp, rpc, http }

    /// The state of a connection while the node shuts down.
    enum DrainState: Equatable {
        /// A Redis connection whose commands are still read. `idleAt` is the number of bytes that
        /// it had received, if it was idle when the shutdown began.
        case reading(idleAt: UInt64?)
        /// The client receives its outstanding replies. A Redis connection receives no further
        /// command, and an RPC connection starts no new request.
        case answering
    }

    /// What the runtime knows about the bytes that are not in the buffers.
    package struct TransportState {
        /// Whether a TLS handshake is incomplete.
        var isNegotiating = false
        /// Whether a TLS record has arrived in part.
        var hasPartialRecord = false
        var hasTLSFailure = false
        /// Whether the last read may have left input in the socket.
        var mayHaveMoreInput = false

        package init(
            isNegotiating: Bool = false, hasPartialRecord: Bool = false,
            hasTLSFailure: Bool = false, mayHaveMoreInput: Bool = false
        ) {
            self.isNegotiating = isNegotiating
            self.hasPartialRecord = hasPartialRecord
            self.hasTLSFailure = hasTLSFailure
            self.mayHaveMoreInput = mayHaveMoreInput
        }
    }

    package let id: UInt64
    private var handler: Handler
    package let stream: StreamBuffers
    /// The remote end, as logs and CLIENT KILL name it.
    let address: String
    /// The runtime's own state for the connection, which the table never reads.
    package let endpoint: AnyObject?

    // What the runtime reports.
    package var transport = TransportState()
    /// Whether the connection was accepted above the client limit.
    package var isOverflow = false
    /// Whether the client is in the node's process.
    package var isInProcess = false
    /// When the TLS handshake times out. While it is set, no input reaches the protocol handler.
    package var admissionDeadline: Instant?
    /// Whether to close the connection once its remaining output is sent.
    package var isClosing = false
    /// Whether the remote end has shut down its sending side.
    package var isHalfClosed = false

    // What the table decides.
    package internal(set) var isOpen = true
    /// Whether input is read when it arrives.
    package internal(set) var isReading = true
    /// Whether the session is queued to be flushed in this turn.
    package internal(set) var isDirty = false
    /// Whether a Redis client can no longer be reached. The commands that it has sent still run,
    /// and their replies are discarded.
    package internal(set) var hasClientGone = false
    /// When to close a connection whose sending side is shut down. Its input is discarded.
    package internal(set) var lingerDeadline: Instant?
    /// Whether the remote end is a peer node, which does not count towards the client limit.
    var isPeer = false
    /// Nil until the node's shutdown reaches the connection.
    var drainState: DrainState?
    /// Whether the protocol handler has stopped consuming input because of backpressure.
    private(set) var isPaused = false
    /// The last turn in which the session resumed processing its buffered input.
    var lastResumedTurn: UInt64 = 0
    /// Whether the session is in one of the table's queues of sessions to resume.
    var isQueued = false
    /// The nanoseconds that the session's last turn took, and its rank in the queue for the next.
    var turn: (length: Int64, rank: Int64) = (0, 0)
    /// When an incomplete command started waiting for more input, and the total bytes received by
    /// then.
    var partialInput: (since: Instant, bytes: UInt64)?
    var budget: ConnectionBudget
    /// When the socket stopped accepting output, and the bytes transferred by then (`progress`).
    /// Used to detect a client that reads too slowly.
    var stalledOutput: (since: Instant, bytes: UInt64)?
    /// Whether there has been input to read, which begins a TLS handshake if one is offered.
    var hasHadInput = false
    /// When the connection is closed unless it has logged in.
    var loginDeadline: Instant?
    /// When an HTTP connection was accepted.
    private let acceptTime: Instant?

    package init(
        id: UInt64, _ handler: Handler, stream: StreamBuffers, address: String,
        endpoint: AnyObject? = nil, acceptTime: Instant? = nil
    ) {
        self.id = id
        self.handler = handler
        self.stream = stream
        self.address = address
        self.endpoint = endpoint
        self.acceptTime = acceptTime
        budget = ConnectionBudget(session: id)
    }

    /// Whether a Redis client is in a command such as BLPOP.
    package var isBlocked: Bool { resp?.isBlocked == true }

    /// Whether no input may be read until the `MemoryBudget` has room.
    package var isWaitingForMemory: Bool { budget.isWaiting }

    var resp: RedisConnection? { if case .resp(let resp) = handler { resp } else { nil } }
    private var rpc: RPCSession? { if case .rpc(let rpc) = handler { rpc } else { nil } }
    private var http: HTTPSession? { if case .http(let http) = handler { http } else { nil } }
    package var link: OutboundPeerSession? {
        if case .link(let link) = handler { link } else { nil }
    }

    /// Tells the protocol handler who the client is. Call before the first input.
    package func setOrigin(_ origin: ConnectionOrigin) {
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
            stream.input, node: node, output: stream.output, into: &prefetches) ?? false
    }

    /// Passes the buffered input to the protocol handler.
    func receive(node: Node) {
        switch handler {
        case .resp(let resp):
            resp.receive(&stream.input, node: node, output: &stream.output)
            isClosing = isClosing || resp.isClosing
        case .rpc(let rpc):
            guard drainState == nil || isPeer else { return }
            rpc.receive(&stream.input, node: node, output: &stream.output)
            isClosing = isClosing || rpc.state == .closing
        case .http(let http):
            http.receive(&stream.input, node: node, output: &stream.output)
            isClosing = isClosing || http.isClosing
        case .link(var link):
            link.receive(&stream.input, node: node)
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
    func recordAnsweredRequests(
        in metrics: inout OperationMetrics, at now: Instant, durableEnd: UInt64 = .max
    ) {
        let end = durableEnd == .max ? 0 : stream.outputEnd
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

    package var frontend: Frontend {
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
        rpc?.receive(&frames, node: node, output: &stream.output, canDefer: false)
        isClosing = isClosing || rpc?.state == .closing
    }

    /// Applies a change of the users and tokens. Returns false if the connection must be closed.
    func revalidate(node: Node) -> Bool {
        switch handler {
        case .resp(let resp): resp.revalidate(node: node)
        case .rpc(let rpc): rpc.revalidate(node: node)
        case .http(let http): http.revalidate(node: node, output: &stream.output)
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
    package func mayGet(_ key: GrepvineKey) -> Bool { !isClosing && rpc?.mayGet(key) == true }

    /// Tells an RPC client of a changed topology. Returns whether there is new output.
    func announceTopology(of node: Node) -> Bool {
        guard !isClosing, lingerDeadline == nil else { return false }
        return rpc?.announceTopology(node: node, output: &stream.output) ?? false
    }

    /// Delivers the response to a request that completed asynchronously.
    func deliver(_ response: Response, _ number: UInt64, node: Node) {
        switch handler {
        case .resp(let resp):
            resp.deliver(response, number, node: node, output: &stream.output)
            isClosing = isClosing || resp.isClosing
        case .rpc(let rpc): rpc.deliver(response, number, node: node, output: &stream.output)
        case .http(let http):
            http.deliver(response, number, node: node, output: &stream.output)
            isClosing = isClosing || http.isClosing
            isPaused = true
        case .link: break
        }
    }

    /// Delivers the replies to a Redis client's plain GETs and SETs that completed
    /// asynchronously.
    func deliver(_ run: Range<Int>, of replies: borrowing ConnectionReplies, node: Node) {
        guard let resp else { return }
        for index in run {
            resp.deliver(
                replies.replies[index], of: replies, node: node, output: &stream.output)
        }
    }

    func deliver(_ message: PublishedMessage, _ payloads: SharedPayloads) {
        resp?.deliver(message, payloads, output: &stream.output)
        isClosing = isClosing || resp?.isClosing == true
    }

    func deliver(_ message: CacheInvalidation) {
        resp?.deliver(message, output: &stream.output)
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
        http?.drain(node: node, output: &stream.output)
        isClosing = isClosing || hasInterruptedFeed
    }

    /// Whether the output ends with the error record of an HTTP stream of changes.
    var hasInterruptedFeed: Bool { http?.hasInterruptedFeed == true }

    /// Answers an HTTP request that arrives too slowly. Returns false for other protocols.
    func timeOutRequest(node: Node) -> Bool {
        guard let http, admissionDeadline == nil else { return false }
        http.timeOut(node: node, output: &stream.output)
        isClosing = true
        partialInput = nil
        return true
    }

    /// Releases what the protocol handler holds in the node, because the connection is closed.
    func release(node: Node) {
        resp?.discardReplies()
        http?.close(node: node)
    }

    /// Whether the response to an HTTP request is not complete or not sent. An interrupted stream
    /// of changes does not count, because its reader can resume elsewhere.
    package var hasHTTPRequest: Bool {
        guard let http, !http.hasInterruptedFeed else { return false }
        return http.hasRequest || !stream.output.isEmpty
    }

    /// Since when an HTTP connection has had no request; nil if it has one, or is not HTTP.
    var idleSince: Instant? {
        guard let http, !hasHTTPRequest, !http.awaitsClient else { return nil }
        return http.lastResponseTime ?? acceptTime
    }

    /// Whether a part of a request has arrived and only the client can make it proceed.
    var awaitsClient: Bool {
        !isPaused && !budget.isWaiting
            && (http?.awaitsClient ?? (!stream.input.isEmpty && !isWaiting))
    }

    /// Whether the protocol handler can accept more input now.
    var wantsInput: Bool {
        if isClosing || stream.output.isBacklogged {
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
        if lingerDeadline != nil || transport.isNegotiating { return true }
        if drainState == .answering, resp?.discardsInput == false { return false }
        // An HTTP handler applies back-pressure by leaving the body in the input buffer.
        if http != nil { return !isClosing && stream.input.count < Self.maxInputWhileBlocked }
        if wantsInput { return true }
        // Many Redis libraries send an entire pipeline before they read any reply, and would
        // otherwise deadlock (docs/design/node.md).
        if resp != nil, !isClosing, stream.output.isBacklogged {
            return stream.input.count < stream.inputLimit
        }
        return resp?.isInLongCommand == true && stream.input.count < Self.maxInputWhileBlocked
    }

    /// Bytes transferred on the connection so far, used to detect a stalled client. Received bytes
    /// count only for Redis clients.
    var progress: UInt64 { stream.bytesSent &+ (resp == nil ? 0 : stream.bytesReceived) }

    /// Maximum bytes of further requests to buffer during a streaming response or a blocking
    /// command.
    private static let maxInputWhileBlocked = 64 << 10

    /// Whether the protocol handler was paused and can now continue.
    var canResume: Bool { isPaused && wantsInput && !(budget.isWaiting && hasYielded) }

    /// Whether an HTTP request continues without further input, as a compressed body does.
    var hasYielded: Bool { http?.hasYielded == true }

    /// The node ID that the remote peer gave in its handshake; nil for clients and outbound
    /// connections.
    package var peer: NodeID? {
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
        resp != nil && !isClosing && !transport.hasTLSFailure && !transport.isNegotiating
    }

    /// Lets the commands behind a search or a blocking command run after the end of the input.
    /// Returns false if none will.
    func endLongCommand(node: Node) -> Bool {
        guard let resp, !isClosing, resp.isBlocked || resp.waitsForGrep, !stream.input.isEmpty
        else { return false }
        return resp.endLongCommand(node: node, output: &stream.output)
    }

    /// Frees the buffers of a client, and those that a burst of a peer's traffic has enlarged.
    func shrink() {
        stream.shrink(keeping: isClient ? 0 : ConnectionBudget.allowance / 2)
        resp?.shrink()
        rpc?.shrink()
    }

    package var isHandshaking: Bool { rpc?.state == .handshake || link?.state == .handshake }
}

/// The end of a Redis connection in a shutdown (docs/design/node.md).
extension ServerSession {
    func beginRedisDrain() {
        let isIdle = hasRepliedToInput && stream.input.isEmpty && stream.output.isEmpty
        drainState = .reading(idleAt: isIdle ? stream.bytesReceived : nil)
    }

    /// Whether the connection can be closed without a reply: it has had no command since the
    /// shutdown began, or has not completed its TLS handshake.
    var hasStayedIdle: Bool {
        transport.isNegotiating || hasHadNoCommandInDrain && stream.output.isEmpty
    }

    /// Makes the pending output the last of a draining Redis connection, if its client can reconnect
    /// now. Returns whether it did.
    ///
    /// A connection stays open after `AUTH`, `PING` and the like, and within `WATCH` or `MULTI`,
    /// because the library would report an error for the command that follows.
    @inline(__always) @discardableResult
    package func closeWithReplyIfDrained() -> Bool {
        guard drainState != nil, !isClosing, mayCloseWithReply else { return false }
        isClosing = true
        return true
    }

    /// Whether the output answers all that the client expects on this connection.
    private var mayCloseWithReply: Bool {
        guard let resp, hasRepliedToInput else { return false }
        guard drainState != .answering else { return true }
        return !hasHadNoCommandInDrain && resp.isBetweenOperations && stream.input.isEmpty
            && !transport.mayHaveMoreInput
    }

    private var hasHadNoCommandInDrain: Bool {
        drainState == .reading(idleAt: stream.bytesReceived)
    }

    /// Whether the reply to each complete command that has been parsed is in the output.
    private var hasRepliedToInput: Bool {
        !isWaiting && !isPaused && !isThrottled && resp?.isMidCommand != true
    }
}

/// The session's part of the `MemoryBudget`.
extension ServerSession {
    /// Whether the connection is open and its remote end is not a member.
    var isClient: Bool { !isPeer && link == nil && isOpen }

    package var memory: SessionMemory {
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
        guard transport.isNegotiating else {
            return transport.hasPartialRecord ? Connection.readSize : 0
        }
        return hasHadInput && !budget.isWaiting ? Self.handshakeBytes : 0
    }

    /// Whether only the client can make the session release its memory.
    func isBlocking(_ shared: MemoryBudget, at now: Instant) -> Bool {
        if stalledOutput != nil || awaitsClient { return true }
        // A client can keep a blocking command, a MULTI block or subscriptions for ever.
        let holdsMuch = memory.requests >= shared.minLargeSize
        if isBlocked { return holdsMuch }
        guard !isPaused, !budget.isWaiting else { return false }
        if let admissionDeadline { return admissionDeadline - now < Self.lateHandshake }
        return resp?.isIdle == true && holdsMuch || transport.hasPartialRecord && !isWaiting
    }

    /// Handles `NodeEffect.resume`.
    func resume(_ shared: MemoryBudget) {
        budget.resume(shared)
        rpc?.resume(shared)
    }

    /// Moves queued messages to the output buffer. Returns whether there were any.
    func refill(node: Node) -> Bool { resp?.refill(&stream.output, node: node) ?? false }
}
