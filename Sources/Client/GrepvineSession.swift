public import GrepvineDistCore
import GrepvineTransport

/// A view of a client that provides read-your-writes consistency for reads and greps, even at level
/// ONE.
///
/// The session tracks the version of each key that it reads or writes, and does not accept an older
/// one. A read usually needs only one owner. It skips owners that are behind, and fails with
/// `stale` if no owner with the version responds.
///
/// Use one session per user or task that must see its own writes. A session is safe to use from
/// concurrent tasks.
///
///     let session = client.session()
///     try await session.set("cart", "3 apples")
///     let cart = try await session.get("cart")  // never an older cart
public final class GrepvineSession: @unchecked Sendable {
    // Sendable: `seen` is guarded by the lock.

    let client: GrepvineClient
    private let lock = Lock()
    private var seen: SessionVersions

    init(_ client: GrepvineClient, capacity: Int) {
        self.client = client
        seen = SessionVersions(capacity: capacity)
    }

    /// Reads a key at level ONE, requiring at least the version that the session last saw.
    ///
    /// Once `hasUntrackedKeys` is true, keys that the session does not track are read at QUORUM
    /// instead. If the client has a near cache, the other keys are read through it.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The entry, or nil if the key does not exist or has expired.
    /// - Throws: `stale` if no responding owner has the version, or any other failure of
    ///   `GrepvineClient.get`.
    public func get(_ key: some GrepvineKeyConvertible, timeout: Duration? = nil)
        async throws
        -> GrepvineEntry?
    {
        let key = key.grepvineKey
        let entry: GrepvineEntry?
        switch minVersion(of: key) {
        case .none:
            entry = try await client.getFromCacheOrOneOwner(key, atLeast: nil, timeout: timeout)
        case .version(let version):
            entry = try await client.getFromCacheOrOneOwner(key, atLeast: version, timeout: timeout)
        case .unknown: entry = try await client.get(key, consistency: .quorum, timeout: timeout)
        }
        if let entry { record(entry.version, of: key) }
        return entry
    }

    /// Writes a value and records its version in the session.
    ///
    /// The parameters, result and failures are those of `GrepvineClient.set`. A write that throws
    /// is not recorded, even if it may have been applied.
    @discardableResult
    public func set(
        _ key: some GrepvineKeyConvertible, _ value: some GrepvineValueConvertible,
        contentType: GrepvineContentType? = nil,
        expiration: GrepvineExpiration = .never, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        let receipt = try await client.set(
            key, value, contentType: contentType, expiration: expiration,
            consistency: consistency, timeout: timeout)
        record(receipt.version, of: key)
        return receipt
    }

