import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineStorage
import GrepvineTransport

/// One connection of the server's loop with the front end that understands its bytes.
final class Session {
    // The server's thread is the only user, and checks of exclusive access would cost some percent.
    /// Which front end the connection has: exactly one of the four below is there.
    @exclusivity(unchecked) private var resp: RedisConnection?
    @exclusivity(unchecked) private var rpc: RPCSession?
    @exclusivity(unchecked) private var http: HTTPSession?
    @exclusivity(unchecked) private(set) var link: LinkSession?

    /// What the connection speaks; a link to a peer is `rpc`.
    enum Face: Hashable { case resp, rpc, http }

    let id: UInt64
    let connection: Connection
    /// What the poller watches for.
    @exclusivity(unchecked) var interest: Interest = [.read, .edges]
    /// In the list of sessions whose output or interest must be looked at this turn.
    @exclusivity(unchecked) var isTouched = false
    /// The caller is another node, and does not count as a client.
    @exclusivity(unchecked) var isPeer = false
    /// The connection was accepted although the client limit had been reached.
    var isSpare = false
    /// Send what is left and close.
    @exclusivity(unchecked) var isEnding = false
    /// The node stops: a client gets the answers that it is owed, and nothing more is begun for it.
    @exclusivity(unchecked) var beginsNothing = false
    /// The front end stopped before it had looked at all of the input.
    @exclusivity(unchecked) private(set) var isPaused = false
    /// The peer sent its last byte.
    @exclusivity(unchecked) var isHalfClosed = false
    /// Since when the peer knows that no more answers come; what it still sends is dropped.
    @exclusivity(unchecked) var hungUp: Instant?
    /// The latest turn of the loop in which it went on with what had been left in its input.
    @exclusivity(unchecked) var resumed: UInt64 = 0
    /// In the line of those that go on in the next turn, or of those that wait for room.
    @exclusivity(unchecked) var isInLine = false
    /// Since when bytes of an unfinished command wait, and how many had come by then.
    @exclusivity(unchecked) var unfinished: (since: Instant, bytes: UInt64)?
    /// How much of its output may leave while answers wait for the disk, as `outputEnd` counts.
    @exclusivity(unchecked) var cleared: UInt64 = 0
    /// In the line of those whose answers wait for the next sync.
    @exclusivity(unchecked) var waitsForDisk = false
    /// Bytes that the client has sent while its answers were not read, as the server counts them.
    @exclusivity(unchecked) var readAhead = 0
    /// Since when output waits for the peer, and the `progress` by then.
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

    /// Lets the Redis face look ahead at what has come; false when there is nothing to gain.
    func prepare(node: borrowing Node, into prefetches: inout [RecordStore.Prefetch]) -> Bool {
        resp?.prepare(
            connection.input, node: node, output: connection.output, into: &prefetches) ?? false
    }

    /// Hands what has come to the front end.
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

    /// The node had no room for what the client wants next.
    var isStarved: Bool { resp?.isStarved ?? rpc?.isStarved ?? false }

    /// Values that its next commands need and that the disk must give first; once.
    func takeAwaitedValues() -> [ColdValue]? {
        if let resp { return resp.wait.take() }
        return rpc?.wait.take()
    }

    func valuesCame() {
        resp?.wait.end()
        rpc?.wait.end()
    }

    /// Hands over frames that went another way than through the connection's input.
    func receive(frames: inout IOBuffer, node: inout Node) {
        rpc?.receive(&frames, node: &node, output: &connection.output, waits: false)
        isEnding = isEnding || rpc?.state == .over
    }

    /// The answer to a request that could not be answered at once.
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

    /// Delivers replies to a Redis client's GETs and SETs that could not be answered at once.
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

    /// What CLIENT LIST says about it; nil for other faces.
    func summary(_ subscriptions: Subscriptions, now: Instant) -> String? {
        resp?.summary(subscriptions, now: now)
    }

    /// Whether the front end takes more input now.
    var wantsInput: Bool {
        if isEnding || connection.output.count >= RedisConnection.pauseOutput { return false }
        return resp?.wantsInput ?? rpc?.wantsInput ?? http?.wantsInput ?? true
    }

    /// Whether to read: also while a client is sent a stream or waits for long, so that it is
    /// noticed when it goes.
    var wantsBytes: Bool {
        if wantsInput || hungUp != nil { return true }
        let isLong = http?.isStreaming ?? resp?.isPatient ?? false
        return isLong && connection.input.count < Self.mostBesideStream
    }

    /// The client takes its answers more slowly than it asks. It may be one that sends a whole
    /// pipeline before it reads anything, as many libraries do.
    var isUnread: Bool {
        resp != nil && !isEnding && connection.output.count >= RedisConnection.pauseOutput
    }

    /// Bytes that moved since the connection was there, for who asks whether it is alive.
    var progress: UInt64 { connection.bytesSent &+ (resp == nil ? 0 : connection.bytesReceived) }

    /// Bytes of further requests that are read while a stream is sent.
    private static let mostBesideStream = 64 << 10

    /// The front end stopped and can go on.
    var hasMore: Bool { isPaused && wantsInput }

    /// The other node that the caller says it is.
    var peer: NodeID? {
        if case .peer(let id)? = rpc?.state { return id }
        return nil
    }

    /// Requests over the Redis protocol or RPC have no answer yet. Says nothing of HTTP.
    var isWaiting: Bool { !(resp?.isIdle ?? true) || (rpc?.open ?? 0) > 0 }

    /// The peer sent its last byte and gets the answers that are owed all the same. Redis clients
    /// do that; our own client is gone then, and a grep is too much to do for nobody.
    var outlastsInput: Bool {
        resp.map { !$0.isIdle && !$0.waitsForGrep && !$0.isPatient } ?? false
    }

    /// Gives back memory that a busy moment took.
    func shrink() {
        connection.shrink(keeping: 64 << 10)
        resp?.shrink()
    }

    /// What a greeting must come within.
    var isGreeting: Bool { rpc?.state == .greeting || link?.state == .greeting }
}
