import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineTransport

/// Carries RESP bytes between Redis clients and nodes, and drives each `RedisConnection` as the
/// server's event loop does.
extension Simulator {
    func dispatch(_ event: RedisClientEvent) {
        switch event {
        case .input(let bytes, let session):
            trace.fold(bytes)
            guard let process = machines[session.machine].process(boot: session.boot) else {
                return
            }
            process.node.now = moment(machines[session.machine])
            session.input.append(bytes)
            execute(session, process)
            drainEffects(machines[session.machine])
        case .closed(let session):
            machines[session.machine].process(boot: session.boot)?.redisSessions.removeAll {
                $0 === session
            }
            let id = session.connection.id
            drive(session.machine, boot: session.boot) { $0.handle(.sessionClosed(id), at: $1) }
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
        let connection = RedisConnection(
            id: SimulatedRedisSession.firstID + lastSessionID,
            address: client.map { "r\($0)" } ?? "stalled",
            limits: machine.configuration.limits, commandStats: process.commandStats,
            now: process.node.now)
        let session = SimulatedRedisSession(
            client: client, machine: machine.index, boot: machine.boot, connection: connection)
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

    func execute(_ session: SimulatedRedisSession, _ process: SimulatedProcess) {
        session.connection.receive(&session.input, node: process.node, output: &session.output)
        session.isPaused = !session.connection.wantsInput
        let now = process.node.now.instant
        session.connection.answered.record(in: &process.node.metrics.operations, at: now)
    }

    func deliverFastPathReplies(_ process: SimulatedProcess) {
        guard !process.node.context.replies.fastPath.isEmpty else { return }
        var replies = FastPathReplies()
        swap(&replies, &process.node.context.replies.fastPath)
        for reply in replies.replies {
            guard let session = process.redisSession(reply.session) else { continue }
            count("Redis reply on the fast path")
            session.connection.deliver(
                reply, of: replies, node: process.node, output: &session.output)
        }
    }

    /// Resumes the connections that backpressure no longer holds, and returns whether there were
    /// any. Cold values load instantly.
    func resumeRedisSessions(_ process: SimulatedProcess) -> Bool {
        var hasResumed = false
        for session in process.redisSessions where session.isPaused {
            let connection = session.connection
            if connection.coldValueWait.takeValuesToLoad() != nil {
                connection.coldValueWait.finish()
            }
            guard connection.isThrottled ? process.node.canAcceptRequests : connection.wantsInput
            else { continue }
            execute(session, process)
            hasResumed = hasResumed || !connection.isThrottled || !process.node.context.isDrained
            if process.node.context.slice.isOver { hasResumed = true }
        }
        return hasResumed
    }

    func sendRedisOutput(_ process: SimulatedProcess) {
        for session in process.redisSessions where session.client != nil && !session.output.isEmpty
        {
            trace.fold(session.output.bytes)
            transmit(.output(session.output.bytes, session), on: session)
            session.output.removeAll()
        }
    }
}
