public import GrepvineDistCore

/// A precondition of a write on the current value of its key.
public enum GrepvineCondition: Hashable, Sendable {
    /// The key does not exist or has expired, like Redis's `NX`.
    case absent
    /// The key has a value, like Redis's `XX`.
    case present
    /// The key has a value with this version, taken from an entry or an earlier write.
    case version(GrepvineVersion)
}

/// Conditional writes and compare-and-set updates. A majority of the key's owners decides each of
/// them by Paxos, so no write can come between the check and the change.
extension GrepvineClient {
    /// Atomically writes a value if the key meets a condition.
    ///
    /// A majority of the key's owners must be reachable. The key gets a new version even if the
    /// value is the same, so at most one write with the condition `version` succeeds.
    ///
    ///     let isFirst = try await client.set("order:7", "paid", if: .absent) != nil
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - value: A string or bytes, at most the node's `max-value-size` bytes.
    ///   - condition: The state in which the key must be.
    ///   - contentType: `bytes`, `text` or `json`. Nil means `text` for a string and `bytes`
    ///     otherwise.
    ///   - expiration: The expiry of the new value.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The version of the new value, or nil if the condition did not hold and nothing
    ///   was written.
    /// - Throws: The same failures as an unconditional write. If `isDefinite` is false, the value
    ///   may have been written; read the key to find out, because a retry would then return nil.
    public func set<Value: GrepvineValueConvertible>(
        _ key: some GrepvineKeyConvertible, _ value: Value, if condition: GrepvineCondition,
        contentType: GrepvineContentType? = nil, expiration: GrepvineExpiration = .never,
        timeout: Duration? = nil
    ) async throws -> GrepvineVersion? {
        let command = try AtomicCommand.set(
            value.grepvineBytes, contentType ?? Value.grepvineContentType, expiration)
        return try await observe(.set) {
            try await write(command, to: key.grepvineKey, if: condition, timeout)
        }
    }

    /// Atomically deletes a key if it meets a condition.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - condition: The state in which the key must be, usually a version.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The version of the deletion, or nil if the condition did not hold and nothing was
    ///   deleted.
    /// - Throws: The same failures as `set(_:_:if:contentType:expiration:timeout:)`.
    public func delete(
        _ key: some GrepvineKeyConvertible, if condition: GrepvineCondition,
        timeout: Duration? = nil
    ) async throws -> GrepvineVersion? {
        try await observe(.delete) {
            try await write(AtomicCommand("del"), to: key.grepvineKey, if: condition, timeout)
        }
    }

    /// Atomically replaces the value of a key with the result of a closure, using compare-and-set.
    ///
    /// If another client writes the key between the read and the write, the update is retried.
    /// `transform` may therefore run several times, and only its last result is written. The delay
    /// between attempts is random and grows exponentially. A majority of the key's owners must be
    /// reachable.
    ///
    ///     try await client.update("visitors") { entry in
    ///         Array(((entry?.text ?? "") + "Ada\n").utf8)
    ///     }
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - contentType: `bytes`, `text` or `json`. Nil keeps the type of an existing string, and
    ///     means `bytes` otherwise.
    ///   - expiration: The expiry of the new value. By default the key keeps its expiry.
    ///   - maxAttempts: The maximum number of compare-and-set attempts, at least 1.
    ///   - timeout: The time limit for each read and each write, or nil for the configuration's
    ///     `timeout`.
    ///   - transform: Receives the current entry, or nil if the key does not exist. Returns the new
    ///     value, or nil to delete the key.
    /// - Returns: The version of the new value or of the deletion.
    /// - Throws: The error thrown by `transform`, or a `GrepvineFailure`: `conflict` if every
    ///   attempt lost to a concurrent write, or `wrongType` if the key holds a collection. If a
    ///   failure's `isDefinite` is false, the update may have been applied.
    @discardableResult
    public func update(
        _ key: some GrepvineKeyConvertible, contentType: GrepvineContentType? = nil,
        expiration: GrepvineExpiration = .keep, maxAttempts: Int = 100, timeout: Duration? = nil,
        _ transform: (GrepvineEntry?) throws -> [UInt8]?
    ) async throws -> GrepvineVersion {
        guard maxAttempts >= 1 else {
            throw GrepvineFailure(
                .badRequest, "maxAttempts is \(maxAttempts), the minimum is 1; nothing was sent")
        }
        return try await observe(.update) {
            for attempt in 0..<maxAttempts {
                if attempt > 0 { try await backOff(attempt) }
                let entry = try await get(key, consistency: .quorum, timeout: timeout)
                if entry?.contentType.isCollection == true {
                    throw GrepvineFailure.collection(at: key.grepvineKey)
                }
                let type = contentType == entry?.contentType ? nil : contentType
                let value = try await within(nil) { try transform(entry) }
                let command =
                    try value.map { try AtomicCommand.set($0, type, expiration) }
                    ?? AtomicCommand("del")
                let unchanged = entry.map { GrepvineCondition.version($0.version) } ?? .absent
                if let version = try await write(
                    command, to: key.grepvineKey, if: unchanged, timeout)
                {
                    return version
                }
            }
            throw GrepvineFailure(
                .conflict,
                "the key was modified concurrently in each of \(maxAttempts) attempts; nothing"
                    + " was written")
        }
    }

    /// Runs `command` if the condition holds. Returns the version that it left, or else nil.
    private func write(
        _ command: AtomicCommand, to key: GrepvineKey, if condition: GrepvineCondition,
        _ timeout: Duration?
    ) async throws -> GrepvineVersion? {
        let (reply, version) = try await execute(
            AtomicCommand(batching: [command], if: condition.exact), on: key, timeout)
        if reply == .null { return nil }
        try reply.lastOfBatch()
        return version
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
    fileprivate static func set(
        _ value: [UInt8], _ type: GrepvineContentType?, _ expiration: GrepvineExpiration
    ) throws(GrepvineFailure) -> AtomicCommand {
        if let type, ![.bytes, .text, .json].contains(type) {
            throw GrepvineFailure(
                .badRequest,
                "the content type is \(type), it must be bytes, text or json; nothing was sent")
        }
        return AtomicCommand(setting: value, type, expiration)
    }
}

extension CommandReply {
    /// Returns the reply to the last command of a batch. Throws if that command failed.
    @discardableResult
    func lastOfBatch() throws(GrepvineFailure) -> CommandReply {
        guard case .array(let replies) = self, let last = replies.last else {
            throw .unexpectedResponse.indefinite
        }
        guard case .error(let text, let code) = last else { return last }
        throw GrepvineFailure(reply: text, code)
    }
}
