import GrepvineDistCore

/// The versions below which a hit in a near cache is a violation (rule N1). The checker sees only
/// the results of calls, never the state of a node or a cache.
struct NearCacheChecker {
    /// The oldest version that a hit may return, and the reason.
    struct Floor {
        var version = GrepvineVersion.zero
        /// When a write of this version was acknowledged; nil if the client itself has seen it.
        var acknowledgedAt: Instant?
    }

    private struct Observer: Hashable {
        let client: Int
        let key: GrepvineKey
    }

    /// The writes of each key at QUORUM or ALL, in ascending order of both time and version.
    private var writes: [GrepvineKey: [(time: Instant, version: GrepvineVersion)]] = [:]
    /// The newest version that each client has written or read at QUORUM or ALL, or in a hit.
    private var seen: [Observer: GrepvineVersion] = [:]
    /// When a node's cluster time was last behind true time, as it can be after a blackout. A value
    /// from that node expires late (docs/design/membership.md).
    var timeLaggedAt: Instant?

    mutating func acknowledge(
        _ version: GrepvineVersion, of key: GrepvineKey, by client: Int, at time: Instant
    ) {
        observe(version, of: key, by: client)
        guard version > writes[key]?.last?.version ?? .zero else { return }
        writes[key, default: []].append((time, version))
    }

    mutating func observe(_ version: GrepvineVersion, of key: GrepvineKey, by client: Int) {
        let observer = Observer(client: client, key: key)
        if version > seen[observer] ?? .zero { seen[observer] = version }
    }

    func floor(of key: GrepvineKey, for client: Int, maxStaleness: Duration, at now: Instant)
        -> Floor
    {
        let own = seen[Observer(client: client, key: key)] ?? .zero
        let limit = now - maxStaleness
        guard let write = writes[key]?.last(where: { $0.time < limit }), write.version > own
        else { return Floor(version: own) }
        return Floor(version: write.version, acknowledgedAt: write.time)
    }
}
