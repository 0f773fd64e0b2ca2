import Grepvine
import GrepvineDistCore
import TestSupport

/// A type of value that holds a number. Each has its own stored form of tags.
protocol KeyspaceValue: Codable, Sendable {
    init(number: Int)
    var number: Int { get }
}

extension Int: KeyspaceValue {
    init(number: Int) { self = number }
    var number: Int { self }
}

extension String: KeyspaceValue {
    init(number: Int) { self = "\(number)" }
    var number: Int { Int(self) ?? .min }
}

struct ModelDocument: KeyspaceValue {
    var number: Int
}

/// Makes random calls on keyspaces that differ in their policies, and compares each result with
/// `KeyspaceModel`.
struct KeyspaceModelRun<Value: KeyspaceValue> {
    struct Mismatch: Error, CustomStringConvertible {
        let description: String
    }

    private struct DatabaseIsDown: Error {}

    private typealias Keyspace = GrepvineKeyspace<Int, Value>
    private typealias Policy = KeyspaceModel.Policy
    private typealias Lifetime = KeyspaceModel.Lifetime

    private enum Call: CaseIterable {
        case get, getMany, slide, set, setMany, setIf, delete, deleteMany, deleteIf, update
        case increment, setExpiration, invalidate, compute, computeMany, computeAndFail, member
        case list, search, deleteAll, wait
    }

    private let ids = [1, 2, 10, 11, 100]
    /// Short enough to have passed after `pass(moment)`, even on real nodes.
    private let instant = Duration.milliseconds(1)
    private let moment = Duration.milliseconds(20)

    private let client: GrepvineClient
    /// Nil for real nodes.
    private let clock: GrepvineTestClock?
    private let name: String
    private let start = ContinuousClock.now
    private var random: SeededGenerator
    private var model = KeyspaceModel()
    /// The last version that a read of each ID has returned, with the model's revision then.
    private var seen: [Int: (version: GrepvineVersion, revision: Int)] = [:]
    private var history: [String] = []

    /// - Parameter name: The prefix of the keys and tags, which no other run may use.
    init(_ client: GrepvineClient, clock: GrepvineTestClock?, seed: UInt64, name: String) {
        self.client = client
        self.clock = clock
        self.name = "\(name)-\(Value.self)-\(seed)"
        random = SeededGenerator(testSeed: seed)
    }

    /// Makes some calls. After an error of the client, the model no longer applies.
    mutating func run(steps: Int) async throws {
        for _ in 0..<steps {
            let id = pick(ids)
            let policy = randomPolicy()
            let call = pick(Call.allCases + [.set, .set, .setIf, .compute, .invalidate])
            history.append("\(call) \(id) with \(policy)")
            try await make(call, id, policy, keyspace(policy))
            let isEnding = ids.contains { model.timeToLive(of: $0).map { $0 <= instant } ?? false }
            if isEnding { try await pass(moment) }
            try await check(id, keyspace(randomPolicy()))
        }
    }

    /// Checks that the keyspace has no value that the model lacks. A hung node runs its requests
    /// when it resumes, and a late invalidation may then remove more.
    func checkThatNothingIsRevived() async throws {
        let found = try await keyspace(Policy()).get(ids).mapValues(\.number)
        let expected = model.numbers.filter { found[$0.key] != nil || model[$0.key]?.tags == [] }
        try expect(found, expected, "the values")
    }

