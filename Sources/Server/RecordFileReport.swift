package import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Statistics and integrity findings for one record file, as shown by `grepvine inspect`. The node
/// does not need to be running.
package struct RecordFileReport: Sendable {
    package let path: String
    package let serial: UInt64
    package let owner: NodeID
    package private(set) var values = 0
    package private(set) var deletes = 0
    package private(set) var notes = 0
    /// File offset of the end of the last record.
    package let used: Int
    package let size: Int
    /// Timestamp of the newest record.
    package let latest: WallTime
    /// Ranges of file offsets that are corrupt and are followed by valid records.
    package let damaged: [Range<Int>]
    /// Number of bytes lost from the end of a truncated file.
    package let missing: Int
    /// Number of invalid bytes after the last record, left by a torn write.
    package let torn: Int

    /// Analyses a file. Returns nil if the file was created but never written.
    package init?(_ path: String, isBackup: Bool = false) throws(StateError) {
        guard let file = try RecordFile(path, isBackup: isBackup) else { return nil }
        self.path = path
        (serial, owner) = (file.records.serial, file.owner)
        used = KeptFile.headSize + file.records.tail
        size = KeptFile.headSize + file.records.segment.footprint
        torn = file.records.torn
        missing = file.missing
        let head = file.isHeadDamaged ? [0..<KeptFile.headSize] : []
        damaged =
            head
            + file.records.damaged.map {
                KeptFile.headSize + $0.lowerBound..<KeptFile.headSize + $0.upperBound
            }
        var latest = HybridClock(rawValue: 0)
        for record in file.records.records {
            guard record.contentType != .note else {
                notes += 1
                continue
            }
            if record.isTombstone { deletes += 1 } else { values += 1 }
            latest = max(latest, record.clock)
        }
        self.latest = latest.wall
    }

    /// Throws if the checkpoint in a data directory is corrupt. A missing checkpoint is not an
    /// error.
    package static func checkMarks(at path: String) throws(StateError) {
        for directory in [path + "/records", path] {
            let file = "\(directory)/\(RecordFiles.marks)"
            guard access(file, F_OK) == 0, let bytes = try DurableFile.read(file, atMost: 1 << 30)
            else { continue }
            guard KeptMarks(decoding: bytes, checksum: RecordFiles.checksum) != nil else {
                throw StateError(
                    description:
                        "\(file) is corrupt; after its next start the node must recover"
                            + " from other replicas before it counts towards quorums")
            }
        }
    }

    /// Returns the record files in the directory `path` by serial number, or `path` itself if it is
    /// a file.
    package static func files(at path: String) throws(StateError) -> [String] {
        for directory in [path + "/records", path] {
            guard let names = try? DurableFile.names(in: directory) else { continue }
            return names.compactMap(KeptFile.serial).sorted().map {
                "\(directory)/\(KeptFile.name($0))"
            }
        }
        guard access(path, R_OK) == 0 else { throw StateError.system("read", path) }
        return [path]
    }
}
