import GrepvineDistCore
import GrepvineTransport

/// One get or set that the client coordinates by itself: one question to each owner that the level
/// needs, counted by the same tallies that nodes use. The engine's thread only.
final class FanOut {
    // Unchecked where every call would pay for the check: one thread uses these, without re-entry.
    /// Names its question on every link. No owner is asked twice.
    let id: UInt64
    let call: Call
    let key: Key
    /// Links to the owners, in the order of the tally.
    let links: [Link]
    /// Exactly one of the two is there.
    @safe @exclusivity(unchecked) var read: ReadCoordinator?
    @safe @exclusivity(unchecked) var write: WriteCoordinator?
    /// One bit for each place in `links` whose answer is awaited.
    @safe @exclusivity(unchecked) private var open: UInt64 = 0
    /// One bit for each place in `links` that was asked for the value.
    @safe @exclusivity(unchecked) private var wantingValue: UInt64 = 0
    /// When a read asked its first owners; nil once it asked more of them.
    @safe @exclusivity(unchecked) var began: Instant?
    /// When a read is late enough to ask one more owner (R3).
    @safe @exclusivity(unchecked) var late = Instant.distantFuture
    /// Owners that are silent until then are not waited for.
    @safe @exclusivity(unchecked) var due: Instant
    /// A write that is answered, while some owner may still say whether it has it.
    @safe @exclusivity(unchecked) var isAnswered = false
    /// The write may get a new version, because no read at QUORUM can ever find the current one.
    var mayWriteAnew = false
    /// So many owners got a question, the first ones of `links`.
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

    /// Notes a question to the first owner that has had none, and returns the link to it.
    func askNext(forValue: Bool = false) -> Link {
        let link = links[asked]
        open |= 1 << asked
        if forValue { wantingValue |= 1 << asked }
        asked += 1
        link.asks += 1
        return link
    }

    /// Ends the question on a link and returns its place; nil when none is open there.
    func settle(on link: Link) -> Int? {
        for place in 0..<asked where awaits(place) && links[place] === link {
            open &= ~(1 << place)
            link.asks -= 1
            return place
        }
        return nil
    }

    /// Ends all open questions.
    func settleAll() {
        for place in 0..<asked where awaits(place) { links[place].asks -= 1 }
        open = 0
    }

    /// The owners that have not answered count as silent from now on.
    func noteSilence() {
        for place in 0..<asked where awaits(place) { links[place].isSilent = true }
    }
}

/// The fan-outs that are under way. Their ids count up, so finding one takes no hashing.
struct FanOutTable {
    private var places: [FanOut?] = []
    /// Everything before this place is over.
    private var head = 0
    /// The id at place 0.
    private var first: UInt64 = 1

    var nextID: UInt64 { first + UInt64(places.count) }

    /// A copy, oldest first.
    var all: [FanOut] { places[head...].compactMap(\.self) }

    subscript(id: UInt64) -> FanOut? { id >= first && id < nextID ? places[Int(id - first)] : nil }

    /// - Parameter fanOut: has `nextID`.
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
