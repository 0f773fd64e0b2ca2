import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import Grepvine

@Suite("Reads and writes of a keyspace with tags (C7)", .timeLimit(.minutes(5)))
struct TaggedKeyspaceTests {
    private typealias Prices = GrepvineKeyspace<Int, [Int]>

    private static func prices(_ client: GrepvineClient) -> Prices {
        client.keyspace("price:", of: [Int].self, id: Int.self, policy: .init(tags: ["prices"]))
    }

    /// Returns what each kind of read finds for ID 7.
    private static func readings(of prices: Prices) async throws -> [Int?] {
        [
            try await prices.get(7)?.first,
            try await prices.entry(7)?.value.first,
            try await prices.get([7])[7]?.first,
            try await prices.get(7, path: "$[0]", as: Int.self)?.first,
            try await prices.values(matching: "40").collected().first?.value.first,
        ]
    }

    private static let found = [Int?](repeating: 40, count: 5)
    private static let missing = [Int?](repeating: nil, count: 5)

    enum Write: CaseIterable {
        case compute, computeMany, set, setMany, setIfAbsent, update
    }

    @Test("each read finds a value until its tag is invalidated", arguments: Write.allCases)
    func invalidation(_ write: Write) async throws {
        try await withSingleNode { client in
            let prices = Self.prices(client)
            switch write {
            case .compute: _ = try await prices.getOrCompute(7) { [40] }
            case .computeMany: _ = try await prices.getOrCompute([7]) { _ in [7: [40]] }
            case .set: try await prices.set(7, [40], expiration: .after(.seconds(600)))
            case .setMany: try await prices.set([7: [40]]).throwIfFailed()
            case .setIfAbsent: _ = try await prices.set(7, [40], if: .absent)
            case .update: try await prices.update(7) { _ in [40] }
            }
            #expect(try await Self.readings(of: prices) == Self.found)
            #expect(try await prices.getOrCompute(7) { [0] } == [40])
            try await client.invalidate(tag: "prices")
            #expect(try await Self.readings(of: prices) == Self.missing)
            #expect(try await prices.update(7) { ($0 ?? []) + [35] } == [35])
            #expect(try await prices.get(7) == [35])
        }
    }

    @Test(
        "another policy and further tags keep the keyspace's own tags",
        arguments: ["prices", "row"])
    func derivedKeyspace(tag: String) async throws {
        try await withSingleNode { client in
            let row = Self.prices(client).with(
                policy: .init(notFoundTTL: .seconds(1)), tags: ["row"])
            try await row.set(7, [40])
            #expect(try await row.get(7) == [40])
            try await client.invalidate(tag: tag)
            #expect(try await row.get(7) == nil)
        }
    }

    private static func untagged(_ client: GrepvineClient) -> Prices {
        client.keyspace("price:", of: [Int].self, id: Int.self)
    }

    enum Change: CaseIterable {
        case present, version, keep, update, expire, slide, path, root
    }

    @Test("a change keeps a value's tags, and revives nothing", arguments: Change.allCases)
    func change(_ change: Change) async throws {
        try await withSingleNode { client in
            let reader = Self.untagged(client)
            var version = try await Self.prices(client).set(7, [40]).version
            func run() async throws {
                switch change {
                case .present: _ = try await reader.set(7, [40], if: .present)
                case .version: _ = try await reader.set(7, [40], if: .version(version))
                case .keep: try await reader.set(7, [40], expiration: .keep)
                case .update: try await reader.update(7) { $0 }
                case .expire: try await reader.setExpiration(of: 7, to: .after(.seconds(600)))
                case .slide: _ = try await reader.get(7, sliding: .seconds(600))
                case .path: try await reader.set(7, path: "$[0]", to: 40)
                case .root: try await reader.set(7, path: "$", to: [40])
                }
            }
            try await run()
            #expect(try await Self.readings(of: reader) == Self.found)
            version = try #require(try await reader.entry(7)).version
            try await client.invalidate(tag: "prices")
            #expect(try await Self.readings(of: reader) == Self.missing)
            let failure = await thrown { try await run() }
            #expect(failure?.code == (change == .path ? .badRequest : nil))
            let creates = change == .keep || change == .root
            #expect(try await reader.get(7) == (creates ? [40] : nil))
        }
    }

    @Test("an invalidated value is absent for conditions, and passes on no expiry")
    func conditions() async throws {
        try await withSingleNode { client in
            let reader = Self.untagged(client)
            try await Self.prices(client).set(
                [7: [40], 8: [40]], expiration: .after(.seconds(600))
            )
            .throwIfFailed()
            #expect(try await reader.set(7, [1], if: .absent) == nil)
            try await client.invalidate(tag: "prices")
            #expect(try await reader.timeToLive(of: 7) == nil)
            #expect(try await reader.delete(7, if: .present) == nil)
            #expect(try await reader.set(7, [1], if: .absent) != nil)
            try await reader.update(8) { $0 ?? [2] }
            #expect(try await reader.get([7, 8]) == [7: [1], 8: [2]])
            #expect(try await reader.timeToLive(of: 8) == nil)
        }
    }

