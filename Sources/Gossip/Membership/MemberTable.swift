import GrepvineDistCore

/// This node's record of one cluster member. The local node has a record too.
struct MemberRecord: Sendable {
    let id: NodeID
    var name: String
    var address: GrepvineAddress
    var state: MemberState
    var versionedMetadata: VersionedMetadata
    var suspicion: Suspicion?
    /// When the member's liveness last changed.
    var since: Instant
    /// The smoothed round-trip time from ping to ack.
    var roundTrip: Duration?
    /// The source address of the last direct ack. Only this address may be sent replies that are
    /// larger than its requests (rule S6).
    var verifiedAddress: GrepvineAddress?
    /// The source address of the latest datagram, if the member advertises a host name.
    var source: GrepvineAddress?
    /// The backoff between probes while the member is dead (rule S3).
    var retry: RetrySchedule
    /// Whether the member is in the topology, and so is never removed from the table.
    var isPinned = false

    init(_ update: MembershipUpdate, now: Instant, retry: RetrySchedule) {
        id = update.id
        name = update.name
        address = update.address
        state = update.state
        versionedMetadata = update.versionedMetadata ?? .unknown
        since = now
        self.retry = retry
    }

    var liveness: MemberStatus.Liveness { state.liveness }

    /// Whether the member is live and has a topology.
    var hasTopology: Bool {
        liveness.isLive && versionedMetadata.version > 0
            && versionedMetadata.metadata.clusterID != NodeID.none
    }

    /// Whether the member has neither seeds nor a data directory. Such a node forms a new cluster
    /// whenever it starts, and only the seeds of the other members lead it back (rule P5).
    var isFirstNode: Bool {
        versionedMetadata.metadata.isDiskless && versionedMetadata.metadata.seedDigest == 0
    }

    /// The member's contribution to the table digest. Dead and departed members contribute 0, so a
    /// node that has removed them agrees with one that still lists them.
    var digest: UInt64 { liveness.isLive ? fingerprint : 0 }

    /// A hash of the member's id, state and metadata version.
    var fingerprint: UInt64 {
        let words = [
            id.high, id.low, state.bootEpoch, state.incarnation,
            UInt64(state.liveness.rank), versionedMetadata.version,
        ]
        return words.reduce(0x2545_f491_4f6c_dd1d) {
            FastHash.fold($0 ^ $1, 0x9e37_79b9_7f4a_7c15) &+ $1
        }
    }

    /// Adds a round-trip sample, smoothed as in TCP (RFC 6298).
    mutating func recordRoundTrip(_ time: Duration) {
        roundTrip = roundTrip.map { $0 + (time - $0) / 8 } ?? time
    }

    func makeUpdate(withMetadata: Bool) -> MembershipUpdate {
        MembershipUpdate(
            id: id, name: name, address: address, state: state,
            accusers: suspicion?.accusers ?? [],
            versionedMetadata: withMetadata && versionedMetadata.version > 0
                ? versionedMetadata : nil)
    }
}

/// The changes that merging a membership update made to a member's record.
struct MemberChange: Equatable {
    /// The event to report to the caller; nil if, for example, only the incarnation increased.
    var event: MemberEvent.Kind?
    var stateChanged = false
    var metadataChanged = false

    var isEmpty: Bool { !stateChanged && !metadataChanged }
    /// Whether the update is the first about a running process.
    var isNewProcess: Bool { event == .restarted || event == .joined }
}

extension MemberRecord {
    /// Merges an update into this record. The greater state wins, the higher metadata version wins
    /// within a boot epoch, and a higher boot epoch replaces everything (rule S1). The result does
    /// not depend on arrival order.
    mutating func merge(_ update: MembershipUpdate) -> MemberChange {
        var merge = MemberChange()
        guard update.state.bootEpoch >= state.bootEpoch else { return merge }
        if update.state > state {
            let isNewBoot = update.state.bootEpoch > state.bootEpoch
            merge.event = Self.event(from: liveness, to: update.state.liveness, isNewBoot)
            // Boot epoch 0 marks a member that was only remembered, so no earlier boot is known.
            if merge.event == .restarted, state.bootEpoch == 0 { merge.event = .joined }
            merge.stateChanged = true
            if isNewBoot {
                name = update.name
                address = update.address
                verifiedAddress = nil
                source = nil
                versionedMetadata.version = 0
            }
            state = update.state
        }
        if let received = update.versionedMetadata, received.version > versionedMetadata.version {
            versionedMetadata = received
            merge.metadataChanged = true
        }
        return merge
    }

