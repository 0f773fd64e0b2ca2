import GrepvineTransport

/// A queue of in-flight fast-path requests in start order, with consecutive IDs. Their keys or
/// records are stored contiguously in one buffer, so that no request needs its own allocation.
struct WorkRow<Work>: ~Copyable {
    private struct Place {
        var work: Work
        /// The offset of the request's bytes, counted from the first byte ever appended.
        let start: Int
        var isOver = false
    }

    private var places: [Place] = []
    private var head = 0
    /// The ID of the request at `head`.
    private var first: UInt64
    private var buffer = IOBuffer()
    /// The offset at which `buffer` starts, on the same scale as `Element.start`.
    private var consumed = 0

    /// - Parameter first: The first ID. It should differ between boots, so that a reply meant for a
    ///   previous boot matches no current request. The top bit is set, which separates these IDs
    ///   from those of `NodeContext.nextID()`.
    init(first: UInt64) { self.first = first | 1 << 63 }

    /// Number of requests in the queue, including finished ones behind an unfinished one.
    var count: Int { places.count - head }

    /// Number of bytes buffered for all requests in the queue.
    var bytes: Int { buffer.count }

    /// The index of the oldest unfinished request; nil if the queue is empty.
    var oldest: Int? { head < places.count ? head : nil }

    /// The ID that the next appended request will get.
    var next: UInt64 { first &+ UInt64(count) }

    /// Returns the index of a request; nil if it has finished or the ID is unknown.
    func index(of id: UInt64) -> Int? {
        let place = id &- first
        guard place < UInt64(count), !places[head + Int(place)].isOver else { return nil }
        return head + Int(place)
    }

    /// The indices of all requests in the queue, including finished ones, oldest first.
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

    /// Returns a pointer to a request's bytes. The next `append` may invalidate it.
    func start(of index: Int) -> UnsafeRawPointer {
        UnsafeRawPointer(buffer.readable.baseAddress.unsafelyUnwrapped)
            + (places[index].start - consumed)
    }

    /// Appends a request and reserves `size` bytes for it. The caller must fill them immediately
    /// through the returned pointer.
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

    /// Frees the storage left by a load spike, once it is no longer in use.
    mutating func giveBackRoom() {
        buffer.shrink(keeping: 1 << 20)
        if places.isEmpty, places.capacity > 1 << 14 { places = [] }
    }
}
