import GrepvineDistCore
import GrepvineTransport

/// A queue of in-flight fast-path requests in start order, with consecutive IDs. Their keys or
/// records are stored contiguously in one buffer, so that no request needs its own allocation.
package struct FastPathRequestQueue<Work>: ~Copyable {
    private struct Element {
        var request: Work
        /// The offset of the request's bytes, counted from the first byte ever appended.
        let start: Int
        var isFinished = false
    }

    private var elements: [Element] = []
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
    var count: Int { elements.count - head }

    /// Number of bytes buffered for all requests in the queue.
    package var bytes: Int { buffer.count }

    /// The index of the oldest unfinished request; nil if the queue is empty.
    var oldest: Int? { head < elements.count ? head : nil }

    var nextID: UInt64 { first &+ UInt64(count) }

    /// Returns the index of a request; nil if it has finished or the ID is unknown.
    func index(of id: UInt64) -> Int? {
        let offset = id &- first
        guard offset < UInt64(count), !elements[head + Int(offset)].isFinished else { return nil }
        return head + Int(offset)
    }

    /// The indices of all requests in the queue, including finished ones, oldest first.
    package var indices: Range<Int> { head..<elements.count }

    package func isFinished(at index: Int) -> Bool { elements[index].isFinished }

    func id(at index: Int) -> UInt64 { first &+ UInt64(index - head) }

    package subscript(index: Int) -> Work {
        _read { yield elements[index].request }
        _modify { yield &elements[index].request }
    }

    /// The IDs of the unfinished requests that satisfy `predicate`, oldest first.
    func ids(where predicate: (Work) -> Bool) -> [UInt64] {
        indices.filter { !elements[$0].isFinished && predicate(elements[$0].request) }.map {
            id(at: $0)
        }
    }

    func contains(where predicate: (Work) -> Bool) -> Bool {
        elements[head...].contains { !$0.isFinished && predicate($0.request) }
    }

    /// Returns a pointer to a request's bytes. The next `append` may invalidate it.
    func start(of index: Int) -> UnsafeRawPointer {
        UnsafeRawPointer(buffer.readable.baseAddress.unsafelyUnwrapped)
            + (elements[index].start - consumed)
    }

    /// Appends a request and reserves `size` bytes for it. The caller must fill them immediately
    /// through the returned pointer.
    mutating func append(_ request: Work, bytes size: Int) -> UnsafeMutableRawPointer {
        elements.append(Element(request: request, start: consumed + buffer.count))
        let start = buffer.prepare(size).baseAddress.unsafelyUnwrapped
        buffer.commit(size)
        return start
    }

    mutating func finish(at index: Int) {
        invariant(!elements[index].isFinished, "a request finishes twice")
        elements[index].isFinished = true
        guard index == head else { return }
        while head < elements.count, elements[head].isFinished {
            head += 1
            first &+= 1
        }
        let start = head < elements.count ? elements[head].start : consumed + buffer.count
        buffer.consume(start - consumed)
        consumed = start
        if head == elements.count || head >= 4096 {
            elements.removeFirst(head)
            head = 0
        }
    }

    /// Frees the storage left by a load spike, once it is no longer in use.
    mutating func releaseSpareCapacity() {
        buffer.shrink(keeping: 1 << 20)
        if elements.isEmpty, elements.capacity > 1 << 14 { elements = [] }
    }
}