    private static func event(
        from old: MemberStatus.Liveness, to new: MemberStatus.Liveness, _ isNewBoot: Bool
    ) -> MemberEvent.Kind? {
        switch new {
        case .alive: isNewBoot ? .restarted : old == .alive ? nil : .recovered
        case .suspect: isNewBoot ? .restarted : old == .suspect ? nil : .suspected
        case .dead: old == .dead ? nil : .died
        case .left: old == .left ? nil : .left
        }
    }
}

/// All known members, sorted by id so that every node iterates over them in the same order.
struct MemberTable: Sendable {
    private(set) var peers: [MemberRecord] = []
    /// The sum of the live members' fingerprints. Equal views have equal digests regardless of
    /// update order.
    private(set) var digest: UInt64 = 0
    /// The number of alive or suspect members, including this node.
    private(set) var liveCount = 0
    /// The number of live members that are not suspect.
    private(set) var aliveCount = 0
    /// The sorted ids of suspect, dead and departed members. Timers scan only these, so a healthy
    /// table of any size costs nothing.
    private(set) var nonAlive: [NodeID] = []
    /// Incremented whenever the deadline of a member in `nonAlive` may have changed.
    private(set) var revision: UInt64 = 0

    func index(of id: NodeID) -> Int? {
        let index = insertionIndex(of: id)
        return index < peers.count && peers[index].id == id ? index : nil
    }

    subscript(id: NodeID) -> MemberRecord? { index(of: id).map { peers[$0] } }

    func liveness(of id: NodeID) -> MemberStatus.Liveness? {
        index(of: id).map { peers[$0].liveness }
    }

    /// Kept out of line, so that `Membership.isRecovering` is small enough to be inlined into other
    /// modules. They would otherwise copy the whole membership for each call.
    @inline(never)
    func isRecovering(_ id: NodeID) -> Bool {
        index(of: id).map { peers[$0].versionedMetadata.metadata.recovering > 0 } ?? false
    }

    mutating func insert(_ peer: MemberRecord) {
        let index = insertionIndex(of: peer.id)
        precondition(
            index == peers.count || peers[index].id != peer.id,
            "member \(peer.id) is already in the table")
        peers.insert(peer, at: index)
        count(peer.id, peer.digest, peer.liveness, 1)
        // Invalidate the cached member deadline, because suspicion timeouts depend on the number of
        // alive members.
        revision += 1
    }

    mutating func update(_ index: Int, _ change: (inout MemberRecord) -> Void) {
        let old = (digest: peers[index].digest, liveness: peers[index].liveness)
        change(&peers[index])
        let new = (digest: peers[index].digest, liveness: peers[index].liveness)
        if old.liveness != .alive || new.liveness != .alive { revision += 1 }
        guard new != old else { return }
        count(peers[index].id, old.digest, old.liveness, -1)
        count(peers[index].id, new.digest, new.liveness, 1)
    }

    mutating func remove(at index: Int) {
        let peer = peers.remove(at: index)
        count(peer.id, peer.digest, peer.liveness, -1)
        revision += 1
    }

    /// Adds a member to the digest, the counts and `nonAlive`, or removes it if `sign` is -1.
    private mutating func count(
        _ id: NodeID, _ contribution: UInt64, _ liveness: MemberStatus.Liveness, _ sign: Int
    ) {
        digest = sign > 0 ? digest &+ contribution : digest &- contribution
        if liveness.isLive { liveCount += sign }
        if liveness == .alive {
            aliveCount += sign
            return
        }
        let index = nonAlive.indices.partitionPoint { nonAlive[$0] < id }
        guard sign < 0 else { return nonAlive.insert(id, at: index) }
        precondition(
            index < nonAlive.count && nonAlive[index] == id,
            "member \(id) is missing from the non-alive list")
        nonAlive.remove(at: index)
    }

    /// Returns the index of the first member whose id is not less than `id`.
    func insertionIndex(of id: NodeID) -> Int {
        peers.indices.partitionPoint { peers[$0].id < id }
    }
}
