import GrepvineDistCore
import GrepvineTransport

/// A get or set that the client coordinates itself by sending it directly to the key's owners.
/// Replies are counted by the same quorum coordinators that nodes use. Accessed only by the
/// dispatcher thread.
final class FanOut {
    // Exclusivity checks are disabled on hot properties: one thread accesses them, without
    // re-entry.
    /// The request ID used on every link. One ID suffices because no owner is contacted twice.
    let id: UInt64
    let call: Call
    let key: Key
    /// The links to the owners, in the coordinator's order.
    let links: [Link]
    /// Exactly one of `read` and `write` is set.
    @safe @exclusivity(unchecked) var read: ReadCoordinator?
    @safe @exclusivity(unchecked) var write: WriteCoordinator?
    /// One bit per index of `links`, set while that owner's reply is pending.
    @safe @exclusivity(unchecked) private var open: UInt64 = 0
    /// One bit per index of `links`, set if the value was requested from that owner.
    @safe @exclusivity(unchecked) private var wantingValue: UInt64 = 0
    /// The start time of a read, used for latency samples; nil after a hedge or an owner timeout.
    @safe @exclusivity(unchecked) var began: Instant?
    /// The time at which a read is hedged to one more owner (R3).
    @safe @exclusivity(unchecked) var late = Instant.distantFuture
    /// The time after which owners that have not replied are considered unresponsive.
    @safe @exclusivity(unchecked) var due: Instant
    /// True once a write has reached its consistency level. Other owners' replies may still be
    /// pending.
    @safe @exclusivity(unchecked) var isAnswered = false
    /// The write may get a new version, because no read at QUORUM can ever find the current one.
    var mayWriteAnew = false
    /// The number of owners contacted so far, which form a prefix of `links`.
    @safe @exclusivity(unchecked) private(set) var asked = 0

    static let mostOwners = UInt64.bitWidth

    init(_ id: UInt64, _ call: Call, _ key: Key, _ links: [Link], due: Instant) {
        self.id = id
        self.call = call
        self.key = key
        self.links = links
        self.due = due
    }

    var awaitsAnswers: Bool { open != 0 }

    func awaits(_ place: Int) -> Bool { open >> place & 1 == 1 }

    func wantsValue(of place: Int) -> Bool { wantingValue >> place & 1 == 1 }

    /// Marks a request to the next owner as pending, and returns the link to send it on.
    func askNext(forValue: Bool = false) -> Link {
        let link = links[asked]
        open |= 1 << asked
        if forValue { wantingValue |= 1 << asked }
        asked += 1
        link.asks += 1
        return link
    }

    /// Ends the pending request on a link and returns the link's index, or nil if none is pending.
    func settle(on link: Link) -> Int? {
        for place in 0..<asked where awaits(place) && links[place] === link {
            open &= ~(1 << place)
            link.asks -= 1
            return place
        }
        return nil
    }

    /// Ends all pending requests.
    func settleAll() {
        for place in 0..<asked where awaits(place) { links[place].asks -= 1 }
        open = 0
    }

    /// Marks the links of all owners that have not replied as unresponsive.
    func noteSilence() {
        for place in 0..<asked where awaits(place) { links[place].isSilent = true }
    }
}

/// The fan-outs in flight, by request ID. IDs are consecutive, so a lookup is an array access.
struct FanOutTable {
    private var places: [FanOut?] = []
    /// All entries before this index have been removed.
    private var head = 0
    /// The ID of the entry at index 0.
    private var first: UInt64 = 1

    var nextID: UInt64 { first + UInt64(places.count) }

    /// A snapshot of the fan-outs in flight, oldest first.
    var all: [FanOut] { places[head...].compactMap(\.self) }

    subscript(id: UInt64) -> FanOut? { id >= first && id < nextID ? places[Int(id - first)] : nil }

    /// Adds a fan-out, whose ID must be `nextID`.
    mutating func append(_ fanOut: FanOut) { places.append(fanOut) }

    mutating func remove(_ id: UInt64) {
        guard id >= first else { return }
        places[Int(id - first)] = nil
        while head < places.count, places[head] == nil { head += 1 }
        guard head >= 256, head >= places.count / 2 else { return }
        places.removeFirst(head)
        first += UInt64(head)
        head = 0
    }
}
