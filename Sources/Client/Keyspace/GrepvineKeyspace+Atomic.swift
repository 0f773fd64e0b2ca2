public import GrepvineDistCore
import GrepvineTransport

/// A precondition of a write on the current value of its key.
@nonexhaustive public enum GrepvineCondition: Hashable, Sendable {
    /// The key does not exist, has expired or has been invalidated, like Redis's `NX`.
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
    /// condition `version` succeeds. A value that replaces a valid one keeps its tags. Without an
    /// `expiration`, the policy's applies.
    ///
    ///     let isFirst = try await orders.set(7, order, if: .absent) != nil
    ///
    /// - Returns: The version of the write, or nil if the condition did not hold.
    /// - Throws: If an error's `isDefinite` is false, the value may have been written. Read the key
    ///   to find out, because a retry would then return nil.
    public func set(
        _ id: ID, _ value: Value,
        expiration: GrepvineExpiration? = nil, if condition: GrepvineCondition
    ) async throws -> GrepvineWriteReceipt? {
        let bytes = try codec.encode(value)
        let key = key(for: id)
        let operations = operations.started()
        return try await client.observe(.set) {
            let generations = try await operations.generationsForWrite(of: rules.tags.keys)
            if condition == .absent {
                let create = try command(setting: bytes, generations, expiration, changing: nil)
                if let receipt = try await operations.write(create, key, .absent) { return receipt }
            }
            return try await operations.change(key, rules.tags) { old in
                guard condition.holds(for: old) else { return nil }
                return try command(setting: bytes, generations, expiration, changing: old)
            }
        }
    }

    func setKeepingExpiry(_ key: GrepvineKey, _ bytes: [UInt8], _ operations: KeyOperations)
        async throws -> GrepvineWriteReceipt
    {
        let generations = try await operations.generationsForWrite(of: rules.tags.keys)
        let receipt = try await operations.change(key, rules.tags) {
            try command(setting: bytes, generations, .keep, changing: $0)
        }
        guard let receipt else { preconditionFailure("a change with a command has a receipt") }
        return receipt
    }

    /// Returns the command that stores a value, by default with the codec's content type.
    private func command(
        setting bytes: [UInt8], as type: GrepvineContentType? = nil, _ generations: Generations,
        _ expiration: GrepvineExpiration?, changing old: CheckedEntry?
    ) throws(GrepvineError) -> AtomicCommand {
        let type = type ?? codec.contentType
        let isKept = type == old?.entry.contentType
        guard isKept || [.bytes, .text, .json].contains(type) else {
            throw GrepvineError.notApplied(
                .badRequest,
                "the content type is \(type), it must be bytes, text or json; nothing was sent")
        }
        let record = try rules.record(bytes, type, generations, expiration, changing: old)
        return AtomicCommand(setting: record.bytes, type, record.expiration)
    }

    /// Atomically deletes a key if it meets a condition.
    ///
    ///     let existed = try await sessions.delete(id, if: .present) != nil
    ///
    /// - Returns: The version of the deletion, or nil if the condition did not hold.
    public func delete(_ id: ID, if condition: GrepvineCondition)
        async throws -> GrepvineWriteReceipt?
    {
        let key = key(for: id)
        let operations = operations.started()
        return try await client.observe(.delete) {
            try await operations.change(key, rules.tags) {
                condition.holds(for: $0) ? AtomicCommand("del") : nil
            }
        }
    }

