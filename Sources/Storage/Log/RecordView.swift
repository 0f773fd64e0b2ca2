import Glibc
package import GrepvineDistCore

/// A zero-copy view of a record encoded in `RecordLayout`. A view from a store is valid until the
/// next mutation; a view from a snapshot is valid while the snapshot is retained.
package struct RecordView {
    /// The address of the record's header. Need not be aligned.
    package let start: UnsafeRawPointer

    /// Creates a view of a record that is known to be valid. Use `validated` for untrusted bytes.
    package init(start: UnsafeRawPointer) { self.start = start }

    @inline(__always)
    func load<Field: FixedWidthInteger & BitwiseCopyable>(
        _ offset: Int, as field: Field.Type
    ) -> Field {
        Field(littleEndian: start.loadUnaligned(fromByteOffset: offset, as: field))
    }

    package var checksum: UInt32 { load(RecordLayout.checksum, as: UInt32.self) }
    package var keyLength: Int { Int(load(RecordLayout.keyLength, as: UInt16.self)) }
    var storedLength: Int { Int(load(RecordLayout.valueLength, as: UInt32.self)) }
    /// The length of the value as it was written, also for a compressed record.
    @inline(__always)
    package var valueLength: Int { isCompressed ? originalLength : storedLength }

    /// Whether a log of 0.2.0 has only the key and version of a value, which another node held.
    package var lacksValue: Bool { flags & RecordLayout.lacksValue != 0 }

    var flags: UInt16 { load(RecordLayout.flags, as: UInt16.self) }

    package var isTombstone: Bool { flags & RecordLayout.isTombstone != 0 }

    package var kind: RecordKind { isTombstone ? .tombstone : .value }

    package var contentType: GrepvineContentType {
        GrepvineContentType(rawValue: load(RecordLayout.contentType, as: UInt8.self))
    }

    /// Whether the record is a user's string, whose bytes follow at `valueStart`.
    @inline(__always)
    package var isUncompressedString: Bool {
        flags & (RecordLayout.isTombstone | RecordLayout.isStub) == 0 && !isCompressed
            && load(RecordLayout.contentType, as: UInt8.self) < Self.firstSpecialType
    }

    /// The lowest `GrepvineContentType` of internal records and collections. A literal can be inlined.
    package static var firstSpecialType: UInt8 { 10 }

    package var partition: Partition { RecordLayout.partition(flags) }

    package var clock: HybridTimestamp {
        HybridTimestamp(rawValue: load(RecordLayout.clock, as: UInt64.self))
    }

    package var version: GrepvineVersion {
        GrepvineVersion(clock: clock, origin: load(RecordLayout.origin, as: UInt64.self))
    }

    /// The expiry time in milliseconds since the Unix epoch; 0 if the record never expires.
    @inline(__always)
    var expiryMilliseconds: Int64 { expires ? load(keyEnd, as: Int64.self) : 0 }

    package var expires: Bool { flags & RecordLayout.expires != 0 }

    /// The offset just past the key, where the expiry, the stamp or the value starts.
    private var keyEnd: Int { RecordLayout.headerSize + keyLength }

    /// The offset of the value from the start of the record.
    @inline(__always)
    package var valueStart: Int {
        keyEnd + Int((flags & RecordLayout.expires) / RecordLayout.expires) * 8
            + Int((flags & RecordLayout.isStamped) / RecordLayout.isStamped) * 8
    }

    package var isStamped: Bool { flags & RecordLayout.isStamped != 0 }

    /// The `Record.stamp`; 0 if there is none.
    @inline(__always)
    package var stamp: UInt64 { isStamped ? load(valueStart - 8, as: UInt64.self) : 0 }

    package var expiry: GrepvineTime? {
        let milliseconds = expiryMilliseconds
        return milliseconds == 0 ? nil : GrepvineTime(milliseconds: milliseconds)
    }

    package func isExpired(at time: GrepvineTime) -> Bool {
        let milliseconds = expiryMilliseconds
        return milliseconds != 0 && milliseconds <= time.milliseconds
    }

    /// Returns whether the record is a value that has not expired at `time`.
    package func isLive(at time: GrepvineTime) -> Bool { !isTombstone && !isExpired(at: time) }

    /// Whether the record is a value with an expiry, and so a candidate for the expiry scan.
    var isExpiring: Bool { !isTombstone && expiryMilliseconds != 0 }

    package var key: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: start + RecordLayout.headerSize, count: keyLength)
    }

    /// The value's bytes. If the value was spilled to disk, reading it blocks unless it is in the
    /// page cache. The record must not be compressed: see `RecordStore.original(of:)`.
    @inline(__always)
    package var value: UnsafeRawBufferPointer {
        precondition(!isCompressed, "the value of a compressed record was read")
        return storedValue
    }

    @inline(__always)
    var storedValue: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: fullRecordStart + valueStart, count: storedLength)
    }

    /// The stored size of the full record in bytes, including its newline and padding.
    @inline(__always)
    package var size: Int { (valueStart + storedLength + 8) & ~7 }

    /// The full encoded record, as it is sent to peers. The record must not be compressed.
    package var encoded: UnsafeRawBufferPointer {
        precondition(!isCompressed, "a compressed record was about to leave its store")
        return UnsafeRawBufferPointer(start: fullRecordStart, count: size)
    }

    /// The start of the full record. If this view is the in-memory stub of a spilled record, that
    /// is in a segment mapped from disk.
    @inline(__always)
    private var fullRecordStart: UnsafeRawPointer { isStub ? coldRecord.start : start }

    /// An owned copy of the record, which remains valid after the view's bytes are freed.
    package var record: Record {
        Record(
            key: GrepvineKey(Array(key)), version: version, kind: kind, expiry: expiry,
            contentType: contentType, value: Array(value), stamp: stamp)
    }

    /// Returns whether this record's key sorts before the other's in bytewise order.
    package func precedes(_ other: RecordView) -> Bool {
        let left = key
        let right = other.key
        guard let first = left.baseAddress, let second = right.baseAddress else { return false }
        let order = memcmp(first, second, min(left.count, right.count))
        return order == 0 ? left.count < right.count : order < 0
    }

    func hasValue(_ other: UnsafeRawBufferPointer) -> Bool {
        guard valueLength == other.count else { return false }
        guard let own = value.baseAddress, let bytes = other.baseAddress else { return true }
        return memcmp(own, bytes, other.count) == 0
    }

    @inline(__always)
    package func hasKey(_ other: UnsafeRawBufferPointer) -> Bool {
        guard keyLength == other.count, let bytes = other.baseAddress else { return false }
        let own = start + RecordLayout.headerSize
        guard (8...32).contains(other.count) else { return memcmp(own, bytes, other.count) == 0 }
        // Compare the keys as four overlapping 8-byte words. `memcmp` would read past the key, into
        // a cache line that was not prefetched.
        let last = other.count - 8
        func difference(_ offset: Int) -> UInt64 {
            own.loadUnaligned(fromByteOffset: min(offset, last), as: UInt64.self)
                ^ bytes.loadUnaligned(fromByteOffset: min(offset, last), as: UInt64.self)
        }
        return difference(0) | difference(8) | difference(16) | difference(24) == 0
    }

    /// Validates the record at the start of untrusted `bytes`, which may be followed by other data.
    /// Returns nil unless `RecordWriter` could have written every field. Never reads past `bytes`.
    ///
    /// - Parameter isStored: Whether the bytes are in a segment, where a record may be compressed.
    package static func validated(
        _ bytes: UnsafeRawBufferPointer, checkingCRC: Bool, isStored: Bool = false
    ) -> RecordView? {
        guard let start = bytes.baseAddress, bytes.count > RecordLayout.headerSize else {
            return nil
        }
        let view = RecordView(start: start)
        // The value and key lengths are below 2³² and 2¹⁶, so the size cannot overflow.
        guard view.keyLength > 0, view.size <= bytes.count, view.hasValidFlags,
            view.hasValidExpiry, view.isStamped == (view.stamp != 0), view.hasValidTrailer,
            isStored || !view.isCompressed && !view.lacksValue
        else { return nil }
        guard Slot(of: view.key.bytes).partition == view.partition else { return nil }
        guard !checkingCRC || view.hasValidChecksum else { return nil }
        return view
    }

    /// The offset of the newline that follows the value.
    var contentEnd: Int { valueStart + storedLength }

    /// Whether the header passes the checks that need no checksum: a non-empty key and valid flags.
    var hasPlausibleHeader: Bool {
        keyLength > 0 && hasValidFlags
    }

    private var hasValidFlags: Bool {
        let plain = flags & ~(RecordLayout.isCompressed | RecordLayout.lacksValue)
        return RecordLayout.areValidFlags(plain, hasValue: storedLength > 0)
            && (!isCompressed || storedLength > Self.compressionHeaderSize && hasCompressibleType)
    }

    /// Whether the expiry is absent or positive. The caller must have checked that the record is
    /// not truncated.
    private var hasValidExpiry: Bool {
        flags & RecordLayout.expires == 0 || expiryMilliseconds > 0
    }

    /// Whether the record ends in a newline followed by zero padding, all within its last eight
    /// bytes.
    private var hasValidTrailer: Bool {
        let last = start.loadUnaligned(fromByteOffset: contentEnd & ~7, as: UInt64.self)
        return UInt64(littleEndian: last) &>> (contentEnd % 8 * 8) == UInt8(ascii: "\n")
    }
}

extension RecordView {
    var hasExpiry: Bool { expiryMilliseconds != 0 }

    /// Whether this is the tombstone of an explicit delete rather than of an expired value.
    var isDeleted: Bool { isTombstone && !hasExpiry }

    /// Whether this is a tombstone that get-or-compute has written, and not a client's delete.
    package var isPlaceholder: Bool { isDeleted && version.isComputeBallot }
}
