public import GrepvineDistCore

/// The keys that begin with one prefix, and whose IDs and values each have one type.
///
/// The methods take *IDs*, which are keys without the prefix. A key has 1 to 65,535 bytes, and a
/// value at most the nodes' `max-value-size`. A keyspace stores nothing itself, so it is cheap to
/// create, and other clients see ordinary keys.
///
///     let users = client.keyspace("users:", of: User.self, id: Int.self)
///     try await users.set(7, User(name: "Ada"))  // writes the key users:7
///     let user = try await users.with(consistency: .one).get(7)
///
/// Every call can throw `CancellationError` or a ``GrepvineError``; <doc:Failures> lists the codes.
public struct GrepvineKeyspace<ID: GrepvineID, Value: Sendable>: GrepvineKeyspaceProtocol {
    let prefix: [UInt8]
    private(set) var rules: ComputeRules<Value>
    private(set) var operations: KeyOperations

    init(
        _ client: GrepvineClient, prefix: [UInt8] = [], _ codec: GrepvineCodec<Value>,
        _ policy: GrepvineComputePolicy = GrepvineComputePolicy()
    ) {
        self.prefix = prefix
        rules = ComputeRules(policy, codec)
        operations = KeyOperations(client)
    }

    var codec: GrepvineCodec<Value> { rules.codec }

    var client: GrepvineClient { operations.client }

    /// Returns a copy of the keyspace with other options. Nil keeps an option as it is.
    ///
    /// - Parameters:
    ///   - consistency: The level of reads and writes, in place of the configuration's. Reads then
    ///     bypass the near cache. Atomic calls need a majority of the key's owners at every level,
    ///     and searches treat every level but `one` as `quorum`.
    ///   - timeout: The time limit for each whole call, including its retries and waits.
    ///   - session: The session whose earlier reads and writes each read and search must reflect.
    ///   - policy: The properties of the policy to change. Those that it does not name stay, and its
    ///     tags are added to the keyspace's.
    ///   - tags: Further tags for the values that the copy writes, such as one for a single ID.
    public func with(
        consistency: GrepvineConsistency? = nil, timeout: Duration? = nil,
        session: GrepvineSession? = nil, policy: GrepvineComputePolicy? = nil, tags: [String]? = nil
    ) -> Self {
        var copy = self
        if let policy { copy.rules.adopt(policy) }
        if let tags { copy.rules.tags = copy.rules.tags.union(TagSet(tags)) }
        copy.operations.consistency = consistency ?? operations.consistency
        copy.operations.timeout = timeout?.clamped ?? operations.timeLimit
        copy.operations.session = session ?? operations.session
        return copy
    }

    /// Returns the complete key for an ID, for example for a Redis command.
    public func key(for id: ID) -> GrepvineKey {
        GrepvineKey(prefix.isEmpty ? id.grepvineBytes : prefix + id.grepvineBytes)
    }

    /// Returns the ID of a complete key, such as that of a grep hit or a change. Returns nil if the
    /// key has another prefix, or if no ID has the rest as its bytes, as no `Int` has `007`.
    public func id(of key: GrepvineKey) -> ID? {
        guard key.bytes.starts(with: prefix) else { return nil }
        let bytes = Array(key.bytes.dropFirst(prefix.count))
        return ID(grepvineBytes: bytes).flatMap { $0.grepvineBytes == bytes ? $0 : nil }
    }

    /// Reads a value, like Redis's `GET`.
    ///
    /// - Returns: The value, or nil if the key does not exist or has expired, or if one of the
    ///   value's tags has been invalidated.
    /// - Throws: `badValue` if the stored value cannot be decoded as `Value`, or `wrongType` if it
    ///   is a collection. Only `[UInt8]` and `Data` can hold a collection, in an internal format.
    public func get(_ id: ID) async throws -> Value? {
        let key = key(for: id)
        guard let entry = try await operations.currentEntry(of: key, expecting: rules.tags) else {
            return nil
        }
        return try codec.value(of: entry, at: key)
    }

