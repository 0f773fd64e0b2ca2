import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// A cursor over the little-endian fields of a batch frame. Each method returns nil if the field is
/// truncated or invalid. Byte strings point into the frame.
struct BatchItemReader {
    private var rest: UnsafeRawBufferPointer

    init(_ body: UnsafeRawBufferPointer) { rest = body }

    var remaining: Int { rest.count }

    mutating func bytes(_ count: Int) -> UnsafeRawBufferPointer? {
        guard count <= rest.count else { return nil }
        defer { rest = UnsafeRawBufferPointer(rebasing: rest[count...]) }
        return UnsafeRawBufferPointer(rebasing: rest[..<count])
    }

    mutating func byte() -> UInt8? { bytes(1)?[0] }

    mutating func word() -> UInt64? { bytes(8)?.word(at: 0) }

    mutating func version() -> GrepvineVersion? { bytes(16)?.version(at: 0) }

    /// Reads a byte string with a 4-byte length.
    mutating func string() -> UnsafeRawBufferPointer? {
        guard let length = bytes(4)?.loadUnaligned(as: UInt32.self) else { return nil }
        return bytes(Int(UInt32(littleEndian: length)))
    }

    /// Reads a key with a 2-byte length.
    mutating func key() -> UnsafeRawBufferPointer? {
        guard let length = bytes(2)?.loadUnaligned(as: UInt16.self), length != 0 else { return nil }
        return bytes(Int(UInt16(littleEndian: length)))
    }

    /// Reads a record in its storage encoding.
    mutating func record() -> RecordView? {
        guard let record = RecordView.validated(rest, checkingCRC: false) else { return nil }
        return bytes(record.size).map { _ in record }
    }

    /// Returns the bytes that were read since this cursor was equal to `start`.
    func bytes(since start: BatchItemReader) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: start.rest[..<(start.rest.count - rest.count)])
    }
}
