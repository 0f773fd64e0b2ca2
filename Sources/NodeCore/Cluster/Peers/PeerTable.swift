package import GrepvineDistCore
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
    var disconnectedAt: Instant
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
    package internal(set) var isDialingBack = false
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
    var behindSince: Instant?
    /// The highest ballot of a conditional accept from the peer's current boot that this node has
    /// refused. It refuses all others up to that ballot, so that a refusal is final (rule C14).
    var refusedUpTo = GrepvineVersion.zero

    /// Whether the peer is connected and not dead or departed. Requests to an unreachable peer fail
    /// immediately (rule W5).
    package var isReachable: Bool { isConnected && liveness != .dead && liveness != .left }
}
