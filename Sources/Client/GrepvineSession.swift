public import GrepvineDistCore
import GrepvineTransport

/// The versions that one user or task has read and written, for read-your-writes consistency even
/// at level ONE.
///
/// A keyspace with a session records the version of each key that it reads or writes, and never
/// accepts an older one. Unless the keyspace names a level, a read then needs only one owner. It
/// skips owners that are behind, and fails with `stale` if no owner with the version responds. A
/// write that throws is not recorded, even if it may have been applied.
///
///     let carts = client.strings.with(session: GrepvineSession())
///     try await carts.set("cart", "3 apples")
///     let cart = try await carts.get("cart")  // never an older cart
///
/// Several keyspaces and concurrent tasks can share a session.
public final class GrepvineSession: @unchecked Sendable {
    // Sendable: `seen` is guarded by the lock.

    private let lock = Lock()
    private var seen: SessionVersions

    /// Creates a session that tracks up to `maxKeys` keys, at least 1. Beyond that, it forgets the
    /// oldest ones.
    public init(maxKeys: Int = 10_000) { seen = SessionVersions(capacity: maxKeys) }

    /// Whether the session has seen more keys than it can track, or has deleted by a query. Untracked keys are read at QUORUM,
    /// and a grep may return stale results for them.
    public var hasUntrackedKeys: Bool { lock.withLock { seen.hasUntrackedKeys } }

    /// Adds a write that was made outside the session, for example by another process. Later reads
    /// and greps of the session return this version of the complete key, or a newer one.
    public func record(_ version: GrepvineVersion, of key: GrepvineKey) {
        guard version > .zero, !version.isUpperBound else { return }
        lock.withLock { seen.record(version, of: key) }
    }

    func record(_ hit: GrepHit) {
        lock.withLock { seen.recordWithoutEvicting(hit.version, of: hit.key) }
    }

    func forgetAll() { lock.withLock { seen.forgetAll() } }

    func minVersion(of key: GrepvineKey) -> SessionVersions.MinVersion {
        lock.withLock { seen.minVersion(of: key) }
    }

    func addingVersions(_ query: GrepQuery) -> GrepQuery {
        var query = query
        lock.withLock { seen.add(to: &query) }
        return query
    }
}
