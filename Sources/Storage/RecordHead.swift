import CLinux
import GrepvineDistCore

/// Stubs of spilled records. A stub holds the record's header, key and expiry, and the location of
/// the full record on disk. It stays in memory, so only reads of the value wait for the disk.
extension RecordView {
    /// Whether this is the in-memory stub of a record that was spilled to disk.
    @inline(__always)
    var isHead: Bool { flags & RecordLayout.isHead != 0 }

    /// The full record that this stub points at.
    var cold: RecordView {
        let bits = start.loadUnaligned(fromByteOffset: headEnd - 16, as: UInt.self)
        return RecordView(start: UnsafeRawPointer(bitPattern: bits).unsafelyUnwrapped)
    }

    /// The address of the full record that this stub points at.
    var coldAddress: RecordAddress {
        RecordAddress(slot: start.loadUnaligned(fromByteOffset: headEnd - 8, as: UInt64.self))
    }

    /// Starts reading a spilled record from disk and returns immediately.
    package func fetch() { if isHead { grepvine_prefetch_pages(cold.start, size) } }

    /// The bytes occupied in this segment: the stub size for a stub, otherwise the record size.
    @inline(__always)
    var footprint: Int { isHead ? headSize : size }

    private var headEnd: Int { valueStart + 16 }

    /// The size of this record's stub, in bytes.
    var headSize: Int { (headEnd + 7) & ~7 }

    /// Writes a stub for this record, which must be a full record stored at `address`.
    func writeHead(at place: UnsafeMutableRawPointer, of address: RecordAddress) {
        place.copyMemory(from: start, byteCount: valueStart)
        place.storeBytes(
            of: (flags | RecordLayout.isHead).littleEndian, toByteOffset: RecordLayout.flags,
            as: UInt16.self)
        place.storeBytes(of: UInt(bitPattern: start), toByteOffset: headEnd - 16, as: UInt.self)
        place.storeBytes(of: address.bits, toByteOffset: headEnd - 8, as: UInt64.self)
        place.storeBytes(
            of: RecordWriter.checksum(place, headEnd), toByteOffset: RecordLayout.checksum,
            as: UInt32.self)
    }

    /// Whether the stored checksum matches the record's bytes.
    var isSound: Bool {
        checksum
            == RecordWriter.checksum(start, valueStart + valueLength)
    }

    /// A tombstone with the maximum value length, returned in place of a record with a corrupt
    /// header so that a scan skips the rest of the segment.
    nonisolated(unsafe) static let endless: RecordView = {
        let place = UnsafeMutableRawBufferPointer.allocate(
            byteCount: RecordLayout.header + 64, alignment: 8)
        place.initializeMemory(as: UInt8.self, repeating: 0)
        place.storeBytes(of: .max, toByteOffset: RecordLayout.valueLength, as: UInt32.self)
        place.storeBytes(of: 1, toByteOffset: RecordLayout.keyLength, as: UInt16.self)
        place.storeBytes(
            of: RecordLayout.isTombstone.littleEndian, toByteOffset: RecordLayout.flags,
            as: UInt16.self)
        return RecordView(start: UnsafeRawPointer(place.baseAddress.unsafelyUnwrapped))
    }()

    package var isEndless: Bool { start == Self.endless.start }

    /// Whether the stub's own checksum matches its bytes.
    var isSoundHead: Bool { checksum == RecordWriter.checksum(start, headEnd) }

    /// Whether the full record is intact. Records in memory are trusted; a spilled record must pass
    /// its checksum and match its stub.
    package var isWholeSound: Bool {
        guard isHead else { return true }
        let whole = cold
        return whole.keyLength == keyLength && whole.valueLength == valueLength
            && whole.clock == clock && whole.isSound
    }
}
