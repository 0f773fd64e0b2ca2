import GrepvineDistCore
import GrepvineStorage

/// The choice of the partitions in which this node decides evictions (rule E2).
///
/// A node normally decides in all that it owns. After an absence it knows neither the reads nor
/// which of its records the others have evicted, so it *defers* to them until it has caught up. It
/// does so in all partitions, because it would otherwise empty the first that are in sync.
///
/// While a plan runs, missed writes are no evidence of an absence, because a healthy replica
/// rejects requests from other epochs.
struct EvictionRole {
    /// The period in which a node that was absent catches up.
    private struct CatchUp {
        /// A write with a later timestamp is a client's, and not a hint from the absence.
        let start: HybridTimestamp
        /// When the node decides again, even if it is not in sync.
        var deadline: Instant
    }

    private var catchUp: CatchUp?
    private(set) var isDeferring = false
    /// Until when clients' writes may use the store's reserve.
    private var reserveDeadline = Instant.start
    /// The partitions in which the store decides; nil until it is configured.
    private var deciding: PartitionSet?
    /// Partitions whose incoming copy or values did not fit during a plan, and which must shrink.
    private var overflowing = PartitionSet()

    /// The longest catch-up. By its end, the node has seen enough reads to choose for itself.
    private static let timeout = Duration.seconds(20)
    /// The time to see reads of newly copied records, and then the time to free the reserve.
    private static let gracePeriod = Duration.seconds(1)

    var isCatchingUp: Bool { catchUp != nil }

    func lacksReads(at now: Instant) -> Bool { catchUp.map { now < $0.deadline } ?? false }

    /// Records that this node may have missed reads and eviction notices until now.
    mutating func recordAbsence(_ store: inout RecordStore, _ context: NodeContext) {
        guard context.evicts, context.routes.maxOwnerCount > 1 else { return }
        catchUp = CatchUp(
            start: HybridTimestamp(context.now.wall), deadline: context.now.instant + Self.timeout)
        configure(&store, context)
    }

    mutating func recordOverflow(of incoming: Partition) { overflowing.insert(incoming) }

    mutating func tick(isInSync: Bool, _ store: inout RecordStore, _ context: NodeContext) {
        let now = context.now.instant
        if isInSync, let deadline = catchUp?.deadline {
            catchUp?.deadline = min(deadline, now + Self.gracePeriod)
            if deadline + Self.gracePeriod <= now { catchUp = nil }
        }
        if context.topology?.plan == nil, !overflowing.isEmpty { overflowing = PartitionSet() }
        // The other owners make room only for the share that this node had before the plan.
        if !overflowing.isEmpty, lacksReads(at: now) { catchUp?.deadline = now }
        configure(&store, context)
        invariant(
            !isDeferring || isCatchingUp && deciding?.isEmpty == true, rule: "E2",
            "a node that defers to the other owners decides evictions, or has caught up")
    }

    /// Returns the admission of an ordinary write during a catch-up. Stale records must not make
    /// clients' writes fail, so those may use the reserve. If they do so for a quorum that needs
    /// this node, it stops deferring before the reserve runs out.
    @inline(never)
    mutating func admit(
        _ record: RecordView, _ store: inout RecordStore, _ context: NodeContext
    ) -> WriteAdmission {
        guard let start = catchUp?.start, let capacity = store.maxUsedBytes else {
            return .ordinary
        }
        let now = context.now.instant
        let isNew = record.clock >= start
        if isDeferring, isNew, store.usedBytes > capacity + capacity / 32,
            Self.isNeededForQuorum(of: record.partition, context)
        {
            catchUp?.deadline = now
        }
        if isDeferring != shouldDefer(context) { configure(&store, context) }
        return isNew && now < reserveDeadline && store.isEvicting && record.size <= store.room
            ? .repair : .ordinary
    }

    private mutating func configure(_ store: inout RecordStore, _ context: NodeContext) {
        let wasDeferring = isDeferring
        isDeferring = shouldDefer(context)
        guard context.evicts, let topology = context.topology else { return }
        if isDeferring || !store.isEvicting {
            reserveDeadline = context.now.instant + Self.gracePeriod
        }
        let owned = topology.partitions(ownedBy: context.id)
        let partitions = isDeferring ? [] : owned + overflowing.elements
        // A partition that moves here brings its frequencies, which marks would level.
        if wasDeferring { store.markAsRead(in: PartitionSet(partitions)) }
        store.isReceivingPartitions = topology.incomingPartitions(of: context.id) > 0
        deciding = PartitionSet(partitions)
        store.configureEviction(
            owned: owned, deciding: partitions, notifiesOwners: topology.maxOwnersPerPartition > 1)
    }

    private func shouldDefer(_ context: NodeContext) -> Bool {
        guard context.evicts, lacksReads(at: context.now.instant) else { return false }
        return context.topology?.members.contains { context.knowsReads($0.id) } ?? false
    }

    private static func isNeededForQuorum(of partition: Partition, _ context: NodeContext) -> Bool {
        guard let topology = context.topology else { return true }
        let others = topology.owners(of: partition).count { context.knowsReads($0) }
        return others < topology.repliesNeeded(at: .quorum, for: partition)
    }
}

extension NodeContext {
    /// Whether the cluster's policy evicts.
    @inline(__always)
    var evicts: Bool { configuration.limits.eviction != .noeviction }

    /// Whether a peer is running and has reported that it knows the reads. After a network
    /// partition, its hints can arrive before gossip finds it alive.
    func knowsReads(_ member: NodeID) -> Bool {
        guard let peer = peers[member], peer.report?.lacksReads == false else { return false }
        return peer.isConnected && peer.liveness == .alive
            || now.instant - peer.lastFrameAt < .milliseconds(500)
    }
}
