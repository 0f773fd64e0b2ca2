package import GrepvineDistCore

/// One node's SWIM state machine. It takes datagrams and the current time, and returns datagrams to
/// send and membership events; it performs no I/O.
///
/// Differences from the paper: probes and gossip run on separate timers; a suspicion counts its
/// accusers (Lifeguard); dead members are retained and probed, indefinitely if they are in the
/// topology, so that a healed partition merges automatically (rule S3); and every ping and ack
/// carries a digest of the live members, where a mismatch triggers a state sync.
///
/// The member table holds the nodes of one cluster, or those that have none yet. From any other
/// node it takes nothing (rule P5).
///
/// There are no timer handles: the caller calls `wake` at or after `nextWake`. An early or repeated
/// call does nothing. A late call is treated as a pause of this node and is not held against peers.
package final class Membership {
    package let id: NodeID
    package let configuration: GossipConfiguration
    /// The cluster with which this node gossips: that of its topology, or one that it is joining.
    /// It is `NodeID.none` while the node looks for a cluster.
    package private(set) var clusterID: NodeID
    /// Whether the topology has this node at another address than its current one.
    package var hasMoved = false
    /// The seeds that the operator has not configured. They say nothing about the deployment.
    package var addedSeeds: [GrepvineAddress] = []
    package internal(set) var statistics = GossipStatistics()
    /// When `wake` must next be called; `distantFuture` before `start`.
    package internal(set) var nextWake = Instant.distantFuture

    /// The effects of the current call, which `flush` hands to the caller at its end.
    private var pending: [GossipEffect] = []
    let envelope: GossipDatagramFraming
    var random: SeededGenerator
    var table = MemberTable()
    var dissemination = TransmitLimitedQueue<UpdateTopic>()
    var broadcasts = TransmitLimitedQueue<GossipBroadcast>()
    /// Broadcast deduplication state per origin. Never iterated, so dictionary order cannot affect
    /// determinism.
    private var deduplicators: [NodeID: BroadcastDeduplicator] = [:]
    private var broadcastCount: UInt64 = 0
    var probing = ProbeTracker()
    var seeds: SeedList
    var pulls: MemberTablePullTracker
    private var otherClusters = OtherClusters()
    private var duplicates: DuplicateDetector
    private var nextGossip = Instant(nanoseconds: .min)
    /// The cached result of `nextMemberDeadline`, and the table revision for which it is valid.
    private var cachedMemberDeadline: (revision: UInt64, at: Instant)?
    /// The members of the topology, which are never removed from the table (rule S3). Iteration
    /// order is never relied on.
    private var pinned: Set<NodeID> = []
    /// The members to which the caller has an open TCP stream. Never iterated.
    private var links: Set<NodeID> = []
    /// This node's Lifeguard local health multiplier.
    package internal(set) var health: LocalHealth
    private var schedulingDelay = SchedulingDelay()
    private var hasStarted = false
    /// When `start` was called.
    private var startTime = Instant.distantFuture
    /// The highest plausible boot epoch; updates above it are rejected. Boot epochs are start
    /// times, so the caller advances this limit with its own clock.
    package var maxBootEpoch = GossipLimit.maxCounter / 2
    /// Whether this node can accept and serve connections, as reported in every ack (rule S4).
    private(set) var isHealthy = true

    /// Creates the state machine for one node.
    ///
    /// `name`, `cluster` and the host of `address` are at most 64, 64 and 253 bytes. The node's own
    /// address is ignored in `seeds`. `seed` initialises the random number generator. If
    /// `isEncrypted` is true, the caller must encrypt the datagrams of `GossipEffect.send`.
    package init(
        identity: MemberIdentity, name: String, address: GrepvineAddress, cluster: String,
        metadata: MemberMetadata,
        configuration: GossipConfiguration, seeds: [GrepvineAddress], seed: UInt64,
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
        clusterID = metadata.clusterID
        duplicates = DuplicateDetector(firstBootEpoch: identity.bootEpoch)
        self.configuration = configuration
        envelope = GossipDatagramFraming(cluster: cluster, isEncrypted: isEncrypted)
        health = LocalHealth(limit: configuration.maxLocalHealthMultiplier)
        random = SeededGenerator(seed: seed)
        self.seeds = SeedList(seeds, except: address, first: configuration.minSeedRetryDelay)
        pulls = MemberTablePullTracker(first: configuration.probeInterval)
        let update = MembershipUpdate(
            id: id, name: name, address: address,
            state: MemberState(bootEpoch: identity.bootEpoch, incarnation: 0, liveness: .alive),
            versionedMetadata: VersionedMetadata(version: 1, metadata: metadata))
        table.insert(
            MemberRecord(update, now: .start, retry: RetrySchedule(next: .start, delay: .zero)))
    }
}

/// The caller's commands.
extension Membership {
    /// Contacts the seeds and starts probing.
    package func start(now: Instant, into effects: inout [GossipEffect]) {
        defer { flush(into: &effects) }
        precondition(!hasStarted, "membership was already started")
        hasStarted = true
        startTime = now
        let phase = Double.random(in: 0..<1, using: &random)
        probing.next = now + configuration.probeInterval * phase
        nextGossip = now
        updateSelf { $0.since = now }
        dissemination.enqueue(id, .metadata)
        contactSeeds(now: now)
        schedule(now: now)
    }

    package func wake(now: Instant, into effects: inout [GossipEffect]) {
        defer { flush(into: &effects) }
        guard hasStarted, now >= nextWake else { return }
        compensateForPause(now: now)
        if !hasLeft {
            handleProbeTimeouts(now: now)
            otherClusters.expire(heardBefore: now - strangerRetention, &seeds)
            contactSeeds(now: now)
            probeNext(now: now)
        }
        if nextMemberDeadline <= now { handleMemberDeadlines(now: now) }
        gossip(now: now)
        schedule(now: now)
    }

    /// Replaces this node's metadata and gossips it. Does nothing if the metadata is unchanged. A
    /// new cluster ID keeps the member table, as its founders and the members of a fork need.
    package func update(metadata: MemberMetadata, now: Instant) {
        guard metadata != localMember.versionedMetadata.metadata else { return }
        if metadata.clusterID != NodeID.none { clusterID = metadata.clusterID }
        updateSelf {
            $0.versionedMetadata = VersionedMetadata(
                version: $0.versionedMetadata.version + 1, metadata: metadata)
        }
        disseminate(id, .metadata)
        schedule(now: now)
    }

    /// Sets whether this node can accept and serve connections. While it cannot, its acks say so
    /// and it does not refute suspicions (rule S4).
    package func update(isHealthy: Bool, now: Instant) {
        guard isHealthy != self.isHealthy else { return }
        self.isHealthy = isHealthy
        if isHealthy && !hasLeft { refute(localMember.state.incarnation) }
        schedule(now: now)
    }

    /// Announces that this node is leaving the cluster permanently. It notifies every live member
    /// directly, because the process may exit now, and so may the members that would relay that.
    /// Gossip continues until `isDrained`.
    package func leave(now: Instant, into effects: inout [GossipEffect]) {
        defer { flush(into: &effects) }
        guard !hasLeft else { return }
        updateSelf {
            $0.state.liveness = .left
            $0.since = now
        }
        for peer in table.peers where peer.id != id && peer.liveness.isLive {
            disseminate(id, .state)
            send(.gossip, to: peer)
        }
        schedule(now: now)
    }

    /// Reports local evidence that a member has failed, such as a refused connection or a failed
    /// RPC. The member is probed immediately, both directly and indirectly, and is suspected if the
    /// probe fails (rule S4).
    package func reportUnreachable(
        _ suspect: NodeID, now: Instant, into effects: inout [GossipEffect]
    ) {
        defer { flush(into: &effects) }
        guard hasStarted, !hasLeft else { return }
        probeImmediately(suspect, now: now)
        schedule(now: now)
    }

    /// Sets the members that are never removed from the table: those of the topology (rule S3).
    package func pin(_ ids: [NodeID]) {
        pinned = Set(ids)
        for index in table.peers.indices {
            let isPinned = pinned.contains(table.peers[index].id)
            table.update(index) { $0.isPinned = isPinned }
        }
    }

    /// Adds members known from before startup, such as those of a persisted topology. Boot epoch 0
    /// marks a member that has not been seen since startup: it is contacted promptly, and any
    /// update about it replaces the entry. No events are emitted and nothing is gossiped.
    package func restoreMembers(_ updates: [MembershipUpdate], now: Instant) {
        for (position, update) in updates.enumerated()
        where update.id != id && table.index(of: update.id) == nil {
            guard table.peers.count < configuration.maxMembers else { return }
            // Stagger the first probes of the restored members at 50 per second. In a large
            // cluster, gossip reports on most of them before their probe is due.
            let first = now + .milliseconds(20) * position
            let retry = RetrySchedule(next: first, delay: configuration.minDeadProbeDelay)
            insert(MemberRecord(update, now: now, retry: retry))
            if update.state.liveness.isLive { probing.add(update.id, &random) }
        }
        schedule(now: now)
    }

