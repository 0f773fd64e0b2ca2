import Glibc
package import GrepvineDistCore
import GrepvineNodeCore
package import GrepvineStorage

/// One write-ahead log file, loaded and validated. The file holds a header followed by the bytes of
/// one memory segment.
package struct RecordFile: Sendable {
    package let owner: NodeID
    package let records: PersistedSegment
    let isHeaderCorrupt: Bool
    /// Number of bytes lost from the end of a truncated file.
    package let missingBytes: Int

    static let magic = Array("GRVRECS2".utf8)

    /// Encodes the header of a write-ahead log file: magic bytes, the segment's serial number, node
    /// ID, capacity in bytes and a checksum of those fields, padded with zeroes.
    static func header(_ serial: UInt64, _ owner: NodeID, _ capacity: Int) -> [UInt8] {
        var header = ByteWriter(capacity: SegmentFileFormat.headerSize)
        header.write(raw: magic)
        header.write(serial)
        header.write(owner)
        header.write(UInt64(capacity))
        header.write(WriteAheadLog.checksum(header.bytes))
        header.write(zeroes: SegmentFileFormat.headerSize - header.bytes.count)
        return header.bytes
    }

    static func corruptHeader(_ path: String) -> DataDirectoryError {
        DataDirectoryError(
            description: "\(path) has a corrupt header; start once with --recover, and the node"
                + " will write a new one and load the valid records",
            isPermanent: true)
    }

    /// Replaces a corrupt or missing header with the one that the file's name and size imply.
    static func repairHeader(_ path: String, _ serial: UInt64, _ owner: NodeID)
        throws(DataDirectoryError)
    {
        let descriptor = open(path, O_RDWR | O_CLOEXEC)
        guard descriptor >= 0 else { throw DataDirectoryError.system("open", path) }
        defer { close(descriptor) }
        guard try Header(descriptor, path, toleratesCorruption: true)?.isCorrupt != false else {
            return
        }
        let size = try fileSize(descriptor, path)
        let capacity = size - SegmentFileFormat.headerSize - MemorySegment.padding
        guard capacity > 0 else { return }
        guard DurableFile.write(header(serial, owner, capacity), to: descriptor),
            fdatasync(descriptor) == 0
        else { throw DataDirectoryError.system("write", path) }
    }

    private static func fileSize(_ descriptor: Int32, _ path: String) throws(DataDirectoryError)
        -> Int
    {
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw .system("read the size of", path) }
        return Int(status.st_size)
    }

    /// Fills a buffer from a file of the given size. An end before that size is an I/O error, and
    /// must not pass for missing records.
    private static func read(
        into buffer: UnsafeMutableRawBufferPointer, from descriptor: Int32, at offset: Int,
        _ path: String, size: Int
    ) throws(DataDirectoryError) {
        let count = try DurableFile.read(into: buffer, from: descriptor, at: offset, path)
        guard count == buffer.count || offset + count >= size else {
            throw DataDirectoryError(
                description: "cannot read \(path): it ends after \(offset + count) of \(size) bytes"
            )
        }
    }

    /// Loads a file. Returns nil if the file was created but its header was never written.
    ///
    /// - Parameters:
    ///   - isCold: Whether to map the file and page it in on demand instead of copying it into
    ///     memory.
    ///   - isBackup: Whether to tolerate a corrupt header, because a backup's records have no other
    ///     copy.
    package init?(
        _ path: String, isCold: Bool = false, isBackup: Bool = false
    ) throws(DataDirectoryError) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw DataDirectoryError.system("open", path) }
        defer { close(descriptor) }
        guard let header = try Header(descriptor, path, toleratesCorruption: isBackup) else {
            return nil
        }
        let serial = header.serial
        let length = header.fileSize
        owner = header.owner
        isHeaderCorrupt = header.isCorrupt
        let bytes = header.capacity + MemorySegment.padding
        missingBytes = max(
            0, SegmentFileFormat.headerSize + MemorySegment.footprint(of: bytes) - length)
        // A truncated file is not mapped, because access beyond its end would raise SIGBUS.
        if isCold, missingBytes == 0 {
            guard
                let segment = MemorySegment(
                    bytes: bytes, of: descriptor, at: SegmentFileFormat.headerSize)
            else { throw DataDirectoryError.system("map", path) }
            // Read the file once, so that an I/O error is thrown now instead of raising SIGBUS
            // later.
            let chunk = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 20, alignment: 1)
            defer { chunk.deallocate() }
            for offset in stride(from: 0, to: length, by: chunk.count) {
                try Self.read(into: chunk, from: descriptor, at: offset, path, size: length)
            }
            records = PersistedSegment(serial: serial, segment: segment, isCold: true)
            return
        }
        guard let segment = MemorySegment(bytes: bytes) else {
            throw DataDirectoryError(description: "cannot load \(path): out of memory")
        }
        try Self.read(
            into: segment.buffer, from: descriptor, at: SegmentFileFormat.headerSize, path,
            size: length)
        records = PersistedSegment(serial: serial, segment: segment)
    }
}

extension RecordFile {
    /// The validated header of a file.
    struct Header {
        let serial: UInt64
        let owner: NodeID
        /// The segment's capacity in bytes.
        let capacity: Int
        let fileSize: Int
        /// Whether the header failed its checksum, so that only the sizes are known.
        let isCorrupt: Bool

        /// Reads the header of a log file. Returns nil if it was never written.
        init?(_ path: String, toleratesCorruption: Bool) throws(DataDirectoryError) {
            let descriptor = open(path, O_RDONLY | O_CLOEXEC)
            guard descriptor >= 0 else { throw DataDirectoryError.system("open", path) }
            defer { close(descriptor) }
            try self.init(descriptor, path, toleratesCorruption: toleratesCorruption)
        }

        fileprivate init?(_ descriptor: Int32, _ path: String, toleratesCorruption: Bool)
            throws(DataDirectoryError)
        {
            let length = try RecordFile.fileSize(descriptor, path)
            guard length >= SegmentFileFormat.headerSize else { return nil }
            let buffer = UnsafeMutableRawBufferPointer.allocate(
                byteCount: SegmentFileFormat.headerSize, alignment: 1)
            defer { buffer.deallocate() }
            try RecordFile.read(into: buffer, from: descriptor, at: 0, path, size: length)
            var header = Array(buffer)
            guard header.contains(where: { $0 != 0 }) else { return nil }
            let isValid =
                header[40..<44].reversed().reduce(0) { $0 << 8 | UInt32($1) }
                == WriteAheadLog.checksum(Array(header.prefix(40)))
            isCorrupt = !isValid
            if !isValid {
                guard toleratesCorruption else { throw RecordFile.corruptHeader(path) }
                guard length > SegmentFileFormat.headerSize + MemorySegment.padding else {
                    return nil
                }
                header = RecordFile.header(
                    0, NodeID(high: 0, low: 0),
                    length - SegmentFileFormat.headerSize - MemorySegment.padding)
            }
            let otherFormat = DataDirectoryError.otherFormat(path, header.prefix(8))
            guard header.starts(with: RecordFile.magic) else { throw otherFormat }
            var reader = ByteReader(header.dropFirst(RecordFile.magic.count))
            guard let serial = reader.readUInt64(), let id = reader.readNodeID(),
                let capacity = reader.readUInt64(),
                capacity <= 1 << 32, serial <= Int64.max
            else { throw otherFormat }
            self.serial = serial
            owner = id
            self.capacity = Int(capacity)
            fileSize = length
        }
    }
}
