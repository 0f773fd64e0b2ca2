package import GrepvineDistCore
import GrepvineEngine
package import GrepvineStorage

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// A file with a copy of one memory segment, read as a whole (docs/storage.md).
package struct RecordFile: Sendable {
    package let owner: NodeID
    package let records: KeptSegment
    /// The file's first bytes are not what was written there.
    let isHeadDamaged: Bool
    /// Bytes that are missing at its end.
    package let missing: Int

    private static let magic = Array("GRVRECS2".utf8)

    /// Magic, serial, owner, bytes of records, and a checksum of them; then zeroes.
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
            description: "\(path) is damaged at offset 0; remove it, and the other owners give back"
                + " what was in it")
    }

    /// Nil for a file that was made, and then nothing was written to it.
    ///
    /// - Parameters:
    ///   - isCold: its bytes stay in the file, and are read when somebody looks at them.
    ///   - isBackup: the records of a backup stand in no other place, and need no sound head.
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
                description: "\(path) was written by another version of grepvine, in a format that"
                    + " this one does not read; start with that version, or with a new directory")
        }
        var reader = ByteReader(head.dropFirst(Self.magic.count))
        guard let serial = reader.readUInt64(), let high = reader.readUInt64(),
            let low = reader.readUInt64(), let capacity = reader.readUInt64(),
            capacity <= 1 << 32
        else { throw Self.damagedHead(path) }
        owner = NodeID(high: high, low: low)
        let bytes = Int(capacity) + MemorySegment.padding
        missing = max(0, KeptFile.headSize + MemorySegment.footprint(of: bytes) - length)
        // Looking behind the end of a file that was cut short would end the process.
        if isCold, missing == 0 {
            guard
                let segment = MemorySegment(bytes: bytes, of: descriptor, at: KeptFile.headSize)
            else { throw StateError.system("map", path) }
            // What cannot be read is an error here, and would end the process later.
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
            throw StateError(description: "there is no memory for \(path)")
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