    /// Atomically replaces a value with the result of a closure, using compare-and-set.
    ///
    /// If another client writes the key between the read and the write, the update is retried after
    /// a random delay that grows exponentially. `transform` may therefore run several times, and
    /// only its last result is written. The new value keeps the tags of the old one.
    ///
    ///     try await client.strings.update("visitors") { ($0 ?? "") + "Ada\n" }
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - expiration: The expiry of the new value. By default a value keeps its expiry, and
    ///     one that the call creates gets the policy's.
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
        let operations = operations.started()
        return try await client.observe(.update) {
            var new: Value?
            _ = try await operations.change(key, rules.tags, maxAttempts: maxAttempts) { old in
                let type = old?.entry.contentType
                if type?.isCollection == true { throw GrepvineError.collection(at: key) }
                let generations = try await operations.generationsForWrite(of: rules.tags.keys)
                let value = try old.map { try codec.value(of: $0.entry, at: key) }
                new = try await client.within(nil) { try transform(value) }
                guard let new else { return AtomicCommand("del") }
                return try command(
                    setting: try codec.encode(new), as: codec.contentType == .bytes ? type : nil,
                    generations, expiration, changing: old)
            }
            return new
        }
    }

    /// Atomically adds to the integer stored at a key, like Redis's `INCRBY`.
    ///
    /// The value is stored as decimal text, which a keyspace of `Int` can read. A missing key
    /// counts as 0, and an existing one keeps its expiry and its tags.
    ///
    /// - Parameters:
    ///   - id: The key without the prefix.
    ///   - amount: The amount to add; may be negative.
    ///   - ttl: The time to live of a counter that this call creates, from 1 millisecond to 100
    ///     years. Later increments do not extend it, so it is the window of a rate limit. The
    ///     default is the policy's lifetime.
    /// - Returns: The value after the increment.
    /// - Throws: `badRequest` if the value is not a 64-bit integer or the result would overflow, or
    ///   if `ttl` is out of range, and `wrongType` for a collection. If an error's `isDefinite` is
    ///   false, the increment may have been applied, and a retry may apply it twice.
    @discardableResult
    public func increment(
        _ id: ID, by amount: Int64 = 1,
        expiringAfter ttl: Duration? = nil
    ) async throws -> Int64 {
        // If a node rejected the lifetime, the counter would never expire.
        let lifetimes = Duration.milliseconds(1) ... .seconds(100 * 31_557_600)
        if let ttl, !lifetimes.contains(ttl) {
            throw GrepvineError.notApplied(
                .badRequest,
                "the time to live is \(ttl.clamped), it must be from 1 millisecond to 100"
                    + " years; nothing was sent")
        }
        let lifetime = try ttl.map(GrepvineExpiration.after) ?? rules.lifetime()
        let key = key(for: id)
        let operations = operations.started()
        return try await client.observe(.increment) {
            if rules.tags.isEmpty, try await operations.isPlainCounter(key) {
                if case .at = lifetime { try await operations.synchronizeClock(by: key) }
                let now = client.clusterTime
                let ttl = lifetime.expiry(at: now).map {
                    min(max($0 - now, lifetimes.lowerBound), lifetimes.upperBound)
                }
                do {
                    return try await operations.increment(key, by: amount, creatingWith: ttl)
                } catch let failure as GrepvineError
                    where failure.code == .badRequest && failure.isDefinite
                {
                    // A counter that has gained a header is no integer to the nodes.
                    guard try await operations.latestEntry(of: key, rules.tags)?.form != nil
                    else { throw failure }
                }
            }
            return try await incrementTagged(key, by: amount, lifetime, operations)
        }
    }

    /// Increments a counter that has a header or needs one. It is stored as JSON, to which an owner
    /// can add without conflicts between callers. The first increment takes a compare-and-set.
    private func incrementTagged(
        _ key: GrepvineKey, by amount: Int64, _ lifetime: GrepvineExpiration,
        _ operations: KeyOperations
    ) async throws -> Int64 {
        var sum: Int64 = 0
        _ = try await operations.change(key, rules.tags) { old in
            sum = try Self.sum(of: old?.entry, amount, at: key)
            let missing = rules.tags.keys.filter { old?.header.generations[$0] == nil }
            if missing.isEmpty, old?.form == .wrapper,
                let exact = try await operations.incrementWrapped(key, by: amount)
            {
                sum = exact
                return nil
            }
            return try command(
                setting: sum.grepvineBytes, as: .json,
                try await operations.generationsForWrite(of: missing),
                old == nil ? lifetime : .keep, changing: old)
        }
        return sum
    }

    private static func sum(of entry: StoredEntry?, _ amount: Int64, at key: GrepvineKey)
        throws(GrepvineError) -> Int64
    {
        guard let entry else { return amount }
        guard !entry.contentType.isCollection else { throw .collection(at: key) }
        guard let count = Int64(grepvineBytes: entry.value), count.grepvineBytes == entry.value
        else {
            throw .notApplied(.badRequest, "the value of \(key) is not a 64-bit integer")
        }
        let (sum, overflow) = count.addingReportingOverflow(amount)
        guard !overflow else { throw .notApplied(.badRequest, "the increment would overflow") }
        return sum
    }
}