    /// Switches this node to a new boot epoch. The new epoch is either higher than the one that
    /// peers know (after `GossipEffect.bootEpochBehind`), or lower than a current one that peers
    /// reject as implausibly high.
    package func adopt(bootEpoch: UInt64, now: Instant) {
        precondition(
            bootEpoch != localMember.state.bootEpoch && bootEpoch < GossipLimit.maxCounter,
            "cannot change boot epoch from \(localMember.state.bootEpoch) to \(bootEpoch)")
        updateSelf {
            $0.state = MemberState(bootEpoch: bootEpoch, incarnation: 0, liveness: .alive)
            $0.versionedMetadata.version = 1
            $0.since = now
        }
        broadcastCount = 0
        disseminate(id, .state)
        disseminate(id, .metadata)
        schedule(now: now)
    }

    /// Broadcasts a payload of at most `GossipLimit.maxBroadcastSize` bytes to all live members,
    /// best effort. It replaces this node's previous broadcast of the same kind wherever that is
    /// still queued.
    package func broadcast(_ kind: BroadcastKind, _ payload: [UInt8], now: Instant) {
        precondition(
            payload.count <= GossipLimit.maxBroadcastSize,
            "broadcast payload is too large: \(payload.count) bytes")
        broadcastCount += 1
        broadcasts.enqueue(
            GossipBroadcast(
                origin: identity, kind: kind, sequence: broadcastCount, payload: payload))
        schedule(now: now)
    }

    func flush(into effects: inout [GossipEffect]) {
        effects += pending
        pending = []
    }

    func insert(_ peer: MemberRecord) {
        var peer = peer
        peer.isPinned = pinned.contains(peer.id)
        table.insert(peer)
    }

    /// Recomputes `nextWake`, never earlier than `now` even if a new deadline is already in the
    /// past. A late wake therefore always means that the caller was late.
    private func schedule(now: Instant) {
        guard hasStarted else { return }
        if !duplicates.hasHadContact, !isIsolated { duplicates.recordFirstContact(at: now) }
        compensateForPause(now: now)
        nextWake = max(now, earliestWake())
    }
}

/// Queries about the members.
extension Membership {
    /// All known members in ascending id order, including this node and dead or departed members.
    package var members: [MemberSnapshot] { table.peers.map(view) }

    package func member(_ id: NodeID) -> MemberSnapshot? { table[id].map(view) }

    /// Whether the member reports partitions that it is still recovering.
    package func isRecovering(_ id: NodeID) -> Bool { table.isRecovering(id) }

    package var identity: MemberIdentity {
        MemberIdentity(id: id, bootEpoch: localMember.state.bootEpoch)
    }

    package var metadata: MemberMetadata { localMember.versionedMetadata.metadata }

    /// Whether this node has left the cluster permanently.
    package var hasLeft: Bool { localMember.liveness == .left }

    /// Whether no updates or broadcasts are queued. After `leave`, the process may exit once this
    /// is true.
    package var isDrained: Bool { dissemination.isEmpty && broadcasts.isEmpty }

    package var queuedUpdates: Int { dissemination.count }

    /// Whether no other member is live.
    package var isIsolated: Bool { table.liveCount == (localMember.liveness.isLive ? 1 : 0) }

    /// The number of alive or suspect members, including this node.
    package var liveCount: Int { table.liveCount }

    package var suspectCount: Int { table.liveCount - table.aliveCount }

    private func view(_ peer: MemberRecord) -> MemberSnapshot {
        MemberSnapshot(
            id: peer.id, name: peer.name, address: peer.address,
            bootEpoch: peer.state.bootEpoch, incarnation: peer.state.incarnation,
            liveness: peer.liveness, since: peer.since, metadata: peer.versionedMetadata.metadata,
            metadataVersion: peer.versionedMetadata.version,
            accusers: peer.suspicion?.accusers.count ?? 0, roundTrip: peer.roundTrip,
            isSelf: peer.id == id)
    }

    private var localMember: MemberRecord { table.peers[localIndex] }

    private var localIndex: Int {
        guard let index = table.index(of: id) else {
            preconditionFailure("node \(id) is missing from its own member table")
        }
        return index
    }

    private func updateSelf(_ change: (inout MemberRecord) -> Void) {
        table.update(localIndex, change)
    }
}

/// Deadlines, and their extension while this node is slow or paused.
extension Membership {
    /// Returns the earliest pending deadline. It is derived from the current state, so no timer has
    /// to be set or cancelled.
    private func earliestWake() -> Instant {
        var wake = Instant.distantFuture
        if !isDrained && !isIsolated { wake = min(wake, nextGossip) }
        guard !hasLeft else { return wake }
        wake = min(wake, probing.wake(grace: grace(for:)), nextSeedContact, nextMemberDeadline)
        if !isIsolated { wake = min(wake, probing.next) }
        if let heardAt = otherClusters.oldestHeardAt {
            wake = min(wake, heardAt + strangerRetention)
        }
        return wake
    }

    /// The earliest deadline of any suspect, dead or departed member, cached per table revision.
    private var nextMemberDeadline: Instant {
        if let cachedMemberDeadline, cachedMemberDeadline.revision == table.revision {
            return cachedMemberDeadline.at
        }
        var first = Instant.distantFuture
        for id in table.nonAlive {
            guard let index = table.index(of: id) else { continue }
            first = min(first, deadline(at: index))
        }
        cachedMemberDeadline = (table.revision, first)
        return first
    }

    private func deadline(at index: Int) -> Instant {
        switch table.peers[index].liveness {
        case .alive: .distantFuture
        case .suspect:
            table.peers[index].suspicion.map {
                $0.deadline(otherAliveCount: otherAliveCount) + grace(for: table.peers[index].id)
            } ?? .distantFuture
        case .dead: min(table.peers[index].retry.next, removalTime(at: index))
        case .left: table.peers[index].id == id ? .distantFuture : removalTime(at: index)
        }
    }

    /// Returns when a dead or departed member is removed from the member table; never if it is
    /// pinned, as all members of the topology are.
    private func removalTime(at index: Int) -> Instant {
        table.peers[index].isPinned
            ? .distantFuture : table.peers[index].since + configuration.deadMemberRetention
    }

    /// Handles the member deadlines that have passed: declares timed-out suspects dead, probes dead
    /// members, and removes dead or departed members whose retention time is over, unless they are
    /// in the topology.
    private func handleMemberDeadlines(now: Instant) {
        for id in table.nonAlive {
            guard let index = table.index(of: id), deadline(at: index) <= now else { continue }
            let liveness = table.peers[index].liveness
            if !liveness.isLive, removalTime(at: index) <= now {
                remove(id)
            } else if !hasLeft {
                if liveness == .suspect {
                    var update = table.peers[index].makeUpdate(withMetadata: false)
                    update.state.liveness = .dead
                    merge(update, at: index, now: now)
                } else if liveness == .dead {
                    probeDead(at: index, now: now)
                }
            }
        }
    }

    /// The extra time that a running peer gets to reply while this node is short of CPU time. A
    /// peer with more work on the same machine is late by a multiple of this node's delay.
    package var gracePeriod: Duration {
        guard configuration.lifeguard.contains(.probe) else { return .zero }
        let limit = configuration.probeInterval * configuration.suspicionMultiplier
        return min(schedulingDelay.longest * 32, limit * (health.limit - 1))
    }

    /// A slow process keeps its connections and a crashed one does not, so the grace period does
    /// not delay the detection of a crashed process.
    private func grace(for member: NodeID) -> Duration {
        links.contains(member) ? gracePeriod : .zero
    }

    /// Records that a timer of this node has fired `delay` after it was due.
    package func recordSchedulingDelay(_ delay: Duration, now: Instant) {
        let before = schedulingDelay.longest
        schedulingDelay.record(delay, at: now)
        if schedulingDelay.longest != before { reschedule(now: now) }
    }

    /// Recomputes the deadlines after the grace period of any member has changed.
    private func reschedule(now: Instant) {
        cachedMemberDeadline = nil
        schedule(now: now)
    }

    /// Detects that this process was paused, from a call that comes more than one probe timeout
    /// after `nextWake`. Probe and suspicion deadlines are then extended by the pause, so that
    /// peers are not blamed for it.
    private func compensateForPause(now: Instant) {
        let pause = now - nextWake
        guard pause > configuration.probeTimeout else { return }
        statistics.pauses += 1
        nextWake = now
        probing.postpone(by: pause)
        for id in table.nonAlive {
            guard let index = table.index(of: id), let suspicion = table.peers[index].suspicion
            else { continue }
            table.update(index) { $0.suspicion?.start = suspicion.start + pause }
        }
    }

    /// Frees an entry of the member table by removing the member that has been dead or departed the
    /// longest, sparing members of the topology. Returns false if there is none to remove.
    private func evictDeadMember() -> Bool {
        let oldest = table.nonAlive.compactMap { table[$0] }.filter {
            !$0.liveness.isLive && $0.id != id && !$0.isPinned
        }
        .min { ($0.since, $0.id) < ($1.since, $1.id) }
        guard let oldest else { return false }
        remove(oldest.id)
        return true
    }

    private func remove(_ id: NodeID) {
        guard let index = table.index(of: id) else { invariantFailure("\(id) is not a member") }
        invariant(
            id != self.id && !pinned.contains(id) && !table.peers[index].liveness.isLive,
            rule: "S3", "member \(id) is forgotten, although it is live or in the topology")
        table.remove(at: index)
        dissemination.remove(id)
        deduplicators[id] = nil
    }
}

