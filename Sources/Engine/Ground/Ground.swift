package import GrepvineDistCore
package import GrepvineGossip
package import GrepvineStorage

/// What all parts of a node share: who the node is and what time it is, whom it reaches, what it
/// stores as one of the owners, and what goes out.
///
/// A part gets it with every call, and changes nothing else but its own state. What other parts
/// have to know or do it leaves in `events`.
package struct Ground: ~Copyable {
    package let configuration: NodeConfiguration
    let id: NodeID
    /// Rises with every start (S1).
    var bootEpoch: UInt64
    /// The time of the event that is being handled.
    var now: Moment
    /// When what begins now ends at the latest, and the time that this was found for: adding a
    /// duration takes longer than most of what a request needs.
    private var latestEnd = (of: Instant.distantFuture, end: Instant.distantFuture)

    // The cluster.
    package var topology: Topology? { didSet { findRoutes() } }
    private(set) var routes = OwnerRoutes()
    /// There is one member: this node answers everything by itself.
    var isSoleOwner = false
    /// Who is there, as gossip tells.
    package var gossip: Membership
    package var peers = PeerTable()
    var clock: VersionClock
    /// The time that this node goes by.
    var time: ClusterTime

    // This node as one of the owners.
    package var store: RecordStore
    /// Up to where deletes are settled between the owners of each partition (T2–T4).
    var fenceTable = FenceTable()
    /// What this node has promised to operations (C2).
    var promises = Promises()
    /// What operations have answered that other nodes had handed to their leader (C6).
    var keptAnswers: KeptAnswers
    /// Keys that clients of this node wait for, as in BLPOP.
    var awaited: Set<KeyHash> = []
    /// Keys of other owners at which this node has lately seen collections in pieces.
    var longElsewhere: Set<KeyHash> = []
    /// Which partitions this node may answer reads of (R5).
    var recoveryTracker: RecoveryTracker?
    /// Partitions in which this node may have missed writes that other owners have (G2).
    var missed = MissedWrites()
    var keeping = KeepingState()
    var spareBatch = FrameBatch()
    /// When this node last took part in a read or write of some client.
    var lastServed: Instant?

    // What comes of it.
    var deadlines: Deadlines<Deadline>
    /// Timers for pauses of a few milliseconds, which `deadlines` would make ten times as long.
    private(set) var pauses: Deadlines<Deadline>
    /// What the runtime is to do.
    package var effects: [Effect] = []
    package var plainReplies = PlainReplies()
    /// Bytes of the values in `effects`.
    var replyBytes = 0
    /// Requests of one connection about one key, in their order.
    var order = KeyOrder()
    /// What parts tell one another, until `Node.passOn` takes it there.
    var events: [InternalEvent] = []
    package var metrics = NodeMetrics()
    /// Warnings that clients may cause again and again are logged once in a while; by name of the
    /// event.
    var warnings = LogLimiter<String>()
    /// Trouble with a peer is logged once a minute.
    var troubles = LogLimiter<Trouble>(interval: .seconds(60))

    private var lastID: UInt64
    /// Never set. A value with such a property lives in memory, never in registers. Without it the
    /// compiler checks moves of this large type for minutes (swiftlang/swift#92103).
    private let inMemory: (any Sendable)? = nil

    /// - Parameter firstID: ids begin anywhere, so that an answer to an earlier life of this node
    ///   is not taken for one to this life.
    init(
        configuration: NodeConfiguration, id: NodeID, bootEpoch: UInt64,
        gossip: consuming Membership, store: consuming RecordStore, firstID: UInt64, now: Moment
    ) {
        self.configuration = configuration
        self.id = id
        self.bootEpoch = bootEpoch
        self.now = now
        self.gossip = gossip
        self.store = store
        clock = VersionClock(origin: Self.origin(id, bootEpoch))
        time = ClusterTime(at: now)
        deadlines = Deadlines(startingAt: now.instant)
        pauses = Deadlines(startingAt: now.instant, tick: .milliseconds(1))
        keptAnswers = KeptAnswers(span: configuration.timeouts.operation * 2 + .seconds(1))
        lastID = firstID
        retryNanoseconds = configuration.timeouts.retry.wholeNanoseconds
        metrics.started = now.wall
    }

    let retryNanoseconds: Int64

    /// Something goes on after a pause, short or long.
    mutating func goOn(_ deadline: Deadline, after pause: Duration) {
        if pause < .seconds(1) {
            pauses.add(deadline, due: now.instant + pause)
        } else {
            deadlines.add(deadline, due: now.instant + pause)
        }
    }

    /// What is due now.
    mutating func takeDeadlines() -> [Deadline] {
        pauses.take(until: now.instant) + deadlines.take(until: now.instant)
    }

    var timeouts: NodeTimeouts {
        _read { yield configuration.timeouts }
    }

    /// To be called when there are other members or other peers.
    mutating func findRoutes() {
        routes = topology.map { OwnerRoutes($0, own: id, peers) } ?? OwnerRoutes()
    }

    /// Each key has one owner, whose word is all that any level asks for.
    var hasSingleCopies: Bool { routes.ownerCount == 1 }

    var endOfOperation: Instant {
        mutating get {
            if latestEnd.of != now.instant {
                latestEnd = (now.instant, now.instant + timeouts.operation)
            }
            return latestEnd.end
        }
    }

    var limits: NodeLimits {
        _read { yield configuration.limits }
    }

    /// Hashes id and boot epoch: never the same again after a restart (V2).
    static func origin(_ id: NodeID, _ bootEpoch: UInt64) -> UInt64 {
        Mix.fold(
            Mix.fold(id.high ^ 0x9e37_79b9_7f4a_7c15, id.low), bootEpoch ^ 0xd1b5_4a32_d192_ed03)
    }

    /// Partitions that this node still recovers.
    package var unsynced: Int { recoveryTracker?.remaining ?? 0 }

    /// An owner may lack something of the partition.
    mutating func markDirty(_ partition: Partition, at owner: NodeID) {
        events.append(.dirty(partition, at: owner))
    }

    /// Some owner may lack something of the partition.
    mutating func markDirty(_ partition: Partition) {
        for owner in topology?.owners(of: partition) ?? [] { markDirty(partition, at: owner) }
    }

    /// Boot epochs are start times: one that is a day ahead is a mistake or a lie.
    var latestBootEpoch: UInt64 { UInt64(max(0, now.wall.milliseconds)) + 86_400_000 }

    /// What a restart needs goes to stable storage before anything is sent.
    mutating func persist() {
        effects.append(
            .persist(PersistentState(id: id, bootEpoch: bootEpoch, topology: topology)))
    }

    /// The name of a request, a stream or a search.
    mutating func nextID() -> UInt64 {
        lastID += 1
        return lastID
    }
}
