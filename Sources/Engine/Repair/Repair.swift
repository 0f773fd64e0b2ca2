import GrepvineDistCore

/// Keeps this node's partitions in sync with their other owners in the background. A Merkle tree
/// comparison finds the partitions that differ, and an exchange then identifies and transfers the
/// differing records.
struct Repair {
    var generator: SeededGenerator
    /// When this node last served a client read or write. Exchanges are smaller while clients are
    /// active.
    var lastServed: Instant?
    var pairs: [NodeID: RepairPair] = [:]
    var exchanges: [ExchangeName: RepairExchange] = [:]
    var sources: [ExchangeName: RepairSource] = [:]
    var fetches: [ExchangeName: RepairFetch] = [:]
    /// For each owner that seems to have missed writes, the affected partitions that this node does
    /// not own and has not yet reported to their other owners.
    var untold: [NodeID: PartitionSet] = [:]
    var budget: ByteBudget
    var scrub: ScrubWalk
    /// No exchange starts before this time.
    var nextExchange = Instant.start
    /// The peer of the most recently started exchange, for round-robin scheduling.
    var latestPeer: NodeID?
    /// A lower bound on the earliest deadline in `peerStates`.
    private(set) var nextDue = Instant.distantFuture

    /// Maximum number of concurrent exchanges that this node initiates, and the number of snapshots
    /// at which it rejects exchanges initiated by peers.
    static let mostExchanges = 2
    static let mostSources = 6
    /// Maximum number of entries per exchange, unless a single partition has more. Each entry
    /// blocks the event loop of both owners for about a microsecond.
    static let mostEntries = 4096
    /// While clients are active: the smaller entry limit, and the pause per entry before the next
    /// exchange.
    static let besideClients = (entries: 512, pause: Duration.microseconds(6))
    /// Maximum bytes of records in one fetch reply.
    static let pageBytes = 256 << 10

    init(generator: SeededGenerator, settings: RepairSettings, now: Instant) {
        self.generator = generator
        budget = ByteBudget(bytesPerSecond: settings.bandwidth, now: now)
        scrub = ScrubWalk(period: settings.scrub, now: now)
    }

    mutating func jitter() -> UInt64 { generator.next() >> 1 }

    /// Mutates a peer's state, if it has any, and keeps `nextDue` valid.
    mutating func update(_ peer: NodeID, _ change: (inout RepairPair) -> Void) {
        guard let index = pairs.index(forKey: peer) else { return }
        change(&pairs.values[index])
        nextDue = min(nextDue, pairs.values[index].due)
    }

    /// Recomputes `nextDue`.
    mutating func reschedule() {
        nextDue = pairs.values.reduce(.distantFuture) { min($0, $1.due) }
    }

    /// Returns the peers whose deadline has passed, sorted by ID.
    func due(at now: Instant) -> [NodeID] {
        pairs.filter { $0.value.due <= now }.keys.sorted()
    }

    func isOver(_ source: ExchangeName, _ now: Instant) -> Bool {
        sources[source].map { $0.deadline <= now } ?? false
    }

    /// Whether a fetch has timed out waiting for a reply. A fetch that is rate-limited does not
    /// time out.
    func isStuck(_ fetch: ExchangeName, _ now: Instant) -> Bool {
        fetches[fetch].map { !$0.isWaiting && $0.deadline <= now } ?? false
    }

    /// Number of dirty partitions, counted once for each owner that seems to be behind.
    var dirty: Int {
        pairs.values.reduce(0) { $0 + $1.dirty.count }
            + untold.values.reduce(0) { $0 + $1.count }
    }

    /// Number of exchanges in progress that this node initiated or is fetching records in.
    var underWay: Int { exchanges.count + fetches.keys.count { exchanges[$0] == nil } }
}

/// Settings for anti-entropy repair, tombstone garbage collection and scrubbing.
public struct NodeRepairSettings: Sendable {
    /// The minimum interval between two anti-entropy comparisons with the same peer. It doubles, up
    /// to ten minutes, while the replicas are in sync. The default is 10 seconds.
    public var interval = Duration.seconds(10)
    /// Writes younger than this may still be in flight, and are not treated as differences.
    package var settling = Duration.seconds(1)
    /// The maximum rate at which anti-entropy fetches records, in bytes per second. The default is
    /// 32 MiB.
    public var bandwidth = 32 << 20
    /// How often tombstones that all replicas hold are purged. Purges run more often under memory
    /// pressure. The default is five minutes.
    public var purge = Duration.seconds(300)
    /// How far the purge horizon stays behind the oldest write that may be in flight, normally and
    /// under memory pressure.
    package var purgeMargin = Duration.seconds(10)
    package var earlyPurgeMargin = Duration.seconds(2)
    /// Number of records that tombstone GC scans before it yields to other work.
    package var purgeWalk = 65_536
    /// The tombstone bytes above which the node is under memory pressure; nil to use a fraction of
    /// the memory.
    package var mostTombstoneBytes: Int?
    /// The period in which a background scrub verifies the checksums and recomputes the digest of
    /// every partition once. The default is one day.
    public var scrub = Duration.seconds(86_400)

    /// Creates settings with the default values.
    public init() {}
}
