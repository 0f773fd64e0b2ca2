import GrepvineDistCore
import GrepvineTransport
import Synchronization
import TestSupport

/// A scripted node that serves a real loopback socket on its own thread.
final class FakeNode: @unchecked Sendable {
    // Sendable: the scripts are guarded by `lock`, and only the node's thread uses the properties
    // under "Confined to the node's thread".

    /// A request received from a client.
    struct ReceivedRequest: Sendable {
        var connection: UInt64
        var header: FrameHeader
        var request: Request
    }

    /// A replica read or write received from a client that acts as its own coordinator.
    struct OwnerFrame: Sendable {
        enum Body: Hashable, Sendable {
            case read(GrepvineKey, wantsValue: Bool)
            case write(Record)
        }

        var connection: UInt64
        var header: FrameHeader
        var body: Body
    }

    enum OwnerReaction {
        /// Replies to a read. A nil reply means that the node is not an owner at `epoch`.
        case read(ReplicaReadReply?, epoch: UInt64 = 0)
        case write(WriteCoordinator.Reply, epoch: UInt64 = 0)
        case noReply
        case close
    }

    typealias OwnerScript = @Sendable (OwnerFrame.Body) -> OwnerReaction

    enum Reaction {
        case reply(Response)
        /// Sends no reply. The test may send one later with `reply(_:_:)`.
        case hold
        case close
        /// Sends these bytes verbatim.
        case raw([UInt8])
    }

    /// The node's reaction to a client's hello.
    enum HandshakeBehaviour {
        case welcome(
            version: UInt16 = ProtocolVersion.supported.upperBound, keepsAllInMemory: Bool = false)
        case reject(GrepvineError)
        case raw([UInt8])
        case noReply
    }

    private enum Command: Sendable {
        case reply(ReceivedRequest, Response)
        case announce(Topology)
        case close
        case stop
    }

    typealias Script = @Sendable (ReceivedRequest) -> Reaction

    let id: NodeID
    let name: String
    let address: GrepvineAddress
    let hellos = Journal<HandshakeHello>()
    let requests = Journal<ReceivedRequest>()
    let ownerFrames = Journal<OwnerFrame>()
    /// The number of items in each batch frame received.
    let batches = Journal<Int>()
    let missed = Journal<MissedWriteMessage>()
    let closed = Journal<UInt64>()
    let stopped = Journal<Void>()
    private let lock = Lock()
    private var script: Script = { _ in .hold }
    private var ownerScript: OwnerScript = { _ in .noReply }
    private var greeting = HandshakeBehaviour.welcome()
    /// The lead of the node's wall clock over this machine's; nil if the node sends no timestamps.
    private var clockOffset: Duration?
    private var pong: [NodeID]? = []
    private let wakeup: Wakeup
    private let commands: Mailbox<Command>
    /// Whether the node has no cluster at its handshakes, and epoch 1 afterwards.
    let isForming = Atomic(false)

    // Confined to the node's thread.
    private let cluster: String
    private let clusterID: NodeID
    private var listener: Listener?
    private var poller: Poller
    private var connections: [UInt64: Connection] = [:]
    private var lastConnection: UInt64 = 1

    private static let hostsUsed = Atomic(0)

    /// Returns a loopback address that no other test uses. The system reuses a stopped node's port,
    /// so on a shared address a client could reach another test's node.
    static func unusedHost() -> String {
        let number = hostsUsed.add(1, ordering: .relaxed).newValue
        return "127.77.\(number / 250).\(1 + number % 250)"
    }

    init(
        _ number: Int, cluster: String = "vines", clusterID: NodeID = NodeID(high: 9, low: 9),
        host: String = FakeNode.unusedHost()
    ) throws {
        id = NodeID(high: 0, low: UInt64(number))
        name = "n\(number)"
        self.cluster = cluster
        self.clusterID = clusterID
        let listener = try Listener(GrepvineAddress(host: host, port: 0))
        self.listener = listener
        address = listener.local.address
        wakeup = try Wakeup()
        commands = Mailbox(capacity: 1024, wakeup: wakeup)
        poller = try Poller()
        try poller.add(wakeup.descriptor, token: 0, interest: .read)
        try poller.add(listener.descriptor, token: 1, interest: .read)
        precondition(WorkerThread.detach("fake-node") { [self] in run() })
    }

    var member: Member { Member(id: id, name: name, address: address) }

    func onRequest(_ script: @escaping Script) { lock.withLock { self.script = script } }

    /// Sets the script for all requests but those for the topology, which a client sends to any node.
    func onData(_ script: @escaping Script) {
        lock.withLock {
            let earlier = self.script
            self.script = { $0.isTopology ? earlier($0) : script($0) }
        }
    }

