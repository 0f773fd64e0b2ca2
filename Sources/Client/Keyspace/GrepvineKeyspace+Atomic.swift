public import GrepvineDistCore

/// A precondition of a write on the current value of its key.
@nonexhaustive public enum GrepvineCondition: Hashable, Sendable {
    /// The key does not exist or has expired, like Redis's `NX`.
    case absent
    /// The key has a value, like Redis's `XX`.
    case present
    /// The key has a value with this version, taken from an entry or an earlier write.
    case version(GrepvineVersion)
}

/// Conditional writes, updates and counters. A majority of the key's owners decides each of them by
/// Paxos, so no write can come between the check and the change.
extension GrepvineKeyspace {
    /// Atomically writes a value if the key meets a condition.
    ///
    /// The key gets a new version even if the value is the same, so at most one write with the
    /// condition `version` succeeds.
    ///
    ///     let isFirst = try await orders.set(7, order, if: .absent) != nil
    ///
    /// - Returns: The version of the write, or nil if the condition did not hold.
    /// - Throws: If an error's `isDefinite` is false, the value may have been written. Read the key
    ///   to find out, because a retry would then return nil.
    public func set(
        _ id: ID, _ value: Value,
        expiration: GrepvineExpiration = .never, if condition: GrepvineCondition
    ) async throws -> GrepvineWriteReceipt? {
        let bytes = try codec.encode(value)
        return try await client.observe(.set) {
            let command = try AtomicCommand.set(
                bytes, codec.contentType, expiration, stamp: try await stampForWrite())
            return try await write(command, key(for: id), condition)
        }
    }

    /// Atomically deletes a key if it meets a condition.
    ///
    ///     let existed = try await sessions.delete(id, if: .present) != nil
    ///
    /// - Returns: The version of the deletion, or nil if the condition did not hold.
    public func delete(_ id: ID, if condition: GrepvineCondition)
        async throws -> GrepvineWriteReceipt?
    {
        try await client.observe(.delete) {
            try await write(AtomicCommand("del"), key(for: id), condition)
        }
    }

    /// Atomically replaces a value with the result of a closure, using compare-and-set.
    ///
    /// If another client writes the key between the read and the write, the update is retried after
    /// a random delay that grows exponentially. `transform` may therefore run several times, and
    /// only its last result is written. The timeout applies to each read and each write.
    ///
    ///     try await client.strings.update("visitors") { ($0 ?? "") + "Ada\n" }
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - expiration: The expiry of the new value. By default the key keeps its expiry.
    ///   - maxAttempts: The maximum number of compare-and-set attempts, at least 1.
    ///   - transform: Receives the current value, or nil if the key does not exist. Returns the new
    ///     value, or nil to delete the key. New bytes keep the content type of the old ones.
    /// - Returns: The new value, or nil if the key was deleted.
    /// - Throws: The error thrown by `transform`, `conflict` if every attempt lost to a concurrent
    ///   write, or `wrongType` if the key holds a collection.
    @discardableResult
    public func update(
        _ id: ID, expiration: GrepvineExpiration = .keep,
        maxAttempts: Int = 100, _ transform: (Value?) throws -> Value?
    ) async throws -> Value? {
        guard maxAttempts >= 1 else {
            throw GrepvineError.notApplied(
                .badRequest, "maxAttempts is \(maxAttempts), the minimum is 1; nothing was sent")
        }
        let key = key(for: id)
        let reader = with(consistency: .quorum).operations
        return try await client.observe(.update) {
            for attempt in 0..<maxAttempts {
                if attempt > 0 { try await client.backOff(attempt) }
                let stamp = try await stampForWrite()
                let entry = try await reader.entry(of: key)
                if entry?.contentType.isCollection == true {
                    throw GrepvineError.collection(at: key)
                }
                let current = entry?.isCurrent(for: stamp) == true ? entry : nil
                let old = try current.map { try codec.value(of: $0, at: key) }
                let new = try await client.within(nil) { try transform(old) }
                let keepsType = [.bytes, entry?.contentType].contains(codec.contentType)
                let command = try new.map {
                    try AtomicCommand.set(
                        codec.encode($0), keepsType ? nil : codec.contentType, expiration,
                        stamp: stamp)
                }
                let unchanged = entry.map { GrepvineCondition.version($0.version) } ?? .absent
                if try await write(command ?? AtomicCommand("del"), key, unchanged) != nil {
                    return new
                }
            }
            throw GrepvineError.notApplied(
                .conflict,
                "the key was modified concurrently in each of \(maxAttempts.counted("attempt"));"
                    + " nothing was written")
        }
    }

