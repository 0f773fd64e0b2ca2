import Grepvine
import GrepvineTesting
import TestSupport
import Testing

@Suite("Commands, messages and queries", .timeLimit(.minutes(5)))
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
                throw GrepvineError.notApplied(.badValue, "\(replies)")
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
            ["XREAD", "BLOCK", "0", "STREAMS", "k", "$"], [" put back", "lpush", "x"],
            ["GET", [UInt8]([0xff] + "grepvine{0}s".utf8)], ["EVAL", "return 1", "5"],
        ] as [[any GrepvineBytesConvertible]])
    func refusals(_ command: [any GrepvineBytesConvertible]) async throws {
        try await withSingleNode { client throws in
            #expect(await thrown { try await client.execute(command) }?.code == .badRequest)
            let failure = await thrown {
                try await client.execute(transaction: [["SET", "other", "1"], command])
            }
            #expect(failure?.code == .badRequest)
            #expect(try await client.strings.get("other") == nil)
        }
    }

    @Test("commands read and change hashes, sets and sorted sets")
    func collections() async throws {
        let a = GrepvineReply.string([97])
        let b = GrepvineReply.string([98])
        let steps: [(command: [any GrepvineBytesConvertible], reply: GrepvineReply)] = [
            (["HSET", "h", "a", 1, "b", "x"], .integer(2)),
            (["HINCRBY", "h", "a", 2], .integer(3)),
            (["HDEL", "h", "b", "c"], .integer(1)),
            (["HGETALL", "h"], .array([a, .string([51])])),
            (["HMGET", "h", "a", "b"], .array([.string([51]), .null])),
            (["HLEN", "h"], .integer(1)),
            (["SADD", "s", "a", "b", "a"], .integer(2)),
            (["SREM", "s", "a"], .integer(1)),
            (["SISMEMBER", "s", "a"], .integer(0)),
            (["SISMEMBER", "s", "b"], .integer(1)),
            (["SMEMBERS", "s"], .array([b])),
            (["SCARD", "s"], .integer(1)),
            (["ZADD", "z", 1, "a", Double.infinity, "b", 0, "c"], .integer(3)),
            (["ZINCRBY", "z", 0.5, "a"], .double(1.5)),
            (["ZREM", "z", "c"], .integer(1)),
            (["ZSCORE", "z", "a"], .double(1.5)),
            (["ZSCORE", "z", "c"], .null),
            (
                ["ZRANGE", "z", 0, 4, "REV", "WITHSCORES"],
                .array([b, .double(.infinity), a, .double(1.5)])
            ),
            (["ZCARD", "z"], .integer(2)),
        ]
        try await withSingleNode { client throws in
            for (command, reply) in steps {
                #expect(try await client.execute(command) == reply, "\(command)")
            }
        }
    }

    @Test("typed calls on a collection report the wrong type, and leave it as it is")
    func wrongType() async throws {
        try await withSingleNode { client in
            try await client.execute(["HSET", "k", "f", "v"])
            let calls: [() async throws -> Void] = [
                { _ = try await client.strings.get("k") },
                { _ = try await client.strings.get(["k"]) },
                { _ = try await client.bytes.update("k") { $0 } },
                { _ = try await client.strings.increment("k") },
                { _ = try await client.strings.increment("k", expiringAfter: .seconds(9)) },
                { _ = try await client.strings.get("k", path: "$", as: String.self) },
                { _ = try await client.execute(["SCARD", "k"], isReadOnly: true) },
            ]
            for call in calls { #expect(await thrown { try await call() }?.code == .wrongType) }
            #expect(try await client.bytes.entry("k")?.contentType == .hash)
            #expect(
                try await client.execute(["HGETALL", "k"]).elements?.map(\.text) == ["f", "v"])
        }
    }

    @Test("a command drops the keys that it names from the near cache")
    func nearCache() async throws {
        try await withSingleNode { plain in
            var configuration = plain.configuration
            configuration.nearCache = GrepvineNearCacheConfiguration(maxBytes: 1 << 20)
            try await withGrepvineClient(configuration) { client in
                while client.nearCacheStatistics?.hits == 0 {
                    _ = try await client.strings.get("b")
                }
                try await client.execute(["MSET", "a", "1", "b", "2"])
                #expect(try await client.strings.get("b") == "2")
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
                let received = try await [
                    direct.prefix(50).collected(), matching.prefix(50).collected(),
                ]
                for messages in received {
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
            let quiet = try await client.subscribe(to: ["a"])
            let slow = try await client.subscribe(to: ["b"])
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
            let words = client.keyspace("w:", of: String.self)
            let all = (100..<400).map { ("\($0)", $0 % 2 == 0 ? "even" : "odd") }
            try await words.set(Dictionary(uniqueKeysWithValues: all)).throwIfFailed()
            try await client.strings.set("outside", "even")
            var query = GrepQuery("even")
            let found = try await words.values(matching: query).collected()
            #expect(found.map(\.id) == all.filter { $0.1 == "even" }.map(\.0))
            #expect(found.allSatisfy { $0.value == "even" })
            #expect(try await words.delete(matching: query, as: .literal).deleted == 150)
            #expect(
                try await client.strings.values(matching: query).collected().count == 1)
            query.pattern = "odd"
            query.limit = 3
            #expect(try await words.values(matching: query).collected().count == 3)
            #expect(
                await thrown { try await words.delete(matching: query, as: .literal) }?.code
                    == .badRequest)
            #expect(
                await thrown { try await client.strings.delete(prefix: "") }?.code == .badRequest)
            #expect(try await words.delete(prefix: "1") == 50)
            #expect(try await words.ids().collected().count == 100)
        }
    }
}