    func onOwnerFrame(_ script: @escaping OwnerScript) {
        lock.withLock { ownerScript = script }
    }

    func setClock(ahead clockOffset: Duration) { lock.withLock { self.clockOffset = clockOffset } }

    func suspect(_ nodes: FakeNode...) {
        lock.withLock { if pong != nil { pong = nodes.map(\.id) } }
    }

    /// Stops answering, like a paused process whose kernel still accepts connections.
    func hang() {
        lock.withLock {
            pong = nil
            greeting = .noReply
            script = { _ in .hold }
            ownerScript = { _ in .noReply }
        }
    }

    func onHello(_ greeting: HandshakeBehaviour) { lock.withLock { self.greeting = greeting } }

    func reply(_ exchange: ReceivedRequest, _ response: Response) {
        _ = commands.post(.reply(exchange, response))
    }

    /// Sends the topology unasked on every connection.
    func announce(_ topology: Topology) { _ = commands.post(.announce(topology)) }

    /// Closes every open connection and keeps accepting new ones.
    func closeConnections() { _ = commands.post(.close) }

    /// Closes the listener and all connections and ends the thread.
    func stop() { _ = commands.post(.stop) }

    private func run() {
        while listener != nil {
            guard let count = try? poller.wait(timeout: nil) else { return }
            for index in 0..<count {
                switch poller[index].token {
                case 0: handleCommands()
                case 1: accept()
                case let token: receive(token)
                }
            }
        }
    }

    private func handleCommands() {
        wakeup.clear()
        var batch: [Command] = []
        commands.drain(into: &batch)
        for command in batch {
            switch command {
            case .reply(let exchange, let response): send(response, to: exchange)
            case .announce(let topology):
                for connection in connections.values {
                    send(.response, 0, Response.topology(topology).encoded(), on: connection)
                }
            case .close: for token in connections.keys { close(token) }
            case .stop:
                for token in connections.keys { close(token) }
                if let listener { try? poller.remove(listener.descriptor) }
                listener = nil
                stopped.add(())
            }
        }
    }

    private func accept() {
        while let accepted = try? listener?.accept() {
            lastConnection += 1
            let connection = Connection(accepted)
            try? poller.add(connection.descriptor, token: lastConnection, interest: .read)
            connections[lastConnection] = connection
        }
    }

    private func close(_ token: UInt64) {
        guard let connection = connections.removeValue(forKey: token) else { return }
        try? poller.remove(connection.descriptor)
        connection.close()
        closed.add(token)
    }

    private func receive(_ token: UInt64) {
        guard let connection = connections[token] else { return }
        switch connection.fill() {
        case .read: break
        case .wouldBlock: return
        case .full, .closed, .failed: return close(token)
        }
        while connections[token] === connection {
            let bytes = UnsafeRawBufferPointer(connection.input.readable)
            guard case .frame(let header, let body, let length) = FrameDecoder().decode(bytes)
            else { return }
            handle(header, body, connection, token)
            connection.input.consume(length)
        }
    }

    private func handle(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, _ connection: Connection,
        _ token: UInt64
    ) {
        if header.kind == FrameKind.hello.rawValue, let hello = try? HandshakeHello(decoding: body)
        {
            hellos.add(hello)
            return replyToHello(connection)
        }
        if FrameKind(rawValue: header.kind) == .ping {
            guard let pong = lock.withLock({ pong }) else { return }
            let epoch: UInt64 = isForming.load(ordering: .relaxed) ? 1 : 0
            return send(.pong, 0, pong.wireBytes, on: connection, epoch: epoch)
        }
        if FrameKind(rawValue: header.kind) == .missedWrite {
            return MissedWriteMessage(wireBytes: body.bytes).map(missed.add) ?? close(token)
        }
        if let frame = ownerFrame(header, body, token) { return handle(frame, connection) }
        if [.writeBatch, .versionBatch, .readBatch].contains(FrameKind(rawValue: header.kind)) {
            return handle(batch: body, header, connection, token)
        }
        guard let request = try? Request(decoding: body) else { return close(token) }
        let exchange = ReceivedRequest(connection: token, header: header, request: request)
        // This node has no values with tags, for which a keyspace looks before it searches.
        if case .grep(let query) = request, query.pattern.contains("$grepvine") {
            let batch = GrepBatch(stream: 0, hits: HitList(), summary: GrepSummary())
            return send(.hits(batch), to: exchange)
        }
        let script = lock.withLock { self.script }
        // Record the request first, so that a test that has the reply can see it.
        requests.add(exchange)
        switch script(exchange) {
        case .reply(let response): send(response, to: exchange)
        case .hold: break
        case .close: close(token)
        case .raw(let bytes): send(raw: bytes, on: connection)
        }
    }

