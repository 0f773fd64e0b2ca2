import Grepvine
import GrepvineTransport
import Testing

@Suite("Avoiding hung and suspected nodes", .timeLimit(.minutes(5)))
struct LivenessTests {
    /// Runs `body` with a client of three owners, whose calls do not time out.
    private func withOwners(_ body: (GrepvineClient, FakeCluster) async throws -> Void) async throws
    {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        var configuration = GrepvineClientConfiguration(seeds: cluster.seeds)
        configuration.timeout = .seconds(600)
        configuration.connectTimeout = .seconds(600)
        try await withGrepvineClient(configuration) { try await body($0, cluster) }
    }

    @Test("writes avoid a hung node although their callers cancel before any timeout")
    func cancellingCallers() async throws {
        try await withOwners { client, cluster in
            let key = cluster.key(ownedBy: 0)
            try await client.stringsByKey.delete(key)
            cluster.nodes[0].hang()
            while cluster.nodes[1...].allSatisfy(\.data.isEmpty) {
                let call = Task { try await client.stringsByKey.delete(key) }
                try await Task.sleep(for: .milliseconds(20))
                call.cancel()
            }
            let sent = cluster.nodes[0].data.count
            for _ in 0..<20 { try await client.stringsByKey.delete(key) }
            #expect(cluster.nodes[0].data.count == sent)
        }
    }

    @Test("a read moves away from a hung node, and a write that was sent does not (W4)")
    func sentCalls() async throws {
        try await withOwners { client, cluster in
            let key = cluster.key(ownedBy: 0)
            while try await client.stringsByKey.get(key) != "n1" {}
            let sent = cluster.nodes[0].data.count
            cluster.nodes[0].onRequest { _ in .hold }
            let write = Task { try await client.stringsByKey.delete(key) }
            defer { write.cancel() }
            async let read = client.stringsByKey.get(key)
            await cluster.nodes[0].data(sent + 2)
            cluster.nodes[0].hang()
            let text = try await read
            #expect(text == "n2" || text == "n3")
            #expect(cluster.nodes[1...].flatMap(\.dataRequests).count { !$0.isReadOnly } == 0)
        }
    }

    @Test("a new client does not wait for a hung seed")
    func hungSeed() async throws {
        try await withOwners { client, cluster in
            cluster.nodes[0].hang()
            try await client.stringsByKey.delete(cluster.key(ownedBy: 0))
            #expect(cluster.nodes[0].data.isEmpty)
        }
    }

    @Test("a node that answers is avoided for as long as the other members suspect it")
    func isolatedNode() async throws {
        try await withOwners { client, cluster in
            let nodes = cluster.nodes
            let key = cluster.key(ownedBy: 0)
            for node in nodes { _ = try await client.settings(of: node.address) }
            nodes[0].suspect(nodes[1], nodes[2])
            for node in nodes[1...] { node.suspect(nodes[0]) }
            while try await client.stringsByKey.get(key) != "n2" {
                try await Task.sleep(for: .milliseconds(10))
            }
            for node in nodes { node.suspect() }
            while try await client.stringsByKey.get(key) != "n1" {
                try await Task.sleep(for: .milliseconds(10))
            }
        }
    }

    @Test("a step of a computation moves away from a hung node")
    func computationStep() async throws {
        try await withOwners { client, cluster in
            let key = cluster.key(ownedBy: 0)
            while try await client.stringsByKey.get(key) != "n1" {}
            let sent = cluster.nodes[0].data.count
            for node in cluster.nodes[1...] {
                node.onRequest { _ in .reply(.atomic(.ok, FakeCluster.version)) }
            }
            cluster.nodes[0].onRequest { _ in .hold }
            async let step = KeyOperations(client).execute(
                AtomicCommand(ComputeCommand.placeholder), on: key)
            await cluster.nodes[0].data(sent + 1)
            cluster.nodes[0].hang()
            let reply = try await step.reply
            #expect(reply == .ok)
        }
    }
}