/// Failure detection: direct and indirect probes, and the suspicions that follow them (rule S4).
extension Membership {
    /// Starts the periodic probe if it is due: one member per probe interval, scaled by the local
    /// health multiplier.
    private func probeNext(now: Instant) {
        guard probing.next <= now else { return }
        let interval = health.scaled(configuration.probeInterval)
        probing.next = now + interval
        guard let target = probing.takeNext(of: table, except: id, &random),
            !probing.isInFlight(for: target)
        else { return }
        startProbe(
            target, now: now, indirectAfter: health.scaled(configuration.probeTimeout),
            deadlineAfter: interval)
    }

    /// Probes a member directly and indirectly at the same time, because there is already evidence
    /// that it has failed.
    private func probeImmediately(_ target: NodeID, now: Instant) {
        guard target != id, let peer = table[target], peer.liveness.isLive,
            !probing.isInFlight(for: target)
        else { return }
        startProbe(
            target, now: now, indirectAfter: .zero,
            deadlineAfter: health.scaled(configuration.probeTimeout))
        sendIndirectProbes(now: now)
    }

    /// Probes a newly suspected member, with a probability chosen so that only a few nodes do so
    /// (all of them in a small cluster). A real crash is then confirmed quickly, while a false
    /// suspicion stays unconfirmed.
    private func probeToConfirm(_ suspect: NodeID, now: Instant) {
        guard configuration.lifeguard.contains(.suspicion), let peer = table[suspect],
            peer.suspicion?.accusers.contains(id) == false,
            Int.random(in: 0..<max(1, table.aliveCount), using: &random) < GossipLimit.maxAccusers
        else { return }
        probeImmediately(suspect, now: now)
    }

    private func startProbe(
        _ target: NodeID, now: Instant, indirectAfter: Duration, deadlineAfter: Duration
    ) {
        let probe = Probe(
            target: target, nonce: random.next(), sent: now, indirectAt: now + indirectAfter,
            deadline: now + deadlineAfter)
        guard let peer = table[target], probing.begin(probe) else { return }
        send(pingMessage(probe.nonce, target), to: peer)
    }

    func pingMessage(_ nonce: UInt64, _ target: NodeID) -> GossipMessage {
        .ping(nonce: nonce, target: target, digest: table.digest)
    }

    /// For each probe whose direct ping has timed out, sends ping requests to a few members and a
    /// fallback probe over the target's TCP stream. A healthy ack on either path completes the
    /// probe.
    private func sendIndirectProbes(now: Instant) {
        for probe in probing.takeDueForIndirect(by: now) {
            let intermediaries = randomPeers(GossipConfiguration.indirectProbes) {
                $0.liveness == .alive && $0.id != probe.target
            }
            for intermediary in intermediaries {
                send(
                    .pingRequest(nonce: probe.nonce, target: probe.target), to: intermediary,
                    atLeast: GossipLimit.minPingRequestSize)
            }
            probing.recordIndirectProbes(probe.nonce, by: intermediaries.count)
            if links.contains(probe.target) {
                stream(.probe(nonce: probe.nonce), to: probe.target)
            }
        }
    }

    /// Handles probe timeouts: starts indirect probes, sends nacks that are due, and suspects the
    /// targets of probes that reached their deadline.
    private func handleProbeTimeouts(now: Instant) {
        sendIndirectProbes(now: now)
        for relay in probing.takeDueForNack(by: now) {
            sendBare(.nack(nonce: relay.originNonce), to: relay.origin, limit: relay.limit)
        }
        let failed = probing.inFlight.filter { $0.deadline + grace(for: $0.target) <= now }
        for probe in failed { _ = probing.complete(probe.nonce) }
        for probe in failed {
            statistics.failedProbes += 1
            adjustLocalHealth(probe.healthPenalty)
            markSuspect(probe.target, now: now)
        }
    }

    private func adjustLocalHealth(_ change: Int) {
        if configuration.lifeguard.contains(.probe) { health.adjust(change) }
    }

    /// Completes a probe on an ack that arrived directly, through an intermediary or over TCP. An
    /// ack that says the member cannot serve connections is ignored, so the probe times out (rule
    /// S4).
    private func completeProbe(_ nonce: UInt64, isHealthy: Bool) {
        guard isHealthy, probing.complete(nonce) else { return }
        adjustLocalHealth(-1)
    }

    private func markSuspect(_ target: NodeID, now: Instant) {
        guard let index = table.index(of: target), table.peers[index].liveness.isLive
        else { return }
        var update = table.peers[index].makeUpdate(withMetadata: false)
        update.state.liveness = .suspect
        update.accusers = [id]
        merge(update, at: index, now: now)
        repeatSuspicions()
    }

    /// Gossips all suspicions again if there are several, starting with an alive member. The failed
    /// members may have received every transmission, which would leave a suspicion unconfirmed
    /// until its maximum timeout.
    private func repeatSuspicions() {
        let suspects = table.nonAlive.filter { table.liveness(of: $0) == .suspect }
        guard suspects.count > 1, let peer = randomPeers(1, where: { $0.liveness == .alive }).first
        else { return }
        for suspect in suspects { dissemination.enqueue(suspect, .state) }
        send(.gossip, to: peer)
    }

    /// The number of alive members other than this node, each of which could still confirm a
    /// suspicion.
    private var otherAliveCount: Int { table.aliveCount - (localMember.liveness == .alive ? 1 : 0) }

    /// Probes a dead member. The ping carries the dead state, so a member that is running can
    /// refute it (rule S3).
    private func probeDead(at index: Int, now: Instant) {
        var retry = table.peers[index].retry
        // An open TCP connection shows that the dead member's host is up, so keep probing often:
        // the member may only be paused or unreachable from this node.
        let maxDelay =
            links.contains(table.peers[index].id)
            ? configuration.minDeadProbeDelay : configuration.maxDeadProbeDelay
        retry.advance(from: now, upTo: maxDelay, &random)
        table.update(index) { $0.retry = retry }
        contactDeadMember(table.peers[index])
    }

    /// Pings a dead member. A member known only from the stored topology (boot epoch 0) has nothing
    /// to refute. It is instead sent a request for its member table, starting at its own id, which
    /// introduces the two nodes to each other.
    private func contactDeadMember(_ peer: MemberRecord) {
        guard peer.state.bootEpoch > 0 else {
            return pull(after: peer.id.predecessor, .deadMember(peer.id), from: peer.address)
        }
        let nonce = random.next()
        pulls.add(MemberTablePullTracker.Pull(nonce: nonce, target: .deadMember(peer.id)))
        send(pingMessage(nonce, peer.id), to: peer, atLeast: summarySize)
    }

    func handlePing(
        _ nonce: UInt64, _ target: NodeID, _ digest: UInt64, _ origin: PacketOrigin, now: Instant
    ) {
        guard target == id else { return }
        let first = pending.count
        send(
            .ack(nonce: nonce, digest: table.digest, healthy: isHealthy), to: origin.address,
            about: origin.id, limit: limit(for: origin))
        assertNoAmplification(pending[first...], of: origin)
        if isVerified(origin) { compare(digest, with: origin, now: now) }
    }

    /// Forwards an ack to the member that requested the indirect probe, if there is one.
    func relayAck(_ nonce: UInt64, isHealthy: Bool) {
        guard let relay = probing.takeRelay(nonce) else { return }
        let reply = GossipMessage.relayedAck(nonce: relay.originNonce, healthy: isHealthy)
        sendBare(reply, to: relay.origin, limit: relay.limit)
    }

    func handleAck(
        _ nonce: UInt64, _ digest: UInt64, _ healthy: Bool, _ origin: PacketOrigin, now: Instant
    ) {
        relayAck(nonce, isHealthy: healthy)
        guard let probe = probing.probe(nonce), probe.target == origin.id,
            let index = table.index(of: origin.id)
        else { return }
        table.update(index) {
            $0.verifiedAddress = origin.address
            $0.recordRoundTrip(now - probe.sent)
        }
        if table.peers[index].isFirstNode { otherClusters.recordFirstNode(runningAt: probe.sent) }
        completeProbe(nonce, isHealthy: healthy)
        compare(digest, with: origin, now: now)
    }

    /// Pings `target` on behalf of a live member; unknown requesters and targets are ignored. To
    /// prevent amplification attacks, a request from an unverified address may cause at most its
    /// own size in traffic: half for the ping, and a quarter each for a nack and a late ack.
    private func handlePingRequest(
        _ nonce: UInt64, _ target: NodeID, _ origin: PacketOrigin, now: Instant
    ) {
        guard table.liveness(of: origin.id)?.isLive == true, target != id,
            let peer = table[target]
        else { return }
        let nacks = configuration.lifeguard.contains(.probe)
        let relay = ProbeTracker.Relay(
            nonce: random.next(), origin: origin.address, originNonce: nonce,
            limit: min(configuration.maxPacketSize, isVerified(origin) ? .max : origin.size / 4),
            nackAt: nacks ? now + configuration.probeTimeout * 4 / 5 : nil)
        probing.relay(relay)
        send(
            pingMessage(relay.nonce, target), to: peer.address, about: target,
            limit: min(configuration.maxPacketSize, isVerified(origin) ? .max : origin.size / 2))
    }
}

