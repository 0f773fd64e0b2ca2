public import GrepvineDistCore

/// A view of the keys with one prefix, whose values are JSON documents of one type.
///
/// The methods take and return IDs, which are keys without the prefix. Otherwise their parameters,
/// results and failures are those of the client's methods with the same names. A namespace stores
/// nothing itself, and other clients see ordinary keys.
///
///     let users = client.namespace("users", of: User.self)
///     try await users.set("7", User(name: "Ada"))  // writes the key users:7
public struct GrepvineNamespace<Value: Codable & Sendable>: Sendable {
    let client: GrepvineClient
    /// The text that precedes each ID: the namespace's name and the separator.
    public let prefix: String

    /// Returns the key that stores the value with this ID, for use with the client's methods.
    public func key(for id: String) -> GrepvineKey { GrepvineKey(prefix + id) }

    /// Returns the ID of a key, such as that of a grep hit. Returns nil if the key is outside the
    /// namespace or its ID is not valid UTF-8.
    public func id(of key: GrepvineKey) -> String? {
        guard key.bytes.starts(with: prefix.utf8) else { return nil }
        return String(validating: key.bytes.dropFirst(prefix.utf8.count), as: UTF8.self)
    }

    /// Reads a value. Returns nil if it does not exist or has expired.
    public func get(
        _ id: String, consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws -> Value? {
        try await client.get(
            key(for: id), as: Value.self, consistency: consistency, timeout: timeout)
    }

    /// Reads a value with its version and expiry. Returns nil if it does not exist or has expired.
    public func entry(
        _ id: String, consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws -> GrepvineDecodedEntry<Value>? {
        try await client.entry(
            key(for: id), as: Value.self, consistency: consistency, timeout: timeout)
    }

    /// Reads several values concurrently and returns them by ID. Missing ones are omitted.
    ///
    /// The result holds each ID as a `GrepvineKey`, because `String` would treat IDs with different
    /// bytes as equal if they are canonically equivalent. It can be subscripted with a `String`.
    public func get(
        _ ids: some Sequence<String>, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> [GrepvineKey: Value] {
        let keys = ids.map { (id: $0, key: key(for: $0)) }
        let found = try await client.get(
            keys.map(\.key), as: Value.self, consistency: consistency, timeout: timeout)
        var values: [GrepvineKey: Value] = [:]
        for (id, key) in keys { if let value = found[key] { values[GrepvineKey(id)] = value } }
        return values
    }

    /// Writes a value and replaces any existing one.
    @discardableResult
    public func set(
        _ id: String, _ value: Value, expiration: GrepvineExpiration = .never,
        consistency: GrepvineConsistency? = nil, retrying version: GrepvineVersion? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        try await client.set(
            key(for: id), json: value, expiration: expiration, consistency: consistency,
            retrying: version, timeout: timeout)
    }

    /// Atomically writes a value if a condition holds. Returns its version, or else nil.
    public func set(
        _ id: String, _ value: Value, if condition: GrepvineCondition,
        expiration: GrepvineExpiration = .never, timeout: Duration? = nil
    ) async throws -> GrepvineVersion? {
        try await client.set(
            key(for: id), json: value, if: condition, expiration: expiration, timeout: timeout)
    }

    /// Writes several values concurrently. The keys of the result are the IDs.
    public func set(
        _ values: [String: Value], expiration: GrepvineExpiration = .never,
        consistency: GrepvineConsistency? = nil, timeout: Duration? = nil
    ) async throws -> GrepvineBatchResult {
        let values = Dictionary(uniqueKeysWithValues: values.map { (key(for: $0), $1) })
        return try await client.set(
            json: values, expiration: expiration, consistency: consistency, timeout: timeout
        ).droppingKeyPrefix(prefix.utf8.count)
    }

    /// Atomically replaces a value with the result of `transform`, which may run several times.
    /// Nil stands for a missing value in both directions. Returns the new version.
    @discardableResult
    public func update(
        _ id: String, expiration: GrepvineExpiration = .keep, maxAttempts: Int = 100,
        timeout: Duration? = nil, _ transform: (Value?) throws -> Value?
    ) async throws -> GrepvineVersion {
        try await client.update(
            key(for: id), as: Value.self, expiration: expiration, maxAttempts: maxAttempts,
            timeout: timeout, transform)
    }

    /// Deletes a value.
    @discardableResult
    public func delete(
        _ id: String, consistency: GrepvineConsistency? = nil,
        retrying version: GrepvineVersion? = nil, timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        try await client.delete(
            key(for: id), consistency: consistency, retrying: version, timeout: timeout)
    }

    /// Atomically deletes a value if a condition holds. Returns the version of the deletion, or
    /// else nil.
    public func delete(
        _ id: String, if condition: GrepvineCondition, timeout: Duration? = nil
    ) async throws -> GrepvineVersion? {
        try await client.delete(key(for: id), if: condition, timeout: timeout)
    }

    /// Deletes several values concurrently. The keys of the result are the IDs.
    public func delete(
        _ ids: some Sequence<String>, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineBatchResult {
        try await client.delete(ids.map(key(for:)), consistency: consistency, timeout: timeout)
            .droppingKeyPrefix(prefix.utf8.count)
    }

    /// Lists the IDs that begin with `idPrefix`, in the order of their bytes. Iteration fails with
    /// `badValue` at an ID that is not valid UTF-8.
    public func keys(
        withPrefix idPrefix: String = "", consistency: GrepQuery.Consistency = .quorum,
        timeout: Duration? = nil
    ) -> some AsyncSequence<String, any Error> & Sendable {
        let query = GrepQuery.listingKeys(withPrefix: key(for: idPrefix).bytes)
        return KeyStream(client, query, consistency, timeout) { key throws(GrepvineFailure) in
            try requiredID(of: key)
        }
    }

    private func requiredID(of key: GrepvineKey) throws(GrepvineFailure) -> String {
        guard let id = id(of: key) else {
            throw GrepvineFailure(.badValue, "the ID of key \(key) is not valid UTF-8")
        }
        return id
    }

    /// Returns the IDs and values of the documents that match a query, as `grep` finds them.
    public func values(matching query: GrepQuery)
        -> some AsyncSequence<(id: String, value: Value), any Error> & Sendable
    {
        ValueStream(client, confined(query)) { (key, value: Value) throws(GrepvineFailure) in
            (id: try requiredID(of: key), value: value)
        }
    }

    /// Deletes the documents that match a query, as `grep` finds them, and returns their number.
    @discardableResult
    public func delete(matching query: GrepQuery) async throws -> Int {
        try await client.delete(matching: confined(query))
    }

    /// Deletes the values whose IDs begin with `idPrefix`, and returns their number.
    @discardableResult
    public func delete(withPrefix idPrefix: String) async throws -> Int {
        try await client.delete(withPrefix: key(for: idPrefix))
    }

    /// Searches the JSON documents of the namespace.
    ///
    /// The query's `keyPrefix` applies to IDs. Its globs, `atLeast` and a pattern for the target
    /// `keys` apply to complete keys, and hits and prefix groups have complete keys; see `id(of:)`.
    public func grep(
        _ query: GrepQuery, after cursor: String? = nil, timeout: Duration? = nil
    ) -> GrepStream {
        client.grep(confined(query), after: cursor, timeout: timeout)
    }

    func confined(_ query: GrepQuery) -> GrepQuery {
        var query = query
        query.keyPrefix = prefix.utf8 + query.keyPrefix
        return query
    }
}

extension GrepvineClient {
    /// Returns a typed view of the keys that begin with `name` and `separator`. Nothing is sent.
    ///
    /// - Parameters:
    ///   - name: The name of the namespace. Another name must not begin with it and the separator,
    ///     or this namespace includes the keys of the other.
    ///   - type: The type of the values, which are stored as JSON.
    ///   - separator: The text between the name and each ID.
    /// - Returns: The namespace, which uses this client.
    public func namespace<Value>(
        _ name: String, of type: Value.Type, separator: String = ":"
    ) -> GrepvineNamespace<Value> {
        GrepvineNamespace(client: self, prefix: name + separator)
    }
}