    private mutating func make(_ call: Call, _ id: Int, _ policy: Policy, _ keyspace: Keyspace)
        async throws
    {
        let old = model[id]?.number
        let number = Int.random(in: 0..<1000, using: &random)
        let value = Value(number: number)
        let some = ids.filter { $0 == id || Bool.random(using: &random) }
        let lifetime = pick(
            [.unnamed, .unnamed, .never, .keep, .after(instant), .after(hours(1))] as [Lifetime])
        let expiration = lifetime.expiration
        note("number \(number), batch \(some), lifetime \(lifetime)")
        switch call {
        case .get: try expect(try await keyspace.get(id)?.number, old, "get")
        case .getMany:
            let found = try await keyspace.get(some).mapValues(\.number)
            try expect(found, model.numbers.filter { some.contains($0.key) }, "get")
        case .slide:
            let window = hours(pick([1, 2, 8]))
            note("sliding \(window)")
            try expect(try await keyspace.get(id, sliding: window)?.number, old, "a sliding read")
            model.slide(id, to: window)
        case .set:
            if let expiration {
                try await keyspace.set(id, value, expiration: expiration)
            } else {
                try await keyspace.set(id, value)
            }
            model.replace(id, with: number, lifetime, policy)
        case .setMany:
            let values = Dictionary(uniqueKeysWithValues: some.map { ($0, value) })
            try await keyspace.set(values, expiration: expiration).throwIfFailed()
            for id in some { model.replace(id, with: number, lifetime, policy) }
        case .setIf:
            let (condition, holds) = randomCondition(id)
            let receipt = try await keyspace.set(id, value, expiration: expiration, if: condition)
            try expect(receipt != nil, holds, "the condition")
            if holds { model.change(id, to: number, lifetime, policy) }
        case .delete:
            try await keyspace.delete(id)
            model.delete(id)
        case .deleteMany:
            try await keyspace.delete(some).throwIfFailed()
            for id in some { model.delete(id) }
        case .deleteIf:
            let (condition, holds) = randomCondition(id)
            try expect(try await keyspace.delete(id, if: condition) != nil, holds, "the condition")
            if holds { model.delete(id) }
        case .update:
            let new = number % 5 == 0 ? nil : value
            var received: Int?
            try await keyspace.update(id, expiration: expiration ?? .keep) {
                received = $0?.number
                return new
            }
            try expect(received, old, "the value that update passes")
            guard new != nil else { return model.delete(id) }
            model.change(id, to: number, expiration == nil ? .keep : lifetime, policy)
        case .increment where Value.self != ModelDocument.self:
            let window = pick([nil, hours(8)])
            note("window \(window as Any)")
            let sum = try await keyspace.increment(id, by: 3, expiringAfter: window)
            try expect(Int(sum), (old ?? 0) + 3, "the sum")
            let created = window.map(Lifetime.after) ?? .unnamed
            model.change(id, to: Int(sum), old == nil ? created : .keep, policy)
        case .setExpiration:
            guard let expiration, expiration != .keep else { return }
            let receipt = try await keyspace.setExpiration(of: id, to: expiration)
            try expect(receipt != nil, old != nil, "whether the key has a value")
            model.setExpiration(of: id, to: lifetime)
            seen[id] = nil
        case .invalidate:
            let tag = pick(["a", "b", "c", "row\(id)"])
            note(tag)
            try await client.invalidate(tag: "\(name):\(tag)")
            model.invalidate(tag)
        case .compute, .computeMany:
            try await compute(call == .compute ? [id] : some, value, lifetime, policy, keyspace)
        case .computeAndFail:
            var found: Int?
            do {
                found = try await keyspace.getOrCompute(id) { () -> Value in throw DatabaseIsDown()
                }
                .number
            } catch is DatabaseIsDown {}
            // Whether an expired value is still there depends on the policy of its writer.
            guard old != nil || found != nil else { return }
            try expect(found, old ?? model.fallback(for: id, policy), "the last value")
        case .member where Value.self == ModelDocument.self && clock == nil:
            let found = try await keyspace.get(id, path: "$.number", as: Int.self)
            try expect(found, old.map { [$0] }, "the member")
            guard old != nil else { return }
            try await keyspace.set(id, path: "$.number", to: number)
            model.change(id, to: number, .keep, Policy())
            seen[id] = nil
        case .list:
            var listed: [Int] = []
            for try await id in keyspace.ids() { listed.append(id) }
            try expect(listed.sorted(), model.numbers.keys.sorted(), "the IDs")
            try expect(try await paged("", keyspace), model.numbers.keys.sorted(), "the pages")
        case .search where clock == nil: try await search(keyspace)
        case .deleteAll where number % 4 == 0:
            try expect(try await keyspace.delete(prefix: ""), model.numbers.count, "the count")
            for id in ids { model.delete(id) }
        case .wait where clock != nil: try await pass(.seconds(7 * 60 * (1 + number % 6)))
        case .increment, .member, .search, .deleteAll, .wait: break
        }
    }

    /// Computes one or several values. The closure chooses a lifetime, and may add the row's tag.
    private mutating func compute(
        _ ids: [Int], _ value: Value, _ lifetime: Lifetime, _ policy: Policy, _ keyspace: Keyspace
    ) async throws {
        let addsTag = Bool.random(using: &random)
        note("adds a tag: \(addsTag)")
        let lifetime = lifetime.expiration == .keep ? .unnamed : lifetime
        let decide: @Sendable (Int, inout GrepvineEntryOptions) -> Value = { [name] id, entry in
            if addsTag { entry.tags.append("\(name):row\(id)") }
            if let expiration = lifetime.expiration { entry.expiration = expiration }
            return value
        }
        let found: [Int: Value]
        if ids.count == 1 {
            found = [ids[0]: try await keyspace.getOrCompute(ids[0]) { decide(ids[0], &$0) }]
        } else {
            found = try await keyspace.getOrCompute(ids) { missing, entries in
                var values: [Int: Value] = [:]
                for id in missing {
                    values[id] = decide(id, &entries[id, default: GrepvineEntryOptions()])
                }
                return values
            }
        }
        for id in ids where model[id] == nil {
            var policy = policy
            if addsTag { policy.tags.insert("row\(id)") }
            model.replace(id, with: value.number, lifetime, policy)
        }
        let expected = model.numbers.filter { ids.contains($0.key) }
        try expect(found.mapValues(\.number), expected, "the computed values")
    }