    /// Atomically adds to the integer stored at a key, like Redis's `INCRBY`.
    ///
    /// The value is stored as decimal text, which a keyspace of `Int` can read. A missing key
    /// counts as 0, and an existing one keeps its expiry.
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - amount: The amount to add; may be negative.
    ///   - ttl: The time to live of a counter that this call creates, from 1 millisecond to 100
    ///     years. Later increments do not extend it, so it is the window of a rate limit.
    /// - Returns: The value after the increment.
    /// - Throws: `badRequest` if the value is not a 64-bit integer or the result would overflow, or
    ///   if `ttl` is out of range, and `wrongType` for a collection. If an error's `isDefinite` is
    ///   false, the increment may have been applied, and a retry may apply it twice.
    @discardableResult
    public func increment(
        _ id: ID, by amount: Int64 = 1,
        expiringAfter ttl: Duration? = nil
    ) async throws -> Int64 {
        var command = AtomicCommand("incrby", "\(amount)")
        if let ttl {
            // If a node rejected the lifetime, the counter would never expire.
            guard ttl >= .milliseconds(1), ttl <= .seconds(100 * 31_557_600) else {
                throw GrepvineError.notApplied(
                    .badRequest,
                    "the time to live is \(ttl.clamped), it must be from 1 millisecond to 100"
                        + " years; nothing was sent")
            }
            command = .increment(
                by: amount.grepvineBytes,
                creatingWithMilliseconds: ttl.wholeMilliseconds.grepvineBytes)
        }
        return try await client.observe(.increment) {
            let reply = try await operations.execute(command, on: key(for: id)).reply
            guard case .integer(let sum) = ttl == nil ? reply : try reply.lastOfBatch() else {
                throw GrepvineError.unexpectedResponse.indefinite
            }
            return sum
        }
    }

    /// Runs `command` if the condition holds, and otherwise returns nil.
    private func write(_ command: AtomicCommand, _ key: GrepvineKey, _ condition: GrepvineCondition)
        async throws -> GrepvineWriteReceipt?
    {
        let (reply, version) = try await operations.execute(
            AtomicCommand(batching: [command], if: condition.exact), on: key)
        if reply == .null { return nil }
        _ = try reply.lastOfBatch()
        return GrepvineWriteReceipt(version: version)
    }
}

extension GrepvineCondition {
    /// The form of the condition whose reply has the version of exactly the value that was written.
    fileprivate var exact: AtomicCommand.Condition {
        switch self {
        case .absent: .meets(VersionPrecondition(excluded: .any))
        case .present: .meets(VersionPrecondition(required: .any))
        case .version(let version): .meets(VersionPrecondition(required: .versions([version])))
        }
    }
}

extension AtomicCommand {
    /// Returns the SET command for a value. A nil type keeps that of the existing string.
    static func set(
        _ value: [UInt8], _ type: GrepvineContentType?, _ expiration: GrepvineExpiration,
        stamp: UInt64
    ) throws(GrepvineError) -> AtomicCommand {
        if let type, ![.bytes, .text, .json].contains(type) {
            throw GrepvineError.notApplied(
                .badRequest,
                "the content type is \(type), it must be bytes, text or json; nothing was sent")
        }
        return AtomicCommand(setting: value, type, expiration, stamp: stamp)
    }
}

extension CommandReply {
    /// Returns the reply to the last command of a batch. Throws if that command failed.
    fileprivate func lastOfBatch() throws(GrepvineError) -> CommandReply {
        guard case .array(let replies) = self, let last = replies.last else {
            throw .unexpectedResponse.indefinite
        }
        guard case .error(let text, let code) = last else { return last }
        throw GrepvineError(reply: text, code, isDefinite: true)
    }
}
