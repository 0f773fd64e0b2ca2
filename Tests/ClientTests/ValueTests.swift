import Grepvine
import GrepvineTransport
import TestSupport
import Testing

@Suite("Keys and values", .timeLimit(.minutes(5)))
struct ValueTests {
    /// Returns the last data request that `call` sends to the node.
    private func sent(
        read: GrepvineConsistency? = nil, write: GrepvineConsistency? = nil,
        by call: (GrepvineClient) async throws -> Void
    ) async throws -> Request? {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        var configuration = GrepvineClientConfiguration.untimed(proxy: cluster.seeds[0])
        configuration.readConsistency = read
        configuration.writeConsistency = write
        try await withGrepvineClient(configuration, call)
        return cluster.nodes[0].dataRequests.last
    }

    @Test("a keyspace's consistency level overrides the client's, which overrides the node's")
    func consistency() async throws {
        let own = try await sent(read: .all) {
            _ = try await $0.strings.with(consistency: .one).get("k")
        }
        #expect(own == .get("k", .one))
        let configured = try await sent(read: .all) { _ = try await $0.strings.get("k") }
        #expect(configured == .get("k", .all))
        let write = try await sent(write: .quorum) { try await $0.strings.delete("k") }
        #expect(write == .delete("k", .quorum, reportsExistence: false))
        let plain = try await sent { try await $0.bytes.setExpiration(of: "k", to: .never) }
        #expect(plain == .expire("k", .never, nil))
    }

    @Test("a set carries value, content type and expiration")
    func set() async throws {
        let time = GrepvineTime(milliseconds: 1_900_000_000_000)
        let text = try await sent { try await $0.strings.set("k", "grün") }
        #expect(text == .set("k", value: Array("grün".utf8), .text, .never, nil))
        let bytes = try await sent { try await $0.bytes.set("k", [1], expiration: .at(time)) }
        #expect(bytes == .set("k", value: [1], .bytes, .at(time), nil))
        let expire = try await sent {
            try await $0.bytes.with(consistency: .all).setExpiration(of: "k", to: .at(time))
        }
        #expect(expire == .expire("k", .at(time), .all))
    }

    @Test("a relative expiration is sent as a duration for the cluster to resolve")
    func after() async throws {
        let expire = try await sent {
            try await $0.bytes.setExpiration(of: "k", to: .after(.seconds(60)))
        }
        #expect(expire == .expire("k", .after(.seconds(60)), nil))
        let set = try await sent {
            try await $0.bytes.set("k", [1], expiration: .after(.milliseconds(5)))
        }
        #expect(set == .set("k", value: [1], .bytes, .after(.milliseconds(5)), nil))
    }

    @Test("the time to live is the remaining time, or nil without a key or an expiry")
    func timeToLive() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let topology = cluster.topology(epoch: 1)
        cluster.nodes[0].onRequest { exchange in
            switch exchange.request {
            case .get("none", _, _, _): .reply(.entry(nil))
            case .get("stays", _, _, _): .reply(.entry(FakeCluster.entry("v")))
            case .get:
                {
                    var entry = FakeCluster.entry("v")
                    entry.expiry = SystemClock.wall() + .seconds(100)
                    return .reply(.entry(entry))
                }()
            default: .reply(.topology(topology))
            }
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            #expect(try await client.strings.timeToLive(of: "none") == nil)
            #expect(try await client.strings.timeToLive(of: "stays") == nil)
            let time = try #require(try await client.strings.timeToLive(of: "goes"))
            #expect(time > .seconds(90) && time <= .seconds(100))
        }
    }

    private struct Plant: Codable, Equatable {
        var name: String
        var height: Int
    }

    @Test("a Codable value is stored as JSON with sorted keys and round-trips")
    func json() async throws {
        let plant = Plant(name: "hop", height: 7)
        let request = try await sent { try await $0.keyspace(of: Plant.self).set("k", plant) }
        let bytes = Array(#"{"height":7,"name":"hop"}"#.utf8)
        #expect(request == .set("k", value: bytes, .json, .never, nil))

        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let topology = cluster.topology(epoch: 1)
        cluster.nodes[0].onRequest {
            switch $0.request {
            case .get("bad", _, _, _): .reply(.entry(FakeCluster.entry("{")))
            case .get("none", _, _, _): .reply(.entry(nil))
            case .get: .reply(.entry(FakeCluster.entry(String(decoding: bytes, as: UTF8.self))))
            default: .reply(.topology(topology))
            }
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let plants = client.keyspace(of: Plant.self)
            let found = try await plants.get("k")
            #expect(found == plant)
            let none = try await plants.get("none")
            #expect(none == nil)
            let failure = await thrown { try await plants.get("bad") }
            #expect(failure?.code == .badValue)
        }
    }

    @Test("JSON is written without escaped slashes")
    func slashes() async throws {
        let request = try await sent { try await $0.keyspace(of: [String].self).set("k", ["a/b"]) }
        #expect(request == .set("k", value: Array(#"["a/b"]"#.utf8), .json, .never, nil))
    }

    @Test("update fails if the node rejects the new value", arguments: [false, true])
    func rejectedUpdate(isTooLarge: Bool) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.onData {
            guard case .atomic = $0.request else { return .reply(.entry(nil)) }
            let error = CommandReply.error("ERR rejected", isTooLarge ? .tooLarge : .other)
            return .reply(.atomic(.array([error]), FakeCluster.version))
        }
        try await withGrepvineClient(.untimed(proxy: cluster.seeds[0])) { client in
            let failure = await thrown { try await client.bytes.update("k") { _ in [1] } }
            #expect(failure?.code == (isTooLarge ? .tooLarge : .badRequest))
        }
    }

    @Test("update waits between attempts that lose to a concurrent write", .long)
    func updateBacksOff() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.onData {
            guard case .atomic = $0.request else { return .reply(.entry(nil)) }
            return .reply(.atomic(.null, FakeCluster.version))
        }
        try await withGrepvineClient(.untimed(proxy: cluster.seeds[0])) { client in
            let start = SystemClock.instant()
            let failure = await thrown {
                try await client.bytes.update("k", maxAttempts: 16) { _ in [1] }
            }
            #expect(failure?.code == .conflict)
            // The 15 random delays add up to 2 seconds on average.
            #expect(SystemClock.instant() - start > .milliseconds(200))
        }
    }
}
