public import GrepvineDistCore

/// The calls of a ``GrepvineKeyspace`` on values, conditions, counters, lifetimes and tags.
///
/// Code that takes an `any GrepvineKeyspaceProtocol<Int, Product>` accepts a keyspace of a real
/// client, one of ``GrepvineClient/inMemory(clock:configuration:)``, or a type of your own, such as
/// one that always fails. ``GrepvineKeyspace`` describes each call.
///
/// A type of your own needs the first four methods. The next five are derived from those. The
/// others throw `badRequest` unless it has them, because a derived call would not be atomic.
public protocol GrepvineKeyspaceProtocol<ID, Value>: Sendable {
    /// The type of the IDs.
    associatedtype ID: GrepvineID
    /// The type of the values.
    associatedtype Value: Sendable

    /// Returns a value, or nil if the key does not exist, has expired or has been invalidated.
    func get(_ id: ID) async throws -> Value?

    /// Writes a value. `version` is that of an earlier attempt, or nil.
    @discardableResult
    func set(
        _ id: ID, _ value: Value, expiration: GrepvineExpiration, retrying version: GrepvineVersion?
    ) async throws -> GrepvineWriteReceipt

    /// Deletes a key. `version` is that of an earlier attempt, or nil.
    @discardableResult
    func delete(_ id: ID, retrying version: GrepvineVersion?) async throws -> GrepvineWriteReceipt

    /// Returns a value, and computes and stores it if it is missing. Returns nil if `compute` does.
    @_disfavoredOverload
    func getOrCompute(
        _ id: ID, _ compute: @escaping @Sendable @concurrent () async throws -> Value?
    )
        async throws -> Value?

    /// Returns a value, and computes and stores it if it is missing.
    func getOrCompute(_ id: ID, _ compute: @escaping @Sendable @concurrent () async throws -> Value)
        async throws -> Value

    /// Writes a value with the policy's lifetime. `version` is that of an earlier attempt, or nil.
    @discardableResult
    func set(_ id: ID, _ value: Value, retrying version: GrepvineVersion?) async throws
        -> GrepvineWriteReceipt

    /// Returns the values of several IDs. Missing keys are omitted.
    func get(_ ids: some Sequence<ID>) async throws -> [ID: Value]

    /// Writes several values, and returns a receipt or an error for each. Nil stands for the
    /// policy's lifetime.
    func set(_ values: [ID: Value], expiration: GrepvineExpiration?) async throws
        -> GrepvineBatchResult<ID>

    /// Deletes several keys, and returns a receipt or an error for each.
    func delete(_ ids: some Sequence<ID>) async throws -> GrepvineBatchResult<ID>

    /// Returns a value, and extends its lifetime if a good part of that has passed.
    func get(_ id: ID, sliding lifetime: Duration) async throws -> Value?

    /// Writes a value if the key meets a condition, and otherwise returns nil.
    func set(
        _ id: ID, _ value: Value, expiration: GrepvineExpiration?, if condition: GrepvineCondition
    ) async throws -> GrepvineWriteReceipt?

    /// Deletes a key if it meets a condition, and otherwise returns nil.
    func delete(_ id: ID, if condition: GrepvineCondition) async throws -> GrepvineWriteReceipt?

    /// Atomically replaces a value with the result of a closure, and returns that.
    @discardableResult
    func update(
        _ id: ID, expiration: GrepvineExpiration, maxAttempts: Int,
        _ transform: (Value?) throws -> Value?
    ) async throws -> Value?

    /// Atomically adds to an integer, and returns the sum. `ttl` applies to a new counter.
    @discardableResult
    func increment(_ id: ID, by amount: Int64, expiringAfter ttl: Duration?) async throws -> Int64

    /// Returns a value. If it is missing, `compute` returns it and chooses its tags and lifetime.
    func getOrCompute(
        _ id: ID,
        _ compute:
            @escaping @Sendable @concurrent (inout GrepvineEntryOptions) async throws -> Value
    ) async throws -> Value

    /// Returns many values, and computes those that are missing in one call of a closure.
    func getOrCompute(
        _ ids: some Sequence<ID>, _ compute: (_ missing: [ID]) async throws -> [ID: Value]
    ) async throws -> [ID: Value]

    /// Makes all values with a tag absent, in every keyspace.
    func invalidate(tag: String) async throws
}

/// The methods that are derived from the first four.
extension GrepvineKeyspaceProtocol {
    /// Calls the other form of the method, and runs `compute` itself if that finds nothing.
    public func getOrCompute(
        _ id: ID, _ compute: @escaping @Sendable @concurrent () async throws -> Value
    ) async throws -> Value {
        let optional: @Sendable @concurrent () async throws -> Value? = { try await compute() }
        if let value = try await getOrCompute(id, optional) { return value }
        return try await compute()
    }

    /// Writes a value without an expiry.
    @discardableResult
    public func set(_ id: ID, _ value: Value, retrying version: GrepvineVersion?) async throws
        -> GrepvineWriteReceipt
    {
        try await set(id, value, expiration: .never, retrying: version)
    }

    /// Reads one value after the other.
    public func get(_ ids: some Sequence<ID>) async throws -> [ID: Value] {
        var values: [ID: Value] = [:]
        for id in ids { values[id] = try await get(id) }
        return values
    }

