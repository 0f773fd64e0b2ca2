import Grepvine
import Testing

/// Code as an application writes it, with one import and only public declarations. Most of it is a
/// test of the compiler's inference, so it has no type annotations that an application would omit.
@Suite("An application's code", .timeLimit(.minutes(5)))
struct ApplicationCodeTests {
    private struct User: Codable, Equatable {
        var name: String
    }

    private actor Ledger {
        private(set) var total = 0

        func add(_ amount: Int, through client: GrepvineClient) async throws -> Int {
            var previous = 0
            try await client.withLease("ledger", ttl: .seconds(600)) { _ in
                assertIsolated()
                previous = total
                try await client.strings.set("last", "\(amount)")
                assertIsolated()
                total += amount
            }
            return previous
        }
    }

    private actor FakeUsers: GrepvineKeyspaceProtocol {
        private var users: [Int: User] = [:]

        func get(_ id: Int) -> User? { users[id] }

        func set(
            _ id: Int, _ value: User, expiration: GrepvineExpiration,
            retrying version: GrepvineVersion?
        ) -> GrepvineWriteReceipt {
            users[id] = value
            return GrepvineWriteReceipt()
        }

        func delete(_ id: Int, retrying version: GrepvineVersion?) -> GrepvineWriteReceipt {
            users[id] = nil
            return GrepvineWriteReceipt()
        }

        func getOrCompute(
            _ id: Int, _ compute: @escaping @Sendable @concurrent () async throws -> User?
        ) async throws -> User? {
            if let user = users[id] { return user }
            users[id] = try await compute()
            return users[id]
        }
    }

    @Test("a command takes numbers, and arrays of strings or keys")
    func commands() async throws {
        try await withSingleNode { client in
            let amount = 4
            try await client.execute(["INCRBY", "a", 3])
            let sum = try await client.execute(["INCRBY", "a", amount]).integer
            try await client.execute(["MSET", "b", 1.5, "c", 2, "d", amount])
            let names = ["a", "b", "none"]
            let keys = [Grepvine.GrepvineKey("c"), GrepvineKey("d")]
            let byName = try await client.execute(["DEL"] + names).integer
            let byKey = try await client.execute(["DEL"] + keys).integer
            #expect([sum, byName, byKey] == [7, 2, 2])
        }
    }

    @Test("getOrCompute returns an optional only for a closure that does")
    func computedTypes() async throws {
        @Sendable func find(_ name: String) async throws -> User? {
            name.isEmpty ? nil : User(name: name)
        }
        try await withSingleNode { client in
            let users = client.keyspace("users:", of: User.self, id: Int.self)
            let text = try await client.strings.getOrCompute("motto") { "hello" }
            let ada = try await users.getOrCompute(1) { User(name: "Ada") }
            let alan = try await users.with(policy: .init(tags: ["users"])).getOrCompute(2) {
                let name = "Alan"
                return User(name: name)
            }
            let grace = try await users.getOrCompute(3) { try await find("Grace") }
            let nobody = try await users.getOrCompute(4) {
                guard let user = try await find("") else { return nil }
                return user
            }
            let edsger = try await users.getOrCompute(5) {
                let name = "Edsger"
                return try await find(name)
            }
            let page = try await users.getOrCompute([1, 4, 6]) { missing in
                let known = missing.filter { $0 != 4 }
                return Dictionary(
                    uniqueKeysWithValues: known.map { ($0, User(name: "user \($0)")) })
            }
            #expect(text.count == 5 && ada.name == "Ada" && alan.name == "Alan")
            #expect([grace?.name, nobody?.name, edsger?.name] == ["Grace", nil, "Edsger"])
            #expect([page[1]?.name, page[4]?.name, page[6]?.name] == ["Ada", nil, "user 6"])
            let stored = try await client.strings.get(["motto", "users:1"])
            #expect(stored == ["motto": "hello", "users:1": #"{"name":"Ada"}"#])
        }
    }

    @Test("the closure of a lease runs on its actor, and changes that and local variables")
    func leaseOnActor() async throws {
        try await withSingleNode { client in
            let ledger = Ledger()
            let first = try await ledger.add(3, through: client)
            let second = try await ledger.add(4, through: client)
            let total = await ledger.total
            #expect([first, second, total] == [0, 3, 7])
        }
    }

    @Test("replies, messages, changes and counts print as text")
    func descriptions() async throws {
        try await withSingleNode { client in
            let users = client.keyspace("users:", of: User.self, id: Int.self)
            let receipt = try await users.set(1, User(name: "Ada"))
            let replies = try await client.execute(transaction: [
                ["SET", "k", "lamps"], ["STRLEN", "k"], ["MGET", "k", "none"],
            ])
            #expect("\(replies)" == #"["OK", 5, ["lamps", nil]]"#)

            let counts = try await users.grep(GrepQuery("Ada")).counts(by: .jsonPath("$.name"))
            #expect("\(counts)" == #"["Ada": 1]"#)

            let news = try await client.subscribe(to: ["news"])
            try await client.publish("hello", to: "news")
            var lines: [String] = []
            for try await message in news.prefix(1) { lines.append("\(message)") }
            for try await case .update(let change) in users.changes(from: .existing) {
                lines.append("\(change)")
                break
            }
            #expect(lines == [#"news: "hello""#, "set users:1, version \(receipt.version)"])
        }
    }

    @Test("a fake can take the place of a keyspace")
    func fake() async throws {
        @Sendable func find(_ name: String) async throws -> User? {
            name.isEmpty ? nil : User(name: name)
        }
        func exercise(_ users: any GrepvineKeyspaceProtocol<Int, User>) async throws {
            try await users.set(1, User(name: "Ada"))
            let cached = try await users.getOrCompute(1) { User(name: "Alan") }
            try await users.delete(1)
            let deleted = try await users.get(1)
            let computed = try await users.getOrCompute(1) { User(name: "Grace") }
            let nobody = try await users.getOrCompute(2) { try await find("") }
            #expect(deleted == nil && nobody == nil)
            #expect([cached.name, computed.name] == ["Ada", "Grace"])
            for id in [7, 8, 9] { try await users.set(id, User(name: "Alan")) }
            try await users.delete([7, 8, 9]).throwIfFailed()
            #expect(try await users.get([1, 7, 8, 9]) == [1: User(name: "Grace")])
        }
        try await exercise(FakeUsers())
        try await withSingleNode {
            try await exercise($0.keyspace("users:", of: User.self, id: Int.self))
        }
    }

    @Test("an empty search deletes nothing, although the keyspace has a prefix")
    func emptySearch() async throws {
        try await withSingleNode { client in
            let users = client.keyspace("users:", of: User.self, id: Int.self)
            try await users.set(1, User(name: "Ada"))
            let error = await thrown { try await users.delete(matching: "", as: .literal) }
            let user = try await users.get(1)
            #expect(error?.code == .badRequest && error?.isDefinite == true && user != nil)
        }
    }
}
