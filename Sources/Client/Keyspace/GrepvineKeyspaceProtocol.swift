public import GrepvineDistCore

/// The calls of a ``GrepvineKeyspace`` that most caching code needs.
///
/// Code that takes an `any GrepvineKeyspaceProtocol<Int, Product>` can be tested with a fake,
/// without a cluster. A fake needs the first four methods; <doc:Testing> has one.
///
/// Test code that uses conditions or grep with an embedded cluster, since a fake of those would
/// test little. The protocol gains no further requirement without a default, which would break
/// every fake.
public protocol GrepvineKeyspaceProtocol<ID, Value>: Sendable {
    /// The type of the IDs.
    associatedtype ID: GrepvineID
    /// The type of the values.
    associatedtype Value: Sendable

    /// Returns a value, or nil if the key does not exist or has expired.
    func get(_ id: ID) async throws -> Value?

    /// Writes a value with the lifetime of the keyspace's policy.
    @discardableResult
    func set(_ id: ID, _ value: Value, retrying version: GrepvineVersion?) async throws
        -> GrepvineWriteReceipt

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

    /// Returns the values of several IDs. Missing keys are omitted.
    func get(_ ids: some Sequence<ID>) async throws -> [ID: Value]

    /// Deletes several keys, and returns a receipt or an error for each.
    func delete(_ ids: some Sequence<ID>) async throws -> GrepvineBatchResult<ID>
}

/// The methods that a fake need not implement.
extension GrepvineKeyspaceProtocol {
    /// Writes a value that never expires.
    @discardableResult
    public func set(_ id: ID, _ value: Value, retrying version: GrepvineVersion?) async throws
        -> GrepvineWriteReceipt
    {
        try await set(id, value, expiration: .never, retrying: version)
    }

    /// Calls the other form of the method, and runs `compute` itself if that finds nothing.
    public func getOrCompute(
        _ id: ID, _ compute: @escaping @Sendable @concurrent () async throws -> Value
    ) async throws -> Value {
        let optional: @Sendable @concurrent () async throws -> Value? = { try await compute() }
        if let value = try await getOrCompute(id, optional) { return value }
        return try await compute()
    }

    /// Reads one value after the other.
    public func get(_ ids: some Sequence<ID>) async throws -> [ID: Value] {
        var values: [ID: Value] = [:]
        for id in ids { values[id] = try await get(id) }
        return values
    }

    /// Deletes one key after the other.
    public func delete(_ ids: some Sequence<ID>) async throws -> GrepvineBatchResult<ID> {
        var result = GrepvineBatchResult<ID>()
        for id in ids {
            do {
                result.record(.success(try await delete(id)), for: id)
            } catch let failure as GrepvineError {
                result.record(.failure(failure), for: id)
            }
        }
        return result
    }
}

/// The default arguments, which a requirement cannot have.
extension GrepvineKeyspaceProtocol {
    /// Writes a value with the lifetime of the keyspace's policy, and replaces any existing one.
    @discardableResult
    public func set(_ id: ID, _ value: Value) async throws -> GrepvineWriteReceipt {
        try await set(id, value, retrying: nil)
    }

    /// Writes a value and replaces any existing one.
    @discardableResult
    public func set(_ id: ID, _ value: Value, expiration: GrepvineExpiration) async throws
        -> GrepvineWriteReceipt
    {
        try await set(id, value, expiration: expiration, retrying: nil)
    }

    /// Deletes a key.
    @discardableResult
    public func delete(_ id: ID) async throws -> GrepvineWriteReceipt {
        try await delete(id, retrying: nil)
    }
}
