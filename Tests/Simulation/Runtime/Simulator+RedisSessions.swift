import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineSessions
import GrepvineTransport

/// The sockets of Redis clients, which carry bytes to and from each node's `SessionTable`.
extension Simulator {
    /// The time in nanoseconds between the turns of a node whose sessions have work left.
    static let turnInterval: Int64 = 100_000

    func dispatch(_ event: RedisClientEvent) {
        switch event {
        case .input(let bytes, let session):
            trace.fold(bytes)
            drive(session.machine, boot: session.boot) { _, _ in session.input.append(bytes) }
        case .closed(let session):
            let sessions = machines[session.machine].process?.sessions
            drive(session.machine, boot: session.boot) { _, _ in sessions?.close(session.server) }
        case .ended(let session): abandon(session)
        case .output(let bytes, let session): receive(bytes, on: session)
        case .next(let client): beginPipeline(of: redisClients[client])
        case .timeout(let number, let pipeline):
            let client = redisClients[number]
            guard client.pipelineCount == pipeline, !client.pipeline.isEmpty else { return }
            if let session = client.session { abandon(session) }
        }
    }

    /// Connects a client to a random running node. Returns nil if all nodes are down.
    func openRedisSession(client: Int) -> SimulatedRedisSession? {
        let machine = machines.filter { $0.process != nil }.randomElement(using: &random)
        return machine.flatMap { openRedisSession(client: client, at: $0) }
    }

    func openRedisSession(client: Int?, at machine: SimulatedMachine) -> SimulatedRedisSession? {
        guard let process = machine.process else { return nil }
        lastSessionID += 1
        let id = SimulatedRedisSession.firstID + lastSessionID
        let address = client.map { "r\($0)" } ?? "stalled"
        let connection = RedisConnection(
            id: id, address: address, commandStats: process.sessions.commandStats,
            now: process.node.now)
        let stream = StreamBuffers(inputLimit: 64 << 20, outputLimit: .max)
        let server = ServerSession(id: id, .resp(connection), stream: stream, address: address)
        let session = SimulatedRedisSession(
            client: client, machine: machine.index, boot: machine.boot, server: server)
        process.sessions.add(server)
        process.redisSessions.append(session)
        return session
    }

    /// Sends bytes to the node, sometimes in two segments that split a command at any byte.
    func send(_ bytes: [UInt8], on session: SimulatedRedisSession) {
        guard random.oneIn(4) else { return transmit(.input(bytes, session), on: session) }
        let split = Int.random(in: 1..<bytes.count, using: &random)
        transmit(.input(Array(bytes[..<split]), session), on: session)
        transmit(.input(Array(bytes[split...]), session), on: session)
    }

    func transmit(_ event: RedisClientEvent, on session: SimulatedRedisSession) {
        session.lastArrival = max(now + clientLatency(), session.lastArrival + 1)
        queue.add(.redis(event), at: session.lastArrival)
    }

    /// Reads once from each socket that has input, and executes the commands.
    func readRedisInput(_ process: SimulatedProcess) {
        let sessions = process.sessions
        for session in process.redisSessions where session.isReadable {
            let server = session.server
            let outcome =
                sessions.reserveInput(of: server)
                ? server.stream.receive(from: &session.input, atMost: session.window) : .full
            sessions.handleInput(outcome, of: server)
        }
        sessions.executePrepared(repliesEarly: true) { flush($0, process) }
    }

    /// Writes a session's output to its socket. Cold values load instantly.
    func flush(_ server: ServerSession, _ process: SimulatedProcess) {
        let sessions = process.sessions
        guard let session = process.redisSession(server.id) else {
            preconditionFailure("the open session \(server.id) has no socket")
        }
        if sessions.beginFlush(of: server) != nil { sessions.coldValuesLoaded(for: server) }
        if server.closeWithReplyIfDrained() { count("Redis connection closed with a reply") }
        let outcome = server.stream.send(to: &session.output, capacity: session.window)
        let sequel = sessions.finishFlush(of: server, outcome, at: process.node.now.instant)
        // The client closes its end as soon as it sees that of the node.
        if sequel == .linger { sessions.handleInput(.closed, of: server) }
    }

    /// Puts the written bytes on the network, followed by the end of each closed connection.
    func sendRedisOutput(_ process: SimulatedProcess) {
        for session in process.redisSessions where session.client != nil && !session.output.isEmpty
        {
            trace.fold(session.output.bytes)
            transmit(.output(session.output.bytes, session), on: session)
            session.output.removeAll()
        }
        while let server = process.sessions.takeClosed() {
            guard let session = process.redisSession(server.id) else { continue }
            process.redisSessions.removeAll { $0 === session }
            process.stalledClients.removeAll { $0.session === session }
            if session.client != nil { transmit(.ended(session), on: session) }
        }
    }
}
