import GrepvineTransport

/// Pieces of work in the order in which they began. What each of them needs to remember as bytes
/// lies back to back, so that none takes memory of its own.
struct WorkRow<Work>: ~Copyable {
    private struct Place {
        var work: Work
        /// Where its bytes begin, counted from the first that there ever were.
        let start: Int
        var isOver = false
    }

    private var places: [Place] = []
    private var head = 0
    /// The id of the work at `head`.
    private var first: UInt64
    private var buffer = IOBuffer()
    /// Where `buffer` begins, counted as `Place.start` is.
    private var consumed = 0

    /// - Parameter first: ids begin anywhere, so that no answer to an earlier life of this node is
    ///   taken for one to this life. They lie in the upper half; those of `nextID` do not.
    init(first: UInt64) { self.first = first | 1 << 63 }

    /// Including what is over, but began after something that is not.
    var count: Int { places.count - head }

    /// Bytes buffered for all work in the row.
    var bytes: Int { buffer.count }

    /// Where the work stands that has waited longest.
    var oldest: Int? { head < places.count ? head : nil }

    /// The id that the next work gets.
    var next: UInt64 { first &+ UInt64(count) }

    /// Where some work stands; nil once it is over, or for an id that is none.
    func index(of id: UInt64) -> Int? {
        let place = id &- first
        guard place < UInt64(count), !places[head + Int(place)].isOver else { return nil }
        return head + Int(place)
    }

    /// Where all work of the row stands, also what is over, oldest first.
    var indices: Range<Int> { head..<places.count }

    func isOver(at index: Int) -> Bool { places[index].isOver }

    func id(at index: Int) -> UInt64 { first &+ UInt64(index - head) }

    subscript(index: Int) -> Work {
        _read { yield places[index].work }
        _modify { yield &places[index].work }
    }

    func contains(where isMeant: (Work) -> Bool) -> Bool {
        places[head...].contains { !$0.isOver && isMeant($0.work) }
    }

    /// Where the bytes of some work begin. They may move with the next `append`.
    func start(of index: Int) -> UnsafeRawPointer {
        UnsafeRawPointer(buffer.readable.baseAddress.unsafelyUnwrapped)
            + (places[index].start - consumed)
    }

    /// Some work begins. Its bytes are to be written at once to where this points.
    mutating func append(_ work: Work, bytes size: Int) -> UnsafeMutableRawPointer {
        places.append(Place(work: work, start: consumed + buffer.count))
        let start = buffer.prepare(size).baseAddress.unsafelyUnwrapped
        buffer.commit(size)
        return start
    }

    mutating func end(at index: Int) {
        places[index].isOver = true
        guard index == head else { return }
        while head < places.count, places[head].isOver {
            head += 1
            first &+= 1
        }
        let start = head < places.count ? places[head].start : consumed + buffer.count
        buffer.consume(start - consumed)
        consumed = start
        if head == places.count || head >= 4096 {
            places.removeFirst(head)
            head = 0
        }
    }

    /// What a busy moment took goes once nothing is left of it.
    mutating func giveBackRoom() {
        buffer.shrink(keeping: 1 << 20)
        if places.isEmpty, places.capacity > 1 << 14 { places = [] }
    }
}
