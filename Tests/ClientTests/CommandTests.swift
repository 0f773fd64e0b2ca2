import GrepvineClient
import GrepvineTesting
import TestSupport
import Testing

@Suite("Commands, collections, messages and queries", .timeLimit(.minutes(5)))
struct CommandTests {
    @Test("commands and transactions run on the keys of any owners")
    func commands() async throws {
        try await withTestCluster(nodes: 3) { cluster in
            let client = cluster.client
            #expect(
                try await client.execute(["RPUSH", "a", "x", [UInt8]([0, 255])]) == .integer(2))
            #expect(
                try await client.execute(["lmove", "a", "b", "RIGHT", "LEFT"]) == .string([0, 255]))
            let replies = try await client.execute(transaction: [
                ["SET", "c", "1"], ["INCR", "a"], ["MGET", "c", "d"],
            ])
            guard case .failure(let failure) = replies[1] else {
                throw GrepvineFailure(.badValue, "\(replies)")
            }
            #expect(replies[0].text == "OK" && failure.code == .wrongType)
            #expect(replies[2] == .array([.string([49]), .null]))
        }
    }

    @Test(
        "a command that is invalid or needs a Redis connection fails its whole transaction",
        arguments: [
            [], ["NOSUCH"], ["HSET", "k"], ["BLPOP", "k", "0"], ["KEYS", "*"], ["FLUSHALL"],
            ["SELECT", "1"], ["MULTI"], ["SUBSCRIBE", "news"], ["CONFIG", "GET", "*"],
            ["XREAD", "BLOCK", "0", "STREAMS", "k", "$"], ["putback", "lpush", "x"],
            ["GET", [UInt8]([0xff] + "grepvine{0}s".utf8)], ["EVAL", "return 1", "5"],
        ] as [GrepvineCommand])
    func refusals(_ command: GrepvineCommand) async throws {
        try await withSingleNode { client throws in
            #expect(await thrown { try await client.execute(command) }?.code == .badRequest)
            let failure = await thrown {
                try await client.execute(transaction: [["SET", "other", "1"], command])
            }
            #expect(failure?.code == .badRequest)
            #expect(try await client.get("other") == nil)
        }
    }

    @Test("views read and change hashes, sets and sorted sets")
    func views() async throws {
        try await withSingleNode { client throws in
            let (hash, set) = (client.hash(at: "h"), client.set(at: "s"))
            #expect(try await hash.set(["a": "1", "b": "x"]) == 2)
            #expect(try await hash.increment("a", by: 2) == 3)
            #expect(try await hash.remove(["b", "c"]) == 1)
            #expect(try await hash.remove([]) == 0)
            #expect(try await hash.contents() == ["a": "3"])
            #expect(try await [hash.value(for: "a"), hash.value(for: "b")] == ["3", nil])
            #expect(try await set.insert(["a", "b", "a"]) == 2)
            #expect(try await set.remove(["a"]) == 1)
            #expect(try await [set.contains("a"), set.contains("b")] == [false, true])
            #expect(try await set.members() == ["b"])
            let scores = client.sortedSet(at: "z")
            #expect(try await scores.set(["a": 1, "b": .infinity, "c": 0]) == 3)
            #expect(try await scores.increment("a", by: 0.5) == 1.5)
            #expect(try await scores.remove(["c"]) == 1)
            #expect(try await [scores.score(of: "a"), scores.score(of: "c")] == [1.5, nil])
            let best = try await scores.members(at: 0..<5, descending: true)
            #expect(best.map(\.member) == ["b", "a"] && best.map(\.score) == [.infinity, 1.5])
            #expect(try await [hash.count(), set.count(), scores.count()] == [1, 1, 2])
        }
    }

    @Test("typed calls on a collection report the wrong type, and leave it as it is")
    func wrongType() async throws {
        try await withSingleNode { client in
            try await client.hash(at: "k").set(["f": "v"])
            let calls: [() async throws -> Void] = [
                { _ = try await client.get("k", as: String.self) },
                { _ = try await client.get(["k"], as: String.self) },
                { _ = try await client.update("k") { $0?.value } },
                { _ = try await client.increment("k") },
                { _ = try await client.increment("k", expiringAfter: .seconds(9)) },
                { _ = try await client.get("k", path: "$", as: String.self) },
                { _ = try await client.set(at: "k").count() },
            ]
            for call in calls { #expect(await thrown { try await call() }?.code == .wrongType) }
            #expect(try await client.get("k")?.text == nil)
            #expect(try await client.hash(at: "k").contents() == ["f": "v"])
        }
    }

    @Test("a command drops the keys that it names from the near cache")
    func nearCache() async throws {
        try await withSingleNode { plain in
            var configuration = plain.configuration
            configuration.nearCache = GrepvineNearCacheConfiguration(maxBytes: 1 << 20)
            try await withClient(configuration) { client in
                while client.nearCacheStatistics?.hits == 0 { _ = try await client.get("b") }
                try await client.execute(["MSET", "a", "1", "b", "2"])
                #expect(try await client.get("b")?.text == "2")
            }
        }
    }

    @Test("subscribers get the messages of all nodes in order, until they are released")
    func messages() async throws {
        try await withTestCluster(nodes: 3) { cluster in
            let client = cluster.client
            do {
                let direct = try await client.subscribe(to: ["news", "other"])
                let matching = try await client.subscribe(toPatterns: ["n*"])
                for number in 0..<50 {
                    #expect(try await client.publish("\(number)", to: "news") == 2)
                }
                for subscription in [direct, matching] {
                    let messages = try await subscription.prefix(50).collected()
                    #expect(messages.map(\.text) == (0..<50).map { "\($0)" })
                    #expect(messages.allSatisfy { $0.channel == "news" })
                }
            }
            while try await client.publish("anybody", to: "news") > 0 {}
        }
    }

    @Test("a subscription outlasts silence, and ends with its task or when it falls behind", .long)
    func endOfSubscription() async throws {
        try await withSingleNode { client in
            let (quiet, slow) = try await (client.subscribe(to: ["a"]), client.subscribe(to: ["b"]))
            let reader = Task { try await quiet.collected() }
            try await Task.sleep(for: .milliseconds(2500))
            #expect(try await client.publish("still there", to: "a") == 1)
            reader.cancel()
            await #expect(throws: CancellationError.self) { try await reader.value }
            while try await client.publish("gone", to: "a") > 0 {}
            for _ in 0..<33 {
                try await client.publish([UInt8](repeating: 0, count: 1 << 20), to: "b")
            }
            #expect(await thrown { try await slow.collected() }?.code == .overloaded)
        }
    }

    @Test("waiting subscriptions leave room for calls, and their names are limited")
    func subscriptionLimits() async throws {
        try await withSingleNode(maxInFlight: 1) { client in
            let subscription = try await client.subscribe(to: ["a"])
            let reader = Task { try await subscription.prefix(20).collected() }
            for _ in 0..<20 { try await client.publish("hello", to: "a") }
            #expect(try await reader.value.count == 20)
            let names = (0..<64).map { "\($0)" + String(repeating: "n", count: 60_000) }
            let first = try await client.subscribe(to: names)
            #expect(await thrown { try await client.subscribe(to: names) }?.code == .overloaded)
            withExtendedLifetime(first) {}
        }
    }

    @Test("values are read and deleted by query and by prefix")
    func queries() async throws {
        try await withSingleNode { client in
            let words = client.namespace("w", of: String.self)
            let all = (100..<400).map { ("\($0)", $0 % 2 == 0 ? "even" : "odd") }
            try await words.set(Dictionary(uniqueKeysWithValues: all)).throwIfFailed()
            try await client.set("outside", json: "even")
            var query = GrepQuery("even")
            let found = try await words.values(matching: query).collected()
            #expect(found.map(\.id) == all.filter { $0.1 == "even" }.map(\.0))
            #expect(found.allSatisfy { $0.value == "even" })
            #expect(try await words.delete(matching: query) == 150)
            #expect(
                try await client.values(matching: query, as: String.self).collected().count == 1)
            (query.pattern, query.limit) = ("odd", 3)
            #expect(try await words.values(matching: query).collected().count == 3)
            #expect(await thrown { try await words.delete(matching: query) }?.code == .badRequest)
            #expect(await thrown { try await client.delete(withPrefix: "") }?.code == .badRequest)
            #expect(try await words.delete(withPrefix: "1") == 50)
            #expect(try await words.keys().collected().count == 100)
        }
    }
}
