import GrepvineDistCore
import GrepvineTransport

/// The reads or the writes in flight, in the order of their consecutive IDs.
///
/// Their keys or records lie in one buffer, so that no request needs an allocation. That buffer is
/// freed from its front, so a request that is slow or large is *set aside*: it gets memory of its
/// own, and keeps its ID.
struct RequestQueue<Request>: ~Copyable {
    /// The place of a request. It is valid until any request is removed or set aside.
    struct Position {
        /// An index of `elements`, or the complement of an index of `aside`.
        fileprivate let index: Int

        var isAside: Bool { index < 0 }
    }

    private struct Element {
        /// The offset of the request's bytes, counted from the first byte ever appended.
        let start: Int
        let size: Int32
        var hasLeft = false
    }

    /// The memory of a request that is set aside, which the queue frees.
    private struct AsideRequest {
        let request: UnsafeMutablePointer<Request>
        let id: UInt64
        let bytes: UnsafeMutableRawBufferPointer

        init(_ request: Request, id: UInt64, size: Int) {
            self.request = .allocate(capacity: 1)
            self.request.initialize(to: request)
            self.id = id
            bytes = .allocate(byteCount: size, alignment: 8)
        }

        func deallocate() {
            request.deinitialize(count: 1)
            request.deallocate()
            bytes.deallocate()
        }
    }

    private var elements: [Element] = []
    /// The request of each element. Through an array, each read of a field would copy the request.
    private var requests: UnsafeMutablePointer<Request> = .allocate(capacity: 1)
    private var capacity: Int = 1
    private var head = 0
    /// The ID of the request at `head`.
    private var first: UInt64
    private var buffer = IOBuffer()
    /// The offset at which `buffer` starts, on the same scale as `Element.start`.
    private var consumed = 0
    private var aside = SlotArray<AsideRequest>()
    private var asideSlots: [UInt64: SlotArray<AsideRequest>.Index] = [:]
    /// The number of requests in flight.
    private(set) var count = 0
    /// The size in bytes of the requests that are set aside.
    private(set) var asideBytes = 0

    /// - Parameter first: The first ID. It should differ between boots, so that a reply meant for a
    ///   previous boot matches no current request. The top bit is set, which separates these IDs
    ///   from those of `NodeContext.nextID()`.
    init(first: UInt64) { self.first = first | 1 << 63 }

    deinit {
        requests.deinitialize(count: elements.count)
        requests.deallocate()
        for slot in asideSlots.values { aside[slot].deallocate() }
    }

    /// Whether an ID is of the kind that a queue assigns.
    static func assigns(_ id: UInt64) -> Bool { id >> 63 == 1 }

    /// The number of places from the oldest request that is not set aside to the newest.
    var length: Int { elements.count - head }

    /// The size in bytes of the buffer that those places hold.
    var bufferedBytes: Int { buffer.count }

    var asideCount: Int { asideSlots.count }

    /// Whether most places belong to requests that have left, and wait for an older one.
    var isMostlyVacant: Bool { (count - asideCount) * 2 < length }

    /// The oldest request that is not set aside.
    var oldest: Position? { head < elements.count ? Position(index: head) : nil }

    /// Returns the place of a request; nil if it has been removed or the ID is unknown.
    @inline(__always)
    func position(of id: UInt64) -> Position? {
        let offset = id &- first
        if offset < UInt64(length), !elements[head + Int(offset)].hasLeft {
            return Position(index: head + Int(offset))
        }
        return asideSlots.isEmpty ? nil : asideSlots[id].map { Position(index: ~Int($0)) }
    }

    @inline(__always)
    func id(at position: Position) -> UInt64 {
        position.isAside ? asideRequest(at: position).id : first &+ UInt64(position.index - head)
    }

    @inline(never)
    private func asideRequest(at position: Position) -> AsideRequest {
        aside[SlotArray<AsideRequest>.Index(~position.index)]
    }

    @inline(__always)
    private func address(of position: Position) -> UnsafeMutablePointer<Request> {
        // A negative index is above any count.
        UInt(bitPattern: position.index) < UInt(bitPattern: elements.count)
            ? requests + position.index : asideRequest(at: position).request
    }

    subscript(position: Position) -> Request {
        @inline(__always) unsafeAddress { UnsafePointer(address(of: position)) }
        @inline(__always) unsafeMutableAddress { address(of: position) }
    }

