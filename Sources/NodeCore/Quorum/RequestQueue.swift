import GrepvineDistCore
import GrepvineTransport

/// The reads or the writes in flight, in the order of their consecutive IDs.
///
/// Their keys or records lie in one buffer, so that no request needs an allocation. That buffer is
/// freed from its front, so a request that is slow or large is *set aside*: it gets memory of its
/// own, and keeps its ID.
struct RequestQueue<Request>: ~Copyable {
    /// The place of a request. It is valid until any request is added, removed or set aside.
    struct Position {
        fileprivate let slot: UnsafeMutablePointer<Slot>

        var isAside: Bool { slot.pointee.state == .aside }
    }

    fileprivate enum State { case inOrder, aside, vacant }

    fileprivate struct Slot {
        var request: Request
        let id: UInt64
        /// The offset of the request's bytes, counted from the first byte ever appended. The bytes
        /// of a request that is set aside follow its slot instead.
        let start: Int
        let size: Int32
        var state: State
    }

    /// The slots before `end` are initialised. Through an array, each read of a field would copy
    /// the request.
    private var slots: UnsafeMutablePointer<Slot> = .allocate(capacity: 1)
    private var capacity: Int = 1
    private var head = 0
    private var end = 0
    /// The ID of the request at `head`.
    private var first: UInt64
    private var buffer = IOBuffer()
    /// The offset at which `buffer` starts, on the same scale as `Slot.start`.
    private var consumed = 0
    /// The requests that are set aside, by ID. Each has an allocation, which the queue frees.
    private var aside: [UInt64: Position] = [:]
    /// The number of requests in flight.
    private(set) var count = 0
    /// The size in bytes of the requests that are set aside.
    private(set) var asideBytes = 0

    /// - Parameter first: The first ID. It should differ between boots, so that a reply meant for a
    ///   previous boot matches no current request. The top bit is set, which separates these IDs
    ///   from those of `NodeContext.nextID()`.
    init(first: UInt64) { self.first = first | 1 << 63 }

    deinit {
        slots.deinitialize(count: end)
        slots.deallocate()
        for position in aside.values { position.slot.deinitialize(count: 1).deallocate() }
    }

    /// Whether an ID is of the kind that a queue assigns.
    static func assigns(_ id: UInt64) -> Bool { id >> 63 == 1 }

    /// The number of places from the oldest request that is not set aside to the newest.
    var length: Int { end - head }

    /// The size in bytes of the buffer that those places hold.
    var bufferedBytes: Int { buffer.count }

    var asideCount: Int { aside.count }

    /// Whether most places belong to requests that have left, and wait for an older one.
    var isMostlyVacant: Bool { (count - asideCount) * 2 < length }

    /// The oldest request that is not set aside.
    var oldest: Position? { head < end ? Position(slot: slots + head) : nil }

    /// Returns the place of a request; nil if it has been removed or the ID is unknown.
    @inline(__always)
    func position(of id: UInt64) -> Position? {
        let offset = id &- first
        if offset < UInt64(length), slots[head + Int(offset)].state == .inOrder {
            return Position(slot: slots + (head + Int(offset)))
        }
        return aside.isEmpty ? nil : aside[id]
    }

    @inline(__always)
    func id(at position: Position) -> UInt64 { position.slot.pointee.id }

    subscript(position: Position) -> Request {
        @inline(__always) unsafeAddress { UnsafePointer(Self.address(of: position)) }
        @inline(__always) unsafeMutableAddress { Self.address(of: position) }
    }

    /// A slot's request is its first member.
    @inline(__always)
    private static func address(of position: Position) -> UnsafeMutablePointer<Request> {
        assert(position.slot.pointee.state != .vacant, "a position has outlived its request")
        return UnsafeMutableRawPointer(position.slot).assumingMemoryBound(to: Request.self)
    }

