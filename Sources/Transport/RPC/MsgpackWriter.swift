import CMsgpack
import GrepvineDistCore

/// A sequential msgpack encoder built on msgpack-c. Reuse one writer and `clear` it between
/// messages to avoid allocations.
package struct MsgpackWriter: ~Copyable {
    private let packer: UnsafeMutablePointer<msgpack_packer>

    private var buffer: UnsafeMutablePointer<msgpack_sbuffer> {
        packer.pointee.data.assumingMemoryBound(to: msgpack_sbuffer.self)
    }

    package init() {
        guard let packer = grepvine_packer_create() else { fatalError("out of memory") }
        self.packer = packer
    }

    deinit { grepvine_packer_destroy(packer) }

    package mutating func clear() { msgpack_sbuffer_clear(buffer) }

    package var count: Int { buffer.pointee.size }

    /// A copy of the encoded bytes.
    package var bytes: [UInt8] { withBytes { Array($0) } }

    /// Calls `body` with the encoded bytes. The pointer must not escape `body`.
    package func withBytes<Result: ~Copyable, Failure: Error>(
        _ body: (UnsafeRawBufferPointer) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        try body(UnsafeRawBufferPointer(start: buffer.pointee.data, count: count))
    }

    package mutating func writeNil() { check(msgpack_pack_nil(packer)) }

    package mutating func write(_ value: Bool) {
        check(value ? msgpack_pack_true(packer) : msgpack_pack_false(packer))
    }

    package mutating func write(_ value: Int64) { check(msgpack_pack_int64(packer, value)) }

    package mutating func write(_ value: Int) { write(Int64(value)) }

    package mutating func write(_ value: UInt64) { check(msgpack_pack_uint64(packer, value)) }

    package mutating func write(_ value: Double) { check(msgpack_pack_double(packer, value)) }

    package mutating func write(_ value: String) {
        var value = value
        value.withUTF8 { writeString(UnsafeRawBufferPointer($0)) }
    }

    /// Writes raw bytes as a msgpack string rather than as a binary value.
    package mutating func write(text value: [UInt8]) { value.withUnsafeBytes { writeString($0) } }

    private func writeString(_ text: UnsafeRawBufferPointer) {
        check(msgpack_pack_str(packer, text.count))
        if !text.isEmpty { check(msgpack_pack_str_body(packer, text.baseAddress, text.count)) }
    }

    package mutating func write(binary value: UnsafeRawBufferPointer) {
        check(msgpack_pack_bin(packer, value.count))
        if !value.isEmpty { check(msgpack_pack_bin_body(packer, value.baseAddress, value.count)) }
    }

    package mutating func write(binary value: [UInt8]) {
        value.withUnsafeBytes { write(binary: $0) }
    }

    package mutating func write(binary value: ArraySlice<UInt8>) {
        value.withUnsafeBytes { write(binary: $0) }
    }

    /// Writes an array header. The caller must write `count` elements next.
    package mutating func writeArray(count: Int) { check(msgpack_pack_array(packer, count)) }

    /// Writes a map header. The caller must write `count` key-value pairs next.
    package mutating func writeMap(count: Int) { check(msgpack_pack_map(packer, count)) }

    private func check(_ code: Int32) {
        precondition(code == 0, "out of memory while encoding msgpack")
    }

    /// Writes an administrative message. This is too slow for messages that are sent per key.
    ///
    /// A struct is a map by coding key, and an enum is a map from its case to the associated
    /// values. An `Int` is a count, which must not be negative, and a `Duration` is microseconds.
    /// Equal values have equal encodings.
    package mutating func encode(_ value: (any Encodable)?) {
        guard let value else { return writeNil() }
        switch value {
        case let text as String: write(text)
        case let count as Int: write(count: count)
        case let flag as Bool: write(flag)
        case let number as Double: write(number)
        case let time as Duration: write(time.wholeMicroseconds)
        case let number as any UnsignedInteger: write(UInt64(number))
        case let number as any SignedInteger: write(Int64(number))
        // The cast alone would succeed for every empty array.
        case let bytes as [UInt8] where type(of: value) == [UInt8].self: write(binary: bytes)
        case let stored as any MsgpackMessage: write(binary: stored.encoded())
        default: encodeParts(of: value)
        }
    }

    private mutating func encodeParts(of value: any Encodable) {
        let encoder = ShapeEncoder.split(value)
        switch encoder.shape {
        case .single: encode(encoder.parts[0].value)
        case .list:
            writeArray(count: encoder.parts.count)
            for part in encoder.parts { encode(part.value) }
        case .fields:
            writeMap(count: encoder.parts.count)
            for part in encoder.parts {
                write(part.name)
                encode(part.value)
            }
        }
    }
}

// Sendable: the packer is reachable only through this noncopyable value, so it has a single owner.
extension MsgpackWriter: @unchecked Sendable {}
