package import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// The other nodes that this node connects to, sorted by ID: the members of the topology and other
/// live nodes known through gossip.
package final class PeerTable {
    package var all: [PeerState] = []
    /// Incremented whenever a connection may have become invalid, such as when a higher boot epoch
    /// is seen for any peer.
    package private(set) var bootsSeen: UInt64 = 0
    /// Shared by all outboxes that compress, since only one body is compressed at a time.
    let compressor = BodyCompressor()
    /// How far this node is from a majority of the members.
    package internal(set) var distance = MajorityDistance()
    /// The value of `bootsSeen` from which on connections belong to this node's current cluster.
    private var firstValidHandshake: UInt64 = 0

    package subscript(_ id: NodeID) -> PeerState? {
        guard let index = position(of: id) else { return nil }
        return all[index]
    }

    /// Whether the peer is connected and not dead or departed. Requests to an unreachable peer fail
    /// immediately (rule W5).
    func isReachable(_ id: NodeID) -> Bool {
        position(of: id).map(isReachable(at:)) ?? false
    }

    func isReachable(at index: Int) -> Bool {
        all[index].isConnected && all[index].liveness != .dead && all[index].liveness != .left
    }

    /// Whether frames are waiting in the peer's outbox because its connection is backed up.
    package func isBlocked(_ id: NodeID) -> Bool {
        position(of: id).map { all[$0].outbox.isBlocked } ?? false
    }

    /// Whether the peer at `index` is reachable and has outbox capacity.
    /// Reads stored fields one by one, because calling a computed property would copy the whole
    /// `PeerState`.
    func acceptsBatches(at index: Int) -> Bool {
        isReachable(at: index) && all[index].outbox.hasCapacity
    }

    /// Whether the peer at `index` is unreachable, is suspected by gossip or has an open circuit
    /// breaker, so that a write which has its quorum does not depend on the peer's reply.
    func isLagging(at index: Int) -> Bool {
        !all[index].isConnected || all[index].liveness != .alive || all[index].health.isBreakerOpen
    }

    var isAnyLagging: Bool { all.indices.contains(where: isLagging(at:)) }

    /// Returns false if a higher boot epoch is known for the peer.
    package func isCurrentBoot(_ bootEpoch: UInt64, of id: NodeID) -> Bool {
        position(of: id).map { all[$0].bootEpoch <= bootEpoch } ?? true
    }

    /// Whether a connection that was accepted when `bootsSeen` had this value is with a node of
    /// this node's current cluster.
    package func isCurrentCluster(handshake: UInt64) -> Bool { handshake >= firstValidHandshake }

    /// Invalidates all incoming connections, because this node turns to another cluster.
    func invalidateHandshakes() {
        bootsSeen += 1
        firstValidHandshake = bootsSeen
    }

    func recordBootEpoch(_ bootEpoch: UInt64, of id: NodeID) {
        guard let index = position(of: id), all[index].bootEpoch < bootEpoch else { return }
        all[index].bootEpoch = bootEpoch
        all[index].refusedUpTo = .zero
        bootsSeen += 1
    }

    package func position(of id: NodeID) -> Int? {
        let index = all.indices.partitionPoint { all[$0].id < id }
        return index < all.count && all[index].id == id ? index : nil
    }
}

/// The set of peers.
extension PeerTable {
    /// What `rebuild` has changed.
    struct Change {
        /// The removed peers that were connected.
        let disconnected: [NodeID]
        let hasNewPositions: Bool
        /// The peers to connect to; nil if they and their addresses are as before.
        let endpoints: [PeerEndpoint]?
    }

