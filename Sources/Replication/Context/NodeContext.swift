package import GrepvineDistCore
package import GrepvineDocuments
package import GrepvineGossip

/// State shared by a node's components: identity, clocks, peers, timers and pending output.
///
/// A component gets the context with every call, and the `LocalReplica` if it needs the node's
/// data. It notifies other components through `events`.
package struct NodeContext: ~Copyable {
    // Identity.
    /// The configuration in effect, in which the cluster settings have replaced `flags`.
    package var configuration: NodeConfiguration
    package let flags: NodeFlags
    package let id: NodeID
    /// Identifies this boot of the node; increases with every start (rule S1).
    package var bootEpoch: UInt64

    // Time.
    /// The time of the event that is being handled.
    package var now: MonotonicAndWallTime
    package var clock: VersionClock
    /// The wall time that the members agree on.
    package var time: ClusterTime
    package var timers: Timers
    package var slice = TimeSlice()
    /// Caches `operationDeadline`, because adding a `Duration` is expensive relative to the rest of
    /// a request.
    private var cachedDeadline = (of: Instant.distantFuture, end: Instant.distantFuture)
    let retryNanoseconds: Int64

    // The cluster.
    package var topology: Topology? { didSet { rebuildRoutes() } }
    package private(set) var routes = PartitionOwnerLookup()
    /// The topology's epoch and the fewest owners of any partition; 0 without a topology.
    package private(set) var epoch: UInt64 = 0
    private(set) var minOwnerCount = 0
    /// Whether this node is the cluster's only member and so serves every request locally.
    package var isSoleOwner = false
    /// Whether clients have read or written recently, so that background transfers must yield.
    package var isServingClients = false
    /// Whether partitions are moving while this node or one of its sources serves clients.
    package var isRebalancingUnderLoad = false
    /// This node's votes on the next topology; nil if it may have lost them in a restart.
    package var votes: RegisterVotes?
    /// Since when the node is known to have adopted every epoch that a previous boot had adopted
    /// (rule M4); nil until then.
    package var topologyVerifiedAt: Instant?
    package var gossip: Membership
    package var peers = PeerTable()
    var progress = ProgressMarkers()
    /// The limit on values that this node writes or stores for other members' clients; see
    /// `SettingsComparison.maxValueSize`.
    var clusterMaxValueSize: Int
    /// The lifetimes and schemas by key prefix, compiled from the cluster settings.
    package internal(set) var prefixRules = PrefixRules()
    /// The latest connection attempt by a node of another cluster that has the same name.
    var lastForeignHello: (node: String, at: Instant)?

    // Output.
    /// Effects waiting for the runtime to perform them.
    package var effects: [NodeEffect] = []
    package var replies: ClientReplies
    /// Notifications between components, until `Node.dispatchEvents` delivers them.
    package var events: [ComponentEvent] = []
    package var metrics = NodeMetrics()
    package var hotKeys: HotKeySketch
    var warnings = WarningRateLimits()

    // Tracing.
    package let spans = SpanRecorder()
    package var sampler = TraceSampler()
    /// The span to which new frames and log lines belong; nil between events. See `enter`.
    package var currentSpan: OpenSpan?

    /// The interpreter of this node's scripts; nil if scripting is off.
    package let scriptEngine: (any ScriptEngine)?

    private var lastID: UInt64
    /// Always nil. An existential property makes the struct address-only (never held in registers).
    /// Without it, the compiler's move checker takes minutes on this large type
    /// (swiftlang/swift#92103).
    private let forceAddressOnly: (any Sendable)? = nil

    /// - Parameter firstID: A random start for request IDs, so that a reply meant for a previous
    ///   boot matches no request.
    package init(
        configuration: NodeConfiguration, id: NodeID, bootEpoch: UInt64,
        gossip: consuming Membership, firstID: UInt64, now: MonotonicAndWallTime
    ) {
        self.configuration = configuration
        flags = NodeFlags(configuration)
        self.id = id
        self.bootEpoch = bootEpoch
        self.now = now
        self.gossip = gossip
        clock = VersionClock(origin: Self.origin(id, bootEpoch))
        time = ClusterTime(at: now)
        timers = Timers(now: now.instant)
        lastID = firstID
        hotKeys = HotKeySketch(seed: ~firstID, now: now.instant)
        replies = ClientReplies(
            budget: MemoryBudget(
                limit: configuration.limits.clientMemory,
                largeSize: configuration.limits.largeReservationSize))
        scriptEngine = configuration.scriptEngine?.makeEngine()
        clusterMaxValueSize = configuration.limits.maxValueSize
        retryNanoseconds = configuration.timeouts.retry.wholeNanoseconds
        metrics.started = now.wall
    }

    /// Counts a client's request for a key.
    @inline(__always)
    mutating func countRequest(for key: UnsafeRawBufferPointer) {
        metrics.requests += 1
        hotKeys.record(key)
    }

    /// Schedules a timer to fire after `delay`.
    package mutating func schedule(_ event: TimerEvent, after delay: Duration) {
        timers.add(event, after: delay, now: now.instant)
    }

    /// The cutoff for discarding expired values: a value that expires before this time has expired
    /// on every node, allowing for clock skew. Zero until this node knows the cluster time.
    func safeExpiryCutoff() -> WallTime {
        time.isKnown || isSoleOwner ? now.safeExpiryCutoff : WallTime(milliseconds: 0)
    }

    package var timeouts: NodeTimeouts { configuration.timeouts }

    /// Rebuilds `routes`. Must be called whenever the topology or the peer table changes.
    mutating func rebuildRoutes() {
        routes = topology.map { PartitionOwnerLookup($0, own: id, peers) } ?? PartitionOwnerLookup()
        (epoch, minOwnerCount) = (topology?.epoch ?? 0, topology?.ownersPerPartition ?? 0)
    }

    /// Whether the partition has a single owner, whose reply satisfies every consistency level.
    func isUnreplicated(_ partition: Partition) -> Bool { routes.ownerCount(of: partition) == 1 }

    private var lastCommand = (wall: WallTime(milliseconds: 0), microseconds: Int64(0))

    /// Returns a synthetic microsecond count, up to 999, that orders commands within one
    /// millisecond.
    mutating func nextMicroseconds() -> Int64 {
        let next = now.wall == lastCommand.wall ? min(999, lastCommand.microseconds + 1) : 0
        lastCommand = (now.wall, next)
        return next
    }

    package var operationDeadline: Instant {
        mutating get {
            if cachedDeadline.of != now.instant {
                cachedDeadline = (now.instant, now.instant + timeouts.operation)
            }
            return cachedDeadline.end
        }
    }

    package var limits: NodeLimits { configuration.limits }

    /// The origin (writer ID) in this node's versions: a hash of node ID and boot epoch, so it is
    /// never reused after a restart (rule V2).
    package static func origin(_ id: NodeID, _ bootEpoch: UInt64) -> UInt64 {
        FastHash.fold(
            FastHash.fold(id.high ^ 0x9e37_79b9_7f4a_7c15, id.low),
            bootEpoch ^ 0xd1b5_4a32_d192_ed03)
    }

    /// Tells anti-entropy that the owner may be missing writes in the partition.
    mutating func markDirty(_ partition: Partition, at owner: NodeID) {
        events.append(.partitionDirty(partition, at: owner))
    }

    /// Tells anti-entropy that any owner of the partition may be missing writes.
    mutating func markDirty(_ partition: Partition) {
        for owner in topology?.owners(of: partition) ?? [] { markDirty(partition, at: owner) }
    }

    /// The highest plausible boot epoch. Epochs are start times in milliseconds, so one more than a
    /// day ahead comes from a wrong clock or is forged.
    package var maxBootEpoch: UInt64 { UInt64(max(0, now.wall.milliseconds)) + 86_400_000 }

    /// Asks the runtime to persist the node ID, boot epoch, topology and votes before it sends
    /// anything.
    package mutating func persist() {
        var state = PersistedNodeState(id: id, bootEpoch: bootEpoch, topology: topology)
        state.votes = votes
        state.isTopologyVerified = topologyVerifiedAt != nil
        effects.append(.persist(state))
    }

    /// Returns a new ID for a request, grep stream or search.
    package mutating func nextID() -> UInt64 {
        lastID += 1
        return lastID
    }
}

extension MonotonicAndWallTime {
    /// The wall time minus one second. An expiry before this time has passed on every clock that is
    /// accurate to half a second. Reads treat a value as missing as soon as it expires, but it is
    /// discarded only after this margin.
    var safeExpiryCutoff: WallTime { wall + .seconds(-1) }
}
