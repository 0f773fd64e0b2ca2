import CLinux
import GrepvineDistCore

/// Stubs of spilled records. A stub holds the record's header, key, expiry and stamp, and the
/// location of the full record on disk. It stays in memory, so only reads of the value wait for the
/// disk.
extension RecordView {
    /// Whether this is the in-memory stub of a record that was spilled to disk.
    @inline(__always)
    package var isStub: Bool { flags & RecordLayout.isStub != 0 }

    /// The full record that this stub points at.
    var coldRecord: RecordView {
        let bits = start.loadUnaligned(fromByteOffset: stubEnd - 16, as: UInt.self)
        return RecordView(start: UnsafeRawPointer(bitPattern: bits).unsafelyUnwrapped)
    }

    /// The address of the full record that this stub points at.
    var coldAddress: RecordAddress {
        RecordAddress(slot: start.loadUnaligned(fromByteOffset: stubEnd - 8, as: UInt64.self))
    }

    /// Starts reading a spilled record from disk and returns immediately.
    package func fetch() { if isStub { grepvine_prefetch_pages(coldRecord.start, size) } }

    /// The bytes occupied in this segment: the stub size for a stub, otherwise the record size.
    @inline(__always)
    var footprint: Int { isStub ? stubSize : size }

    private var stubEnd: Int {
        valueStart + (isCompressed ? Self.compressionHeaderSize : 0) + 16
    }

    /// The size of this record's stub, in bytes.
    var stubSize: Int { (stubEnd + 7) & ~7 }

    /// Writes a stub for this record, which must be a full record stored at `address`.
    func writeStub(at destination: UnsafeMutableRawPointer, of address: RecordAddress) {
        destination.copyMemory(from: start, byteCount: stubEnd - 16)
        destination.storeBytes(
            of: (flags | RecordLayout.isStub).littleEndian, toByteOffset: RecordLayout.flags,
            as: UInt16.self)
        destination.storeBytes(
            of: UInt(bitPattern: start), toByteOffset: stubEnd - 16, as: UInt.self)
        destination.storeBytes(of: address.bits, toByteOffset: stubEnd - 8, as: UInt64.self)
        destination.storeBytes(
            of: RecordWriter.checksum(destination, stubEnd), toByteOffset: RecordLayout.checksum,
            as: UInt32.self)
    }

    var hasValidChecksum: Bool {
        checksum == RecordWriter.checksum(start, contentEnd)
    }

    /// A tombstone with the maximum value length, returned in place of a record with a corrupt
    /// header so that a scan skips the rest of the segment.
    nonisolated(unsafe) static let corruptSentinel: RecordView = {
        let destination = UnsafeMutableRawBufferPointer.allocate(
            byteCount: RecordLayout.headerSize + 64, alignment: 8)
        destination.initializeMemory(as: UInt8.self, repeating: 0)
        destination.storeBytes(of: .max, toByteOffset: RecordLayout.valueLength, as: UInt32.self)
        destination.storeBytes(of: 1, toByteOffset: RecordLayout.keyLength, as: UInt16.self)
        destination.storeBytes(
            of: RecordLayout.isTombstone.littleEndian, toByteOffset: RecordLayout.flags,
            as: UInt16.self)
        return RecordView(start: UnsafeRawPointer(destination.baseAddress.unsafelyUnwrapped))
    }()

    package var isCorruptSentinel: Bool { start == Self.corruptSentinel.start }

    var isValidStub: Bool { checksum == RecordWriter.checksum(start, stubEnd) }

    /// Whether the full record is intact. Records in memory are trusted; a spilled record must pass
    /// its checksum and match its stub.
    package var isFullRecordValid: Bool {
        guard isStub else { return true }
        let full = coldRecord
        return full.keyLength == keyLength && full.storedLength == storedLength
            && full.clock == clock && full.hasValidChecksum
    }

    var isWorthSpilling: Bool { !isTombstone && stubSize < size }
}