    /// Reads a value like ``get(_:)->Value?``, and keeps it from expiring while it is in use.
    ///
    ///     let session = try await sessions.get(cookie, sliding: .seconds(1800))
    ///
    /// If less than three quarters of `lifetime` are left, or the value has no expiry, the call sets
    /// its time to live to `lifetime`. All other calls only read. The value keeps its tags.
    ///
    /// - Throws: `badRequest` if `lifetime` is below a millisecond. If the new expiry cannot be
    ///   written because of an outage, the call logs `expiry-not-extended` and returns the value.
    public func get(_ id: ID, sliding lifetime: Duration) async throws -> Value? {
        guard lifetime >= .milliseconds(1) else {
            throw GrepvineError.notApplied(
                .badRequest,
                "the lifetime is \(lifetime.clamped), the minimum is 1 millisecond; nothing was sent"
            )
        }
        let key = key(for: id)
        let operations = operations.started()
        guard let found = try await operations.checkedEntry(of: key, rules.tags)?.ifValid else {
            return nil
        }
        let value = try codec.value(of: found.entry, at: key)
        do {
            try await operations.synchronizeClock(by: key)
            let left = found.entry.expiry.map { $0 - client.clusterTime } ?? .zero
            if left < lifetime.clamped * 3 / 4 {
                _ = try await operations.expire(key, found, .after(lifetime.clamped))
            }
        } catch let failure as GrepvineError where failure.isRetryable {
            client.log("expiry-not-extended", failure)
        }
        return value
    }

    /// Reads a value like ``get(_:)->Value?``, with its version and expiry.
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - version: The oldest version to accept, taken from an entry or a receipt for this key. The
    ///     call fails with `stale` if no responding owner has it. A session supplies it by itself.
    public func entry(
        _ id: ID, atLeast version: GrepvineVersion? = nil
    ) async throws -> GrepvineEntry<Value>? {
        let key = key(for: id)
        guard
            let entry = try await operations.currentEntry(
                of: key, expecting: rules.tags, atLeast: version)
        else { return nil }
        return GrepvineEntry(try codec.value(of: entry, at: key), entry)
    }

    /// Writes a value with the policy's lifetime and tags, like Redis's `SET`. It replaces any
    /// existing value, and that value's tags.
    ///
    /// If the policy has tags, the call needs a majority of their owners at every level. With tags
    /// or jitter, its error has no `version`.
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - value: The new value.
    ///   - version: To retry a write that may have been applied, the `version` of its error. Pass
    ///     the same value and expiration. The write then takes effect at most once and never
    ///     overwrites a newer one; it fails with `conflict` if a newer write may have come first.
    /// - Returns: The version of the write.
    /// - Throws: `badValue` if the value cannot be encoded. If an error's `isDefinite` is false, the
    ///   write may have been applied.
    @discardableResult
    public func set(_ id: ID, _ value: Value, retrying version: GrepvineVersion? = nil) async throws
        -> GrepvineWriteReceipt
    {
        try await replace(key(for: id), try codec.encode(value), nil, retrying: version)
    }

    /// Writes a value like ``set(_:_:retrying:)``, with an expiration in place of the policy's.
    ///
    /// `.keep` keeps the expiry and the tags of a valid value, and needs a majority of the owners at
    /// every level.
    @discardableResult
    public func set(
        _ id: ID, _ value: Value, expiration: GrepvineExpiration,
        retrying version: GrepvineVersion? = nil
    ) async throws -> GrepvineWriteReceipt {
        try await replace(key(for: id), try codec.encode(value), expiration, retrying: version)
    }