    /// Returns a request's bytes. Any change of the queue may invalidate them.
    @inline(__always)
    func bytes(at position: Position) -> UnsafeMutableRawBufferPointer {
        if position.isAside { return asideRequest(at: position).bytes }
        let start = buffer.readable.baseAddress.unsafelyUnwrapped
        return UnsafeMutableRawBufferPointer(
            start: start + (elements[position.index].start - consumed),
            count: Int(elements[position.index].size))
    }

    /// Visits the requests that are not set aside, oldest first.
    func visitInOrder(_ body: (Position) -> Void) {
        for index in head..<elements.count where !elements[index].hasLeft {
            body(Position(index: index))
        }
    }

    /// Visits all requests, in no particular order.
    func visitAll(_ body: (Position) -> Void) {
        visitInOrder(body)
        for slot in asideSlots.values { body(Position(index: ~Int(slot))) }
    }

    /// The IDs of the requests that satisfy `predicate`, oldest first.
    func ids(where predicate: (Position) -> Bool) -> [UInt64] {
        var ids: [UInt64] = []
        visitAll { if predicate($0) { ids.append(id(at: $0)) } }
        return ids.sorted()
    }

    /// Appends a request with room for `size` bytes, which the caller must fill.
    @inline(__always)
    mutating func append(_ request: consuming Request, size: Int) -> Position {
        if elements.count == capacity { resize(to: 2 * capacity) }
        (requests + elements.count).initialize(to: request)
        elements.append(Element(start: consumed + buffer.count, size: Int32(size)))
        _ = buffer.prepare(size)
        buffer.commit(size)
        count += 1
        return Position(index: elements.count - 1)
    }

    @inline(never)
    private mutating func resize(to count: Int) {
        let old = requests
        requests = .allocate(capacity: count)
        requests.moveInitialize(from: old, count: elements.count)
        old.deallocate()
        capacity = count
    }

    /// Like `append`, for a request that is set aside from the start.
    mutating func appendAside(_ request: Request, size: Int) -> Position {
        let position = append(request, size: 0)
        let moved = insert(AsideRequest(request, id: id(at: position), size: size))
        vacate(position.index)
        return moved
    }

    /// Gives a request memory of its own, and returns its new place.
    mutating func setAside(_ position: Position) -> Position {
        invariant(!position.isAside, "a request is set aside once")
        let bytes = UnsafeRawBufferPointer(bytes(at: position))
        let request = AsideRequest(self[position], id: id(at: position), size: bytes.count)
        request.bytes.copyMemory(from: bytes)
        vacate(position.index)
        return insert(request)
    }

    private mutating func insert(_ request: AsideRequest) -> Position {
        let slot = aside.insert(request)
        asideSlots[request.id] = slot
        asideBytes += request.bytes.count
        return Position(index: ~Int(slot))
    }

    @inline(__always)
    mutating func remove(at position: Position) {
        count -= 1
        if position.isAside { removeAside(at: position) } else { vacate(position.index) }
    }

    private mutating func removeAside(at position: Position) {
        let request = aside.take(SlotArray<AsideRequest>.Index(~position.index))
        asideSlots[request.id] = nil
        asideBytes -= request.bytes.count
        request.deallocate()
    }

    private mutating func vacate(_ index: Int) {
        invariant(!elements[index].hasLeft, "a request leaves the queue once")
        elements[index].hasLeft = true
        guard index == head else { return }
        while head < elements.count, elements[head].hasLeft {
            head += 1
            first &+= 1
        }
        let start = head < elements.count ? elements[head].start : consumed + buffer.count
        buffer.consume(start - consumed)
        consumed = start
        if head == elements.count || head >= max(4096, length) {
            requests.deinitialize(count: head)
            requests.moveInitialize(from: requests + head, count: length)
            elements.removeFirst(head)
            head = 0
        }
    }

    /// Frees the storage left by a load spike, once it is no longer in use.
    mutating func releaseSpareCapacity() {
        buffer.shrink(keeping: 1 << 20)
        if elements.isEmpty, capacity > 1 << 14 {
            elements = []
            resize(to: 1)
        }
        aside.releaseSpareCapacity()
        asideSlots.releaseSpareCapacity()
    }
}

extension Dictionary {
    /// Frees the storage left by a load spike, once the dictionary is empty.
    mutating func releaseSpareCapacity() {
        if isEmpty, capacity > 512 { self = [:] }
    }
}
