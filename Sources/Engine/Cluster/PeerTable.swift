package import GrepvineDistCore
import GrepvineTransport

/// The other nodes as this one reaches them, ascending by id: members of the topology and, before
/// there is one, every node in sight.
package struct PeerTable {
    package internal(set) var all: [PeerState] = []
    /// Rises with every new life of a peer.
    package private(set) var lives: UInt64 = 0
    /// Shared by all peers whose frames are compressed: bodies are made one after the other.
    let compressor = BodyCompressor()

    package subscript(_ id: NodeID) -> PeerState? {
        guard let index = position(of: id) else { return nil }
        return all[index]
    }

    /// Whether asking it now makes sense (W5).
    func isReachable(_ id: NodeID) -> Bool {
        position(of: id).map { all[$0].isReachable } ?? false
    }

    /// Frames wait in the outbox, because the peer has not taken earlier ones.
    package func isHeld(_ id: NodeID) -> Bool {
        position(of: id).map { all[$0].outbox.isHeld } ?? false
    }

    /// The peer at a place understands frames with many writes, and there is room for them. Asks
    /// for single fields, because the compiler would copy the peer for a property of it.
    func takesMany(at place: Int) -> Bool {
        all[place].isLinked && all[place].liveness != .dead && all[place].liveness != .left
            && all[place].protocolVersion >= 2 && all[place].outbox.hasRoom
    }

    /// False for a life of a peer that a later one has replaced.
    package func isPresent(_ bootEpoch: UInt64, of id: NodeID) -> Bool {
        position(of: id).map { all[$0].bootEpoch <= bootEpoch } ?? true
    }

    mutating func heard(_ bootEpoch: UInt64, of id: NodeID) {
        guard let index = position(of: id), all[index].bootEpoch < bootEpoch else { return }
        all[index].bootEpoch = bootEpoch
        lives += 1
    }

    func position(of id: NodeID) -> Int? {
        var low = 0
        var high = all.count
        while low < high {
            let middle = (low + high) / 2
            if all[middle].id < id { low = middle + 1 } else { high = middle }
        }
        return low < all.count && all[low].id == id ? low : nil
    }
}

/// One other node.
package struct PeerState {
    init(id: NodeID, outbox: Outbox, now: Instant) {
        (self.id, self.outbox, lost, heard) = (id, outbox, now, now)
    }

    package let id: NodeID
    package internal(set) var name = ""
    package internal(set) var address = Address(host: "", port: 0)
    /// Frames for the peer, back to back, until the runtime takes them.
    package let outbox: Outbox
    /// The connection carries frames. Local evidence, never gossiped.
    var isLinked = false
    /// Since when it does not.
    var lost: Instant
    /// When its last frame came.
    var heard: Instant
    /// The peer has connected, and the connection back to it is being made: answers wait for that.
    package internal(set) var isAwaited = false
    /// The latest life of the peer that was heard of, by whatever way.
    fileprivate(set) var bootEpoch: UInt64 = 0
    /// What it and this node both speak.
    var protocolVersion: UInt16 = 1
    var liveness = MemberStatus.Liveness.alive
    /// How well data calls go. Local evidence as well.
    package internal(set) var route = RouteHealth()

    /// Whether asking it now makes sense (W5).
    var isReachable: Bool { isLinked && liveness != .dead && liveness != .left }
}
