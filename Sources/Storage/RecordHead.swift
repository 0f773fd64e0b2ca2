import CLinux
import GrepvineDistCore

/// The head of a cold record: header and key as they are, and where the whole record lies. It stays
/// in memory, so that only who wants the value waits for the disk.
extension RecordView {
    /// Only the head is here.
    @inline(__always)
    var isHead: Bool { flags & RecordLayout.isHead != 0 }

    /// The whole record of a head.
    var cold: RecordView {
        let bits = start.loadUnaligned(fromByteOffset: headEnd - 16, as: UInt.self)
        return RecordView(start: UnsafeRawPointer(bitPattern: bits).unsafelyUnwrapped)
    }

    /// Where that lies in its store.
    var coldAddress: RecordAddress {
        RecordAddress(slot: start.loadUnaligned(fromByteOffset: headEnd - 8, as: UInt64.self))
    }

    /// Lets the disk begin to read a cold record, and returns at once.
    package func fetch() { if isHead { grepvine_prefetch_pages(cold.start, size) } }

    /// Bytes that the record takes where it is.
    @inline(__always)
    var footprint: Int { isHead ? headSize : size }

    private var headEnd: Int { valueStart + 16 }

    /// Bytes that the head of this record takes.
    var headSize: Int { (headEnd + 7) & ~7 }

    /// Writes the head of this record, which is whole and lies at `address`.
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

    /// The checksum is that of the bytes.
    var isSound: Bool {
        checksum
            == RecordWriter.checksum(start, valueStart + valueLength)
    }

    /// A delete with the longest value that a header can tell of.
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

    /// A head's own bytes are those that were written.
    var isSoundHead: Bool { checksum == RecordWriter.checksum(start, headEnd) }

    /// What has only been in memory is trusted here; what comes from the disk is checked, and must
    /// be the record that the head was made of.
    package var isWholeSound: Bool {
        guard isHead else { return true }
        let whole = cold
        return whole.keyLength == keyLength && whole.valueLength == valueLength
            && whole.clock == clock && whole.isSound
    }
}