/// Updates about other members and about this node (rules S1, S2).
extension Membership {
    /// Applies a membership update from a peer, disseminates any change and reports it to the
    /// caller.
    ///
    /// `isFromSync` marks an update that came from a state sync rather than from gossip. A member
    /// listed as dead there is only suspected here, and so is any member to which this node is
    /// connected. Otherwise, when a network partition heals, each side would declare the other
    /// side's live members dead. A crashed process has no connection, so it is detected as quickly.
    private func apply(
        _ update: MembershipUpdate, from origin: PacketOrigin, isFromSync: Bool, now: Instant
    ) {
        guard update.id != id else {
            applyUpdateAboutSelf(update, from: origin, now: now)
            return
        }
        guard update.state.bootEpoch <= maxBootEpoch else {
            rejectImplausible(update, from: origin)
            return
        }
        // If another member follows a new process, all must, so that they agree.
        if origin.id == update.id, mayBeDuplicate(update, now: now) {
            if !links.contains(update.id) { probeImmediately(update.id, now: now) }
            return
        }
        guard let index = table.index(of: update.id) else {
            addMember(update, from: origin, isFromSync: isFromSync, now: now)
            return
        }
        let known = table.peers[index].state
        guard !update.state.isImplausible(after: known) else {
            rejectImplausible(update, from: origin)
            return
        }
        var update = update
        let canRefute = links.contains(update.id) && configuration.lifeguard.contains(.suspicion)
        if isFromSync || canRefute, update.state.liveness == .dead, known.liveness.isLive,
            update.state.incarnation == known.incarnation,
            update.state.bootEpoch == known.bootEpoch
        {
            update.state.liveness = .suspect
            update.accusers = [origin.id]
        }
        merge(update, at: index, now: now)
    }

    /// Merges an update into a known member. The results of this node's own failure detector are
    /// also applied this way.
    func merge(_ update: MembershipUpdate, at index: Int, now: Instant) {
        invariant(update.id != id, rule: "S1", "a node merges a peer's update about itself")
        let old = table.peers[index].liveness
        let known = table.peers[index].state
        var merge = MemberChange()
        table.update(index) { merge = $0.merge(update) }
        invariant(
            table.peers[index].state >= max(known, update.state), rule: "S2",
            "\(known) and \(update.state) have merged to \(table.peers[index].state)")
        let isConfirmed = updateSuspicion(update, at: index, isNew: merge.stateChanged, now: now)
        guard !merge.isEmpty || isConfirmed else { return }
        if merge.isNewProcess { probing.cancel(update.id) }
        handleLivenessChange(index, changedFrom: old, now: now)
        if merge.metadataChanged { disseminate(update.id, .metadata) }
        if merge.stateChanged || isConfirmed { disseminate(update.id, .state) }
        emitEvents(merge, index)
        if merge.event == .suspected {
            statistics.suspicions += 1
            probeToConfirm(update.id, now: now)
        }
    }

    /// Adds an unknown member to the table, even if the update says that it is suspect or dead
    /// (rule S2).
    private func addMember(
        _ update: MembershipUpdate, from origin: PacketOrigin, isFromSync: Bool, now: Instant
    ) {
        guard update.state.incarnation <= GossipLimit.maxIncarnationJump else {
            rejectImplausible(update, from: origin)
            return
        }
        guard table.peers.count < configuration.maxMembers || evictDeadMember() else {
            pending.append(.rejected(.tableFull(update.id, from: origin.address)))
            return
        }
        let retry = RetrySchedule(next: now, delay: configuration.minDeadProbeDelay)
        insert(MemberRecord(update, now: now, retry: retry))
        guard let index = table.index(of: update.id) else {
            invariantFailure(rule: "S2", "member \(update.id) was not remembered")
        }
        _ = updateSuspicion(update, at: index, isNew: true, now: now)
        // Do not gossip a dead or departed member learned from a peer's member table: such a table
        // also lists members that died long ago, which the cluster already knows.
        guard update.state.liveness.isLive else {
            if !isFromSync { disseminate(update.id, .state) }
            return
        }
        disseminate(update.id, update.versionedMetadata == nil ? .state : .metadata)
        probing.add(update.id, &random)
        pending.append(.changed(MemberEvent(kind: .joined, member: view(table.peers[index]))))
    }

    /// Starts, confirms or clears the member's suspicion to match its state. Returns true if an
    /// existing suspicion gained an accuser.
    private func updateSuspicion(
        _ update: MembershipUpdate, at index: Int, isNew: Bool, now: Instant
    ) -> Bool {
        let peer = table.peers[index]
        guard peer.liveness == .suspect else {
            table.update(index) { $0.suspicion = nil }
            return false
        }
        if isNew || peer.suspicion == nil {
            let suspicion = Suspicion(
                start: now, accusers: update.accusers, members: table.liveCount,
                configuration: configuration)
            table.update(index) { $0.suspicion = suspicion }
            return false
        }
        guard update.state == peer.state, var suspicion = peer.suspicion else { return false }
        var isConfirmed = false
        for accuser in update.accusers where suspicion.confirm(by: accuser) { isConfirmed = true }
        table.update(index) { $0.suspicion = suspicion }
        return isConfirmed
    }

    private func handleLivenessChange(
        _ index: Int, changedFrom old: MemberStatus.Liveness, now: Instant
    ) {
        let peer = table.peers[index]
        guard peer.liveness != old else { return }
        let retry = RetrySchedule(
            next: now + configuration.minDeadProbeDelay, delay: configuration.minDeadProbeDelay)
        table.update(index) {
            $0.since = now
            $0.retry = retry
        }
        if peer.liveness.isLive && !old.isLive { probing.add(peer.id, &random) }
    }

    private func emitEvents(_ merge: MemberChange, _ index: Int) {
        let member = view(table.peers[index])
        if let kind = merge.event {
            pending.append(.changed(MemberEvent(kind: kind, member: member)))
        }
        if merge.metadataChanged && !merge.isNewProcess {
            pending.append(.changed(MemberEvent(kind: .metadataChanged, member: member)))
        }
    }

    /// Queues an update for gossip and resets the state sync backoff, because other members' tables
    /// may now differ from this one.
    private func disseminate(_ id: NodeID, _ kind: UpdateTopic.Kind) {
        dissemination.enqueue(id, kind)
        pulls.syncDelay = configuration.probeInterval
    }

    private func rejectImplausible(_ update: MembershipUpdate, from origin: PacketOrigin) {
        pending.append(
            .rejected(
                .implausible(
                    update.id, incarnation: update.state.incarnation, from: origin.address)))
    }

    /// Handles an update about this node. A suspect, dead or left state at or above the node's
    /// current incarnation is refuted with a higher incarnation.
    private func applyUpdateAboutSelf(
        _ update: MembershipUpdate, from origin: PacketOrigin, now: Instant
    ) {
        guard !hasLeft else { return }
        let mine = localMember.state
        if update.address != localMember.address, update.state.liveness.isLive,
            update.state.bootEpoch > mine.bootEpoch || isNewcomer(now: now)
        {
            challenge(update.address, now: now)
        }
        guard update.state.bootEpoch >= mine.bootEpoch else {
            // The update describes an earlier boot of this node, so gossip the current state and
            // metadata.
            disseminate(id, .state)
            disseminate(id, .metadata)
            return
        }
        guard update.address == localMember.address || !update.state.liveness.isLive else {
            if update.state.bootEpoch <= maxBootEpoch {
                duplicates.recordListing(under: update.state.bootEpoch)
            }
            return supersedeDuplicate()
        }
        guard update.state.bootEpoch <= maxBootEpoch,
            !update.state.isImplausible(after: mine)
        else {
            rejectImplausible(update, from: origin)
            return
        }
        guard update.state.bootEpoch == mine.bootEpoch else {
            // The higher boot epoch belongs to an earlier process at this address, or a dead one.
            return pending.append(.bootEpochBehind(known: update.state.bootEpoch))
        }
        if update.state > mine {
            if update.state.liveness != .alive { adjustLocalHealth(1) }
            refute(update.state.incarnation)
        } else if update.state.liveness != .alive {
            disseminate(id, .state)
        }
        if let received = update.versionedMetadata,
            received.version > localMember.versionedMetadata.version
        {
            updateSelf { $0.versionedMetadata.version = received.version + 1 }
            disseminate(id, .metadata)
        }
        requestNewBootEpochIfNeeded()
    }

    /// Requests a new boot epoch, which restarts this node's incarnation and metadata version, if
    /// peers have pushed either counter close to the limit at which other nodes reject it.
    private func requestNewBootEpochIfNeeded() {
        guard
            localMember.state.incarnation > GossipLimit.maxIncarnationJump / 2
                || localMember.versionedMetadata.version > GossipLimit.maxCounter / 2
        else { return }
        pending.append(.bootEpochBehind(known: localMember.state.bootEpoch))
    }

    /// Refutes a suspicion by raising this node's incarnation above the given one. Does nothing
    /// while this node cannot serve connections (rule S4).
    private func refute(_ incarnation: UInt64) {
        guard isHealthy else { return }
        updateSelf { $0.state.incarnation = max($0.state.incarnation, incarnation) + 1 }
        disseminate(id, .state)
    }
}

