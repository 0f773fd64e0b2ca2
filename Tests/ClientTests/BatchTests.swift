import Grepvine
import TestSupport
import Testing

@Suite("Batches", .timeLimit(.minutes(5)))
struct BatchTests {
    @Test("a batch larger than maxInFlight has a result for each key")
    func resultPerKey() async throws {
        try await withSingleNode(maxValueSize: 1024, maxInFlight: 8) { client in
            var values = Dictionary(uniqueKeysWithValues: (0..<100).map { ("k\($0)", "v\($0)") })
            values[""] = "no key"
            values["large"] = String(repeating: "x", count: 2000)
            let written = try await client.strings.set(values, expiration: .after(.seconds(100)))
            #expect(written.errors.mapValues(\.code) == ["": .badRequest, "large": .tooLarge])
            #expect(written.receipts.count == 100 && written.receipts["other"] == nil)
            let failure = await thrown { try written.throwIfFailed() }
            #expect(failure?.code == .badRequest && failure?.isDefinite == false)

            let entries = try await client.strings.entries((0..<100).map { "k\($0)" })
            #expect(entries.mapValues(\.version) == written.receipts.mapValues(\.version))
            #expect(entries["k7"]?.value == "v7" && entries["k7"]?.contentType == .text)
            #expect(entries["k7"]?.expiry != nil)

            let deleted = try await client.strings.delete(["k1", "k1", "none"])
            try deleted.throwIfFailed()
            #expect(deleted.receipts.keys.sorted() == ["k1", "none"])
        }
    }

    @Test("an overloaded write is sent again only if it was not applied", arguments: [true, false])
    func overloaded(isDefinite: Bool) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let attempts = Journal<Void>()
        cluster.onData { _ in
            attempts.add(())
            guard attempts.all.count == 1 else { return .reply(.written(FakeCluster.receipt)) }
            return .reply(.failure(GrepvineError(.overloaded, "busy", isDefinite: isDefinite)))
        }
        try await withGrepvineClient(.untimed(seeds: cluster.seeds)) { client in
            let result = try await client.strings.set(["k": "v"])
            #expect(result.errors.isEmpty == isDefinite)
        }
        #expect(attempts.all.count == (isDefinite ? 2 : 1))
    }

    @Test("an owner that does not reply does not delay the keys of other owners")
    func unresponsiveOwner() async throws {
        let cluster = try FakeCluster(2)
        defer { cluster.stop() }
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.maxInFlight = 16
        configuration.timeout = .seconds(100)
        let keys = (0..<20).flatMap { [cluster.key(ownedBy: 0, $0), cluster.key(ownedBy: 1, $0)] }
        try await withGrepvineClient(configuration) { client in
            _ = try await client.strings.get("topology")
            let earlier = cluster.nodes.map(\.data.count)
            cluster.nodes[0].onRequest { _ in .hold }
            let batch = Task {
                await throwsCancellation { try await client.stringsByKey.delete(keys) }
            }
            await cluster.nodes[1].data(earlier[1] + 20)
            await cluster.nodes[0].data(earlier[0] + 2)
            batch.cancel()
            #expect(await batch.value)
            #expect(cluster.nodes[0].data.count == earlier[0] + 2)
        }
    }

    @Test("at the timeout, the writes that were sent are indefinite and the others definite")
    func timeout() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.maxInFlight = 8
        let keys = (0..<10).map { GrepvineKey("k\($0)") }
        try await withGrepvineClient(configuration) { client in
            let result = try await client.stringsByKey.with(timeout: .milliseconds(300)).delete(
                keys)
            #expect(result.errors.values.map(\.code) == Array(repeating: .timedOut, count: 10))
            let indefinite = result.errors.filter { !$0.value.isDefinite }.keys
            let sent = await cluster.nodes[0].data(indefinite.count).map(\.request)
            #expect(
                indefinite.count <= 2
                    && Set(sent)
                        == Set(indefinite.map { .delete($0, nil, reportsExistence: false) })
            )
        }
    }

    @Test(
        "a batch that makes progress outlasts the default timeout, but not its own", .long,
        arguments: [nil, Duration.seconds(1)])
    func progress(_ timeout: Duration?) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.holdData()
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.maxInFlight = 4
        configuration.timeout = .seconds(8)
        let node = cluster.nodes[0]
        let keys = (0..<110).map { GrepvineKey("k\($0)") }
        let replies = Task {
            for index in keys.indices {
                let requests = await node.data(index + 1)
                // The delay simulates a slow node, so that the batch outlasts its timeout.
                try await Task.sleep(for: .milliseconds(80))
                node.reply(requests[index], .written(FakeCluster.receipt))
            }
        }
        defer { replies.cancel() }
        let result = try await withGrepvineClient(configuration) {
            try await $0.stringsByKey.with(timeout: timeout).delete(keys)
        }
        #expect(result.errors.isEmpty == (timeout == nil))
    }

    @Test("a batch with a value that cannot be encoded writes nothing")
    func unencodable() async throws {
        try await withSingleNode { client in
            let numbers = client.keyspace(of: Double.self)
            let failure = await thrown { try await numbers.set(["a": 1, "b": .nan]) }
            #expect(failure?.code == .badValue)
            let values = try await numbers.get(["a", "b"])
            #expect(values.isEmpty)
        }
    }
}