    /// Returns a request's bytes. Any change of the queue may invalidate them.
    @inline(__always)
    func bytes(at position: Position) -> UnsafeMutableRawBufferPointer {
        let start =
            position.isAside
            ? UnsafeMutableRawPointer(position.slot + 1)
            : buffer.readable.baseAddress.unsafelyUnwrapped
                + (position.slot.pointee.start - consumed)
        return UnsafeMutableRawBufferPointer(start: start, count: Int(position.slot.pointee.size))
    }

    /// Visits the requests that are not set aside, oldest first.
    func visitInOrder(_ body: (Position) -> Void) {
        for index in head..<end where slots[index].state == .inOrder {
            body(Position(slot: slots + index))
        }
    }

    /// Visits all requests, in no particular order.
    func visitAll(_ body: (Position) -> Void) {
        visitInOrder(body)
        for position in aside.values { body(position) }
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
        if end == capacity { resize(to: 2 * capacity) }
        let slot = slots + end
        slot.initialize(
            to: Slot(
                request: request, id: first &+ UInt64(length), start: consumed + buffer.count,
                size: Int32(size), state: .inOrder))
        end += 1
        _ = buffer.prepare(size)
        buffer.commit(size)
        count += 1
        return Position(slot: slot)
    }

    @inline(never)
    private mutating func resize(to count: Int) {
        let old = slots
        slots = .allocate(capacity: count)
        slots.moveInitialize(from: old, count: end)
        old.deallocate()
        capacity = count
    }

    /// Like `append`, for a request that is set aside from the start.
    mutating func appendAside(_ request: Request, size: Int) -> Position {
        let position = append(request, size: 0)
        defer { vacate(position) }
        return copyAside(position, size: size)
    }

    /// Gives a request memory of its own, and returns its new place.
    mutating func setAside(_ position: Position) -> Position {
        let old = UnsafeRawBufferPointer(bytes(at: position))
        let moved = copyAside(position, size: old.count)
        bytes(at: moved).copyMemory(from: old)
        vacate(position)
        return moved
    }

    private mutating func copyAside(_ position: Position, size: Int) -> Position {
        invariant(!position.isAside, "a request is set aside once")
        let memory = UnsafeMutableRawPointer.allocate(
            byteCount: MemoryLayout<Slot>.stride + size, alignment: MemoryLayout<Slot>.alignment)
        let slot = Slot(
            request: self[position], id: id(at: position), start: 0, size: Int32(size),
            state: .aside)
        let moved = Position(slot: memory.initializeMemory(as: Slot.self, to: slot))
        aside[id(at: position)] = moved
        asideBytes += size
        return moved
    }

    @inline(__always)
    mutating func remove(at position: Position) {
        count -= 1
        if position.isAside { removeAside(at: position) } else { vacate(position) }
    }

    private mutating func removeAside(at position: Position) {
        aside[id(at: position)] = nil
        asideBytes -= Int(position.slot.pointee.size)
        position.slot.deinitialize(count: 1).deallocate()
    }

    private mutating func vacate(_ position: Position) {
        invariant(position.slot.pointee.state == .inOrder, "a request leaves the queue once")
        position.slot.pointee.state = .vacant
        guard position.slot == slots + head else { return }
        while head < end, slots[head].state == .vacant {
            head += 1
            first &+= 1
        }
        let start = head < end ? slots[head].start : consumed + buffer.count
        buffer.consume(start - consumed)
        consumed = start
        if head == end || head >= max(4096, length) {
            slots.deinitialize(count: head)
            slots.moveInitialize(from: slots + head, count: length)
            end = length
            head = 0
        }
    }

    /// Frees the storage left by a load spike, once it is no longer in use.
    mutating func releaseSpareCapacity() {
        buffer.shrink(keeping: 1 << 20)
        if end == 0, capacity > 1 << 14 { resize(to: 1) }
        aside.releaseSpareCapacity()
    }
}

extension Dictionary {
    /// Frees the storage left by a load spike, once the dictionary is empty.
    mutating func releaseSpareCapacity() {
        if isEmpty, capacity > 512 { self = [:] }
    }
}