/// Incoming datagrams.
extension Membership {
    /// Handles one raw datagram from the socket. Safe for arbitrary input: malformed bytes are
    /// counted and rejected.
    package func receive(
        _ bytes: [UInt8], from source: GrepvineAddress, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        defer { flush(into: &effects) }
        guard hasStarted else { return }
        compensateForPause(now: now)
        switch envelope.unwrap(bytes[...]) {
        case .heartbeat(let heartbeat):
            receive(heartbeat, size: bytes.count, from: source, now: now)
        case .body(let body):
            guard let datagram = GossipDatagram(body) else { fallthrough }
            return receive(datagram, size: bytes.count, from: source, now: now, into: &effects)
        case .corrupt:
            statistics.undecodable += 1
            pending.append(.rejected(.undecodable(from: source)))
        case .unsupportedFormat(let format):
            statistics.undecodable += 1
            pending.append(.rejected(.unsupportedFormat(format, from: source)))
        case .otherCluster(let name, let body):
            rejectOtherCluster(name, body, size: bytes.count, from: source)
        }
        schedule(now: now)
    }

    /// Reports a datagram with another cluster name and sends a rejection so that the sender can log it
    /// too. A rejection is never replied to, and is never larger than the datagram that caused it.
    private func rejectOtherCluster(
        _ theirs: String, _ body: ArraySlice<UInt8>, size: Int, from source: GrepvineAddress
    ) {
        statistics.wrongCluster += 1
        let mine = envelope.cluster
        pending.append(.rejected(.wrongCluster(mine: mine, theirs: theirs, from: source)))
        guard let datagram = GossipDatagram(body), datagram.message != .reject else { return }
        sendBare(.reject, to: source, limit: size)
    }

    func receive(_ datagram: GossipDatagram, _ origin: PacketOrigin, now: Instant) {
        guard datagram.clusterID == clusterID else {
            receiveFromStranger(datagram, origin, now: now)
            return
        }
        guard datagram.sender.id != id else {
            receiveFromSelf(datagram, origin, now: now)
            return
        }
        otherClusters.forget(origin, &seeds)
        // Reply to a request for the member table (a pull) before applying its updates, so that a
        // node that returns at a new address still finds its old address in the reply. Another
        // process with the same id may still be running there.
        let isPull = if case .pull = datagram.message { true } else { false }
        if isPull, !hasLeft { dispatch(datagram.message, origin, now: now) }
        let isTable = if case .table = datagram.message { true } else { false }
        for update in datagram.updates {
            apply(update, from: origin, isFromSync: isTable, now: now)
        }
        for broadcast in datagram.broadcasts { apply(broadcast) }
        recordSource(origin.address, of: datagram.sender)
        guard !hasLeft, !isPull else { return }
        dispatch(datagram.message, origin, now: now)
    }

    /// Tells the caller where a member is whose host name may not resolve, or not to this address.
    private func recordSource(_ source: GrepvineAddress, of sender: MemberIdentity) {
        guard let index = table.index(of: sender.id), table.peers[index].source != source,
            table.peers[index].state.bootEpoch == sender.bootEpoch,
            !table.peers[index].address.isLiteral
        else { return }
        table.update(index) { $0.source = source }
        pending.append(.sourceChanged(of: table.peers[index].address, to: source))
    }

    private func dispatch(_ message: GossipMessage, _ origin: PacketOrigin, now: Instant) {
        switch message {
        case .ping(let nonce, let target, let digest):
            handlePing(nonce, target, digest, origin, now: now)
        case .ack(let nonce, let digest, let healthy):
            handleAck(nonce, digest, healthy, origin, now: now)
        case .pingRequest(let nonce, let target):
            handlePingRequest(nonce, target, origin, now: now)
        case .relayedAck(let nonce, let healthy): completeProbe(nonce, isHealthy: healthy)
        case .nack(let nonce): probing.recordNack(nonce)
        case .pull(let nonce, let after):
            handlePull(nonce, after, origin, now: now)
        case .table(let nonce, let next):
            handleTable(nonce, next, origin)
        case .gossip, .reject, .duplicateNode, .summary: break
        }
    }

    private func apply(_ broadcast: GossipBroadcast) {
        // Accept broadcasts only from known members, so that unknown senders cannot make this node
        // allocate state.
        guard broadcast.origin.id != id, table.index(of: broadcast.origin.id) != nil,
            deduplicators[broadcast.origin.id, default: BroadcastDeduplicator()].admit(broadcast)
        else { return }
        broadcasts.enqueue(broadcast)
        pending.append(.broadcast(broadcast))
    }

    /// Handles a datagram that the caller has already decrypted. `size` is its size on the wire,
    /// which limits any reply to an unverified source (rule S6).
    package func receive(
        _ datagram: GossipDatagram, size: Int, from source: GrepvineAddress, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        defer { flush(into: &effects) }
        guard hasStarted else { return }
        compensateForPause(now: now)
        statistics.received.count(kind: datagram.message.kind, bytes: size)
        let origin = PacketOrigin(id: datagram.sender.id, address: source, size: size)
        receive(datagram, origin, now: now)
        schedule(now: now)
    }
}

/// Outgoing datagrams, with the updates that they carry and their size limits (rules S5, S6).
extension Membership {
    /// Encodes a datagram body, padded so that the datagram has at least `minimum` bytes.
    private func body(
        _ message: GossipMessage, _ updates: PacketSection = PacketSection(capacity: 0),
        _ broadcasts: PacketSection = PacketSection(capacity: 0), paddedTo minimum: Int = 0
    ) -> [UInt8] {
        var writer = ByteWriter(capacity: configuration.maxPacketSize)
        identity.write(to: &writer)
        clusterID.write(to: &writer)
        message.write(to: &writer)
        updates.write(into: &writer)
        broadcasts.write(into: &writer)
        writer.write(zeroes: max(0, minimum - envelope.overhead - writer.bytes.count))
        return writer.bytes
    }

    /// Sends a message with no piggybacked updates or broadcasts.
    private func sendBare(
        _ message: GossipMessage, to address: GrepvineAddress, limit: Int
    ) {
        emit(envelope.wrap(body(message)), message, to: address, limit: limit)
    }

    /// Sends a datagram, unless it exceeds `limit` bytes.
    private func emit(
        _ datagram: [UInt8], _ message: GossipMessage, to address: GrepvineAddress, limit: Int
    ) {
        guard datagram.count <= limit else { return }
        statistics.sent.count(kind: message.kind, bytes: datagram.count)
        pending.append(.send(datagram, to: address))
    }

    /// Sends a message to a member's own address, in a packet that may have the maximum size.
    private func send(
        _ message: GossipMessage, to peer: MemberRecord, atLeast minimum: Int = 0
    ) {
        send(
            message, to: peer.address, about: peer.id, limit: configuration.maxPacketSize,
            atLeast: minimum)
    }

    /// Sends a message with as many piggybacked updates as fit into `limit` bytes. A suspect or
    /// dead state of the receiver goes first, so that the receiver can refute it.
    ///
    /// A quarter of the packet is reserved for user broadcasts if any are queued. Membership
    /// updates get the rest, and broadcasts may use any space that updates leave (rule S5).
    func send(
        _ message: GossipMessage, to address: GrepvineAddress, about receiver: NodeID, limit: Int,
        atLeast minimum: Int = 0
    ) {
        if case .ack(_, _, healthy: true) = message {
            invariant(isHealthy, rule: "S4", "an unhealthy node acknowledges a probe as healthy")
        }
        let capacity = limit - envelope.overhead - body(message).count
        var updates = PacketSection(capacity: capacity - (broadcasts.isEmpty ? 0 : limit / 4))
        addUpdate(about: receiver, to: &updates)
        let transmissions = configuration.retransmitLimit(members: table.liveCount)
        dissemination.send(limit: transmissions) { [table] topic in
            guard let index = table.index(of: topic.id) else { return .taken }
            guard !updates.isFull else { return .full }
            let update = table.peers[index].makeUpdate(withMetadata: topic.kind == .metadata)
            return updates.add(update) ? .taken : .skipped
        }
        var userBroadcasts = PacketSection(capacity: capacity - updates.bytes.count)
        broadcasts.send(limit: transmissions) { broadcast in
            guard !userBroadcasts.isFull else { return .full }
            return userBroadcasts.add(broadcast) ? .taken : .skipped
        }
        invariant(
            updates.bytes.count + userBroadcasts.bytes.count <= max(0, capacity), rule: "S5",
            "the updates and broadcasts of a packet exceed their \(capacity) bytes")
        if updates.isEmpty, userBroadcasts.isEmpty, minimum == 0,
            let heartbeat = heartbeat(message, to: receiver)
        {
            emit(envelope.wrap(heartbeat), message, to: address, limit: limit)
            return
        }
        let datagram = envelope.wrap(body(message, updates, userBroadcasts, paddedTo: minimum))
        emit(datagram, message, to: address, limit: limit)
    }

    /// Piggybacks this node's view of the receiver, so that the receiver can refute it: if that
    /// view is dead, left or, with the buddy system (Lifeguard §IV-C), suspect. A member with boot
    /// epoch 0 has never been seen and has nothing to refute.
    private func addUpdate(about receiver: NodeID, to updates: inout PacketSection) {
        guard let index = table.index(of: receiver) else { return }
        let peer = table.peers[index]
        guard peer.liveness != .alive, peer.state.bootEpoch > 0,
            peer.liveness != .suspect || configuration.lifeguard.contains(.buddy)
        else { return }
        updates.add(peer.makeUpdate(withMetadata: false))
    }

