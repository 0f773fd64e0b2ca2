import CVectors

/// A position in a serialised value, which must outlive it. Reading beyond the end throws
/// `malformed`, so every unsafe read has been checked.
@safe struct SerializedInput {
    private let base: UnsafeRawPointer?
    private let end: Int
    private(set) var index: Int

    init(_ bytes: UnsafeRawBufferPointer, at start: Int = 0) {
        unsafe base = bytes.baseAddress
        index = min(start, bytes.count)
        end = bytes.count
    }

    var remaining: Int { end &- index }

    /// The next byte, which remains unread.
    @inline(__always)
    var next: UInt8? { index < end ? load(at: index) : nil }

    func finish() throws(TranscodingError) {
        guard index == end else { throw .malformed }
    }

    @inline(__always)
    mutating func byte() throws(TranscodingError) -> UInt8 {
        guard index < end else { throw .malformed }
        index &+= 1
        return load(at: index &- 1)
    }

    /// Reads one byte as a character, for formats whose type codes are letters.
    @inline(__always)
    mutating func code() throws(TranscodingError) -> Unicode.Scalar { Unicode.Scalar(try byte()) }

    /// Moves past some bytes, and returns their position.
    @inline(__always)
    mutating func bytes(_ count: Int) throws(TranscodingError) -> Range<Int> {
        guard count >= 0, count <= remaining else { throw .malformed }
        index &+= count
        return unsafe Range(uncheckedBounds: (index &- count, index))
    }

    /// Moves past `delimiter`, and returns the position of the bytes before it.
    mutating func bytes(until delimiter: Unicode.Scalar) throws(TranscodingError) -> Range<Int> {
        let start = index
        while try code() != delimiter {}
        return start..<index - 1
    }

    /// Reads a decimal integer and the delimiter after it.
    @inline(__always)
    mutating func decimal(until delimiter: Unicode.Scalar) throws(TranscodingError) -> Int {
        let isNegative = next == UInt8(ascii: "-")
        if isNegative { index &+= 1 }
        let start = index
        var magnitude: UInt64 = 0
        while case let digit = try byte(), digit != UInt8(ascii: delimiter) {
            guard digit &- 0x30 < 10 else { throw .malformed }
            magnitude = magnitude &* 10 &+ UInt64(digit & 15)
        }
        // Nineteen digits cannot overflow.
        guard (2...20).contains(index &- start), magnitude <= 1 << 63 - (isNegative ? 0 : 1)
        else { throw .malformed }
        return Int(truncatingIfNeeded: isNegative ? 0 &- magnitude : magnitude)
    }

    /// Reads an unsigned integer of at most eight bytes. One of 64 bits may appear negative.
    @inline(__always)
    mutating func bigEndian(_ size: Int) throws(TranscodingError) -> Int {
        var number = 0
        for position in try bytes(size) { number = number &<< 8 | Int(load(at: position)) }
        return number
    }

    @inline(__always)
    mutating func littleEndian(_ size: Int) throws(TranscodingError) -> Int {
        Int(
            truncatingIfNeeded: UInt(bitPattern: try bigEndian(size)).byteSwapped >> (64 - 8 * size)
        )
    }

    /// Reads a big-endian integer in two's complement.
    @inline(__always)
    mutating func signed(_ size: Int) throws(TranscodingError) -> Int {
        (try bigEndian(size) << (64 - 8 * size)) >> (64 - 8 * size)
    }

    @inline(__always)
    mutating func expect(_ character: Unicode.Scalar) throws(TranscodingError) {
        guard try code() == character else { throw .malformed }
    }

    @inline(__always)
    private func load(at position: Int) -> UInt8 {
        unsafe base.unsafelyUnwrapped.load(fromByteOffset: position, as: UInt8.self)
    }
}

/// Unwraps a value that is present whenever the serialised input is valid.
@inline(__always)
func required<Value>(_ value: Value?) throws(TranscodingError) -> Value {
    guard let value else { throw .malformed }
    return value
}

extension UnsafeRawBufferPointer {
    @inline(__always)
    func begins(_ prefix: StaticString) -> Bool {
        let length = prefix.utf8CodeUnitCount
        return unsafe count >= length && grepvine_are_equal(baseAddress, prefix.utf8Start, length)
    }
}
