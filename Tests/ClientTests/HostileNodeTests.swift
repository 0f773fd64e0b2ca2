import Grepvine
import GrepvineTransport
import TestSupport
import Testing

@Suite("Misbehaving nodes", .long, .timeLimit(.minutes(5)))
struct HostileNodeTests {
    @Test("a node's wrong-cluster rejection names both clusters")
    func rejectedByNode() async throws {
        let node = try FakeNode(1)
        defer { node.stop() }
        node.onHello(
            .reject(
                GrepvineError.wrongCluster(
                    ours: "red", oursID: nil, theirs: "blue", theirsID: nil)))
        let configuration = GrepvineClientConfiguration.untimed(
            seeds: [node.address], cluster: "blue")
        try await withGrepvineClient(configuration) { client in
            let failure = await thrown { try await client.strings.get("k") }
            #expect(failure?.code == .wrongCluster)
            #expect(failure?.isDefinite == true)
            for name in ["\"red\"", "\"blue\"", node.address.description] {
                #expect(failure?.message.contains(name) == true)
            }
        }
        #expect(node.hellos.all.map(\.cluster) == ["blue"])
    }

    @Test("the client rejects a node of another cluster and names both clusters")
    func rejectedByClient() async throws {
        let node = try FakeNode(1, cluster: "red")
        defer { node.stop() }
        let configuration = GrepvineClientConfiguration.untimed(
            seeds: [node.address], cluster: "blue")
        try await withGrepvineClient(configuration) { client in
            let failure = await thrown { try await client.strings.set("k", "v") }
            #expect(failure?.code == .wrongCluster)
            #expect(failure?.message.contains("\"red\"") == true)
            #expect(failure?.message.contains("\"blue\"") == true)
        }
        #expect(node.requests.all.isEmpty)
    }

    @Test("a seed from the wrong cluster does not stop the client from using the other seeds")
    func mixedSeeds() async throws {
        let foreignNode = try FakeNode(9, cluster: "red")
        let cluster = try FakeCluster(1)
        defer {
            foreignNode.stop()
            cluster.stop()
        }
        let seeds = [foreignNode.address, cluster.seeds[0]]
        try await withGrepvineClient(.untimed(seeds: seeds, cluster: "vines")) { client in
            let text = try await client.strings.get("k")
            #expect(text == "n1")
        }
    }

    static let garbage: [(String, [UInt8])] = [
        (
            "not its RPC port",
            Array("HTTP/1.1 400 Bad Request\r\n\r\n".utf8) + [UInt8](repeating: 0, count: 99)
        ),
        ("not its RPC port", [0xff, 0xff, 0xff, 0xff] + [UInt8](repeating: 0, count: 60)),
        ("not its RPC port", [UInt8](repeating: 0, count: 64)),
        (
            "malformed",
            FrameEncoder.encode(
                FrameHeader(kind: FrameKind.welcome.rawValue, requestID: 0), body: [0xc1])
        ),
        (
            "malformed",
            FrameEncoder.encode(
                FrameHeader(kind: FrameKind.response.rawValue, requestID: 1),
                body: Response.entry(nil).encoded())
        ),
    ]

    @Test("garbage instead of a welcome fails with a descriptive error", arguments: garbage.indices)
    func garbageGreeting(_ index: Int) async throws {
        let (word, bytes) = Self.garbage[index]
        let node = try FakeNode(1)
        defer { node.stop() }
        node.onHello(.raw(bytes))
        try await withGrepvineClient(.untimed(seeds: [node.address])) { client in
            let failure = await thrown { try await client.strings.get("k") }
            #expect(failure?.code == .unreachable)
            #expect(failure?.isDefinite == true)
            #expect(failure?.message.contains(word) == true, "\(failure?.message ?? "")")
            #expect(failure?.message.contains(node.address.description) == true)
        }
    }

    @Test("garbage instead of a response ends the connection and the write is indefinite")
    func garbageResponse() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let topology = cluster.topology(epoch: 1)
        cluster.nodes[0].onRequest {
            $0.isTopology
                ? .reply(.topology(topology)) : .raw([UInt8](repeating: 0xee, count: 100))
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let failure = await thrown { try await client.strings.set("k", "v") }
            #expect(failure?.code == .disconnected)
            #expect(failure?.isDefinite == false)
            #expect(failure?.message.contains("invalid Grepvine RPC frame") == true)
        }
        await cluster.nodes[0].closed.count(1)
    }

    @Test("the client skips a seed whose handshake exceeds the connect timeout")
    func silentGreeting() async throws {
        let mute = try FakeNode(9)
        let cluster = try FakeCluster(1)
        defer {
            mute.stop()
            cluster.stop()
        }
        mute.onHello(.noReply)
        var configuration = GrepvineClientConfiguration(seeds: [mute.address, cluster.seeds[0]])
        configuration.timeout = .seconds(120)
        configuration.connectTimeout = .seconds(1)
        try await withGrepvineClient(configuration) { client in
            let text = try await client.strings.get("k")
            #expect(text == "n1")
        }
    }

    @Test("if no seed is reachable, the failure lists every seed and the reason")
    func allSeedsUnreachable() async throws {
        let seeds = [FakeCluster.deadAddress(), FakeCluster.deadAddress()]
        try await withGrepvineClient(.untimed(seeds: seeds)) { client in
            let failure = await thrown { try await client.strings.set("k", "v") }
            #expect(failure?.code == .unreachable)
            #expect(failure?.isDefinite == true)
            for seed in seeds { #expect(failure?.message.contains("\(seed)") == true) }
            #expect(failure?.message.contains("refused") == true)
        }
    }

    @Test(
        "retries are bounded when a node reports an epoch that it cannot serve")
    func falseEpoch() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let topology = cluster.topology(epoch: 1)
        cluster.nodes[0].onRequest { exchange in
            switch exchange.request {
            case .topology: .reply(.topology(topology))
            default:
                .reply(.failure(GrepvineError(.notOwner, "not me", isDefinite: true, epoch: .max)))
            }
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let failure = await thrown { try await client.strings.set("k", "v") }
            #expect(failure?.code == .unavailable)
        }
        #expect(cluster.nodes[0].dataRequests.count == 4)
        #expect(cluster.nodes[0].requests.all.count <= 9)
    }
}