    /// Reads a key like `get(_:timeout:)`, and decodes its value as JSON.
    ///
    /// - Returns: The decoded value, or nil if the key does not exist or has expired.
    /// - Throws: `badValue` if the value cannot be decoded as `type`, or any failure of a read.
    public func get<Value: Decodable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type, timeout: Duration? = nil
    ) async throws -> Value? {
        guard let entry = try await get(key, timeout: timeout) else { return nil }
        return try client.decodeJSON(entry, of: key.grepvineKey, as: type)
    }

    /// Writes a value as JSON and records its version in the session.
    ///
    /// - Returns: A receipt with the version of the write and the number of acknowledgements.
    /// - Throws: `badValue` if the value cannot be encoded, or any failure of a write.
    @discardableResult
    public func set(
        _ key: some GrepvineKeyConvertible, json value: some Encodable,
        expiration: GrepvineExpiration = .never, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        try await set(
            key, try client.encodeJSON(value), contentType: .json, expiration: expiration,
            consistency: consistency, timeout: timeout)
    }

    /// Atomically replaces a value with the result of `transform`, and records the new version.
    ///
    /// The parameters, result and failures are those of `GrepvineClient.update`.
    @discardableResult
    public func update(
        _ key: some GrepvineKeyConvertible, contentType: GrepvineContentType? = nil,
        expiration: GrepvineExpiration = .keep, maxAttempts: Int = 100, timeout: Duration? = nil,
        _ transform: (GrepvineEntry?) throws -> [UInt8]?
    ) async throws -> GrepvineVersion {
        let version = try await client.update(
            key, contentType: contentType, expiration: expiration, maxAttempts: maxAttempts,
            timeout: timeout, transform)
        record(version, of: key)
        return version
    }

    /// Atomically replaces a JSON value with the result of `transform`, and records the new
    /// version.
    ///
    /// The parameters, result and failures are those of the client's `update` with `as:`.
    @discardableResult
    public func update<Value: Codable>(
        _ key: some GrepvineKeyConvertible, as type: Value.Type,
        expiration: GrepvineExpiration = .keep, maxAttempts: Int = 100, timeout: Duration? = nil,
        _ transform: (Value?) throws -> Value?
    ) async throws -> GrepvineVersion {
        let version = try await client.update(
            key, as: type, expiration: expiration, maxAttempts: maxAttempts, timeout: timeout,
            transform)
        record(version, of: key)
        return version
    }

    /// Deletes a key and records the version of the deletion in the session.
    ///
    /// The parameters, result and failures are those of `GrepvineClient.delete`.
    @discardableResult
    public func delete(
        _ key: some GrepvineKeyConvertible, consistency: GrepvineConsistency? = nil,
        timeout: Duration? = nil
    ) async throws -> GrepvineWriteReceipt {
        let receipt = try await client.delete(key, consistency: consistency, timeout: timeout)
        record(receipt.version, of: key)
        return receipt
    }

    /// Searches the cluster like `GrepvineClient.grep`, using only owners that have the versions
    /// this session has seen.
    ///
    /// If no live owner catches up in time, the results are incomplete and the summary lists
    /// `stale` among its reasons. The versions of hits are recorded as long as the session has
    /// spare capacity.
    ///
    /// When iteration starts, the tracked keys with the query's prefix are added to the query,
    /// newest first, up to `GrepQuery.maxKeyVersions` keys and `maxKeyVersionBytes` bytes. Results
    /// may be stale for keys beyond those limits and for untracked keys; see `hasUntrackedKeys`.
    public func grep(
        _ query: GrepQuery, after cursor: String? = nil, timeout: Duration? = nil
    ) -> GrepStream {
        var stream = client.grep(query, after: cursor, timeout: timeout)
        stream.session = self
        return stream
    }

    /// Whether the session has seen more keys than it can track. Untracked keys are read at QUORUM,
    /// and a grep may return stale results for them.
    public var hasUntrackedKeys: Bool { lock.withLock { seen.hasUntrackedKeys } }

    func minVersion(of key: GrepvineKey) -> SessionVersions.MinVersion {
        lock.withLock { seen.minVersion(of: key) }
    }

    func addingVersions(_ query: GrepQuery) -> GrepQuery {
        var query = query
        lock.withLock { seen.add(to: &query) }
        return query
    }

    func record(_ hit: GrepHit) {
        lock.withLock { seen.recordWithoutEvicting(hit.version, of: hit.key) }
    }

    /// Adds a write that was made outside the session, such as a conditional write. Later reads and
    /// greps of the session return this version or a newer one.
    ///
    /// - Parameters:
    ///   - version: The version that the write returned.
    ///   - key: The key that was written.
    public func record(_ version: GrepvineVersion, of key: some GrepvineKeyConvertible) {
        guard version > .zero else { return }
        lock.withLock { seen.record(version, of: key.grepvineKey) }
    }
}

extension GrepvineClient {
    /// Creates a session that provides read-your-writes consistency.
    ///
    /// - Parameter capacity: The maximum number of keys whose versions the session tracks, at least
    ///   1. Beyond that, the oldest keys are evicted.
    public func session(maxKeys capacity: Int = 10_000) -> GrepvineSession {
        GrepvineSession(self, capacity: capacity)
    }
}