    /// Runs a gossip round if one is due, sending queued updates and broadcasts to a few random
    /// live members.
    func gossip(now: Instant) {
        guard nextGossip <= now, !isDrained else { return }
        nextGossip = now + configuration.gossipInterval
        for peer in randomPeers(configuration.gossipFanout, where: \.liveness.isLive) {
            guard !isDrained else { return }
            send(.gossip, to: peer)
        }
    }

    /// Returns up to `count` other members that satisfy `qualifies`, chosen uniformly at random.
    /// Uses rejection sampling, and falls back to a full scan after too many misses.
    private func randomPeers(_ count: Int, where qualifies: (MemberRecord) -> Bool)
        -> [MemberRecord]
    {
        var chosen: [Int] = []
        var misses = 0
        while chosen.count < count, misses < 16 + 4 * count {
            let pick = Int.random(in: 0..<table.peers.count, using: &random)
            if !chosen.contains(pick), table.peers[pick].id != id, qualifies(table.peers[pick]) {
                chosen.append(pick)
            } else {
                misses += 1
            }
        }
        if chosen.count < count {
            var rest = table.peers.indices.filter {
                !chosen.contains($0) && table.peers[$0].id != id && qualifies(table.peers[$0])
            }
            rest.shuffle(using: &random)
            chosen += rest.prefix(count - chosen.count)
        }
        return chosen.map { table.peers[$0] }
    }

    /// Returns whether the member's last direct ack came from this source address.
    private func isVerified(_ origin: PacketOrigin) -> Bool {
        table[origin.id]?.verifiedAddress == origin.address
    }

    /// Returns the maximum reply size. To prevent amplification, an unverified source never
    /// receives more bytes than it sent (rule S6).
    func limit(for origin: PacketOrigin) -> Int {
        isVerified(origin)
            ? configuration.maxPacketSize : min(origin.size, configuration.maxPacketSize)
    }

    private func assertNoAmplification(_ replies: ArraySlice<GossipEffect>, of origin: PacketOrigin)
    {
        for case .send(let bytes, _) in replies {
            invariant(
                bytes.count <= origin.size || isVerified(origin), rule: "S6",
                "\(origin.size) bytes from an unverified address get a reply of \(bytes.count)")
        }
    }
}

/// Joining through seeds, and state sync for missed updates. Members with a TCP stream compare
/// their tables over it and exchange the differences (rule S5). Without a stream, a node pulls the
/// peer's table over UDP in ascending id order, one packet at a time.
extension Membership {
    /// The current upper limit of the retry delay for seeds.
    private var maxSeedDelay: Duration {
        if awaitsFirstNode { return configuration.probeInterval }
        return isIsolated || clusterID == NodeID.none
            ? configuration.maxSeedRetryDelayIsolated : configuration.maxSeedRetryDelayConnected
    }

    /// Whether a first node may have stopped. When it starts again, it serves as a second cluster
    /// until a seed leads to it, so the seeds are asked early and often.
    private var awaitsFirstNode: Bool {
        let atSeeds = seeds.seeds.compactMap { $0.liveMember(in: table) }.filter(isFirstNode)
        guard atSeeds.isEmpty else { return !atSeeds.allSatisfy(links.contains) }
        return table.nonAlive.contains(where: isFirstNode)
    }

    private func isFirstNode(_ member: NodeID) -> Bool {
        member != id && table[member]?.isFirstNode == true
    }

    /// Whether a seed leads to this node's cluster, and need not be asked. A load balancer that has
    /// answered with this node, or with another that has no cluster, may know more nodes.
    private func isSettled(_ seed: SeedList.Seed) -> Bool {
        guard clusterID != NodeID.none, let member = seed.liveMember(in: table) else {
            return false
        }
        return member != id && (links.contains(member) || !isFirstNode(member))
    }

    package func removeSeeds(_ addresses: [GrepvineAddress]) { seeds.remove(addresses) }

    /// Whether a node answers at every address of every seed.
    package var haveAllSeedsAnswered: Bool {
        unreachableSeeds.isEmpty && seeds.seeds.allSatisfy { $0.isAnswering(in: table) }
    }

    /// The configured seeds, as addresses or hostnames, that lead to no live node.
    package var unreachableSeeds: [GrepvineAddress] { seeds.unreachable(in: table) }

    private var nextSeedContact: Instant {
        let maxDelay = maxSeedDelay
        let interval = resolveInterval
        let first = seeds.hostnames.indices.reduce(Instant.distantFuture) {
            min($0, seeds.nextResolution($1, interval: interval))
        }
        return seeds.seeds.indices.reduce(first) { earliest, index in
            isSettled(seeds.seeds[index])
                ? earliest : min(earliest, seeds.nextContact(index, maxDelay: maxDelay))
        }
    }

    private func contactSeeds(now: Instant) {
        resolveNames(now: now)
        let maxDelay = maxSeedDelay
        for index in seeds.seeds.indices {
            guard !isSettled(seeds.seeds[index]),
                seeds.nextContact(index, maxDelay: maxDelay) <= now
            else { continue }
            seeds.markContacted(index, now: now, maxDelay: maxDelay)
            let address = seeds.seeds[index].address
            pull(after: nil, .seed(address), from: address)
        }
    }

    /// The interval between DNS lookups of seed hostnames. It is shorter while the node is
    /// isolated or has no cluster, and while an outdated record may be what leads to a stranger.
    private var resolveInterval: Duration {
        if awaitsFirstNode { return configuration.probeInterval }
        let isSearching = isIsolated || clusterID == NodeID.none || !otherClusters.isEmpty
        return isSearching
            ? configuration.resolveIntervalIsolated : configuration.resolveIntervalConnected
    }

    private func resolveNames(now: Instant) {
        for index in seeds.hostnames.indices
        where seeds.nextResolution(index, interval: resolveInterval) <= now {
            seeds.markResolving(index, now: now)
            pending.append(.resolve(seeds.hostnames[index].address))
        }
    }

    /// Delivers the result of `GossipEffect.resolve`. `addresses` is empty if the lookup failed.
    package func resolved(
        _ name: GrepvineAddress, to addresses: [GrepvineAddress], now: Instant,
        into effects: inout [GossipEffect]
    ) {
        defer { flush(into: &effects) }
        seeds.resolved(name, to: addresses, except: localMember.address)
        guard hasStarted, !hasLeft else { return }
        contactSeeds(now: now)
        schedule(now: now)
    }

    /// Requests a page of a peer's member table, and includes this node's own state and metadata.
    /// The request is padded because the reply may not be larger than the request (rule S6).
    func pull(
        after cursor: NodeID?, _ target: MemberTablePullTracker.Target,
        from address: GrepvineAddress
    ) {
        let pull = MemberTablePullTracker.Pull(nonce: random.next(), target: target)
        pulls.add(pull)
        let message = GossipMessage.pull(nonce: pull.nonce, after: cursor)
        var own = PacketSection(capacity: .max)
        own.add(localMember.makeUpdate(withMetadata: true))
        let size = configuration.maxPacketSize
        let datagram = envelope.wrap(body(message, own, paddedTo: size))
        emit(datagram, message, to: address, limit: size)
    }

    private func handlePull(
        _ nonce: UInt64, _ after: NodeID?, _ origin: PacketOrigin, now: Instant
    ) {
        let limit = min(origin.size, configuration.maxPacketSize)
        let first = after.map(table.insertionIndex(of:)) ?? 0
        let headerSize = body(.table(nonce: nonce, next: id)).count
        var updates = PacketSection(capacity: limit - envelope.overhead - headerSize)
        var last = after
        var next: NodeID?
        for peer in table.peers[first...] where peer.id != after && shouldSync(peer, now: now) {
            guard updates.add(peer.makeUpdate(withMetadata: true)) else {
                next = last
                break
            }
            last = peer.id
        }
        let page = GossipMessage.table(nonce: nonce, next: updates.isEmpty ? nil : next)
        let reply = pending.count
        emit(envelope.wrap(body(page, updates)), page, to: origin.address, limit: limit)
        assertNoAmplification(pending[reply...], of: origin)
    }

    /// Returns whether a member is included when member tables are synced. Dead and departed
    /// members outside the topology (not pinned) are included for only half of their retention
    /// time, so that nodes do not keep re-adding them to each other's tables.
    private func shouldSync(_ peer: MemberRecord, now: Instant) -> Bool {
        guard peer.state.bootEpoch > 0 else { return false }
        return peer.liveness.isLive || peer.isPinned
            || now - peer.since < configuration.deadMemberRetention / 2
    }

    private func handleTable(_ nonce: UInt64, _ next: NodeID?, _ origin: PacketOrigin) {
        guard let request = pulls.take(nonce) else { return }
        switch request.target {
        case .seed(let seed): seeds.markReplied(seed, by: origin.id)
        case .liveMember: break
        case .deadMember: return
        }
        // A reply with a `next` cursor contains at least one update, so paging always advances.
        guard let next else { return }
        sync(with: origin, after: next)
    }

    /// Compares the tables over the peer's stream, or pulls a page if it has none.
    private func sync(with origin: PacketOrigin, after cursor: NodeID?) {
        if links.contains(origin.id) {
            startSync(with: origin.id)
        } else {
            pull(after: cursor, .liveMember, from: origin.address)
        }
    }