    @inline(__always)
    private func replace(
        _ key: GrepvineKey, _ bytes: [UInt8], _ expiration: GrepvineExpiration?,
        retrying version: GrepvineVersion?
    ) async throws -> GrepvineWriteReceipt {
        let type = codec.contentType
        guard rules.tags.isEmpty, expiration != nil || rules.policy.jitter == .zero,
            expiration != .keep || version != nil || codec.isVerbatim
        else { return try await replaceOnce(key, bytes, expiration) }
        let record =
            codec.isVerbatim
            ? (bytes: bytes, expiration: expiration ?? .never)
            : try rules.record(bytes, type, [:], expiration)
        // The nodes refuse to retry a write that keeps the expiry.
        let lifetime = expiration == .keep ? .keep : record.expiration
        return try await operations.write(key, as: .set) {
            .set(key, value: record.bytes, type, lifetime, $0, retrying: version)
        }
    }

    /// Writes a value whose record would differ in a retry, which therefore needs a new version.
    private func replaceOnce(
        _ key: GrepvineKey, _ bytes: [UInt8], _ expiration: GrepvineExpiration?
    )
        async throws -> GrepvineWriteReceipt
    {
        let operations = operations.started()
        return try await client.observe(.set) {
            guard expiration != .keep else {
                return try await setKeepingExpiry(key, bytes, operations)
            }
            let generations = try await operations.generationsForWrite(of: rules.tags.keys)
            let record = try rules.record(bytes, codec.contentType, generations, expiration)
            do {
                return try await operations.write(key, as: .set) {
                    .set(key, value: record.bytes, codec.contentType, record.expiration, $0)
                }
            } catch let failure as GrepvineError {
                throw failure.withoutVersion
            }
        }
    }

    /// Deletes a key, whether it exists or not.
    ///
    /// The delete costs as much as a `set`, and does not find out whether the key had a value. For
    /// that, call ``delete(_:if:)`` with `.present`.
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - version: To retry a delete that may have been applied, the `version` of its error.
    /// - Returns: The version of the deletion.
    @discardableResult
    public func delete(_ id: ID, retrying version: GrepvineVersion? = nil) async throws
        -> GrepvineWriteReceipt
    {
        let key = key(for: id)
        return try await operations.write(key, as: .delete) {
            .delete(key, $0, retrying: version, reportsExistence: false)
        }
    }

    /// Changes the expiry of a key of any type, like Redis's `PEXPIRE`, `PEXPIREAT` and `PERSIST`.
    ///
    /// The call needs a majority of the owners at every level, and resets the key's age. The value
    /// keeps its tags.
    ///
    /// - Returns: A receipt, or nil if the key has no value.
    @discardableResult
    public func setExpiration(of id: ID, to expiration: GrepvineExpiration) async throws
        -> GrepvineWriteReceipt?
    {
        let key = key(for: id)
        let operations = operations.started()
        return try await client.observe(.setExpiration) {
            guard let found = try await operations.latestEntry(of: key, rules.tags)?.ifValid else {
                return nil
            }
            return try await operations.expire(key, found, expiration)
        }
    }

    /// Returns the time that a key of any type has left on the cluster's clock, like Redis's
    /// `PTTL`. Returns nil if no expiry is pending, because the key has none or does not exist.
    public func timeToLive(of id: ID) async throws -> Duration? {
        let key = key(for: id)
        let operations = operations.started()
        guard let (stored, now) = try await operations.timedEntry(of: key, mode: .value) else {
            return nil
        }
        let expiry = try await operations.checked([(key, stored)])[0].current?.expiry
        return expiry.map { max(.zero, $0 - now) }
    }
}

extension KeyOperations {
    /// Ends the lifetime of a valid value at another time. Returns nil if the key is gone.
    fileprivate func expire(
        _ key: GrepvineKey, _ found: CheckedEntry, _ expiration: GrepvineExpiration
    ) async throws -> GrepvineWriteReceipt? {
        let receipt = try await write(key, as: .setExpiration) {
            .expire(key, expiration.extended(by: found.header.grace), $0)
        }
        return receipt.existed ? receipt : nil
    }
}

