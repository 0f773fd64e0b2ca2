import GrepvineDistCore

/// A point in the history of one member's data directory. A member writes a marker to its log
/// before it announces it, so a complete log never ends before a marker that a peer has seen.
struct ProgressMarker: Hashable, Comparable, WireStruct {
    static let layout = WireLayout(Self.init, \.boot, \.sequence)

    /// Increases with every start of the member.
    var boot: UInt64 = 0
    /// Increases within a boot, while the cluster is being written to.
    var sequence: UInt64 = 0

    static func < (left: ProgressMarker, right: ProgressMarker) -> Bool {
        (left.boot, left.sequence) < (right.boot, right.sequence)
    }
}

/// The latest progress marker of this node and of each other member. The markers reveal that a
/// node has started from an old copy of its data directory (rule D2).
final class ProgressMarkers {
    /// This node's latest logged marker.
    private(set) var own = ProgressMarker()
    /// The marker at which this node's log ended at startup; nil if the node does not rely on that
    /// log being complete.
    private(set) var startedFrom: ProgressMarker?
    /// Whether a peer has shown that the log that this node started from was an old copy.
    private(set) var isOldCopy = false
    private(set) var peers: [NodeID: ProgressMarker] = [:]
    private var unlogged: Set<NodeID> = []
    /// The highest marker of this node that any peer remembers.
    private var remembered = ProgressMarker()
    /// The node's clock when `own` was logged; nil if that was in a previous boot.
    private var clockAtOwn: HybridTimestamp?

    /// Takes the markers from the log of a previous boot, which may hold several per member.
    func restore(_ marker: ProgressMarker, of member: NodeID, isOwn: Bool) {
        if isOwn {
            own = max(own, marker)
        } else {
            peers[member] = max(peers[member] ?? marker, marker)
        }
    }

    /// Records that the restored log appears to hold every acknowledged write.
    func trustLog() { startedFrom = own }

    /// Records a peer's own marker. A marker that proves the peer's log to be an old copy is kept
    /// until the peer no longer relies on that log.
    func record(_ marker: ProgressMarker, of peer: NodeID, startedFrom: ProgressMarker?) {
        if let known = peers[peer] {
            guard marker > known else { return }
            if let startedFrom, known > startedFrom, known.boot != marker.boot { return }
        }
        peers[peer] = marker
        unlogged.insert(peer)
    }

    /// Compares this node's log with a marker of this node that a peer remembers. Returns true the
    /// first time that the log turns out to be an old copy.
    func revealsOldCopy(_ marker: ProgressMarker) -> Bool {
        remembered = max(remembered, marker)
        let isFromThisBoot = clockAtOwn != nil && marker.boot == own.boot && marker <= own
        guard let start = startedFrom, marker > start, !isFromThisBoot else { return false }
        startedFrom = nil
        isOldCopy = true
        return true
    }

    /// The marker that this node should log next; nil if nothing has happened since the last one.
    ///
    /// - Parameter clock: The node's latest timestamp, which advances with every write.
    func next(bootEpoch: UInt64, clock: HybridTimestamp, isPersistent: Bool) -> ProgressMarker? {
        guard let clockAtOwn, remembered <= own else {
            return ProgressMarker(boot: max(bootEpoch, max(own, remembered).boot &+ 1))
        }
        guard isPersistent, clock != clockAtOwn else { return nil }
        return ProgressMarker(boot: own.boot, sequence: own.sequence + 1)
    }

    func advance(to logged: ProgressMarker, clock: HybridTimestamp) {
        own = logged
        clockAtOwn = clock
    }

    /// The peers' markers that are not in the log yet, sorted by peer.
    var unloggedPeers: [(peer: NodeID, marker: ProgressMarker)] {
        unlogged.sorted().compactMap { peer in peers[peer].map { (peer, $0) } }
    }

    func markLogged(_ peer: NodeID) { unlogged.remove(peer) }
}
