import GrepvineDistCore
import GrepvineTransport

/// One get or set that the client coordinates by itself: one frame to each owner that the level
/// needs, counted by the same tallies that nodes use. The engine's thread only.
final class FanOut {
    // Unchecked where every call would pay for the check: one thread uses these, without re-entry.
    let call: Call
    let key: Key
    /// Links to the owners, in the order of the tally.
    let links: [Link]
    /// Exactly one of the two is there.
    @safe @exclusivity(unchecked) var read: ReadCoordinator?
    @safe @exclusivity(unchecked) var write: WriteCoordinator?
    /// Questions that have no answer yet, each with the link that they are on.
    @safe @exclusivity(unchecked) var open: [(id: UInt64, link: Link)] = []
    /// When a read asked its first owners; nil once it asked more of them.
    @safe @exclusivity(unchecked) var began: Instant?
    /// Owners that are silent until then are not waited for.
    var due: Instant
    /// A write that is answered, while some owner may still say whether it has it.
    @safe @exclusivity(unchecked) var isAnswered = false
    /// The write cannot reach its level. The remaining answers still tell whether it landed.
    var isLost = false
    /// The write may get a new version, because no read at QUORUM can ever find the current one.
    var mayWriteAnew = false
    /// So many owners got a question, the first ones of `links`.
    @safe @exclusivity(unchecked) var asked = 0

    init(_ call: Call, _ key: Key, _ links: [Link], due: Instant) {
        self.call = call
        self.key = key
        self.links = links
        self.due = due
        open.reserveCapacity(links.count)
    }

    func link(to owner: NodeID) -> Link? { links.first { $0.member == owner } }
}

/// One frame of a fan-out on a link.
struct OwnerAsk {
    let fanOut: FanOut
    let owner: NodeID
    /// Where its frame begins in the stream of bytes of the connection.
    let start: UInt64
}