    /// Searches for a digit, which the names of the tags contain too.
    private func search(_ keyspace: Keyspace) async throws {
        let expected = model.numbers.filter { "\($0.value)".contains("1") }
        var found: [Int: Int] = [:]
        for try await (id, value) in keyspace.values(matching: "1") { found[id] = value.number }
        try expect(found, expected, "the values of a search")
        var hits: [Int?] = []
        for try await hit in keyspace.grep("1").hits { hits.append(keyspace.id(of: hit.key)) }
        try expect(hits.compactMap(\.self).sorted(), expected.keys.sorted(), "the hits")
        let counts = try await keyspace.grep("1").counts(by: .total)
        try expect(counts.map { Int($0.count) }, [expected.count], "the count")
        try expect(try await paged("1", keyspace), expected.keys.sorted(), "the pages of a search")
    }

    private func paged(_ query: GrepQuery, _ keyspace: Keyspace) async throws -> [Int] {
        var ids: [Int] = []
        var cursor: String?
        repeat {
            let page = try await keyspace.page(matching: query, limit: 2, after: cursor)
            cursor = page.cursor
            if cursor != nil { try expect(page.values.count, 2, "the size of a page") }
            ids += page.values.map(\.id)
        } while cursor != nil
        return ids
    }

    /// Compares the value of an ID and the time that it has left.
    private mutating func check(_ id: Int, _ keyspace: Keyspace) async throws {
        let entry = try await keyspace.entry(id)
        try expect(entry?.value.number, model[id]?.number, "the value afterwards")
        if let entry, let revision = model[id]?.revision, Bool.random(using: &random) {
            seen[id] = (entry.version, revision)
        }
        var left = try await keyspace.timeToLive(of: id)
        let expected = model.timeToLive(of: id)
        // On real nodes, the calls themselves take time.
        if clock == nil, let actual = left, let expected,
            (expected - start.duration(to: .now) - .seconds(1)...expected + .seconds(10))
                .contains(actual)
        {
            left = expected
        }
        try expect(left, expected, "the time to live afterwards")
        try expect(entry?.expiry != nil, expected != nil, "whether the entry expires")
    }

    private mutating func pass(_ time: Duration) async throws {
        note("\(time) pass")
        model.now += time
        guard let clock else { return try await Task.sleep(for: time) }
        clock.advance(by: time)
    }

    private mutating func randomCondition(_ id: Int) -> (GrepvineCondition, holds: Bool) {
        var conditions: [(GrepvineCondition, Bool)] = [
            (.absent, model[id] == nil), (.present, model[id] != nil),
        ]
        if let (version, revision) = seen[id] {
            conditions.append((.version(version), model[id]?.revision == revision))
        }
        let condition = pick(conditions)
        note("if \(condition.0)")
        return condition
    }

    private mutating func randomPolicy() -> Policy {
        pick([
            Policy(), Policy(lifetime: hours(2)), Policy(tags: ["a"]),
            Policy(tags: ["a", "b"], lifetime: hours(4)),
            Policy(tags: ["c"], lifetime: hours(1), staleIfError: hours(1)),
            Policy(lifetime: instant, staleIfError: hours(1)),
        ])
    }

    /// Builds the policy in steps, each of which must keep what the others have named.
    private func keyspace(_ policy: Policy) -> Keyspace {
        var keyspace = client.keyspace("\(name):", of: Value.self, id: Int.self)
        if let lifetime = policy.lifetime {
            keyspace = keyspace.with(policy: .init(expiration: .after(lifetime)))
        }
        keyspace = keyspace.with(tags: policy.tags.sorted().map { "\(name):\($0)" })
        guard let limit = policy.staleIfError else { return keyspace }
        return keyspace.with(policy: .init(staleIfError: limit))
    }

    private func hours(_ count: Int) -> Duration { .seconds(3600 * count) }

    private mutating func pick<Choice>(_ choices: [Choice]) -> Choice {
        choices[Int.random(in: choices.indices, using: &random)]
    }

    private mutating func note(_ detail: String) { history[history.count - 1] += "; \(detail)" }

    private func expect<Result: Equatable>(_ found: Result, _ expected: Result, _ subject: String)
        throws
    {
        guard found != expected else { return }
        throw Mismatch(
            description: "\(name), step \(history.count), \(subject): \(found), but the model has"
                + " \(expected), after\n" + history.suffix(12).joined(separator: "\n"))
    }
}

extension KeyspaceModel.Lifetime {
    fileprivate var expiration: GrepvineExpiration? {
        switch self {
        case .unnamed: nil
        case .never: .never
        case .keep: .keep
        case .after(let time): .after(time)
        }
    }
}