    /// Writes one value after the other.
    public func set(_ values: [ID: Value], expiration: GrepvineExpiration?) async throws
        -> GrepvineBatchResult<ID>
    {
        try await batch(values.map { $0 }, id: \.key) { id, value in
            guard let expiration else { return try await set(id, value) }
            return try await set(id, value, expiration: expiration)
        }
    }

    /// Deletes one key after the other.
    public func delete(_ ids: some Sequence<ID>) async throws -> GrepvineBatchResult<ID> {
        try await batch(Array(ids), id: \.self) { try await delete($0) }
    }

    private func batch<Item>(
        _ items: [Item], id: (Item) -> ID, _ write: (Item) async throws -> GrepvineWriteReceipt
    ) async throws -> GrepvineBatchResult<ID> {
        var result = GrepvineBatchResult<ID>()
        for item in items {
            do {
                result.record(.success(try await write(item)), for: id(item))
            } catch let failure as GrepvineError {
                result.record(.failure(failure), for: id(item))
            }
        }
        return result
    }
}

/// The methods that cannot be derived.
extension GrepvineKeyspaceProtocol {
    /// Throws `badRequest`.
    public func get(_ id: ID, sliding lifetime: Duration) async throws -> Value? {
        throw missing()
    }

    /// Throws `badRequest`.
    public func set(
        _ id: ID, _ value: Value, expiration: GrepvineExpiration?, if condition: GrepvineCondition
    ) async throws -> GrepvineWriteReceipt? {
        throw missing()
    }

    /// Throws `badRequest`.
    public func delete(_ id: ID, if condition: GrepvineCondition) async throws
        -> GrepvineWriteReceipt?
    {
        throw missing()
    }

    /// Throws `badRequest`.
    @discardableResult
    public func update(
        _ id: ID, expiration: GrepvineExpiration, maxAttempts: Int,
        _ transform: (Value?) throws -> Value?
    ) async throws -> Value? {
        throw missing()
    }

    /// Throws `badRequest`.
    @discardableResult
    public func increment(_ id: ID, by amount: Int64, expiringAfter ttl: Duration?) async throws
        -> Int64
    {
        throw missing()
    }

    /// Throws `badRequest`.
    public func getOrCompute(
        _ id: ID,
        _ compute:
            @escaping @Sendable @concurrent (inout GrepvineEntryOptions) async throws -> Value
    ) async throws -> Value {
        throw missing()
    }

    /// Throws `badRequest`.
    public func getOrCompute(
        _ ids: some Sequence<ID>, _ compute: (_ missing: [ID]) async throws -> [ID: Value]
    ) async throws -> [ID: Value] {
        throw missing()
    }

    /// Throws `badRequest`.
    public func invalidate(tag: String) async throws { throw missing() }

    private func missing(_ method: String = #function) -> GrepvineError {
        .notApplied(
            .badRequest,
            "\(Self.self) does not implement \(method); a keyspace of GrepvineClient.inMemory does")
    }
}

/// The default arguments, which a requirement cannot have.
extension GrepvineKeyspaceProtocol {
    /// Writes a value and replaces any existing one. Nil stands for the policy's lifetime.
    @discardableResult
    public func set(_ id: ID, _ value: Value, expiration: GrepvineExpiration? = nil) async throws
        -> GrepvineWriteReceipt
    {
        guard let expiration else { return try await set(id, value, retrying: nil) }
        return try await set(id, value, expiration: expiration, retrying: nil)
    }

    /// Writes several values with the policy's lifetime.
    public func set(_ values: [ID: Value]) async throws -> GrepvineBatchResult<ID> {
        try await set(values, expiration: nil)
    }

    /// Writes a value with the policy's lifetime if the key meets a condition.
    public func set(_ id: ID, _ value: Value, if condition: GrepvineCondition) async throws
        -> GrepvineWriteReceipt?
    {
        try await set(id, value, expiration: nil, if: condition)
    }

    /// Deletes a key.
    @discardableResult
    public func delete(_ id: ID) async throws -> GrepvineWriteReceipt {
        try await delete(id, retrying: nil)
    }

    /// Atomically replaces a value. By default it keeps its expiry.
    @discardableResult
    public func update(
        _ id: ID, expiration: GrepvineExpiration = .keep, _ transform: (Value?) throws -> Value?
    ) async throws -> Value? {
        try await update(id, expiration: expiration, maxAttempts: 100, transform)
    }

    /// Atomically adds to an integer. A new counter has the policy's lifetime.
    @discardableResult
    public func increment(_ id: ID, by amount: Int64 = 1) async throws -> Int64 {
        try await increment(id, by: amount, expiringAfter: nil)
    }

    /// Atomically adds 1 to an integer. A new counter has this time to live.
    @discardableResult
    public func increment(_ id: ID, expiringAfter ttl: Duration?) async throws -> Int64 {
        try await increment(id, by: 1, expiringAfter: ttl)
    }
}

extension GrepvineKeyspace {
    /// Calls ``GrepvineClient/invalidate(tag:timeout:)`` with the keyspace's timeout. Tags are not
    /// confined to a keyspace.
    public func invalidate(tag: String) async throws {
        try await client.invalidate(tag: tag, timeout: operations.timeout)
    }
}
