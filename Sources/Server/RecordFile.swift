package import GrepvineDistCore
import GrepvineEngine
package import GrepvineStorage

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// One write-ahead log file, loaded and validated. The file holds a header followed by the bytes of
/// one memory segment.
package struct RecordFile: Sendable {
    package let owner: NodeID
    package let records: KeptSegment
    /// Whether the header failed its checksum.
    let isHeadDamaged: Bool
    /// Number of bytes lost from the end of a truncated file.
    package let missing: Int

    private static let magic = Array("GRVRECS2".utf8)

    /// Encodes a file header: magic bytes, serial number, node ID, capacity in bytes and a checksum
    /// of those, padded with zeroes.
    static func head(_ serial: UInt64, _ owner: NodeID, _ capacity: Int) -> [UInt8] {
        var head = ByteWriter(capacity: KeptFile.headSize)
        head.write(raw: magic)
        head.write(serial)
        head.write(owner.high)
        head.write(owner.low)
        head.write(UInt64(capacity))
        head.write(RecordFiles.checksum(head.bytes))
        head.write(zeroes: KeptFile.headSize - head.bytes.count)
        return head.bytes
    }

    static func damagedHead(_ path: String) -> StateError {
        StateError(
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
    ) throws(StateError) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw StateError.system("open", path) }
        defer { close(descriptor) }
        var head = [UInt8](repeating: 0, count: KeptFile.headSize)
        let count = head.withUnsafeMutableBytes { pread(descriptor, $0.baseAddress, $0.count, 0) }
        guard count >= 0 else { throw StateError.system("read", path) }
        guard count == head.count, head.contains(where: { $0 != 0 }) else { return nil }
        let isSound =
            head[40..<44].reversed().reduce(0) { $0 << 8 | UInt32($1) }
            == RecordFiles.checksum(Array(head.prefix(40)))
        var status = stat()
        let length = fstat(descriptor, &status) == 0 ? Int(status.st_size) : 0
        isHeadDamaged = !isSound
        if !isSound {
            guard isBackup, length > KeptFile.headSize + MemorySegment.padding else {
                throw Self.damagedHead(path)
            }
            head = Self.head(
                0, NodeID(high: 0, low: 0), length - KeptFile.headSize - MemorySegment.padding)
        }
        guard head.starts(with: Self.magic) else {
            throw StateError(
                description: "\(path) has a format from another version of grepvine; start with"
                    + " that version or with a new data directory")
        }
        var reader = ByteReader(head.dropFirst(Self.magic.count))
        guard let serial = reader.readUInt64(), let high = reader.readUInt64(),
            let low = reader.readUInt64(), let capacity = reader.readUInt64(),
            capacity <= 1 << 32
        else { throw Self.damagedHead(path) }
        owner = NodeID(high: high, low: low)
        let bytes = Int(capacity) + MemorySegment.padding
        missing = max(0, KeptFile.headSize + MemorySegment.footprint(of: bytes) - length)
        // A truncated file is not mapped, because access beyond its end would raise SIGBUS.
        if isCold, missing == 0 {
            guard
                let segment = MemorySegment(bytes: bytes, of: descriptor, at: KeptFile.headSize)
            else { throw StateError.system("map", path) }
            // Read the file once, so that an I/O error is thrown now instead of raising SIGBUS
            // later.
            var chunk = [UInt8](repeating: 0, count: 1 << 20)
            for offset in stride(from: 0, to: length, by: chunk.count) {
                guard pread(descriptor, &chunk, chunk.count, off_t(offset)) >= 0 else {
                    throw StateError.system("read", path)
                }
            }
            records = KeptSegment(serial: serial, segment: segment, isCold: true)
            return
        }
        guard let segment = MemorySegment(bytes: bytes) else {
            throw StateError(description: "cannot load \(path): out of memory")
        }
        var offset = 0
        while offset < segment.room.count {
            let count = pread(
                descriptor, segment.room.baseAddress! + offset, segment.room.count - offset,
                off_t(KeptFile.headSize + offset))
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw StateError.system("read", path) }
            guard count > 0 else { break }
            offset += count
        }
        records = KeptSegment(serial: serial, segment: segment)
    }
}
