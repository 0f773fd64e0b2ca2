import Glibc
package import GrepvineDistCore
import GrepvineReplication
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
            description: "\(path) has a corrupt header; remove the file, and the node will recover"
                + " its records from other replicas")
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
        guard let header = try Header(descriptor, path, isBackup: isBackup) else { return nil }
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
            var chunk = [UInt8](repeating: 0, count: 1 << 20)
            for offset in stride(from: 0, to: length, by: chunk.count) {
                guard pread(descriptor, &chunk, chunk.count, off_t(offset)) >= 0 else {
                    throw DataDirectoryError.system("read", path)
                }
            }
            records = PersistedSegment(serial: serial, segment: segment, isCold: true)
            return
        }
        guard let segment = MemorySegment(bytes: bytes) else {
            throw DataDirectoryError(description: "cannot load \(path): out of memory")
        }
        var offset = 0
        while offset < segment.buffer.count {
            let count = pread(
                descriptor, segment.buffer.baseAddress! + offset, segment.buffer.count - offset,
                off_t(SegmentFileFormat.headerSize + offset))
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw DataDirectoryError.system("read", path) }
            guard count > 0 else { break }
            offset += count
        }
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
        init?(_ path: String) throws(DataDirectoryError) {
            let descriptor = open(path, O_RDONLY | O_CLOEXEC)
            guard descriptor >= 0 else { throw DataDirectoryError.system("open", path) }
            defer { close(descriptor) }
            try self.init(descriptor, path, isBackup: false)
        }

        fileprivate init?(_ descriptor: Int32, _ path: String, isBackup: Bool)
            throws(DataDirectoryError)
        {
            var header = [UInt8](repeating: 0, count: SegmentFileFormat.headerSize)
            let count = pread(descriptor, &header, SegmentFileFormat.headerSize, 0)
            guard count >= 0 else { throw DataDirectoryError.system("read", path) }
            guard count == header.count, header.contains(where: { $0 != 0 }) else { return nil }
            let isValid =
                header[40..<44].reversed().reduce(0) { $0 << 8 | UInt32($1) }
                == WriteAheadLog.checksum(Array(header.prefix(40)))
            var status = stat()
            let length = fstat(descriptor, &status) == 0 ? Int(status.st_size) : 0
            isCorrupt = !isValid
            if !isValid {
                guard isBackup, length > SegmentFileFormat.headerSize + MemorySegment.padding else {
                    throw RecordFile.corruptHeader(path)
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