    @Test("concurrent increments of a tagged counter all count, until it is invalidated")
    func counter() async throws {
        try await withSingleNode { client in
            let plain = client.keyspace("quota:", of: Int.self)
            let tagged = plain.with(tags: ["quotas"])
            try await tagged.increment("ada", by: 1 << 60)
            let sums = try await withThrowingTaskGroup(of: Int64.self) { group in
                for index in 0..<40 {
                    group.addTask { try await (index % 2 == 0 ? plain : tagged).increment("ada") }
                }
                return try await group.collected()
            }
            #expect(sums.sorted() == (1...40).map { 1 << 60 + $0 })
            #expect(
                await thrown { try await plain.increment("ada", by: .max) }?.code == .badRequest)
            try await client.invalidate(tag: "quotas")
            #expect(try await plain.get("ada") == nil)
            #expect(try await plain.increment("ada") == 1)
            #expect(try await plain.increment("ada") == 2)
        }
    }

    @Test(
        "a path selects the same in a document with tags as in one without",
        arguments: [#"{"a":"x","b":{"a":"y"},"c":["$"]}"#, #"["x",{"a":"y"},["$"]]"#])
    func paths(document: String) async throws {
        let paths = [
            "$.*", "$..*", "$[*]", "$..[*]", "$..a", "$[?@]", "$[?@ == 'x' || @.a, *]", "$.*.a",
            "$..[?@ == '$']", "$[?@ == $[0]]", "$['a', 0]", "$.*.*",
        ]
        try await withSingleNode { client in
            let plain = client.keyspace(of: String.self, contentType: .json)
            for path in paths {
                try await plain.set("plain", document)
                try await plain.with(tags: [path]).set("tagged", document)
                var results: [String] = []
                for id in ["plain", "tagged"] {
                    let selected = try await plain.get(id, path: path, as: AnyValue.self)?.count
                    let deleted = try await plain.delete(id, path: path)
                    results.append("\(selected ?? -1) \(deleted) \(try await plain.get(id) ?? "")")
                }
                #expect(results[0] == results[1], "\(path)")
                try await client.invalidate(tag: path)
                #expect(try await plain.get("tagged") == nil, "\(path)")
            }
        }
    }

    private struct AnyValue: Decodable {
        init(from decoder: any Decoder) {}
    }

    @Test("a closure gives its value tags and a lifetime", arguments: [false, true])
    func closureOptions(isBatch: Bool) async throws {
        try await withSingleNode { client in
            let reader = Self.untagged(client)
            func compute(_ price: Int, invalidates: Bool = false) async throws -> [Int]? {
                @Sendable func options() async throws -> GrepvineEntryOptions {
                    if invalidates { try await client.invalidate(tag: "row") }
                    return .init(tags: ["row"], expiration: .after(.seconds(600)))
                }
                guard isBatch else {
                    return try await reader.getOrCompute(7) { entry in
                        entry = try await options()
                        return [price]
                    }
                }
                return try await reader.getOrCompute([7]) { _, entries in
                    entries[7] = try await options()
                    return [7: [price]]
                }[7]
            }
            #expect(try await [compute(1), compute(2)] == [[1], [1]])
            #expect(try await reader.timeToLive(of: 7) != nil)
            try await client.invalidate(tag: "row")
            #expect(try await [compute(3), compute(4)] == [[3], [3]])
            try await client.invalidate(tag: "row")
            #expect(try await [compute(5, invalidates: true), compute(6)] == [[5], [6]])
        }
    }

    @Test("a tag without a record may have been invalidated during a long computation")
    func purgedTag() async throws {
        try await withSingleNode { client throws in
            func generations(since start: Instant) async throws -> Generations {
                try await KeyOperations(client)
                    .generations(of: [TagKey.named("row")], unchangedSince: start)
            }
            #expect(try await generations(since: SystemClock.instant() - .seconds(3)).isEmpty)
            #expect(try await generations(since: SystemClock.instant()).count == 1)
        }
    }

    @Test("a value with a stamp stays stored and is a miss, also as a backup has it")
    func stamped() async throws {
        try await withSingleNode { client in
            let operations = KeyOperations(client)
            try await operations.execute(
                AtomicCommand(setting: Array("[40]".utf8), .json, .never, stamp: 7), on: "price:7")
            for reader in [Self.prices(client), Self.untagged(client)] {
                #expect(try await Self.readings(of: reader) == Self.missing)
                #expect(try await reader.setExpiration(of: 7, to: .after(.seconds(60))) == nil)
            }
            let stored = try #require(try await operations.entry(of: "price:7"))
            try await client.allKeys(writing: .json).set("price:8", stored.portable.value)
            #expect(try await operations.entry(of: "price:8")?.contentType == .json)
            #expect(try await Self.untagged(client).get(8) == nil)
        }
    }

    @Test("an increment does not count on from a value with a stamp", arguments: [[], ["t"]])
    func stampedCounter(tags: [String]) async throws {
        try await withSingleNode { client in
            try await KeyOperations(client).execute(
                AtomicCommand(setting: Array("40".utf8), .json, .never, stamp: 7), on: "n")
            let numbers = client.keyspace(of: Int.self).with(tags: tags)
            for count in Int64(1)...3 { #expect(try await numbers.increment("n") == count) }
        }
    }

    @Test("no write of a Redis client to the expiry or the name revives a value")
    func redisWrites() async throws {
        try await withSingleNode { client in
            try await Self.prices(client).set(8, [40])
            _ = try await client.execute(["EXPIRE", "price:8", 600])
            _ = try await client.execute(["RENAME", "price:8", "price:7"])
            #expect(try await Self.untagged(client).get(7) == [40])
            try await client.invalidate(tag: "prices")
            #expect(try await Self.untagged(client).get(7) == nil)
        }
    }

    @Test("a feed delivers values without their tags, and an invalidated one as a delete")
    func feed() async throws {
        try await withSingleNode { client in
            let prices = Self.prices(client)
            try await prices.set(7, [40])
            try await prices.with(tags: ["row"]).set(8, [50])
            try await client.invalidate(tag: "row")
            var values: [GrepvineKey: [Int]?] = [:]
            for try await event in prices.changes(from: .existing) {
                if event == .endOfExisting { break }
                guard case .update(let change) = event else { continue }
                values.updateValue(try prices.value(of: change), forKey: change.key)
            }
            #expect(values == ["price:7": [40], "price:8": nil])
        }
    }

    @Test(
        "a followed grep has the same hit in a value with tags as in one without",
        arguments: [#"{"a":"lamp"}"#, "[\n\"lamp\"]", #""lamp""#, "a\nlamp", "lamp\n"])
    func follow(value: String) async throws {
        try await withSingleNode { client in
            let isText = value.first?.isLetter == true
            let plain = client.keyspace(of: String.self, contentType: isText ? .text : .json)
            var hits: [GrepHit] = []
            for try await event in plain.follow(GrepQuery("lamp"), from: .existing) {
                if event == .endOfExisting {
                    try await plain.with(tags: ["lamp"]).set("other", "[1]")
                    try await plain.with(tags: ["lamp"]).set("tagged", value)
                    try await plain.set("plain", value)
                }
                if case .update(let hit) = event { hits.append(hit) }
                if hits.count == 2 { break }
            }
            #expect(Set(hits.map(\.key)) == ["plain", "tagged"])
            #expect(hits[0].lines == hits[1].lines && hits.map(\.matches) == [1, 1])
        }
    }

    @Test(
        "a followed pattern that is anchored at the header finds existing and new values with tags",
        arguments: [
            (#"^\{"name""#, #"{"name":"lamp"}"#), (#"^\[1\]$"#, "[1]"), (#"\{"n"#, #"{"n":1}"#),
        ], [GrepQuery.Output.lines, .keys])
    func followAnchored(example: (pattern: String, value: String), output: GrepQuery.Output)
        async throws
    {
        try await withSingleNode { client in
            let plain = client.keyspace(of: String.self, contentType: .json)
            var query = GrepQuery(example.pattern)
            query.output = output
            try await plain.with(tags: ["kept"]).set("existing", example.value)
            try await plain.with(tags: ["gone"]).set("invalid", example.value)
            try await client.invalidate(tag: "gone")
            var keys: [GrepvineKey] = []
            for try await event in plain.follow(query, from: .existing) {
                if event == .endOfExisting {
                    try await plain.with(tags: [example.value]).set("only-its-tag", "0")
                    try await plain.with(tags: ["kept"]).set("new", example.value)
                    try await plain.set("plain", example.value)
                }
                guard case .update(let hit) = event else { continue }
                #expect(hit.encodings.isEmpty)
                keys.append(hit.key)
                if hit.key == "plain" { break }
            }
            #expect(keys == ["existing", "new", "plain"])
        }
    }

    @Test("a feed delivers a value with a stamp as a delete")
    func stampedFeed() async throws {
        try await withSingleNode { client in
            let stamped = AtomicCommand(setting: Array("[40]".utf8), .json, .never, stamp: 7)
            try await KeyOperations(client).execute(stamped, on: "price:7")
            var changes: [GrepvineChange] = []
            for try await event in Self.untagged(client).changes(from: .existing) {
                if event == .endOfExisting {
                    try await KeyOperations(client).execute(stamped, on: "price:8")
                }
                if case .update(let change) = event { changes.append(change) }
                if changes.count == 2 { break }
            }
            #expect(changes.map(\.key) == ["price:7", "price:8"])
            #expect(changes.allSatisfy { $0.kind == .delete && $0.value == nil })
        }
    }

    @Test("a value that cannot be decoded does not hide the others of a batch")
    func undecodable() async throws {
        try await withSingleNode { client in
            let prices = Self.prices(client)
            try await prices.set(7, [40])
            try await client.strings.set("price:8", "text")
            #expect(try await prices.get([7, 8, 9]) == [7: [40]])
            let results = try await prices.results([7, 8, 9])
            #expect(Set(results.keys) == [7, 8])
            #expect(await thrown { try results[8]?.get() }?.code == .badValue)
            #expect(await thrown { try await prices.get([8, 9]) }?.code == .badValue)
        }
    }
}