    /// Starts a state sync if a peer's table digest differs and queued gossip is unlikely to
    /// explain the difference. Syncs that change nothing back off exponentially.
    func compare(_ digest: UInt64, with origin: PacketOrigin, now: Instant) {
        pulls.nextSync = min(pulls.nextSync, now + pulls.syncDelay)
        guard digest != table.digest, pulls.nextSync <= now,
            dissemination.isEmpty || pulls.nextSync + configuration.probeInterval * 4 <= now
        else { return }
        pulls.nextSync = now + pulls.syncDelay
        let backoff = Backoff(from: pulls.syncDelay, to: configuration.maxDeadProbeDelay)
        pulls.syncDelay = backoff.delay(doublings: 1)
        sync(with: origin, after: nil)
    }
}

/// Fallback probes and state sync over the TCP streams that the caller maintains. Delivery is
/// reliable and ordered while a stream lasts; messages lost when it breaks are made up for by the
/// next sync.
extension Membership {
    /// Reports that the TCP stream to a member opened or closed. A new stream shows that the member
    /// is reachable, so a member marked dead is probed immediately.
    package func linkChanged(to peer: NodeID, isUp: Bool, now: Instant) {
        defer { reschedule(now: now) }
        guard isUp else {
            links.remove(peer)
            return
        }
        links.insert(peer)
        guard let index = table.index(of: peer), table.peers[index].liveness == .dead else {
            return
        }
        table.update(index) { $0.retry.expedite(to: now) }
    }

    /// Handles one message from a member's stream, which the caller has already accepted. Safe for
    /// arbitrary input; returns false if the bytes cannot be decoded.
    package func receive(
        stream bytes: ArraySlice<UInt8>, from peer: NodeID, now: Instant,
        into effects: inout [GossipEffect]
    ) -> Bool {
        defer { flush(into: &effects) }
        guard hasStarted, peer != id else { return true }
        guard let message = GossipStreamMessage(bytes) else {
            statistics.undecodable += 1
            return false
        }
        compensateForPause(now: now)
        statistics.received.count(kind: 0, bytes: bytes.count)
        switch message {
        case .probe(let nonce):
            stream(.probeAck(nonce: nonce, healthy: isHealthy && !hasLeft), to: peer)
        case .probeAck(let nonce, let healthy):
            guard probing.probe(nonce)?.target == peer, table.index(of: peer) != nil else { break }
            statistics.streamAcks += 1
            completeProbe(nonce, isHealthy: healthy)
        case .compare(let digests): compare(digests, with: peer)
        case .differ(let buckets, let entries):
            handleDiffer(buckets, entries, of: peer, now: now)
        case .updates(let updates, let wanted):
            handleUpdates(updates, wanted, from: peer, now: now)
        }
        schedule(now: now)
        return true
    }

    func stream(_ message: GossipStreamMessage, to peer: NodeID) {
        let bytes = message.wireBytes
        statistics.sent.count(kind: 0, bytes: bytes.count)
        pending.append(.stream(bytes, to: peer))
    }

    // State sync reconciles two nodes' member tables in three steps: send a digest of each hash
    // bucket of the table, list the members of the buckets that differ, then exchange updates for
    // the members that differ. Equal tables never start a sync, because every ping carries a digest
    // of the entire table.

    func startSync(with peer: NodeID) {
        stream(.compare(digests: bucketDigests), to: peer)
    }

    private var bucketDigests: [UInt64] {
        var digests = [UInt64](repeating: 0, count: GossipStreamMessage.buckets)
        for peer in table.peers { digests[Self.bucket(of: peer.id)] &+= peer.digest }
        return digests
    }

    private static func bucket(of id: NodeID) -> Int { Int((id.high ^ id.low) & 63) }

    private func compare(_ digests: [UInt64], with peer: NodeID) {
        var buckets: UInt64 = 0
        for (bucket, digest) in bucketDigests.enumerated() where digest != digests[bucket] {
            buckets |= 1 << UInt64(bucket)
        }
        guard buckets != 0 else { return }
        let entries = table.peers.filter { buckets >> UInt64(Self.bucket(of: $0.id)) & 1 == 1 }
            .map { GossipStreamMessage.Entry(id: $0.id, fingerprint: $0.fingerprint) }
        stream(.differ(buckets: buckets, entries: entries), to: peer)
    }

    /// Compares the peer's entries with the local table, sends updates for members that differ, and
    /// requests the peer's. Both lists are sorted by id; an unsorted list from the peer is
    /// tolerated.
    private func handleDiffer(
        _ buckets: UInt64, _ entries: [GossipStreamMessage.Entry], of peer: NodeID, now: Instant
    ) {
        var toSend: [NodeID] = []
        var wanted: [NodeID] = []
        var rest = entries[...]
        for mine in table.peers where buckets >> UInt64(Self.bucket(of: mine.id)) & 1 == 1 {
            while let theirs = rest.first, theirs.id < mine.id {
                wanted.append(theirs.id)
                rest.removeFirst()
            }
            let isShared = rest.first?.id == mine.id
            if isShared, rest.removeFirst().fingerprint == mine.fingerprint { continue }
            if isShared { wanted.append(mine.id) }
            if shouldSync(mine, now: now) { toSend.append(mine.id) }
        }
        wanted += rest.map(\.id)
        guard !toSend.isEmpty || !wanted.isEmpty else { return }
        send(updatesFor: toSend, wanted: wanted, to: peer)
    }

    private func handleUpdates(
        _ updates: [MembershipUpdate], _ wanted: [NodeID], from peer: NodeID, now: Instant
    ) {
        let origin = PacketOrigin(
            id: peer, address: table[peer]?.address ?? localMember.address, size: 0)
        for update in updates {
            apply(update, from: origin, isFromSync: true, now: now)
        }
        guard !wanted.isEmpty else { return }
        send(updatesFor: wanted, wanted: [], to: peer)
    }

    /// Sends as many updates as fit into one message. The next sync picks up the rest.
    private func send(updatesFor ids: [NodeID], wanted: [NodeID], to peer: NodeID) {
        var updates: [MembershipUpdate] = []
        var bytes = 16 * wanted.count
        for id in ids where bytes < GossipStreamMessage.maxSize {
            guard let update = table[id]?.makeUpdate(withMetadata: true), update.state.bootEpoch > 0
            else { continue }
            updates.append(update)
            bytes += update.maxEncodedSize
        }
        statistics.syncedUpdates += updates.count
        stream(.updates(updates, wanted: wanted), to: peer)
    }
}

extension MembershipUpdate {
    /// An upper bound on the encoded size, in bytes.
    fileprivate var maxEncodedSize: Int {
        64 + name.utf8.count + address.host.utf8.count + 16 * accusers.count
            + (versionedMetadata == nil ? 0 : GossipLimit.maxMetadataSize)
    }
}

/// Messages between two processes that use this node's id; `DuplicateDetector` decides (rule S1).
extension Membership {
    private func ownClaim(now: Instant) -> DuplicateDetector.Claim {
        let isStandalone = seeds.isEmpty && pinned.allSatisfy { $0 == id }
        return duplicates.claim(
            bootEpoch: localMember.state.bootEpoch,
            standaloneSince: isStandalone ? startTime : nil, now: now)
    }

    private func isNewcomer(now: Instant) -> Bool { !ownClaim(now: now).isEstablished }

    /// Pings an address at which another process may be using this node's id.
    func challenge(_ address: GrepvineAddress, now: Instant) {
        guard address != localMember.address, !hasLeft,
            let nonce = duplicates.beginChallenge(now: now, &random)
        else { return }
        sendBare(pingMessage(nonce, id), to: address, limit: configuration.maxPacketSize)
    }

    /// Handles a datagram that carries this node's own id. It may be this node's own pull (a seed
    /// points at the node itself), a delayed datagram from a previous boot, or a datagram from a
    /// duplicate process.
    private func receiveFromSelf(
        _ datagram: GossipDatagram, _ origin: PacketOrigin, now: Instant
    ) {
        if case .pull(let nonce, _) = datagram.message, let pull = pulls.take(nonce) {
            if case .seed(let seed) = pull.target { seeds.markReplied(seed, by: id) }
            return
        }
        guard !hasLeft,
            datagram.sender.bootEpoch != localMember.state.bootEpoch
                || origin.address != localMember.address
        else { return }
        switch datagram.message {
        case .ping(let nonce, id, _)
        where duplicates.isChallenge(nonce) && datagram.sender == identity:
            // The node has challenged itself: it advertises a host name, and now has the IP address
            // to which another member's name still resolves.
            return
        case .ping(let nonce, id, _), .pull(let nonce, _):
            pending.append(.rejected(.duplicateID(id, address: origin.address)))
            let claim = ownClaim(now: now)
            let reply = GossipMessage.duplicateNode(
                nonce: nonce, established: claim.isEstablished,
                firstBootEpoch: claim.firstBootEpoch)
            sendBare(reply, to: origin.address, limit: origin.size)
            refuse(datagram.sender.bootEpoch)
        case .duplicateNode(let nonce, let isEstablished, let theirFirstBootEpoch):
            guard duplicates.isChallenge(nonce) || pulls.take(nonce) != nil else { return }
            duplicates.endChallenge()
            pending.append(.rejected(.duplicateID(id, address: origin.address)))
            let theirs = DuplicateDetector.Claim(
                isEstablished: isEstablished, firstBootEpoch: theirFirstBootEpoch,
                bootEpoch: datagram.sender.bootEpoch)
            if ownClaim(now: now).yields(to: theirs) {
                pending.append(.displaced(by: origin.address))
            } else if !isEstablished {
                refuse(theirs.bootEpoch)
            }
            return
        default: break
        }
        if isNewcomer(now: now) { challenge(origin.address, now: now) }
    }

