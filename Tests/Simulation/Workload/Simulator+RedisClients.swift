import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineReports
import GrepvineStorage
import GrepvineTransport

/// A simulated Redis client. It has one connection, and one pipeline in flight at a time.
final class SimulatedRedisClient {
    let number: Int
    var session: SimulatedRedisSession?
    /// The operations that await their replies, oldest first.
    var pipeline: [RedisOperation] = []
    /// Number of replies received for the commands of the oldest operation.
    var replyCount = 0
    var pipelineCount = 0
    /// How often the last operation of the latest pipeline was repeated.
    var repeatCount = 0
    /// Whether the latest pipeline was sent to an active member.
    var hasReachedMember = false
    /// Whether an operation of the latest pipeline got an error or no reply.
    var hasFailed = false
    /// The reply to the last command of each finished operation of the latest pipeline.
    var replies: [RESPValue] = []

    init(number: Int) { self.number = number }
}

/// Simulated Redis clients: sends their pipelines, decodes the replies and runs the final checks.
extension Simulator {
    /// The client that sends the commands of the final checks. The others run the workload.
    private var finalClient: SimulatedRedisClient { redisClients[0] }

    func beginRedisClients() {
        guard plan.hasRedisClients else { return }
        redisClients = (0...3).map(SimulatedRedisClient.init)
        for client in redisClients { scheduleNextPipeline(of: client) }
    }

    private func scheduleNextPipeline(of client: SimulatedRedisClient) {
        guard areClientsEnabled, client !== finalClient else { return }
        let pause = Int64.random(in: 0...maxPause(usually: 60_000_000), using: &random)
        queue.add(.redis(.next(client: client.number)), at: now + pause)
    }

    func beginPipeline(of client: SimulatedRedisClient) {
        guard areClientsEnabled, client.pipeline.isEmpty else { return }
        if let session = client.session, random.oneIn(8) { close(session) }
        // A change is refused if the memory is full before it begins, and waits if it stays full.
        if plan.fullMemory != nil, plan.topologyScript != nil {
            redis.fillsMemory = areFaultsEnabled && topologies.latest?.plan != nil
        }
        send(redis.pipeline(&random), of: client)
    }

    /// Adds a client for a check that sends its own pipelines, after the workload has ended.
    func addRedisClient(at machine: SimulatedMachine) -> SimulatedRedisClient {
        let client = SimulatedRedisClient(number: redisClients.count)
        client.session = openRedisSession(client: client.number, at: machine)
        redisClients.append(client)
        return client
    }

    func send(_ pipeline: [RedisOperation], of client: SimulatedRedisClient) {
        client.replies = []
        client.session = client.session ?? openRedisSession(client: client.number)
        client.hasFailed = client.session == nil
        guard let session = client.session else {
            for operation in pipeline {
                _ = redis.record(.error("ERR no node is up; nothing was sent"), to: operation)
            }
            return scheduleNextPipeline(of: client)
        }
        client.pipeline = pipeline
        client.replyCount = 0
        client.pipelineCount += 1
        client.repeatCount = 0
        client.hasReachedMember = isStayingMember(machines[session.machine])
        sendPipeline(of: client, on: session)
        let timeout = RedisClientEvent.timeout(
            client: client.number, pipeline: client.pipelineCount)
        queue.add(.redis(timeout), at: now + clientTimeout)
    }

    /// Whether a machine is a member that is not about to leave.
    private func isStayingMember(_ machine: SimulatedMachine) -> Bool {
        guard let node = machine.process?.node else { return false }
        return node.notReadyReason == nil && node.topology?.member(machine.id)?.state == .active
    }

    private func sendPipeline(of client: SimulatedRedisClient, on session: SimulatedRedisSession) {
        var output = IOBuffer()
        for command in client.pipeline.flatMap(\.commands) {
            log {
                let text = command.map { $0.prefix(24) }.joined(separator: " ")
                return "r\(client.number) at n\(session.machine): \(text)"
            }
            output.appendCommand(command.map { Array($0.utf8) })
        }
        send(output.bytes, on: session)
    }

    func receive(_ bytes: [UInt8], on session: SimulatedRedisSession) {
        guard let client = currentClient(of: session) else { return }
        session.replies.append(bytes)
        while !session.replies.isEmpty {
            let result = session.decoder.next(UnsafeRawBufferPointer(session.replies.readable))
            guard result != .needMore else { return }
            guard case .reply(let reply, let length) = result, !client.pipeline.isEmpty else {
                violations.append("redis: an invalid or surplus reply: \(result)")
                return abandon(session)
            }
            session.replies.consume(length)
            handle(reply, of: client)
        }
    }

    private func handle(_ reply: RESPValue, of client: SimulatedRedisClient) {
        let operation = client.pipeline[0]
        client.replyCount += 1
        guard client.replyCount == operation.commands.count else {
            if reply != .simple(client.replyCount == 1 ? "OK" : "QUEUED") {
                violations.append("redis: unexpected reply in a MULTI block: \(reply)")
            }
            return
        }
        log { "r\(client.number) \(operation.name) ← \(Self.summary(reply))" }
        client.replyCount = 0
        if case .error(let text) = reply, let session = client.session {
            // The workload renames keys that may not exist.
            if plan.isFaultless, text != "ERR no such key", client.hasReachedMember,
                isStayingMember(machines[session.machine])
            {
                violations.append("redis: \(operation.name) failed without a fault (M8): \(text)")
            }
            if repeats(after: text, client) { return sendPipeline(of: client, on: session) }
        }
        client.pipeline.removeFirst()
        client.replies.append(reply)
        client.hasFailed = client.hasFailed || reply.isError
        if let violation = redis.record(reply, to: operation) {
            violations.append("redis: \(violation)")
        }
        countReply(reply, to: operation)
        if client.pipeline.isEmpty { scheduleNextPipeline(of: client) }
    }