    private func ownerFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, _ token: UInt64
    ) -> OwnerFrame? {
        switch FrameKind(rawValue: header.kind) {
        case .read:
            guard let (wantsValue, key) = ReadMessage.decode(body) else { return nil }
            let body = OwnerFrame.Body.read(GrepvineKey(Array(key)), wantsValue: wantsValue)
            return OwnerFrame(connection: token, header: header, body: body)
        case .write:
            guard let bytes = WriteMessage.record(in: body),
                let record = Record(decoding: bytes.bytes)
            else { return nil }
            return OwnerFrame(connection: token, header: header, body: .write(record))
        default: return nil
        }
    }

    private func handle(
        batch body: UnsafeRawBufferPointer, _ header: FrameHeader, _ connection: Connection,
        _ token: UInt64
    ) {
        let kind = FrameKind(rawValue: header.kind)
        var reader = BatchFrameReader(body)
        var items: [(UInt64, OwnerFrame.Body)] = []
        while kind == .writeBatch, let (id, record) = reader.nextRecord() {
            items.append((id, .write(record)))
        }
        while kind != .writeBatch, let (id, key) = reader.nextKey() {
            items.append((id, .read(GrepvineKey(Array(key)), wantsValue: kind == .readBatch)))
        }
        guard reader.isAtEnd else { return close(token) }
        batches.add(items.count)
        for (id, body) in items where connections[token] === connection {
            var header = header
            header.requestID = id
            handle(
                OwnerFrame(connection: token, header: header, body: body), connection,
                isBatched: true)
        }
    }

    private func handle(_ frame: OwnerFrame, _ connection: Connection, isBatched: Bool = false) {
        let script = lock.withLock { ownerScript }
        let id = frame.header.requestID
        ownerFrames.add(frame)
        var item = ByteWriter(capacity: 24)
        item.write(id)
        switch script(frame.body) {
        case .write(.accepted, let epoch) where isBatched:
            send(.writeBatchReply, 0, item.bytes, on: connection, epoch: epoch)
        case .read(let answer?, let epoch)
        where isBatched && [.value, .absent].contains(answer.state) && !answer.isRecovering:
            if let record = answer.record {
                return send(
                    .readBatchReply, 0, item.bytes + record.encoded(), on: connection, epoch: epoch)
            }
            item.write(answer.version.clock.rawValue)
            item.write(answer.version.origin)
            send(.versionBatchReply, 0, item.bytes, on: connection, epoch: epoch)
        case .read(let answer, let epoch):
            send(.readReply, id, ReadReplyMessage(answer).encoded(), on: connection, epoch: epoch)
        case .write(let reply, let epoch):
            send(.writeReply, id, WriteReplyMessage(reply).encoded(), on: connection, epoch: epoch)
        case .noReply: break
        case .close: close(frame.connection)
        }
    }

    private func replyToHello(_ connection: Connection) {
        switch lock.withLock({ greeting }) {
        case .welcome(let version, let keepsAllInMemory):
            var welcome = HandshakeWelcome(
                protocolVersion: version, cluster: cluster,
                clusterID: isForming.load(ordering: .relaxed) ? nil : clusterID, node: id,
                name: name,
                epoch: 0)
            welcome.keepsAllInMemory = keepsAllInMemory
            send(.welcome, 0, welcome.encoded(), on: connection)
        case .reject(let failure):
            send(.rejected, 0, failure.encoded(), on: connection)
        case .raw(let bytes): send(raw: bytes, on: connection)
        case .noReply: break
        }
    }

    private func send(_ response: Response, to exchange: ReceivedRequest) {
        guard let connection = connections[exchange.connection] else { return }
        send(.response, exchange.header.requestID, response.encoded(), on: connection)
    }

    private func send(
        _ kind: FrameKind, _ id: UInt64, _ body: [UInt8], on connection: Connection,
        epoch: UInt64 = 0
    ) {
        let time = lock.withLock { clockOffset }.map { HybridTimestamp(SystemClock.wall() + $0) }
        let header = FrameHeader(
            kind: kind.rawValue, requestID: id, epoch: epoch, clock: time?.rawValue ?? 0)
        send(raw: FrameEncoder.encode(header, body: body), on: connection)
    }

    /// Sends `bytes` and spins until they are flushed; test payloads fit the loopback buffer.
    private func send(raw bytes: [UInt8], on connection: Connection) {
        connection.output.append(bytes)
        while case .wouldBlock = connection.flush() {}
    }
}
