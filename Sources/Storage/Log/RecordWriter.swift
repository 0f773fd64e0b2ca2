import CPOSIX
package import GrepvineDistCore

/// Encodes records in `RecordLayout`, including the checksum.
package enum RecordWriter {
    /// The fields of a record to encode. Key and value are borrowed and not copied until the record
    /// is written.
    package struct Source {
        package let key: UnsafeRawBufferPointer
        package var version: GrepvineVersion { didSet { stored = nil } }
        package let expiry: GrepvineTime?
        package let kind: RecordKind
        package let contentType: GrepvineContentType
        package let partition: Partition
        package let value: UnsafeRawBufferPointer
        package let stamp: UInt64
        /// The size of the encoded record, in bytes.
        package let size: Int
        /// The already encoded record, if there is one, so that it can be written with a single
        /// copy.
        var stored: UnsafeRawPointer?

        package init(
            key: UnsafeRawBufferPointer, version: GrepvineVersion, kind: RecordKind,
            expiry: GrepvineTime?,
            contentType: GrepvineContentType, partition: Partition, value: UnsafeRawBufferPointer,
            stamp: UInt64 = 0
        ) {
            precondition(
                key.count > 0 && key.count <= GrepvineKey.maxLength && value.count <= UInt32.max,
                "record size is out of range: key is \(key.count) bytes, value is"
                    + " \(value.count) bytes")
            precondition(
                kind == .value || value.isEmpty && stamp == 0,
                "a tombstone has no value and no stamp")
            self.key = key
            self.version = version
            self.kind = kind
            self.expiry = expiry
            self.contentType = contentType
            self.partition = partition
            self.value = value
            self.stamp = stamp
            size = RecordLayout.size(
                keyLength: key.count, valueLength: value.count, expires: expiry != nil,
                isStamped: stamp != 0)
        }
    }

    /// Writes `source.size` bytes at `destination`, which need not be aligned or zeroed.
    ///
    /// - Parameter withChecksum: Pass false to write a checksum of 0 when integrity is verified by
    ///   other means.
    package static func write(
        _ source: borrowing Source, at destination: UnsafeMutableRawPointer,
        withChecksum: Bool = true
    ) {
        func store(_ value: some FixedWidthInteger & BitwiseCopyable, _ offset: Int) {
            destination.storeBytes(
                of: value.littleEndian, toByteOffset: offset, as: type(of: value))
        }
        if withChecksum, let stored = source.stored {
            destination.copyMemory(from: stored, byteCount: source.size)
            return store(
                checksum(stored, RecordView(start: stored).contentEnd), RecordLayout.checksum)
        }
        store(0 as UInt64, source.size - 8)
        store(UInt32(truncatingIfNeeded: source.value.count), RecordLayout.valueLength)
        store(source.version.clock.rawValue, RecordLayout.clock)
        store(source.version.origin, RecordLayout.origin)
        store(UInt16(truncatingIfNeeded: source.key.count), RecordLayout.keyLength)
        store(
            RecordLayout.flags(
                source.partition, source.kind, expires: source.expiry != nil,
                isStamped: source.stamp != 0),
            RecordLayout.flags)
        store(source.contentType.rawValue, RecordLayout.contentType)
        copy(source.key, to: destination + RecordLayout.headerSize)
        var end = RecordLayout.headerSize + source.key.count
        if source.expiry != nil {
            store(source.storedExpiry, end)
            end += 8
        }
        if source.stamp != 0 {
            store(source.stamp, end)
            end += 8
        }
        copy(source.value, to: destination + end)
        end += source.value.count
        store(UInt8(ascii: "\n"), end)
        store(withChecksum ? checksum(destination, end) : 0, RecordLayout.checksum)
    }

    /// Returns the CRC32C of the bytes between the checksum field and the newline at offset `end`.
    static func checksum(_ start: UnsafeRawPointer, _ end: Int) -> UInt32 {
        let first = RecordLayout.checksum + 4
        return grepvine_crc32c(0, start + first, end - first)
    }

    private static func copy(
        _ bytes: UnsafeRawBufferPointer, to destination: UnsafeMutableRawPointer
    ) {
        guard let start = bytes.baseAddress else { return }
        destination.copyMemory(from: start, byteCount: bytes.count)
    }
}

extension RecordWriter.Source {
    /// The expiry as encoded. Because 0 means no expiry, times at or before the Unix epoch are
    /// stored as 1.
    var storedExpiry: Int64 { expiry.map { max(1, $0.milliseconds) } ?? 0 }
}

extension Record {
    func withSource<Result>(_ body: (RecordWriter.Source) -> Result) -> Result {
        let partition = Partition(of: key)
        return key.bytes.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                body(
                    RecordWriter.Source(
                        key: key, version: version, kind: kind, expiry: expiry,
                        contentType: contentType, partition: partition, value: value, stamp: stamp))
            }
        }
    }
}
