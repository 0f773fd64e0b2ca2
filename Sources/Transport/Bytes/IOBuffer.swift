import CPOSIX

/// A byte queue for I/O, backed by one reusable allocation. Bytes are appended at the tail and
/// consumed at the head. The buffer grows on demand and has no limit of its own: the caller must
/// check `count` against its limit before appending.
package struct IOBuffer: ~Copyable {
    /// The usual value of `highWaterMark`.
    package static var outputHighWaterMark: Int { 1 << 20 }

    private var base: UnsafeMutableRawPointer?
    private var head = 0
    private var tail = 0
    /// The capacity, and in the low byte the logarithm of the high-water mark. With a fifth word,
    /// each borrow of a connection's buffer would allocate a coroutine frame.
    private var sizes = outputHighWaterMark.trailingZeroBitCount

    package private(set) var capacity: Int {
        get { sizes >> 8 }
        set { sizes = newValue << 8 | sizes & 0xff }
    }

    /// A connection starts no request while its output holds this many bytes, because a short
    /// request can have a large reply. It is a power of two.
    package var highWaterMark: Int {
        get { 1 &<< (sizes & 0xff) }
        set { sizes = capacity << 8 | newValue.trailingZeroBitCount }
    }

    package init() {}

    package init(capacity: Int) { reserve(capacity) }

    deinit { free(base) }

    package var count: Int { tail - head }
    package var isEmpty: Bool { tail == head }
    /// Whether producers must wait until the client has read from this output.
    package var isBacklogged: Bool { count >= highWaterMark }

    /// The bytes appended but not yet consumed. The pointer is valid until the next mutating call.
    /// A decoder may rewrite these bytes in place.
    package var readable: UnsafeMutableRawBufferPointer {
        guard let base, tail > head else {
            return UnsafeMutableRawBufferPointer(start: nil, count: 0)
        }
        return UnsafeMutableRawBufferPointer(start: base + head, count: tail - head)
    }

    /// A copy of `readable`, for tests and code that is not performance-critical.
    package var bytes: [UInt8] { Array(readable) }

    package mutating func consume(_ amount: Int) {
        precondition(amount >= 0 && amount <= count, "cannot consume \(amount) of \(count) bytes")
        head += amount
        if head == tail {
            head = 0
            tail = 0
        }
    }

    package mutating func removeAll() {
        head = 0
        tail = 0
    }

    /// Discards everything after the first `amount` readable bytes.
    package mutating func truncate(to amount: Int) {
        precondition(amount >= 0 && amount <= count, "cannot truncate \(count) bytes to \(amount)")
        tail = head + amount
    }

    /// Frees the allocation if the buffer is empty and its capacity exceeds `retained` bytes.
    package mutating func shrink(keeping retained: Int = 0) {
        guard isEmpty, capacity > retained else { return }
        free(base)
        base = nil
        head = 0
        tail = 0
        capacity = 0
    }

    /// Frees the capacity that the contents do not need.
    package mutating func trim() {
        if isEmpty { shrink() } else { reallocate(count) }
    }

    /// Returns the capacity after `reserve(amount)`. The unread bytes move to the front if at least
    /// half of the allocation is consumed and that suffices; otherwise the allocation grows by at
    /// least half of them. Either way each byte is moved an amortised O(1) times.
    package func capacity(reserving amount: Int) -> Int {
        let needed = count + amount
        if capacity - tail >= amount || head >= capacity / 2 && needed <= capacity {
            return capacity
        }
        // The margin takes the few bytes that usually follow a large value.
        guard needed <= 1 << 20 else { return max(needed + 1 << 16, count / 2 * 3) }
        return max(256, capacity * 2, needed.roundedUpToPowerOfTwo)
    }

    /// Ensures that `amount` more bytes can be appended without moving or reallocating the
    /// contents.
    package mutating func reserve(_ amount: Int) {
        if capacity - tail < amount { compactOrGrow(amount) }
    }

    /// Returns at least `amount` writable bytes at the tail. Call `commit` with the number of bytes
    /// written.
    package mutating func prepare(_ amount: Int) -> UnsafeMutableRawBufferPointer {
        reserve(max(amount, 1))
        return UnsafeMutableRawBufferPointer(
            start: base.unsafelyUnwrapped + tail, count: capacity - tail)
    }

    package mutating func commit(_ amount: Int) {
        precondition(
            amount >= 0 && amount <= capacity - tail,
            "cannot commit \(amount) bytes: outside the prepared space")
        tail += amount
    }

    package mutating func append(_ bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress, bytes.count > 0 else { return }
        reserve(bytes.count)
        (base.unsafelyUnwrapped + tail).copyMemory(from: source, byteCount: bytes.count)
        tail += bytes.count
    }

    package mutating func append(_ bytes: [UInt8]) {
        bytes.withUnsafeBytes { append($0) }
    }

    package mutating func append(_ text: StaticString) {
        append(UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    package mutating func append(text: String) {
        var text = text
        text.withUTF8 { append(UnsafeRawBufferPointer($0)) }
    }

    package mutating func append(_ byte: UInt8) {
        reserve(1)
        base.unsafelyUnwrapped.storeBytes(of: byte, toByteOffset: tail, as: UInt8.self)
        tail += 1
    }

    /// Appends `number` as ASCII decimal digits, with a minus sign if it is negative.
    package mutating func append(decimal number: Int64) {
        let start = writer(reserving: 20)
        tail += writeDecimal(number, at: start)
    }

    /// Returns a pointer to at least `amount` writable bytes at the tail. Call `commit` with the
    /// number of bytes written.
    package mutating func writer(reserving amount: Int) -> UnsafeMutablePointer<UInt8> {
        reserve(amount)
        return (base.unsafelyUnwrapped + tail).assumingMemoryBound(to: UInt8.self)
    }

    @inline(never)
    private mutating func compactOrGrow(_ amount: Int) { reallocate(capacity(reserving: amount)) }

    /// Moves the unread bytes to the front, and changes the capacity. `realloc` remaps a large
    /// block, so that it is neither copied nor held twice.
    private mutating func reallocate(_ size: Int) {
        if let base, head > 0 { base.copyMemory(from: base + head, byteCount: count) }
        tail = count
        head = 0
        guard size != capacity else { return }
        guard let block = realloc(base, size) else { fatalError("cannot allocate \(size) bytes") }
        base = block
        capacity = size
    }
}

// Sendable: the memory is reachable only through this noncopyable value, so it has a single owner.
extension IOBuffer: @unchecked Sendable {}

extension Int {
    var roundedUpToPowerOfTwo: Int {
        self <= 1 ? 1 : 1 << (Int.bitWidth - (self - 1).leadingZeroBitCount)
    }
}