    /// Decides whether a client sends a command again, as go-redis does after these errors. The
    /// histories count it as one call, so they reject a command that is applied twice.
    private func repeats(after error: String, _ client: SimulatedRedisClient) -> Bool {
        let prefixes = ["NOREPLICAS ", "CLUSTERDOWN ", "TRYAGAIN ", "LOADING ", "READONLY "]
        guard areClientsEnabled, client.pipeline.count == 1, client.repeatCount < 3,
            prefixes.contains(where: error.hasPrefix)
        else { return false }
        client.repeatCount += 1
        count("repeated Redis command")
        return true
    }

    private static func summary(_ reply: RESPValue) -> String {
        reply.numbers.isEmpty ? "\(reply)" : "\(reply.numbers)"
    }

    private func countReply(_ reply: RESPValue, to operation: RedisOperation) {
        if case .error(let text) = reply {
            return count(text.hasPrefix("OOM") ? "Redis error OOM" : "Redis error, other")
        }
        guard case .add(let index, _) = operation.purpose else {
            return count("Redis \(operation.name)")
        }
        let collection = redis.collections[index]
        let size = isChunked(GrepvineKey(collection.keys[0])) ? "chunked" : "small"
        count("add to a \(size) \(collection.kind.rawValue)")
    }

    private func currentClient(of session: SimulatedRedisSession) -> SimulatedRedisClient? {
        redisClients.first { $0.session === session }
    }

    private func close(_ session: SimulatedRedisSession) {
        currentClient(of: session)?.session = nil
        transmit(.closed(session), on: session)
    }

    /// Closes a connection after a timeout or a crash. The outcomes of its operations are unknown.
    func abandon(_ session: SimulatedRedisSession) {
        guard let client = currentClient(of: session) else { return }
        close(session)
        guard !client.pipeline.isEmpty else { return }
        log { "r\(client.number) abandoned" }
        client.pipeline = []
        client.hasFailed = true
        scheduleNextPipeline(of: client)
    }
}

/// The Redis commands that follow the faults.
extension Simulator {
    /// Checks that no recovery waits for space unless the node's data is far above its limit.
    func checkFullRecoveries() {
        guard plan.fullMemory != nil else { return }
        if plan.restartsFullNode { restartFullNode() }
        wait(until: "a full node to recover (R5)", atMost: 30) { simulator in
            !simulator.machines.compactMap(\.process).contains {
                $0.node.notReadyReason?.contains("out of memory") == true
                    && $0.node.store.usedBytes < $0.node.configuration.limits.maxMemory ?? 0
            }
        }
    }

    /// Restarts a full node with a limit that its records exceed by a tenth.
    private func restartFullNode() {
        let victim = random.pick(machinesInService)
        guard let used = victim.process?.node.store.usedBytes,
            used > (plan.fullMemory ?? 0) * 3 / 5,
            canLoseReplica, areOthersRecovered(than: victim)
        else { return }
        count("restart of a full node")
        crash(victim.index)
        let share = Double(RecordStore.capacity(forLimit: used)) / Double(used)
        victim.configuration.limits.maxMemory = Int(0.9 * Double(used) / share)
        start(victim.index)
        run(until: now + 2 * Self.second)
    }

    /// Frees the memory, without which the replicas could not converge.
    func deleteBallast() {
        guard plan.fullMemory != nil else { return }
        perform("delete the ballast") { redis.ballastDeletes }
    }

    /// Checks the histories of the Redis clients, and then a FLUSHALL while they are running.
    func checkRedisHistory() {
        guard plan.hasRedisClients else { return }
        perform("read the registers") { redis.registers.indices.map { redis.read(register: $0) } }
        readCollections()
        violations += redis.registerViolations().map { "redis: \($0)" }
        if redis.usesDatabases { perform("read the databases") { redis.readDatabases() } }
        violations += redis.databases.violations.map { "redis: \($0)" }
        redis.usesDatabases = false
        areClientsEnabled = true
        for client in redisClients { scheduleNextPipeline(of: client) }
        run(until: now + Self.second / 10)
        perform("flush all keys") { [redis.flush()] }
        run(until: now + Self.second / 10)
        areClientsEnabled = false
        wait(until: "the Redis clients to stop", atMost: 10) { simulator in
            simulator.redisClients.allSatisfy(\.pipeline.isEmpty)
        }
        readCollections()
        violations += redis.collectionViolations().map { "redis: \($0)" }
        checkChunks()
    }

    private func readCollections() {
        perform("read the collections") {
            redis.collections.indices.map { redis.read(collection: $0) }
        }
    }

    /// Sends a pipeline once a second until all of its operations succeed. The attempts outlast the
    /// ten seconds for which nodes reject writes after most clocks have been corrected.
    func perform(_ goal: String, _ pipeline: () -> [RedisOperation]) {
        for _ in 0..<20 {
            send(pipeline(), of: finalClient)
            while !finalClient.pipeline.isEmpty, !invariants.hasEndedRun {
                run(until: now + Self.second / 100)
            }
            guard finalClient.hasFailed else { return }
            if let session = finalClient.session { close(session) }
            run(until: now + Self.second)
        }
        violations.append("redis: cannot \(goal) after the faults")
    }
}
