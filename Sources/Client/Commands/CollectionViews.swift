import GrepvineDistCore

/// A view of a Redis hash whose fields and values are text.
///
/// Each call is one atomic command, with the failures of `GrepvineClient.execute`. A missing key
/// is an empty hash, and text that is not valid UTF-8 is a `badValue`.
public struct GrepvineHash: Sendable {
    fileprivate let key: CollectionKey

    /// Returns the value of a field, or nil if it does not exist (`HGET`).
    public func value(for field: String) async throws -> String? {
        let reply = try await key.read("HGET", [field])
        return reply == .null ? nil : try reply.requiredText()
    }

    /// Returns all fields with their values (`HGETALL`).
    public func contents() async throws -> [String: String] {
        let pairs = try await key.read("HGETALL").pairs { try $0.requiredText() }
        return try Dictionary(pairs) { _, _ in
            throw GrepvineFailure(.badValue, "two fields are equal as strings, but not as bytes")
        }
    }

    /// Returns the number of fields (`HLEN`).
    public func count() async throws -> Int { try await key.read("HLEN").count() }

    /// Sets fields, and returns how many of them are new (`HSET`).
    @discardableResult
    public func set(_ values: [String: String]) async throws -> Int {
        try await key.change("HSET", values.flatMap { [$0, $1] })
    }

    /// Adds to the integer in a field, or to 0 if it is missing, and returns the sum (`HINCRBY`).
    @discardableResult
    public func increment(_ field: String, by amount: Int64 = 1) async throws -> Int64 {
        Int64(try await key.change("HINCRBY", [field, "\(amount)"]))
    }

    /// Removes fields, and returns how many of them existed (`HDEL`).
    @discardableResult
    public func remove(_ fields: some Sequence<String>) async throws -> Int {
        try await key.change("HDEL", Array(fields))
    }
}

/// A view of a Redis set of strings. Calls behave like those of ``GrepvineHash``.
public struct GrepvineSet: Sendable {
    fileprivate let key: CollectionKey

    /// Returns whether the set has a member (`SISMEMBER`).
    public func contains(_ member: String) async throws -> Bool {
        try await key.read("SISMEMBER", [member]).count() == 1
    }

    /// Returns all members, in no particular order (`SMEMBERS`).
    public func members() async throws -> [String] {
        guard let members = try await key.read("SMEMBERS").elements else {
            throw GrepvineFailure.unexpectedResponse
        }
        return try members.map { try $0.requiredText() }
    }

    /// Returns the number of members (`SCARD`).
    public func count() async throws -> Int { try await key.read("SCARD").count() }

    /// Adds members, and returns how many of them are new (`SADD`).
    @discardableResult
    public func insert(_ members: some Sequence<String>) async throws -> Int {
        try await key.change("SADD", Array(members))
    }

    /// Removes members, and returns how many of them existed (`SREM`).
    @discardableResult
    public func remove(_ members: some Sequence<String>) async throws -> Int {
        try await key.change("SREM", Array(members))
    }
}

/// A view of a Redis sorted set of strings. Calls behave like those of ``GrepvineHash``.
public struct GrepvineSortedSet: Sendable {
    fileprivate let key: CollectionKey

    /// Returns the score of a member, or nil if it does not exist (`ZSCORE`).
    public func score(of member: String) async throws -> Double? {
        let reply = try await key.read("ZSCORE", [member])
        return reply == .null ? nil : try reply.score()
    }

    /// Returns the members at some positions with their scores (`ZRANGE`). The position 0 has the
    /// lowest score, or the highest if `descending`. Negative positions are a `badRequest`.
    public func members(at positions: Range<Int>, descending: Bool = false) async throws
        -> [(member: String, score: Double)]
    {
        guard !positions.isEmpty else { return [] }
        guard positions.lowerBound >= 0 else {
            throw GrepvineFailure(
                .badRequest, "the positions \(positions) are negative; nothing was sent")
        }
        let range = ["\(positions.lowerBound)", "\(positions.upperBound - 1)", "WITHSCORES"]
        return try await key.read("ZRANGE", range + (descending ? ["REV"] : []))
            .pairs { try $0.score() }
    }

    /// Returns the number of members (`ZCARD`).
    public func count() async throws -> Int { try await key.read("ZCARD").count() }

    /// Adds members or changes their scores, and returns how many of them are new (`ZADD`).
    @discardableResult
    public func set(_ scores: [String: Double]) async throws -> Int {
        try await key.change("ZADD", scores.flatMap { ["\($1)", $0] })
    }

    /// Adds to the score of a member, or to 0 if it is missing, and returns the sum (`ZINCRBY`).
    @discardableResult
    public func increment(_ member: String, by amount: Double = 1) async throws -> Double {
        try await key.run("ZINCRBY", ["\(amount)", member], isReadOnly: false).score()
    }

    /// Removes members, and returns how many of them existed (`ZREM`).
    @discardableResult
    public func remove(_ members: some Sequence<String>) async throws -> Int {
        try await key.change("ZREM", Array(members))
    }
}

/// Views of collections. Creating one sends nothing.
extension GrepvineClient {
    /// Returns a view of the hash at a key.
    public func hash(at key: some GrepvineKeyConvertible) -> GrepvineHash {
        GrepvineHash(key: CollectionKey(client: self, key: key.grepvineKey))
    }

    /// Returns a view of the set at a key.
    public func set(at key: some GrepvineKeyConvertible) -> GrepvineSet {
        GrepvineSet(key: CollectionKey(client: self, key: key.grepvineKey))
    }

    /// Returns a view of the sorted set at a key.
    public func sortedSet(at key: some GrepvineKeyConvertible) -> GrepvineSortedSet {
        GrepvineSortedSet(key: CollectionKey(client: self, key: key.grepvineKey))
    }
}

private struct CollectionKey: Sendable {
    let client: GrepvineClient
    let key: GrepvineKey

    func run(_ name: String, _ arguments: [String], isReadOnly: Bool) async throws -> GrepvineReply
    {
        var command: GrepvineCommand = [name, key.bytes]
        command.arguments += arguments.map(\.grepvineBytes)
        return try await client.observe(.execute) {
            try await client.run([command], isReadOnly: isReadOnly, timeout: nil)
        }
    }

    func read(_ name: String, _ arguments: [String] = []) async throws -> GrepvineReply {
        try await run(name, arguments, isReadOnly: true)
    }

    /// Runs a write whose reply is an integer. Without arguments, it has nothing to change.
    func change(_ name: String, _ arguments: [String]) async throws -> Int {
        arguments.isEmpty ? 0 : try await run(name, arguments, isReadOnly: false).count()
    }
}

extension GrepvineReply {
    func count() throws(GrepvineFailure) -> Int {
        guard let integer else { throw .unexpectedResponse.indefinite }
        return Int(integer)
    }

    fileprivate func score() throws(GrepvineFailure) -> Double {
        guard let double else { throw .unexpectedResponse.indefinite }
        return double
    }

    fileprivate func requiredText() throws(GrepvineFailure) -> String {
        guard let text else { throw GrepvineFailure(.badValue, "an element is not valid UTF-8") }
        return text
    }

    /// Splits an array of alternating names and values.
    fileprivate func pairs<Value>(_ value: (Self) throws -> Value) throws -> [(String, Value)] {
        guard let elements, elements.count.isMultiple(of: 2) else {
            throw GrepvineFailure.unexpectedResponse
        }
        return try stride(from: 0, to: elements.count, by: 2).map {
            (try elements[$0].requiredText(), try value(elements[$0 + 1]))
        }
    }
}
