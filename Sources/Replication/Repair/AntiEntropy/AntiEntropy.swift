package import GrepvineDistCore

/// Keeps this node's partitions in sync with their other owners in the background. A Merkle tree
/// comparison finds the partitions that differ, and an exchange then identifies and transfers the
/// differing records.
package struct AntiEntropy {
    var random: SeededGenerator
    /// When this node last served a client read or write. Exchanges are smaller while clients are
    /// active.
    package var lastServed: Instant?
    package var peerStates: [NodeID: AntiEntropyPeerState] = [:]
    var exchanges: [AntiEntropyExchangeID: AntiEntropyExchange] = [:]
    var snapshots: [AntiEntropyExchangeID: ExchangeSnapshot] = [:]
    var fetches: [AntiEntropyExchangeID: AntiEntropyFetch] = [:]
    /// For each owner that seems to have missed writes, the affected partitions that this node does
    /// not own and has not yet reported to their other owners.
    var unreportedLag: [NodeID: PartitionSet] = [:]
    var rateLimiter: ByteRateLimiter
    var scrubSchedule: ScrubSchedule
    /// No exchange starts before this time.
    var nextExchange = Instant.start
    /// The peer of the most recently started exchange, for round-robin scheduling.
    var latestPeer: NodeID?
    /// A lower bound on the earliest deadline in `peerStates`.
    package private(set) var nextWake = Instant.distantFuture

    /// Maximum number of concurrent exchanges (sessions that reconcile records with a peer) that
    /// this node initiates. It rejects exchanges initiated by peers while it holds `maxSnapshots`
    /// snapshots of record lists, one per exchange.
    static let maxExchanges = 2
    static let maxSnapshots = 6
    /// Maximum number of records that one exchange with a peer compares, unless a single partition
    /// has more. Each record blocks the event loop of both owners for about a microsecond.
    static let maxEntries = 4096
    /// Throttles anti-entropy while clients are active: the maximum number of records that one
    /// exchange with a peer compares, and the pause before the next exchange, per record compared.
    static let limitsUnderLoad = (entries: 512, pause: Duration.microseconds(6))
    /// Maximum bytes of records in one fetch reply.
    static let pageBytes = 256 << 10

    package init(random: SeededGenerator, settings: RepairSettings, now: Instant) {
        self.random = random
        rateLimiter = ByteRateLimiter(bytesPerSecond: settings.bandwidth, now: now)
        scrubSchedule = ScrubSchedule(period: settings.scrubInterval, now: now)
    }

    mutating func jitter() -> UInt64 { random.next() >> 1 }

    /// Mutates a peer's state, if it has any, and keeps `nextWake` valid.
    mutating func update(_ peer: NodeID, _ change: (inout AntiEntropyPeerState) -> Void) {
        guard let index = peerStates.index(forKey: peer) else { return }
        change(&peerStates.values[index])
        nextWake = min(nextWake, peerStates.values[index].deadline)
    }

    /// Recomputes `nextWake`.
    mutating func reschedule() {
        nextWake = peerStates.values.reduce(.distantFuture) { min($0, $1.deadline) }
    }

    /// Returns the peers whose deadline has passed, sorted by ID.
    func duePeers(at now: Instant) -> [NodeID] {
        peerStates.filter { $0.value.deadline <= now }.keys.sorted()
    }

    func isSnapshotExpired(_ id: AntiEntropyExchangeID, _ now: Instant) -> Bool {
        snapshots[id].map { $0.deadline <= now } ?? false
    }

    /// Whether a fetch has timed out waiting for a reply. A fetch that is rate-limited does not
    /// time out.
    func isFetchOverdue(_ id: AntiEntropyExchangeID, _ now: Instant) -> Bool {
        fetches[id].map { !$0.isRateLimited && $0.deadline <= now } ?? false
    }

    /// Number of dirty partitions, counted once for each owner that seems to be behind.
    package var dirtyCount: Int {
        peerStates.values.reduce(0) { $0 + $1.dirty.count }
            + unreportedLag.values.reduce(0) { $0 + $1.count }
    }

    /// Whether the peer may have missed writes that have no hint and are not yet repaired.
    package func awaitsRepair(of peer: NodeID) -> Bool {
        peerStates[peer]?.unrepaired.isEmpty == false || unreportedLag[peer] != nil
    }

    /// Number of exchanges in progress that this node initiated or is fetching records in.
    package var inProgressCount: Int {
        exchanges.count + fetches.keys.count { exchanges[$0] == nil }
    }
}

/// Settings for anti-entropy repair, tombstone garbage collection and scrubbing.
public struct NodeRepairSettings: Sendable {
    /// The minimum interval between two anti-entropy comparisons with the same peer. It doubles, up
    /// to ten minutes, while the replicas are in sync. The default is 10 seconds.
    public var interval = Duration.seconds(10)
    /// Writes younger than this may still be in flight, and are not treated as differences.
    package var gracePeriod = Duration.seconds(1)
    /// The maximum rate at which anti-entropy fetches records, in bytes per second. The default is
    /// 32 MiB.
    public var bandwidth = 32 << 20
    /// How often tombstones that all replicas hold are purged. Purges run more often under memory
    /// pressure. The default is five minutes.
    public var purgeInterval = Duration.seconds(300)
    /// How far the purge horizon (the timestamp up to which tombstone GC blocks writes) stays
    /// behind the oldest write that may be in flight: normally, and under memory pressure.
    package var purgeMargin = Duration.seconds(10)
    package var earlyPurgeMargin = Duration.seconds(2)
    /// Number of records that tombstone GC scans before it yields to other work.
    package var purgeScanLimit = 65_536
    /// The tombstone bytes above which the node is under memory pressure; nil to use a fraction of
    /// the memory.
    package var maxTombstoneBytes: Int?
    /// The period in which a background scrub verifies the checksums and recomputes the digest of
    /// every partition once. The default is one day.
    public var scrubInterval = Duration.seconds(86_400)

    /// Creates settings with the default values.
    public init() {}
}
