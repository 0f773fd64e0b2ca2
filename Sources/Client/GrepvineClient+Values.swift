public import GrepvineDistCore
import GrepvineTransport

/// Reads, writes, deletes and expiry. A nil consistency level means the configuration's level, or
/// the cluster's default if that is nil too. A nil timeout means the configuration's.
extension GrepvineClient {
    /// Reads the value of a key, like Redis's `GET`.
    ///
    /// If the client has a near cache, a read that names no consistency level goes through it; see
    /// <doc:NearCache>.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - consistency: The consistency level, or nil for the configuration's `readConsistency`.
    ///   - atLeast: The minimum version to return, taken from an earlier entry or write receipt for
    ///     this key. It applies at every consistency level. A `GrepvineSession` tracks these
    ///     versions automatically.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The value with its version and expiry, or nil if the key does not exist or has
    ///   expired. If `contentType.isCollection`, the bytes have an internal format, for backups.
    /// - Throws: A `GrepvineFailure`. Common codes are `unavailable` (too few owners are up for the
    ///   consistency level), `unreachable` (no node can be reached), `stale` (no responding owner
    ///   has version `atLeast`), `timedOut` and `overloaded`. An empty key fails with `badRequest`,
    ///   and an oversized one with `tooLarge`.
    public func get(
        _ key: some GrepvineKeyConvertible, consistency: GrepvineConsistency? = nil,
        atLeast: GrepvineVersion? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineEntry? {
        if let cached = try cachedEntry(of: key, consistency, atLeast: atLeast) { return cached }
        let key = key.grepvineKey
        if instruments == nil { return try await fetch(key, consistency, atLeast, timeout) }
        return try await observe(.get) { try await fetch(key, consistency, atLeast, timeout) }
    }

    /// Reads a key from the cluster, after `cachedEntry` has not answered.
    @inline(__always)
    func fetch(
        _ key: GrepvineKey, _ consistency: GrepvineConsistency?, _ atLeast: GrepvineVersion?,
        _ timeout: Duration?,
        failsFast: Bool = false
    ) async throws -> GrepvineEntry? {
        let read = try readCall(key, consistency, atLeast, timeout)
        read.call.failsFast = failsFast
        let entry = try await perform(read)
        return try await reassembled(entry, of: key, consistency, timeout)
    }

    @inline(never)
    private func readCall(
        _ key: GrepvineKey, _ consistency: GrepvineConsistency?, _ atLeast: GrepvineVersion?,
        _ timeout: Duration?
    ) throws -> TypedCall<GrepvineEntry?> {
        try validate(key)
        return makeCall(
            readRequest(for: key, consistency, atLeast: atLeast), to: .owner(Partition(of: key)),
            timeout: timeout)
    }

    /// Writes a value and replaces any existing one, like Redis's `SET`.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - value: A string or bytes, at most the node's `max-value-size` bytes.
    ///   - contentType: The format of the value, stored with it for readers and tools. Nil means
    ///     `text` for a string and `bytes` otherwise.
    ///   - expiration: `.never`, `.keep` to retain the current expiry, `.at` a time, or `.after` a
    ///     duration measured on the cluster's clock. `.keep` needs a majority at every level.
    ///   - consistency: The consistency level, or nil for the configuration's `writeConsistency`.
    ///   - version: To retry a write that may have been applied, the `version` of its failure. Pass
    ///     the same value and expiration. The write then takes effect at most once and never
    ///     overwrites a newer one; it fails with `conflict` if a newer write may have come first.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: A receipt with the version of the write and the number of acknowledgements.
    /// - Throws: A `GrepvineFailure`. Common codes are `unavailable` (too few owners are up for the
    ///   consistency level), `unreachable`, `timedOut`, `overloaded` and `tooLarge`. If
    ///   `isDefinite` is false, the write may have been applied; pass the failure's `version`, if
    ///   it has one, as `retrying`.
    @discardableResult
    public func set<Value: GrepvineValueConvertible>(
        _ key: some GrepvineKeyConvertible, _ value: Value,
        contentType: GrepvineContentType? = nil,
        expiration: GrepvineExpiration = .never, consistency: GrepvineConsistency? = nil,
        retrying version: GrepvineVersion? = nil, timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        let key = key.grepvineKey
        let level = writeLevel(of: key, consistency)
        let type = contentType ?? Value.grepvineContentType
        return try await write(
            .set(key, value: value.grepvineBytes, type, expiration, level, retrying: version), key,
            timeout, as: .set)
    }

    /// Deletes a key, like Redis's `DEL`.
    ///
    /// At `.quorum` and `.all`, a delete is a Paxos round: `existed` is exact, and a failure has no
    /// `version` to retry under.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - consistency: The consistency level, or nil for the configuration's `writeConsistency`.
    ///   - version: To retry a delete that may have been applied, the `version` of its failure.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: A receipt whose `existed` is true if the key had a value.
    /// - Throws: The same failures as `set`. If `isDefinite` is false, the key may have been
    ///   deleted.
    @discardableResult
    public func delete(
        _ key: some GrepvineKeyConvertible, consistency: GrepvineConsistency? = nil,
        retrying version: GrepvineVersion? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        let key = key.grepvineKey
        let level = writeLevel(of: key, consistency)
        return try await write(.delete(key, level, retrying: version), key, timeout, as: .delete)
    }

    /// Sets the time to live of a key, like Redis's `PEXPIRE`.
    ///
    /// A change of expiry needs a majority of the owners at every level, and resets the key's age.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - time: The time to live, measured on the cluster's clock.
    ///   - consistency: The consistency level, or nil for the configuration's `writeConsistency`.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: A receipt whose `existed` is true if the key had a value.
    /// - Throws: The same failures as `set`. If `isDefinite` is false, the expiry may have been
    ///   changed.
    @discardableResult
    public func expire(
        _ key: some GrepvineKeyConvertible, after time: Duration,
        consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        try await setExpiration(key.grepvineKey, .after(time), consistency, timeout)
    }

    /// Sets the time at which a key expires, like Redis's `PEXPIREAT`.
    ///
    /// A change of expiry needs a majority of the owners at every level, and resets the key's age.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - time: The wall-clock time of expiry, with millisecond precision.
    ///   - consistency: The consistency level, or nil for the configuration's `writeConsistency`.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: A receipt whose `existed` is true if the key had a value.
    /// - Throws: The same failures as `set`. If `isDefinite` is false, the expiry may have been
    ///   changed.
    @discardableResult
    public func expire(
        _ key: some GrepvineKeyConvertible, at time: GrepvineTime,
        consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        try await setExpiration(key.grepvineKey, .at(time), consistency, timeout)
    }

    /// Removes the expiry of a key, like Redis's `PERSIST`.
    ///
    /// A change of expiry needs a majority of the owners at every level, and resets the key's age.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - consistency: The consistency level, or nil for the configuration's `writeConsistency`.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: A receipt whose `existed` is true if the key had a value.
    /// - Throws: The same failures as `set`. If `isDefinite` is false, the expiry may have been
    ///   removed.
    @discardableResult
    public func persist(
        _ key: some GrepvineKeyConvertible, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        try await setExpiration(key.grepvineKey, .never, consistency, timeout)
    }

    /// Returns the remaining time to live of a key, like Redis's `PTTL`.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - consistency: The consistency level, or nil for the configuration's `readConsistency`.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The time left on the cluster's clock, `.unlimited` if the key has no expiry, or
    ///   `.absent` if it does not exist.
    /// - Throws: The same failures as `get`.
    public func ttl(
        _ key: some GrepvineKeyConvertible, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineTimeToLive {
        try await observe(.ttl) {
            try await timeToLive(of: validate(key), consistency, timeout) { $0.expiry }
        }
    }

    /// Returns the time left until the expiry that `expiry` finds in the key's entry.
    package func timeToLive(
        of key: GrepvineKey, _ consistency: GrepvineConsistency?, _ timeout: Duration? = nil,
        expiry: @Sendable (GrepvineEntry) -> GrepvineTime?
    ) async throws -> GrepvineTimeToLive {
        try validate(key)
        let typedRequest = TypedRequest.entry(of: key, consistency ?? configuration.readConsistency)
        let reply = try await reply(
            to: typedRequest.request, from: .owner(Partition(of: key)), timeout: timeout)
        guard let entry = try typedRequest.output(in: try reply.response()) else {
            return .absent
        }
        guard let expiry = expiry(entry) else { return .unlimited }
        return .remaining(max(.zero, expiry - (reply.time ?? SystemClock.wall())))
    }

    private func setExpiration(
        _ key: GrepvineKey, _ expiration: GrepvineExpiration, _ consistency: GrepvineConsistency?,
        _ timeout: Duration?
    ) async throws -> GrepvineWriteReceipt {
        let level = writeLevel(of: key, consistency)
        return try await write(
            .expire(key, expiration, level), key, timeout,
            as: expiration == .never ? .persist : .expire)
    }

    @inline(__always)
    private func write(
        _ request: @autoclosure () -> Request, _ key: GrepvineKey, _ timeout: Duration?,
        as name: ObservedOperation.Name
    ) async throws -> GrepvineWriteReceipt {
        if instruments == nil { return try await perform(try writeCall(request, key, timeout)) }
        return try await observe(name) { try await perform(try writeCall(request, key, timeout)) }
    }

    @inline(never)
    private func writeCall(_ request: () -> Request, _ key: GrepvineKey, _ timeout: Duration?)
        throws
        -> TypedCall<GrepvineWriteReceipt>
    {
        try validate(key)
        return makeCall(.receipt(for: request()), to: .owner(Partition(of: key)), timeout: timeout)
    }

    @discardableResult @inline(__always)
    func validate(_ key: some GrepvineKeyConvertible) throws(GrepvineFailure) -> GrepvineKey {
        let key = key.grepvineKey
        if let text = GrepvineKey.validationError(key.bytes) { throw Self.failure(for: key, text) }
        return key
    }

    private static func failure(for key: GrepvineKey, _ validationError: String) -> GrepvineFailure
    {
        if key.bytes.isEmpty {
            return GrepvineFailure(.badRequest, "the key is empty; nothing was sent")
        }
        guard key.bytes.count > GrepvineKey.maxLength else {
            return GrepvineFailure(.badRequest, "\(validationError); nothing was sent")
        }
        return GrepvineFailure(
            .tooLarge,
            "the key is \(key.bytes.count) bytes, the limit is \(GrepvineKey.maxLength); nothing was sent"
        )
    }
}

/// The remaining time to live of a key, as returned by `GrepvineClient.ttl`.
public enum GrepvineTimeToLive: Hashable, Sendable {
    /// The key does not exist or has expired.
    case absent
    /// The key exists and has no expiry.
    case unlimited
    /// The key expires after this duration, which is never negative.
    case remaining(Duration)
}

extension GrepvineEntry {
    /// The value decoded as UTF-8, or nil if it is not valid UTF-8 or is a collection.
    public var text: String? {
        contentType.isCollection ? nil : String(validating: value, as: UTF8.self)
    }
}