    private func refuse(_ bootEpoch: UInt64) {
        guard bootEpoch <= maxBootEpoch else { return }
        duplicates.refuse(bootEpoch)
        supersedeDuplicate()
    }

    /// Requests a boot epoch above that of a refused duplicate that a peer follows. The duplicate
    /// may have answered that peer in this node's name, so the caller recovers as after a loss of
    /// data.
    private func supersedeDuplicate() {
        guard let known = duplicates.bootEpochToExceed(own: localMember.state.bootEpoch) else {
            return
        }
        pending.append(.bootEpochBehind(known: known))
    }
}

/// Processes that claim the id of another member (rule S1).
extension Membership {
    /// Whether this node is joining a cluster whose topology it does not have yet.
    private var isJoining: Bool { clusterID != metadata.clusterID }

    /// Returns the boot epoch of a process that has this id and may still be running; nil if there
    /// is none. It is 0 while this node has had no time to find out.
    package func incumbentBootEpoch(of id: NodeID, now: Instant) -> UInt64? {
        guard let known = table[id] else { return isJoining ? 0 : nil }
        guard known.state.bootEpoch > 0 else {
            return now < known.since + configuration.probeInterval ? 0 : nil
        }
        return known.liveness == .alive ? known.state.bootEpoch : nil
    }

    /// Whether a process claims the id of a member that may still be running at another address.
    /// If that member has in fact stopped, the claim succeeds once it is suspected.
    package func isDuplicate(_ process: MemberIdentity, at address: GrepvineAddress, now: Instant)
        -> Bool
    {
        guard let known = table[process.id], known.address != address,
            let incumbent = incumbentBootEpoch(of: process.id, now: now)
        else { return false }
        return process.bootEpoch > incumbent
    }

    /// Whether a process's update about itself must wait. A joining node does not know all members
    /// yet, so it learns of other nodes without a topology only from members.
    private func mayBeDuplicate(_ claim: MembershipUpdate, now: Instant) -> Bool {
        guard table.index(of: claim.id) != nil else {
            return isJoining && claim.versionedMetadata?.metadata.clusterID != clusterID
        }
        let process = MemberIdentity(id: claim.id, bootEpoch: claim.state.bootEpoch)
        return isDuplicate(process, at: claim.address, now: now)
    }

    /// Reports that the caller has accepted a connection from a member. If it is from a new boot at
    /// another address, this node follows that boot and tells the others.
    package func connected(
        by process: MemberIdentity, at address: GrepvineAddress, now: Instant,
        into effects: inout [GossipEffect]
    ) {
        defer { flush(into: &effects) }
        guard hasStarted, let known = table[process.id], known.address != address,
            known.state.bootEpoch < process.bootEpoch,
            address.host.utf8.count <= GossipLimit.maxHostLength
        else { return }
        let update = MembershipUpdate(
            id: process.id, name: known.name, address: address,
            state: MemberState(bootEpoch: process.bootEpoch, incarnation: 0, liveness: .alive))
        let origin = PacketOrigin(id: process.id, address: address, size: 0)
        apply(update, from: origin, isFromSync: false, now: now)
        schedule(now: now)
    }
}

/// Messages to and from nodes outside this node's cluster; `OtherClusters` decides (rule P5).
extension Membership {
    /// How long a stranger is remembered. A seed or member that leads to one is asked once in every
    /// probe interval.
    private var strangerRetention: Duration { configuration.probeInterval * 10 }

    /// The size in bytes of a datagram with a summary.
    private var summarySize: Int { envelope.overhead + GossipLimit.summaryBodySize }

    private var home: OtherClusters.Home {
        OtherClusters.Home(
            node: localMember, clusterID: clusterID, members: table, seeds: seeds,
            addedSeeds: addedSeeds, hasMoved: hasMoved)
    }

    /// The nodes of other clusters that this node has heard from recently.
    package var strangers: [Stranger] {
        otherClusters.isEmpty ? [] : otherClusters.strangers(of: home)
    }

    /// Whether a configured seed leads to another cluster.
    package var hasForeignSeed: Bool { home.hasForeignSeed }

    /// Sends a summary to a member that has restarted and has no cluster, before it forms another.
    package func introduceCluster(to member: NodeID) {
        guard clusterID != NodeID.none, !hasLeft, let peer = table[member] else { return }
        let summary = otherClusters.summary(of: home, for: member, in: NodeID.none)
        sendSummary(.summary(nonce: nil, summary), to: peer.address, limit: summarySize)
    }

    /// The number of live nodes that have the topology of this node's cluster.
    package var clusterSize: Int { table.peers.count(where: \.hasTopology) }

    /// The members that have met a larger half of their deployment.
    package var membersWithRival: [MemberSnapshot] {
        table.peers.filter { $0.versionedMetadata.metadata.rival != nil }.map(view)
    }

    /// Makes a node without a topology gossip with a cluster, or with the other nodes that have
    /// none. It forgets all that it knew, so that it carries no member from one side to the other.
    package func follow(_ clusterID: NodeID, now: Instant) {
        invariant(
            metadata.clusterID == NodeID.none, rule: "P5",
            "a member of \(metadata.clusterID) gossips with \(clusterID)")
        self.clusterID = clusterID
        let own = localMember
        table = MemberTable()
        table.insert(own)
        cachedMemberDeadline = nil
        probing = ProbeTracker()
        probing.next = now
        pulls = MemberTablePullTracker(first: configuration.probeInterval)
        dissemination = TransmitLimitedQueue()
        dissemination.enqueue(id, .metadata)
        broadcasts = TransmitLimitedQueue()
        deduplicators = [:]
        links = []
        otherClusters.forgetAll()
        seeds.restart()
        duplicates.forgetContact()
        schedule(now: now)
    }

    private func receiveFromStranger(
        _ datagram: GossipDatagram, _ origin: PacketOrigin, now: Instant
    ) {
        // A seed can return a datagram that this node has sent before it found its cluster.
        guard !hasLeft, datagram.sender != identity else { return }
        switch datagram.message {
        case .summary(let nonce, let summary):
            let stranger = Stranger(
                id: origin.id, clusterID: datagram.clusterID, address: origin.address, heardAt: now,
                theirs: summary, ours: home.summary)
            return handleSummary(of: stranger, nonce: nonce, origin, now: now)
        case .ping(let nonce, _, _), .pull(let nonce, _):
            sendSummary(nonce: nonce, to: origin, in: datagram.clusterID, now: now)
        default: break
        }
        // A node that a seed has led to may just have formed a cluster.
        if clusterID == NodeID.none { seeds.resetBackoff() }
    }

    private func handleSummary(
        of stranger: Stranger, nonce: UInt64?, _ origin: PacketOrigin, now: Instant
    ) {
        var stranger = stranger
        if let nonce {
            guard let request = pulls.take(nonce) else { return }
            switch request.target {
            case .seed(let seed):
                seeds.markReplied(seed, by: stranger, delay: configuration.probeInterval)
            case .deadMember(let member):
                guard keepProbing(member, answeredBy: stranger, now: now) else { return }
                stranger.succeedsMember = table[member]?.name == stranger.theirs.name
            case .liveMember: return
            }
        }
        otherClusters.record(stranger, &seeds)
        if nonce != nil { sendSummary(nonce: nil, to: origin, in: stranger.clusterID, now: now) }
        pending.append(.strangerSeen)
    }

    /// Schedules the next probe of a dead member at whose address a stranger has answered. Returns
    /// false if that stranger is of no concern.
    private func keepProbing(_ member: NodeID, answeredBy stranger: Stranger, now: Instant)
        -> Bool
    {
        guard let index = table.index(of: member), table.peers[index].liveness == .dead else {
            return false
        }
        let delay = configuration.probeInterval
        switch home.relation(of: stranger, toDead: table.peers[index]) {
        case .related:
            table.update(index) { $0.retry = RetrySchedule(next: now + delay, delay: delay) }
            return true
        case .unrelated:
            table.update(index) { $0.retry = RetrySchedule(next: .distantFuture, delay: delay) }
            return false
        case .undecided: return false
        }
    }

    private func sendSummary(
        nonce: UInt64?, to origin: PacketOrigin, in cluster: NodeID, now: Instant
    ) {
        guard origin.size >= summarySize else { return }
        var summary = otherClusters.summary(of: home, for: origin.id, in: cluster)
        if hasStarted { summary.uptime = now - startTime }
        sendSummary(.summary(nonce: nonce, summary), to: origin.address, limit: origin.size)
    }

    private func sendSummary(
        _ message: GossipMessage, to address: GrepvineAddress, limit: Int
    ) {
        let datagram = envelope.wrap(body(message, paddedTo: summarySize))
        invariant(
            datagram.count == summarySize, rule: "S6", "a summary has \(datagram.count) bytes")
        emit(datagram, message, to: address, limit: limit)
    }
}