extension GrepvineError {
    /// The error of a write that cannot be retried under its version.
    var withoutVersion: GrepvineError {
        var copy = self
        copy.version = nil
        return version == nil ? self : copy.with(outcome)
    }
}

extension GrepvineClient {
    /// Returns the keys that begin with a prefix, as values of one type. Nothing is sent.
    ///
    /// - Parameters:
    ///   - prefix: The bytes that precede each ID, such as `users:`. The default selects all keys.
    ///   - type: The type of the values. A `String` is stored as its text, and `[UInt8]` and `Data`
    ///     as their bytes. Any other type is stored as JSON, by the configuration's `jsonEncoder`.
    ///   - id: The type of the IDs, such as `Int` or `UUID`. The default is `String`.
    ///   - policy: The lifetime and the tags that writes give their values.
    ///   - contentType: The content type to store with each value, such as `json` for strings that
    ///     are already encoded. The default follows from `type`.
    public func keyspace<ID, Value: Codable>(
        _ prefix: some GrepvineBytesConvertible = "", of type: Value.Type,
        id: ID.Type = String.self, policy: GrepvineComputePolicy = GrepvineComputePolicy(),
        contentType: GrepvineContentType? = nil
    ) -> GrepvineKeyspace<ID, Value> {
        var codec = GrepvineCodec<Value>(configuration)
        codec.contentType = contentType ?? codec.contentType
        return GrepvineKeyspace(self, prefix: prefix.grepvineBytes, codec, policy)
    }

    /// Returns a keyspace like ``keyspace(_:of:id:policy:contentType:)``, for values that have a
    /// format of their own.
    public func keyspace<ID, Value>(
        _ prefix: some GrepvineBytesConvertible = "", id: ID.Type = String.self,
        codec: GrepvineCodec<Value>, policy: GrepvineComputePolicy = GrepvineComputePolicy()
    ) -> GrepvineKeyspace<ID, Value> {
        GrepvineKeyspace(self, prefix: prefix.grepvineBytes, codec, policy)
    }

    /// All keys that are UTF-8, with their values as text.
    public var strings: GrepvineKeyspace<String, String> { GrepvineKeyspace(self, .text) }

    /// All keys that are UTF-8, with their values as bytes.
    public var bytes: GrepvineKeyspace<String, [UInt8]> { GrepvineKeyspace(self, .bytes) }

    /// All keys, with their values as bytes. A write stores a `TagHeader` as one.
    package var allKeys: GrepvineKeyspace<GrepvineKey, [UInt8]> { allKeys(writing: .bytes) }

    /// Like `allKeys`, with a content type. Any other keyspace would hide the header of a copied value
    /// behind an empty one, and so make an invalidated value valid.
    package func allKeys(writing type: GrepvineContentType?)
        -> GrepvineKeyspace<GrepvineKey, [UInt8]>
    {
        var codec = GrepvineCodec.verbatim
        codec.contentType = type ?? codec.contentType
        return GrepvineKeyspace(self, codec)
    }
}

/// A value with the metadata of its key.
public struct GrepvineEntry<Value: Sendable>: Sendable {
    /// The decoded value.
    public let value: Value
    /// The content type that the value was written with.
    public let contentType: GrepvineContentType
    /// The version of the write that produced the value, for example for a conditional write.
    public let version: GrepvineVersion
    /// The time at which the key expires, or nil if it does not expire.
    public let expiry: GrepvineTime?
    /// Whether a newer version may exist, because only one of several replicas was read.
    public let mayBeStale: Bool

    init(_ value: Value, _ stored: StoredEntry) {
        self.value = value
        contentType = stored.contentType
        version = stored.version
        expiry = stored.expiry
        mayBeStale = stored.mayBeStale
    }
}

extension GrepvineEntry: Equatable where Value: Equatable {}
