package import GrepvineDistCore
package import GrepvineGossip

/// State shared by a node's components: identity, clocks, peers, timers and pending output.
///
/// A component gets the context with every call, and the `LocalReplica` if it needs the node's
/// data. It notifies other components through `events`.
package struct NodeContext: ~Copyable {
    // Identity.
    package let configuration: NodeConfiguration
    let id: NodeID
    /// Rises with every start (S1).
    var bootEpoch: UInt64

    // Time.
    /// The time of the event that is being handled.
    var now: Moment
    var clock: VersionClock
    /// The wall time that the members agree on.
    var time: ClusterTime
    var timers: Timers
    /// Caches `endOfOperation`: adding a duration takes longer than most of what a request needs.
    private var latestEnd = (of: Instant.distantFuture, end: Instant.distantFuture)
    let retryNanoseconds: Int64

    // The cluster.
    package var topology: Topology? { didSet { findRoutes() } }
    private(set) var routes = OwnerRoutes()
    /// The cluster has one member, so this node answers everything by itself.
    var isSoleOwner = false
    package var gossip: Membership
    package var peers = PeerTable()

    // Output.
    /// What the runtime is to do.
    package var effects: [Effect] = []
    package var replies = ClientReplies()
    /// Notifications between components, until `Node.passOn` delivers them.
    var events: [InternalEvent] = []
    package var metrics = NodeMetrics()
    var warnings = WarningLimits()

    private var lastID: UInt64
    /// Never set. A value with such a property lives in memory, never in registers. Without it the
    /// compiler checks moves of this large type for minutes (swiftlang/swift#92103).
    private let inMemory: (any Sendable)? = nil

    /// - Parameter firstID: random, so that a reply to a previous boot matches no request.
    init(
        configuration: NodeConfiguration, id: NodeID, bootEpoch: UInt64,
        gossip: consuming Membership, firstID: UInt64, now: Moment
    ) {
        self.configuration = configuration
        self.id = id
        self.bootEpoch = bootEpoch
        self.now = now
        self.gossip = gossip
        clock = VersionClock(origin: Self.origin(id, bootEpoch))
        time = ClusterTime(at: now)
        timers = Timers(now: now.instant)
        lastID = firstID
        retryNanoseconds = configuration.timeouts.retry.wholeNanoseconds
        metrics.started = now.wall
    }

    /// Sets a timer that fires after a pause.
    mutating func goOn(_ deadline: Deadline, after pause: Duration) {
        timers.add(deadline, after: pause, now: now.instant)
    }

    /// What expired before that has expired for sure: nothing, as long as this node does not know
    /// the time.
    func certainlyPast() -> WallTime {
        time.isKnown || isSoleOwner ? now.certainlyPast : WallTime(milliseconds: 0)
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
