import CMsgpack

/// A sequential msgpack decoder. Each call consumes the next value; after an array or map header,
/// the next values are its elements. Safe on untrusted input, because `MsgpackValidator` checks the
/// bytes before msgpack-c unpacks them.
package struct MsgpackReader: ~Copyable {
    private let bytes: UnsafeRawBufferPointer
    private let ownsBytes: Bool
    /// Owns the memory of one unpacked object tree. Strings and binaries point into the input.
    private let unpacked: UnsafeMutablePointer<msgpack_unpacked>
    /// The number of bytes in the top-level values that have been read or begun.
    package private(set) var offset = 0
    /// The read position in each array or map being read, innermost last.
    private var stack: [ContainerCursor] = []

    private struct ContainerCursor {
        var next: UnsafePointer<msgpack_object>
        var remaining: Int
    }

    /// Creates a reader over `bytes` without copying them. The bytes must stay valid and unchanged
    /// for the reader's lifetime.
    package init(
        borrowing bytes: UnsafeRawBufferPointer, limit: Int = MsgpackValidator.defaultLimit
    ) throws(MsgpackError) {
        try MsgpackValidator.check(bytes, limit: limit)
        self.init(checked: bytes, ownsBytes: false)
    }

    /// Creates a reader over a copy of `bytes`.
    package init(_ bytes: [UInt8], limit: Int = MsgpackValidator.defaultLimit) throws(MsgpackError)
    {
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
        copy.copyBytes(from: bytes)
        do {
            try MsgpackValidator.check(UnsafeRawBufferPointer(copy), limit: limit)
        } catch {
            copy.deallocate()
            throw error
        }
        self.init(checked: UnsafeRawBufferPointer(copy), ownsBytes: true)
    }

    private init(checked bytes: UnsafeRawBufferPointer, ownsBytes: Bool) {
        let unpacked = UnsafeMutablePointer<msgpack_unpacked>.allocate(capacity: 1)
        msgpack_unpacked_init(unpacked)
        self.unpacked = unpacked
        self.bytes = bytes
        self.ownsBytes = ownsBytes
    }

    deinit {
        msgpack_unpacked_destroy(unpacked)
        unpacked.deallocate()
        if ownsBytes { bytes.deallocate() }
    }

    /// Whether every value has been read.
    package var isAtEnd: Bool { offset == bytes.count && stack.allSatisfy { $0.remaining == 0 } }

    /// Throws `trailingData` unless every value has been read.
    package func finish() throws(MsgpackError) {
        guard isAtEnd else { throw .trailingData }
    }

    /// The type of a value, as returned by `nextKind`. Strings and binary values are both `bytes`.
    package enum Kind { case null, bool, integer, double, bytes, array, map }

    package mutating func nextKind() throws(MsgpackError) -> Kind? {
        switch try peek().type {
        case MSGPACK_OBJECT_NIL: .null
        case MSGPACK_OBJECT_BOOLEAN: .bool
        case MSGPACK_OBJECT_POSITIVE_INTEGER, MSGPACK_OBJECT_NEGATIVE_INTEGER: .integer
        case MSGPACK_OBJECT_FLOAT32, MSGPACK_OBJECT_FLOAT64: .double
        case MSGPACK_OBJECT_STR, MSGPACK_OBJECT_BIN: .bytes
        case MSGPACK_OBJECT_ARRAY: .array
        case MSGPACK_OBJECT_MAP: .map
        default: nil
        }
    }

    package mutating func readNil() throws(MsgpackError) {
        guard try peek().type == MSGPACK_OBJECT_NIL else { throw .mismatch(expected: .null) }
        advance()
    }

    /// Consumes the next value if it is nil, and returns whether it was.
    package mutating func readNilIfPresent() throws(MsgpackError) -> Bool {
        guard try peek().type == MSGPACK_OBJECT_NIL else { return false }
        advance()
        return true
    }

    package mutating func readBool() throws(MsgpackError) -> Bool {
        let object = try peek()
        guard object.type == MSGPACK_OBJECT_BOOLEAN else { throw .mismatch(expected: .bool) }
        advance()
        return object.via.boolean
    }

    package mutating func readInt() throws(MsgpackError) -> Int64 {
        let object = try peek()
        let value: Int64
        if object.type == MSGPACK_OBJECT_NEGATIVE_INTEGER {
            value = object.via.i64
        } else if object.type == MSGPACK_OBJECT_POSITIVE_INTEGER, object.via.u64 <= Int64.max {
            value = Int64(object.via.u64)
        } else {
            throw .mismatch(expected: .integer)
        }
        advance()
        return value
    }

    package mutating func readUInt() throws(MsgpackError) -> UInt64 {
        let object = try peek()
        guard object.type == MSGPACK_OBJECT_POSITIVE_INTEGER else {
            throw .mismatch(expected: .unsignedInteger)
        }
        advance()
        return object.via.u64
    }

    /// Reads a floating-point number, or an integer converted to `Double`.
    package mutating func readDouble() throws(MsgpackError) -> Double {
        let object = try peek()
        let value: Double
        switch object.type {
        case MSGPACK_OBJECT_FLOAT32, MSGPACK_OBJECT_FLOAT64: value = object.via.f64
        case MSGPACK_OBJECT_POSITIVE_INTEGER: value = Double(object.via.u64)
        case MSGPACK_OBJECT_NEGATIVE_INTEGER: value = Double(object.via.i64)
        default: throw .mismatch(expected: .double)
        }
        advance()
        return value
    }

    /// Reads a string, replacing invalid UTF-8 with U+FFFD.
    package mutating func readString() throws(MsgpackError) -> String {
        let object = try peek()
        guard object.type == MSGPACK_OBJECT_STR else { throw .mismatch(expected: .string) }
        let text = Self.slice(object.via.str.ptr, object.via.str.size)
        advance()
        return String(decoding: text, as: UTF8.self)
    }

    /// Reads a binary or string value and returns a copy of its bytes.
    package mutating func readBytes() throws(MsgpackError) -> [UInt8] { Array(try readSlice()) }

    /// Reads a binary or string value and returns a pointer to its bytes in the input.
    package mutating func readSlice() throws(MsgpackError) -> UnsafeRawBufferPointer {
        let object = try peek()
        let slice: UnsafeRawBufferPointer
        switch object.type {
        case MSGPACK_OBJECT_BIN: slice = Self.slice(object.via.bin.ptr, object.via.bin.size)
        case MSGPACK_OBJECT_STR: slice = Self.slice(object.via.str.ptr, object.via.str.size)
        default: throw .mismatch(expected: .binary)
        }
        advance()
        return slice
    }

    /// Reads an array header and returns the element count. Validation guarantees that all elements
    /// are present and within the value limit.
    ///
    /// - Parameter limit: Elements beyond this number are skipped, and are not counted.
    package mutating func readArrayCount(upTo limit: Int = .max) throws(MsgpackError) -> Int {
        let object = try peek()
        guard object.type == MSGPACK_OBJECT_ARRAY else { throw .mismatch(expected: .array) }
        let count = min(Int(object.via.array.size), limit)
        enter(object, count)
        return count
    }

    /// Reads a map header and returns the number of key-value pairs.
    package mutating func readMapCount() throws(MsgpackError) -> Int {
        let object = try peek()
        guard object.type == MSGPACK_OBJECT_MAP else { throw .mismatch(expected: .map) }
        let count = Int(object.via.map.size)
        enter(object, count * 2)
        return count
    }

    /// Skips the next value, including any nested values.
    package mutating func skip() throws(MsgpackError) {
        _ = try peek()
        advance()
    }

    private static func slice(
        _ start: UnsafePointer<CChar>?, _ count: UInt32
    ) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: start, count: Int(count))
    }

    /// Returns the next value without consuming it. A top-level value is unpacked on first access.
    private mutating func peek() throws(MsgpackError) -> msgpack_object {
        while let cursor = stack.last {
            if cursor.remaining > 0 { return cursor.next.pointee }
            stack.removeLast()
        }
        guard offset < bytes.count else { throw .unexpectedEnd }
        guard let root = grepvine_unpack(unpacked, bytes.baseAddress, bytes.count, &offset) else {
            throw .truncated
        }
        stack.append(ContainerCursor(next: root, remaining: 1))
        return root.pointee
    }

    private mutating func advance() {
        stack[stack.count - 1].next += 1
        stack[stack.count - 1].remaining -= 1
    }

    private mutating func enter(_ container: msgpack_object, _ count: Int) {
        advance()
        var container = container
        guard count > 0, let first = grepvine_elements(&container) else { return }
        stack.append(ContainerCursor(next: first, remaining: count))
    }
}

// Sendable: the unpacked object tree is reachable only through this noncopyable value.
extension MsgpackReader: @unchecked Sendable {}