    /// Rebuilds the table with addresses and liveness from gossip. The peers are all members of the
    /// topology and all other nodes that gossip does not consider dead or departed.
    func rebuild(
        _ topology: Topology?, _ gossip: Membership, _ configuration: NodeConfiguration,
        now: Instant, isInOtherZone: (NodeID) -> Bool
    ) -> Change {
        var wanted: [NodeID: (name: String, address: GrepvineAddress)] = [:]
        for member in topology?.members ?? [] where member.id != gossip.id {
            wanted[member.id] = (member.name, member.address)
        }
        let members = gossip.members
        // A member at this node's own address can only be a previous boot under another ID.
        for member in members
        where member.id != gossip.id && member.bootEpoch > 0
            && member.address != configuration.address
        {
            let isKnown = wanted[member.id] != nil
            if isKnown || (member.liveness != .dead && member.liveness != .left) {
                wanted[member.id] = (member.name, member.address)
            }
        }
        let disconnected = all.filter { $0.isConnected && wanted[$0.id] == nil }.map(\.id)
        let before = endpoints
        all = wanted.sorted { $0.key < $1.key }.map { id, entry in
            let limit = configuration.limits.maxPeerOutputBytes
            var peer = self[id] ?? PeerState(id: id, outbox: Outbox(limit: limit), now: now)
            peer.name = entry.name
            peer.address = entry.address
            let seen = gossip.member(id)
            // Until gossip has heard from a peer, only its connection determines whether it is
            // reachable.
            if let seen, seen.bootEpoch > 0 {
                let wasAbsent = !peer.liveness.isLive || peer.bootEpoch < seen.bootEpoch
                if wasAbsent { peer.disconnectedAt = now }
                peer.liveness = seen.liveness
            }
            peer.isInOtherZone = isInOtherZone(id)
            let zone = seen?.metadata.zone ?? topology?.member(id)?.zone ?? ""
            peer.outbox.compressor = Self.compresses(to: zone, configuration) ? compressor : nil
            return peer
        }
        for member in members { recordBootEpoch(member.bootEpoch, of: member.id) }
        let after = endpoints
        return Change(
            disconnected: disconnected, hasNewPositions: before.map(\.id) != after.map(\.id),
            endpoints: before == after ? nil : after)
    }

    private var endpoints: [PeerEndpoint] {
        all.map { PeerEndpoint(id: $0.id, address: $0.address) }
    }

    private static func compresses(to zone: String, _ configuration: NodeConfiguration) -> Bool {
        switch configuration.compression {
        case .none: false
        case .all: true
        case .zones: !zone.isEmpty && !configuration.zone.isEmpty && zone != configuration.zone
        }
    }
}

/// Connections.
extension PeerTable {
    /// The peer's index, if frames may be added to its outbox.
    func connectedPeer(_ id: NodeID) -> Int? {
        guard let index = position(of: id) else { return nil }
        return all[index].isConnected || all[index].isDialingBack ? index : nil
    }

    /// Marks a peer as connected, and returns its index; nil if it is unknown or was connected.
    func linkUp(_ id: NodeID, now: Instant) -> Int? {
        guard let index = position(of: id), !all[index].isConnected else { return nil }
        all[index].isConnected = true
        all[index].connectedAt = now
        all[index].isDialingBack = false
        all[index].health = PeerHealth()
        return index
    }

    /// Marks a peer as disconnected and discards its output. Returns its index if it was connected.
    func linkDown(_ id: NodeID, now: Instant) -> Int? {
        guard let index = position(of: id) else { return nil }
        all[index].isDialingBack = false
        all[index].outbox.removeAll()
        guard all[index].isConnected else { return nil }
        all[index].isConnected = false
        all[index].isReportCurrent = false
        all[index].disconnectedAt = now
        return index
    }

    /// Keeps the frames for a peer in its outbox until the next connection attempt has ended.
    /// Returns false if the peer is unknown or already connected.
    @discardableResult
    package func bufferReplies(to id: NodeID) -> Bool {
        guard let index = position(of: id), !all[index].isConnected else { return false }
        all[index].isDialingBack = true
        return true
    }

    /// Since when a peer has had no connection; nil if it has one, or is dead or departed.
    func disconnectedSince(livePeer id: NodeID) -> Instant? {
        guard let index = position(of: id), !all[index].isConnected, all[index].liveness.isLive
        else { return nil }
        return all[index].disconnectedAt
    }
}

/// Latency, and the order in which to ask owners.
extension PeerTable {
    /// The time in which this node reaches a majority, clamped to between 1 and 100 ms. Under load,
    /// the replies of even the nearest peer can take longer than the periodic measurements.
    var quorumRoundTrip: Duration {
        let nearest = all.lazy.compactMap { $0.isReachable ? $0.health.latency : nil }.min()
        let roundTrip = max(nearest ?? .zero, distance.roundTrip ?? .zero)
        return min(max(.milliseconds(1), roundTrip), .milliseconds(100))
    }

    /// Records the latency of a reply. Only requests that were not retransmitted give a valid
    /// sample.
    func recordReply(from id: NodeID, after time: Duration) {
        guard let index = position(of: id) else { return }
        all[index].health.recordReply(after: time)
        all[index].roundTrips.record(time)
    }

    /// Records that a request has timed out. Returns true if this opens the peer's circuit breaker.
    func recordTimeout(of id: NodeID, now: Instant) -> Bool {
        guard let index = position(of: id), all[index].isConnected else { return false }
        return all[index].health.recordTimeout(at: now)
    }

