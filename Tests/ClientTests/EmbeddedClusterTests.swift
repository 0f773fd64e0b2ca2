import Foundation
import GrepvineTesting
import TestSupport
import Testing

@Suite("Clusters of embedded nodes", .long, .timeLimit(.minutes(10)))
struct EmbeddedClusterTests {
    private static let keys = (0..<50).map { GrepvineKey("key-\($0)") }

    private func fill(_ client: GrepvineClient) async throws {
        for key in Self.keys { try await client.stringsByKey.with(consistency: .all).set(key, "v") }
    }

    @Test("a leave that would lose replicas is refused, and the node keeps running")
    func refusedLeave() async throws {
        try await withTestCluster { cluster in
            let failure = await thrown { try await cluster.removeNode(0) }
            #expect(failure?.code == .badRequest)
            #expect(failure?.message.contains("2 of the 3 replicas") == true)
            try await fill(cluster.client)
        }
    }

    @Test("a leave that waits for a member that is down times out, and names that member")
    func blockedLeave() async throws {
        try await withTestCluster(nodes: 4) { cluster in
            try await cluster.stop(3)
            var failure: GrepvineError?
            // The first attempts can end before the council has decided.
            while failure?.message.contains("still moving; node-3 is") != true {
                failure = await thrown {
                    try await cluster.servers[0].leave(timeout: .milliseconds(300))
                }
                try #require(failure?.code == .timedOut)
                try Task.checkCancellation()
            }
            #expect(failure?.isDefinite == false)
        }
    }

    @Test("nodes whose tasks are cancelled together hand over their partitions")
    func leaveOnShutdown() async throws {
        try await withTestCluster(nodes: 1) {
            $0.node.replicas = 1
        } body: { cluster in
            let first = cluster.servers[0]
            try await fill(cluster.client)
            var configuration = first.configuration
            configuration.port = 0
            configuration.node.seeds = [first.address]
            configuration.shutdown = .leave(timeout: .seconds(60))
            let servers = try ["a", "b"].map { name in
                configuration.node.name = name
                return try GrepvineServer(configuration)
            }
            let tasks = servers.map { server in Task { try await server.run() } }
            defer { for task in tasks { task.cancel() } }
            for try await case .topologyChanged(let topology) in first.events
            where topology.members == ["a", "b", "node-0"] && !topology.isRebalancing { break }
            for task in tasks { task.cancel() }
            for task in tasks { try await task.value }
            #expect(try await cluster.client.topology().members.map(\.name) == ["node-0"])
            #expect(try await cluster.client.stringsByKey.get(Self.keys).count == Self.keys.count)
        }
    }

    @Test("a cache's first node, which has no seeds, rejoins under another name (P5)")
    func renamedFirstNode() async throws {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.shutdown = .stop
        configuration.node.limits.eviction = .s3fifo
        // Each instance gets a random name.
        let first = try GrepvineServer(configuration)
        var joining = configuration
        joining.node.seeds = [first.address]
        let others = try [GrepvineServer(joining), GrepvineServer(joining)]
        let tasks = ([first] + others).map { server in Task { try await server.run() } }
        defer { for task in tasks { task.cancel() } }
        for try await case .topologyChanged(let topology) in first.events
        where topology.members.count == 3 && !topology.isRebalancing { break }
        try await first.makeClient().strings.with(consistency: .all).set("lock", "old")
        tasks[0].cancel()
        try await tasks[0].value

        configuration.port = first.address.port
        let renamed = try GrepvineServer(configuration)
        let running = Task { try await renamed.run() }
        defer { running.cancel() }
        for try await case .topologyChanged(let topology) in renamed.events
        where topology.members.count > 1 { break }
        try await renamed.whenReady(timeout: .seconds(120))
        #expect(try await renamed.makeClient().strings.get("lock") == "old")
    }

    @Test("replacing every instance three times over loses no key and fails no request")
    func redeployment() async throws {
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.hooks.logger = GrepvineLogger { _ in }
        var instances: [(server: GrepvineServer, task: Task<Void, any Error>)] = []
        defer { for instance in instances { instance.server.stop() } }
        func start(_ number: Int) async throws {
            configuration.node.name = "instance-\(number)"
            configuration.node.seeds = instances.map(\.server.address)
            let server = try GrepvineServer(configuration)
            instances.append((server, Task { try await server.run() }))
            try await server.whenReady()
        }
        for number in 0..<3 { try await start(number) }
        // Thread Sanitizer needs over a minute for each replacement, and delays requests beyond the
        // default timeout. Under it, only the instance with the client is replaced.
        let isSanitized = ProcessInfo.processInfo.environment["TSAN_OPTIONS"] != nil
        let client = try instances[isSanitized ? 0 : 2].server.makeClient {
            if isSanitized { $0.timeout = .seconds(60) }
        }
        try await fill(client)
        let load = Task {
            for count in Int64(1)... {
                try await client.strings.set("latest", "\(count)")
                #expect(try await client.strings.increment("count") == count)
                #expect(try await client.strings.get("latest") == "\(count)")
            }
        }
        defer { load.cancel() }
        for number in isSanitized ? 3..<4 : 3..<12 {
            try await start(number)
            let old = instances.removeFirst()
            old.task.cancel()
            try await old.task.value
        }
        load.cancel()
        await #expect(throws: CancellationError.self) { try await load.value }
        #expect(try await client.stringsByKey.get(Self.keys).count == Self.keys.count)
    }

    @Test("a node that cannot leave on shutdown logs the reason and stops")
    func leaveFails() async throws {
        let events = Journal<GrepvineLogEvent>()
        var configuration = GrepvineServerConfiguration()
        configuration.port = 0
        configuration.respPort = nil
        configuration.httpPort = nil
        configuration.shutdown = .leave(timeout: .seconds(600))
        configuration.hooks.logger = GrepvineLogger { events.add($0) }
        try await withServer(configuration) { _ in }
        #expect(events.all.map(\.name).suffix(2) == ["leave-skipped", "stopped"])
    }

    @Test("persistent nodes keep their data when all are killed")
    func killAll() async throws {
        try await withTestCluster(persistent: true) { cluster in
            try await fill(cluster.client)
            try await cluster.kill(0, 1, 2)
            try await cluster.restart(0, 1, 2)
            #expect(
                try await cluster.makeClient().stringsByKey.get(Self.keys).count == Self.keys.count)
        }
    }

    @Test("a node without a disk recovers its keys, and events report its failure and return")
    func restartInMemory() async throws {
        try await withTestCluster { cluster in
            try await fill(cluster.client)
            var events = cluster.servers[0].events.makeAsyncIterator()
            func wait(for liveness: Set<String>) async throws {
                while true {
                    let event = try #require(try await events.next())
                    guard case .memberChanged(let member) = event else { continue }
                    if member.name == "node-2", liveness.contains(member.liveness) { return }
                }
            }
            try await wait(for: ["alive"])
            try await cluster.kill(2)
            try await wait(for: ["suspect", "dead"])
            try await cluster.restart(2)
            try await wait(for: ["alive"])
            #expect(try await cluster.servers[2].metrics().keys == Self.keys.count)
            #expect(await thrown { try await cluster.stop(3) }?.code == .badRequest)
        }
    }

    @Test("an added node receives replicas")
    func addNode() async throws {
        try await withTestCluster(nodes: 1) { cluster in
            try await fill(cluster.client)
            let number = try await cluster.addNode()
            #expect(try await cluster.servers[number].metrics().keys == Self.keys.count)
        }
    }
}
