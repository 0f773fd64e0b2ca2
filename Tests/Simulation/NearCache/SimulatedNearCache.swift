import GrepvineDistCore

/// The near cache of a simulated client, with its connections. Its reads run beside the client's
/// other calls, as those of concurrent tasks do.
final class SimulatedNearCache {
    let client: Int
    /// The machine whose network faults the client shares.
    let home: Int
    /// Whether all reads go to one node instead of an owner of the key.
    let usesProxy: Bool
    let maxStaleness: Duration
    /// Whether the memory limit is large enough for all keys.
    let fitsAllKeys: Bool
    var cache: NearCache
    /// The open connections.
    var links: [SimulatedTrackingLink] = []
    var lastRequest: UInt64 = 0
    /// The events that have arrived while the client's process is paused; nil while it runs.
    var backlog: [NearCacheEvent]?

    init(client: Int, machines: Int, _ random: inout SeededGenerator) {
        self.client = client
        home = Int.random(in: 0..<machines, using: &random)
        usesProxy = random.oneIn(3)
        maxStaleness = .milliseconds(random.pick([500, 500, 1_000, 2_000]))
        fitsAllKeys = !random.oneIn(4)
        cache = NearCache(
            maxBytes: fitsAllKeys ? 16 << 20 : 4 << 10, maxStaleness: maxStaleness,
            seed: random.next())
    }

    /// Returns the result of a read, which is `.some(nil)` for an absent key, or nil for a miss.
    func lookup(_ key: GrepvineKey, at now: Instant) -> StoredEntry?? {
        let bytes = key.bytes
        let hash = cache.hash(of: key)
        return cache.lookup(bytes.span.bytes, hash: hash, atLeast: nil, at: now)
    }
}

/// A near cache's connection to one run of a node. It keeps the order of messages, but unlike TCP
/// it loses some without closing.
final class SimulatedTrackingLink {
    let client: Int
    let session: UInt64
    let machine: Int
    let boot: Int
    var isOpen = true
    var poll = InvalidationPoll()
    /// The key of each read that awaits its response, and its number in the `HistoryChecker`.
    var reads: [UInt64: (key: GrepvineKey, call: Int)] = [:]
    /// Arrival time of the last message, in either direction.
    var lastArrival: Int64 = 0

    init(client: Int, session: UInt64, machine: Int, boot: Int) {
        self.client = client
        self.session = session
        self.machine = machine
        self.boot = boot
    }
}

/// An event of a near cache or of one of its connections.
enum NearCacheEvent {
    /// The client looks up all keys and reads some of those that miss.
    case turn(client: Int)
    /// A request reaches the node; nil if the client has closed the connection.
    case request(Request?, number: UInt64, SimulatedTrackingLink)
    /// A response with the node's time reaches the client.
    case response(Response, number: UInt64, GrepvineTime, SimulatedTrackingLink)
    /// The client learns that the node's process has ended.
    case reset(SimulatedTrackingLink)

    /// The machine that handles this event; nil if the client does.
    var machine: Int? { if case .request(_, _, let link) = self { link.machine } else { nil } }
}