    /// The sort key of a reachable peer for reads, lowest first. A peer in another zone ranks like
    /// one that is 16 times slower. A suspected peer ranks after all others.
    @inline(__always)
    func readRank(at index: Int, now: Instant) -> Int {
        let isRemote = all[index].isInOtherZone
        return all[index].health.rank(at: now) + (isRemote ? 4 : 0)
            + (all[index].liveness == .suspect ? 128 : 0)
    }

    /// Sorts owners in the order to contact them: this node, then reachable peers by health,
    /// zone and latency, then unreachable peers.
    func sortedByPreference(_ owners: [NodeID], own: NodeID, now: Instant) -> [NodeID] {
        func rank(_ owner: NodeID) -> Int {
            guard owner != own else { return -1 }
            guard let index = position(of: owner), isReachable(at: index) else { return 1000 }
            return readRank(at: index, now: now)
        }
        return owners.enumerated().map { (rank($1), $0, $1) }.sorted { ($0.0, $0.1) < ($1.0, $1.1) }
            .map(\.2)
    }
}

/// Replica lag: the age of the oldest write that this node knows a peer to have missed
/// (docs/design/node.md).
extension PeerTable {
    /// Updates the time of a peer's oldest missed write. Hints carry their age. When they are
    /// dropped in favour of anti-entropy, the time of the previous call remains until the repair is
    /// done.
    package func updateLag(at index: Int, oldestHint: Instant?, awaitsRepair: Bool, now: Instant) {
        let known = all[index].behindSince ?? now
        all[index].behindSince = awaitsRepair ? min(known, oldestHint ?? known) : oldestHint
    }

    /// The lag of each peer by name. A member and its replacement can have the same name.
    func lag(at now: Instant) -> [String: Duration] {
        Dictionary(
            all.map { ($0.name, max(.zero, now - ($0.behindSince ?? now))) }, uniquingKeysWith: max)
    }
}

/// This node's view of one peer: address, connection state, liveness and send buffer.
package struct PeerState {
    init(id: NodeID, outbox: Outbox, now: Instant) {
        self.id = id
        self.outbox = outbox
        disconnectedAt = now
        lastFrameAt = now
    }

    package let id: NodeID
    package internal(set) var name = ""
    package internal(set) var address = GrepvineAddress(host: "", port: 0)
    /// Encoded frames waiting for the runtime to send them to the peer.
    package let outbox: Outbox
    /// Whether this node's connection to the peer is established. Never gossiped.
    package var isConnected = false
    /// When the connection was last lost, or when gossip has last found the peer since.
    fileprivate(set) var disconnectedAt: Instant
    /// When the connection was last established.
    package var connectedAt = Instant.start
    /// The peer's latest report, which is kept while the peer is down.
    package var report: MemberReport?
    /// Whether `report` has arrived since the connection was last lost.
    package var isReportCurrent = false
    /// The partitions that the peer has last reported as recovering.
    package var recovering = PartitionSet()
    /// Whether the peer has reported that it is shutting down.
    package var isStopping = false
    /// When the last frame from the peer arrived, or part of one.
    package var lastFrameAt: Instant
    var link = LinkProgress()
    /// Whether the peer has connected and this node is still dialing back. Replies are buffered
    /// meanwhile.
    package fileprivate(set) var isDialingBack = false
    /// The highest boot epoch seen for the peer, in a handshake or through gossip.
    fileprivate(set) var bootEpoch: UInt64 = 0
    /// Whether this node has a zone and the peer is not in it.
    package var isInOtherZone = false
    /// Whether the peer has last reported that it is far from every majority.
    package var isDistant = false
    var liveness = MemberStatus.Liveness.alive
    /// Latency and circuit-breaker state of requests to the peer. Never gossiped.
    package var health = PeerHealth()
    /// The latencies of the peer's replies, for the metrics.
    package var roundTrips = LatencyHistogram()
    /// When the peer missed the oldest write that it still lacks, as far as this node knows.
    fileprivate(set) var behindSince: Instant?
    /// The highest ballot of a conditional accept from the peer's current boot that this node has
    /// refused. It refuses all others up to that ballot, so that a refusal is final (rule C14).
    var refusedUpTo = GrepvineVersion.zero

    /// Whether the peer is connected and not dead or departed. Requests to an unreachable peer fail
    /// immediately (rule W5).
    package var isReachable: Bool { isConnected && liveness != .dead && liveness != .left }
}
