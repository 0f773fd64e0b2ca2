package import GrepvineDistCore

/// One node's SWIM state machine. It takes datagrams and the current time, and returns datagrams to
/// send and membership events; it performs no I/O.
///
/// Differences from the paper: probes and gossip run on separate timers; a suspicion counts its
/// accusers (Lifeguard); dead members are retained and probed, indefinitely if they are in the
/// topology, so that a healed partition merges automatically (rule S3); and every ping and ack
/// carries a digest of the live members, where a mismatch triggers a state sync.
///
/// There are no timer handles: the caller calls `wake` at or after `nextWake`. An early or repeated
/// call does nothing. A late call is treated as a pause of this node and is not held against peers.
package struct Membership: Sendable {
    package let id: NodeID
    package let configuration: GossipConfiguration
    package internal(set) var statistics = GossipStatistics()
    /// When `wake` must next be called; `distantFuture` before `start`.
    package internal(set) var nextWake = Instant.distantFuture

    let envelope: GossipDatagramFraming
    var random: SeededGenerator
    var table = MemberTable()
    var dissemination = DisseminationQueue()
    var broadcasts = BroadcastQueue()
    /// Broadcast deduplication state per origin. Never iterated, so dictionary order cannot affect
    /// determinism.
    var deduplicators: [NodeID: BroadcastDeduplicator] = [:]
    var broadcastCount: UInt64 = 0
    var probing = ProbeTracker()
    var seeds: SeedList
    var pulls: MemberTablePullTracker
    var nextGossip = Instant(nanoseconds: .min)
    /// The cached result of `nextMemberDeadline`, and the table revision for which it is valid.
    var cachedMemberDeadline: (revision: UInt64, at: Instant)?
    /// The members of the topology, which are never removed from the table (rule S3). Iteration
    /// order is never relied on.
    var pinned: Set<NodeID> = []
    /// The members to which the caller has an open TCP stream. Never iterated.
    var links: Set<NodeID> = []
    /// This node's Lifeguard local health multiplier.
    package internal(set) var health: LocalHealth
    var schedulingDelay = SchedulingDelay()
    var hasStarted = false
    /// When `start` was called.
    var startTime = Instant.distantFuture
    /// The boot epoch that the process started with, even if it has been raised since.
    let firstBootEpoch: UInt64
    /// When this node first knew of another live member.
    var firstContact: Instant?
    /// The last ping sent to a possible duplicate of this node.
    var lastChallenge: (nonce: UInt64, at: Instant)?
    /// A process at another address that peers list under this node's id with a higher boot epoch,
    /// and the deadline by which it must reply to a ping to prove that it is running.
    var replacement: (bootEpoch: UInt64, due: Instant)?
    /// The highest boot epoch of a duplicate that has contacted this node and does not replace it.
    var refusedBootEpoch: UInt64 = 0
    /// The highest boot epoch under which a peer has listed this node's id at another address.
    var listedBootEpoch: UInt64 = 0
    /// The highest plausible boot epoch; updates above it are rejected. Boot epochs are start
    /// times, so the caller advances this limit with its own clock.
    package var maxBootEpoch = GossipLimit.maxCounter / 2
    /// Whether this node can accept and serve connections, as reported in every ack (rule S4).
    var isHealthy = true

    /// Creates the state machine for one node.
    ///
    /// `name`, `cluster` and the host of `address` are at most 64, 64 and 253 bytes. The node's own
    /// address is ignored in `seeds`. `seed` initialises the random number generator. If
    /// `isEncrypted` is true, the caller must encrypt the datagrams of `GossipEffect.send`.
    package init(
        identity: MemberIdentity, name: String, address: Address, cluster: String,
        metadata: MemberMetadata,
        configuration: GossipConfiguration, seeds: [Address], seed: UInt64,
        isEncrypted: Bool = false
    ) {
        precondition(
            name.utf8.count <= GossipLimit.maxMemberNameLength,
            "member name is too long: \(name.utf8.count) bytes")
        precondition(
            cluster.utf8.count <= GossipLimit.maxClusterNameLength,
            "cluster name is too long: \(cluster)")
        precondition(
            address.host.utf8.count <= GossipLimit.maxHostLength,
            "host name is too long: \(address.host)")
        precondition(
            identity.bootEpoch < GossipLimit.maxCounter,
            "boot epoch \(identity.bootEpoch) is out of range")
        id = identity.id
        firstBootEpoch = identity.bootEpoch
        self.configuration = configuration
        envelope = GossipDatagramFraming(cluster: cluster, isEncrypted: isEncrypted)
        health = LocalHealth(limit: configuration.maxLocalHealthMultiplier)
        random = SeededGenerator(seed: seed)
        self.seeds = SeedList(
            seeds.filter { $0 != address }, first: configuration.minSeedRetryDelay)
        pulls = MemberTablePullTracker(first: configuration.probeInterval)
        let update = MembershipUpdate(
            id: id, name: name, address: address,
            state: MemberState(bootEpoch: identity.bootEpoch, incarnation: 0, liveness: .alive),
            versionedMetadata: VersionedMetadata(version: 1, metadata: metadata))
        table.insert(
            MemberRecord(update, now: .start, retry: RetrySchedule(first: .start, delay: .zero)))
    }

    /// Contacts the seeds and starts probing.
    package mutating func start(now: Instant, into effects: inout [GossipEffect]) {
        precondition(!hasStarted, "membership was already started")
        hasStarted = true
        startTime = now
        let phase = Double.random(in: 0..<1, using: &random)
        probing.next = now + configuration.probeInterval * phase
        nextGossip = now
        updateSelf { $0.since = now }
        dissemination.enqueue(id, .metadata)
        contactSeeds(now: now, into: &effects)
        schedule(now: now)
    }

    package mutating func wake(now: Instant, into effects: inout [GossipEffect]) {
        guard hasStarted, now >= nextWake else { return }
        compensateForPause(now: now)
        handleReplacementTimeout(now: now, into: &effects)
        if !hasLeft {
            handleProbeTimeouts(now: now, into: &effects)
            contactSeeds(now: now, into: &effects)
            probeNext(now: now, into: &effects)
        }
        if nextMemberDeadline <= now { handleMemberDeadlines(now: now, into: &effects) }
        gossip(now: now, into: &effects)
        schedule(now: now)
    }

    /// Replaces this node's metadata and gossips it. Does nothing if the metadata is unchanged.
    package mutating func update(metadata: MemberMetadata, now: Instant) {
        guard metadata != localMember.versionedMetadata.metadata else { return }
        updateSelf {
            $0.versionedMetadata = VersionedMetadata(
                version: $0.versionedMetadata.version + 1, metadata: metadata)
        }
        disseminate(id, .metadata)
        schedule(now: now)
    }

    /// Sets whether this node can accept and serve connections. While it cannot, its acks say so
    /// and it does not refute suspicions (rule S4).
    package mutating func update(isHealthy: Bool, now: Instant) {
        guard isHealthy != self.isHealthy else { return }
        self.isHealthy = isHealthy
        if isHealthy && !hasLeft { refute(localMember.state.incarnation) }
        schedule(now: now)
    }

    /// Announces that this node is leaving the cluster permanently. Gossip continues until
    /// `isDrained`.
    package mutating func leave(now: Instant, into effects: inout [GossipEffect]) {
        guard !hasLeft else { return }
        updateSelf {
            $0.state.liveness = .left
            $0.since = now
        }
        disseminate(id, .state)
        nextGossip = now
        gossip(now: now, into: &effects)
        schedule(now: now)
    }

    /// Reports local evidence that a member has failed, such as a refused connection or a failed
    /// RPC. The member is probed immediately, both directly and indirectly, and is suspected if the
    /// probe fails (rule S4).
    package mutating func reportUnreachable(
        _ suspect: NodeID, now: Instant, into effects: inout [GossipEffect]
    ) {
        guard hasStarted, !hasLeft else { return }
        probeImmediately(suspect, now: now, into: &effects)
        schedule(now: now)
    }

    /// Sets the members that are never removed from the table: those of the topology (rule S3).
    package mutating func pin(_ ids: [NodeID]) {
        pinned = Set(ids)
        for index in table.peers.indices {
            let isPinned = pinned.contains(table.peers[index].id)
            table.update(index) { $0.isPinned = isPinned }
        }
    }

    /// Adds members known from before startup, such as those of a persisted topology. Boot epoch 0
    /// marks a member that has not been seen since startup: it is contacted promptly, and any
    /// update about it replaces the entry. No events are emitted and nothing is gossiped.
    package mutating func restoreMembers(_ updates: [MembershipUpdate], now: Instant) {
        for (position, update) in updates.enumerated()
        where update.id != id && table.index(of: update.id) == nil {
            guard table.peers.count < configuration.maxMembers else { return }
            // Stagger the first probes of the restored members at 50 per second. In a large
            // cluster, gossip reports on most of them before their probe is due.
            let first = now + .milliseconds(20) * position
            let retry = RetrySchedule(first: first, delay: configuration.minDeadProbeDelay)
            insert(MemberRecord(update, now: now, retry: retry))
            if update.state.liveness.isLive { probing.add(update.id, &random) }
        }
        schedule(now: now)
    }

    /// Switches this node to a new boot epoch. The new epoch is either higher than the one that
    /// peers know (after `GossipEffect.bootEpochBehind`), or lower than a current one that peers
    /// reject as implausibly high.
    package mutating func adopt(bootEpoch: UInt64, now: Instant) {
        precondition(
            bootEpoch != localMember.state.bootEpoch && bootEpoch < GossipLimit.maxCounter,
            "cannot change boot epoch from \(localMember.state.bootEpoch) to \(bootEpoch)")
        updateSelf {
            $0.state = MemberState(bootEpoch: bootEpoch, incarnation: 0, liveness: .alive)
            $0.versionedMetadata.version = 1
            $0.since = now
        }
        broadcastCount = 0
        replacement = nil
        disseminate(id, .state)
        disseminate(id, .metadata)
        schedule(now: now)
    }

    /// Broadcasts a payload of at most `GossipLimit.maxBroadcastSize` bytes to all live members,
    /// best effort. It replaces this node's previous broadcast of the same kind wherever that is
    /// still queued.
    package mutating func broadcast(_ kind: BroadcastKind, _ payload: [UInt8], now: Instant) {
        precondition(
            payload.count <= GossipLimit.maxBroadcastSize,
            "broadcast payload is too large: \(payload.count) bytes")
        broadcastCount += 1
        broadcasts.enqueue(
            GossipBroadcast(
                origin: identity, kind: kind, sequence: broadcastCount, payload: payload))
        schedule(now: now)
    }

    mutating func insert(_ peer: MemberRecord) {
        var peer = peer
        peer.isPinned = pinned.contains(peer.id)
        table.insert(peer)
    }

    /// Recomputes `nextWake`, never earlier than `now` even if a new deadline is already in the
    /// past. A late wake therefore always means that the caller was late.
    mutating func schedule(now: Instant) {
        guard hasStarted else { return }
        if firstContact == nil, !isIsolated { firstContact = now }
        compensateForPause(now: now)
        nextWake = max(now, earliestWake())
    }
}