extension KeyOperations {
    /// Changes a key by compare-and-set, and returns the receipt.
    ///
    /// - Parameter decide: Receives the valid value, if there is one. It returns the command to run
    ///   if the key is still the same, or nil to end the call without a receipt.
    func change(
        _ key: GrepvineKey, _ tags: TagSet, maxAttempts: Int = 100,
        _ decide: (CheckedEntry?) async throws -> AtomicCommand?
    ) async throws -> GrepvineWriteReceipt? {
        for attempt in 0..<maxAttempts {
            if attempt > 0 { try await backOff(attempt) }
            let found = try await latestEntry(of: key, tags)
            guard let command = try await decide(found?.ifValid) else { return nil }
            let unchanged = found.map { GrepvineCondition.version($0.entry.version) } ?? .absent
            if let receipt = try await write(command, key, unchanged) { return receipt }
        }
        throw GrepvineError.notApplied(
            .conflict,
            "the key was modified concurrently in each of \(maxAttempts.counted("attempt"));"
                + " nothing was written")
    }

    /// Waits before another attempt, but not beyond the time limit.
    private func backOff(_ attempt: Int) async throws {
        defer { keepCallerIsolation() }
        let backoff = Backoff(from: .milliseconds(1), to: .milliseconds(512))
        let delay = backoff.delay(doublings: attempt).jittered(by: 1)
        try await Task.sleep(for: min(delay, timeout ?? delay))
        guard timeout != .zero else {
            throw GrepvineError.notApplied(
                .timedOut,
                "the key was modified concurrently until the timeout; nothing was written")
        }
    }

    /// Runs `command` if the stored record meets the condition, and otherwise returns nil.
    func write(_ command: AtomicCommand, _ key: GrepvineKey, _ condition: GrepvineCondition)
        async throws -> GrepvineWriteReceipt?
    {
        let (reply, version) = try await execute(
            AtomicCommand(batching: [command], if: condition.exact), on: key)
        if reply == .null { return nil }
        _ = try reply.lastOfBatch()
        return GrepvineWriteReceipt(version: version)
    }

    /// Whether the nodes may add to a key as it is stored. They would make a stamped value valid.
    /// No keyspace writes a stamp, so only a client's first increment of a key reads it.
    fileprivate func isPlainCounter(_ key: GrepvineKey) async throws -> Bool {
        let counters = client.flights.plainCounters
        if counters.contains(key) { return true }
        do {
            let stored = try await client.perform(readCall(key, ReadOptions(level: .quorum)))
            guard stored?.needsNoCheck != false else { return false }
        } catch let failure as GrepvineError where failure.code == .permissionDenied {
            // A user may be allowed to count, and nothing else.
        }
        counters.insert(key)
        return true
    }

    fileprivate func increment(_ key: GrepvineKey, by amount: Int64, creatingWith ttl: Duration?)
        async throws -> Int64
    {
        let command = ttl.map {
            AtomicCommand.increment(
                by: amount.grepvineBytes,
                creatingWithMilliseconds: $0.wholeMilliseconds.grepvineBytes)
        }
        let reply = try await execute(command ?? AtomicCommand("incrby", "\(amount)"), on: key)
            .reply
        guard case .integer(let sum) = ttl == nil ? reply : try reply.lastOfBatch() else {
            throw GrepvineError.unexpectedResponse.indefinite
        }
        return sum
    }

    /// Adds to the number in a `TagHeader`'s wrapper. Returns nil if nothing was changed.
    fileprivate func incrementWrapped(_ key: GrepvineKey, by amount: Int64) async throws -> Int64? {
        let path = "$[\"\(TagHeader.wrappedName)\"]"
        let reply: CommandReply
        do {
            reply = try await execute(AtomicCommand("json.numincrby", path, "\(amount)"), on: key)
                .reply
        } catch let failure as GrepvineError where failure.isDefinite && !failure.isRetryable {
            return nil
        }
        guard case .byProtocol(.bytes(let list), _) = reply else {
            throw GrepvineError.unexpectedResponse.indefinite
        }
        let text = String(decoding: list.dropFirst().dropLast(), as: UTF8.self)
        if text.isEmpty || text == "null" { return nil }
        guard let sum = Int64(text) else { throw GrepvineError.unexpectedResponse.indefinite }
        return sum
    }
}

extension GrepvineCondition {
    /// - Parameter valid: The key's valid value, if it has one.
    fileprivate func holds(for valid: CheckedEntry?) -> Bool {
        switch self {
        case .absent: valid == nil
        case .present: valid != nil
        case .version(let version): valid?.entry.version == version
        }
    }

    /// The form of the condition whose reply has the version of exactly the value that was written.
    fileprivate var exact: AtomicCommand.Condition {
        switch self {
        case .absent: .meets(VersionPrecondition(excluded: .any))
        case .present: .meets(VersionPrecondition(required: .any))
        case .version(let version): .meets(VersionPrecondition(required: .versions([version])))
        }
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
