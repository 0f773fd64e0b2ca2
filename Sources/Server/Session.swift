import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineStorage
import GrepvineTransport

/// One connection of the event loop: its socket, its protocol handler and its scheduling state.
final class Session {
    // Only the event loop thread uses a session, and exclusivity checks would cost a few percent.
    /// The protocol handler. Exactly one of these four properties is non-nil.
    @exclusivity(unchecked) private var resp: RedisConnection?
    @exclusivity(unchecked) private var rpc: RPCSession?
    @exclusivity(unchecked) private var http: HTTPSession?
    @exclusivity(unchecked) private(set) var link: LinkSession?

    /// The protocol of a connection. Outbound connections to peers count as `rpc`.
    enum Face: Hashable { case resp, rpc, http }

    let id: UInt64
    let connection: Connection
    /// The events for which the socket is registered with the poller.
    @exclusivity(unchecked) var interest: Interest = [.read, .edges]
    /// Whether the session is queued to be flushed in this loop iteration.
    @exclusivity(unchecked) var isTouched = false
    /// Whether the remote end is a peer node, which does not count towards the client limit.
    @exclusivity(unchecked) var isPeer = false
    /// Whether the connection was accepted above the client limit.
    var isSpare = false
    /// Whether to close the connection once its remaining output is sent.
    @exclusivity(unchecked) var isEnding = false
    /// Set during shutdown: the client receives its outstanding replies, but no new request is
    /// started.
    @exclusivity(unchecked) var beginsNothing = false
    /// Whether the protocol handler has stopped consuming input because of backpressure.
    @exclusivity(unchecked) private(set) var isPaused = false
    /// Whether the remote end has shut down its sending side.
    @exclusivity(unchecked) var isHalfClosed = false
    /// When the server shut down its sending side. Input received after that is discarded.
    @exclusivity(unchecked) var hungUp: Instant?
    /// The last loop iteration in which the session resumed processing its buffered input.
    @exclusivity(unchecked) var resumed: UInt64 = 0
    /// Whether the session is in the server's runnable or throttled queue.
    @exclusivity(unchecked) var isInLine = false
    /// When an incomplete command started waiting for more input, and the total bytes received by
    /// then.
    @exclusivity(unchecked) var unfinished: (since: Instant, bytes: UInt64)?
    /// The offset (see `Connection.outputEnd`) up to which output no longer waits for an fsync.
    @exclusivity(unchecked) var cleared: UInt64 = 0
    /// Whether the session is queued for the next fsync.
    @exclusivity(unchecked) var waitsForDisk = false
    /// This session's share of the server's `readAhead` total, in bytes.
    @exclusivity(unchecked) var readAhead = 0
    /// When output became blocked on the socket, and the value of `progress` at that time.
    @exclusivity(unchecked) var stalled: (since: Instant, bytes: UInt64)?

    init(_ connection: Connection, resp: RedisConnection) {
        (id, self.connection, self.resp) = (resp.id, connection, resp)
    }

    init(_ connection: Connection, rpc: RPCSession) {
        (id, self.connection, self.rpc) = (rpc.id, connection, rpc)
    }

    init(_ connection: Connection, http: HTTPSession) {
        (id, self.connection, self.http) = (http.id, connection, http)
    }

    init(_ connection: Connection, link: LinkSession, id: UInt64) {
        (self.id, self.connection, self.link) = (id, connection, link)
    }

    /// Parses a Redis client's input ahead of execution and collects the keys to prefetch. Returns
    /// false if the input should be processed immediately instead.
    func prepare(node: borrowing Node, into prefetches: inout [RecordStore.Prefetch]) -> Bool {
        resp?.prepare(
            connection.input, node: node, output: connection.output, into: &prefetches) ?? false
    }

    /// Passes the buffered input to the protocol handler.
    func receive(node: inout Node) {
        if beginsNothing, !isPeer, link == nil, http == nil, resp?.isHalfWay != true { return }
        if resp != nil {
            resp!.receive(&connection.input, node: &node, output: &connection.output)
            isEnding = isEnding || resp!.isOver
        } else if rpc != nil {
            rpc!.receive(&connection.input, node: &node, output: &connection.output)
            isEnding = isEnding || rpc!.state == .over
        } else if http != nil {
            http!.receive(&connection.input, node: &node, output: &connection.output)
            isEnding = isEnding || http!.isOver
        } else {
            link!.receive(&connection.input, node: &node)
            isEnding = isEnding || link!.state == .over
        }
        isPaused = !wantsInput
    }

    var face: Face { resp != nil ? .resp : http != nil ? .http : .rpc }

    /// Whether the client's next request waits for the node to have capacity.
    var isStarved: Bool { resp?.isStarved ?? rpc?.isStarved ?? false }

