public import GrepvineDistCore

/// The calls of a ``GrepvineKeyspace`` that most caching code needs.
///
/// Code that takes an `any GrepvineKeyspaceProtocol<Product>` can be tested with a fake, without a
/// cluster. <doc:Testing> has one.
public protocol GrepvineKeyspaceProtocol<Value>: Sendable {
    /// The type of the values.
    associatedtype Value: Sendable

    /// Returns a value, or nil if the key does not exist or has expired.
    func get(_ id: some GrepvineBytesConvertible) async throws -> Value?

    /// Writes a value. `version` is that of an earlier attempt, or nil.
    @discardableResult
    func set(
        _ id: some GrepvineBytesConvertible, _ value: Value, expiration: GrepvineExpiration,
        retrying version: GrepvineVersion?
    ) async throws -> GrepvineWriteReceipt

    /// Deletes a key. `version` is that of an earlier attempt, or nil.
    @discardableResult
    func delete(_ id: some GrepvineBytesConvertible, retrying version: GrepvineVersion?)
        async throws -> GrepvineWriteReceipt

    /// Returns a value, and computes and stores it if it is missing.
    func getOrCompute(
        _ id: some GrepvineBytesConvertible, policy: GrepvineComputePolicy,
        _ compute: @escaping @Sendable @concurrent () async throws -> Value
    ) async throws -> Value
}

/// The default arguments, which a requirement cannot have.
extension GrepvineKeyspaceProtocol {
    /// Writes a value and replaces any existing one.
    @discardableResult
    public func set(
        _ id: some GrepvineBytesConvertible, _ value: Value, expiration: GrepvineExpiration = .never
    ) async throws -> GrepvineWriteReceipt {
        try await set(id, value, expiration: expiration, retrying: nil)
    }

    /// Deletes a key.
    @discardableResult
    public func delete(_ id: some GrepvineBytesConvertible) async throws -> GrepvineWriteReceipt {
        try await delete(id, retrying: nil)
    }

    /// Returns a value, and computes and stores it without an expiry if it is missing.
    public func getOrCompute(
        _ id: some GrepvineBytesConvertible,
        _ compute: @escaping @Sendable @concurrent () async throws -> Value
    ) async throws -> Value {
        try await getOrCompute(id, policy: GrepvineComputePolicy(), compute)
    }
}