    /// Returns the cold values that must be read from disk before the next commands can run. Each
    /// set is returned only once.
    func takeAwaitedValues() -> [ColdValue]? {
        if let resp { return resp.wait.take() }
        return rpc?.wait.take()
    }

    func valuesCame() {
        resp?.wait.end()
        rpc?.wait.end()
    }

    /// Processes frames that come from fault injection instead of the connection's input buffer.
    func receive(frames: inout IOBuffer, node: inout Node) {
        rpc?.receive(&frames, node: &node, output: &connection.output, waits: false)
        isEnding = isEnding || rpc?.state == .over
    }

    /// Delivers the response to a request that completed asynchronously.
    func deliver(_ response: Response, _ number: UInt64, node: inout Node) {
        if resp != nil {
            resp!.deliver(response, number, node: &node, output: &connection.output)
            isEnding = isEnding || resp!.isOver
        }
        rpc?.deliver(response, number, node: node, output: &connection.output)
        if http != nil {
            http!.deliver(response, number, node: &node, output: &connection.output)
            isEnding = isEnding || http!.isOver
        }
    }

    /// Delivers the replies to a Redis client's fast path GETs and SETs that completed
    /// asynchronously.
    func deliver(_ run: Range<Int>, of replies: borrowing PlainReplies, node: inout Node) {
        guard let resp else { return }
        for index in run {
            resp.deliver(
                replies.replies[index], of: replies, node: &node, output: &connection.output)
        }
    }

    func deliver(_ keys: KeysPage, _ number: UInt64, node: inout Node) {
        resp?.deliver(keys, number, node: &node, output: &connection.output)
    }

    func deliver(_ message: PublishedMessage) {
        resp?.deliver(message, output: &connection.output)
        isEnding = isEnding || resp?.isOver == true
    }

    func deliver(line: [UInt8]) { resp?.deliver(line: line, output: &connection.output) }

    func find(_ pattern: [UInt8], for number: UInt64, node: inout Node) {
        resp?.find(pattern, for: number, node: &node)
    }

    func deliver(_ text: String, _ number: UInt64, node: inout Node) {
        resp?.deliver(text, number, node: &node, output: &connection.output)
    }

    /// Returns this connection's CLIENT LIST line, or nil if it is not a Redis connection.
    func summary(_ subscriptions: Subscriptions, now: Instant) -> String? {
        resp?.summary(subscriptions, now: now)
    }

    /// Whether the protocol handler can accept more input now.
    var wantsInput: Bool {
        if isEnding || connection.output.count >= RedisConnection.pauseOutput { return false }
        return resp?.wantsInput ?? rpc?.wantsInput ?? http?.wantsInput ?? true
    }

    /// Whether to read from the socket. Reading continues during a streaming response or a blocking
    /// command, so that a disconnect is detected.
    var wantsBytes: Bool {
        if wantsInput || hungUp != nil { return true }
        let isLong = http?.isStreaming ?? resp?.isPatient ?? false
        return isLong && connection.input.count < Self.mostBesideStream
    }

    /// Whether a Redis client's unread replies have reached the pause threshold. Many client
    /// libraries send an entire pipeline before they read any reply.
    var isUnread: Bool {
        resp != nil && !isEnding && connection.output.count >= RedisConnection.pauseOutput
    }

    /// Bytes transferred on the connection so far, used to detect a stalled client. Received bytes
    /// count only for Redis clients.
    var progress: UInt64 { connection.bytesSent &+ (resp == nil ? 0 : connection.bytesReceived) }

    /// Maximum bytes of further requests to buffer during a streaming response or a blocking
    /// command.
    private static let mostBesideStream = 64 << 10

    /// Whether the protocol handler was paused and can now continue.
    var hasMore: Bool { isPaused && wantsInput }

    /// The node ID that the remote peer gave in its handshake; nil for clients and outbound
    /// connections.
    var peer: NodeID? {
        if case .peer(let id)? = rpc?.state { return id }
        return nil
    }

    /// Whether Redis or RPC requests are in flight. HTTP requests are not considered.
    var isWaiting: Bool { !(resp?.isIdle ?? true) || (rpc?.open ?? 0) > 0 }

    /// Whether outstanding replies are still sent after the client has half-closed, as Redis
    /// clients expect. For RPC, HTTP, greps and blocking commands, a half-close is treated as a
    /// disconnect.
    var outlastsInput: Bool {
        resp.map { !$0.isIdle && !$0.waitsForGrep && !$0.isPatient } ?? false
    }

    /// Releases the buffer memory that a burst of traffic allocated.
    func shrink() {
        connection.shrink(keeping: 64 << 10)
        resp?.shrink()
    }

    /// Whether the RPC handshake is still incomplete.
    var isGreeting: Bool { rpc?.state == .greeting || link?.state == .greeting }
}
