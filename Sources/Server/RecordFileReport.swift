package import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// What a file of records holds, for people who look at a data directory. The node need not run.
package struct RecordFileReport: Sendable {
    package let path: String
    package let serial: UInt64
    package let owner: NodeID
    package private(set) var values = 0
    package private(set) var deletes = 0
    package private(set) var notes = 0
    /// Bytes up to the end of the last record, and in all.
    package let used: Int
    package let size: Int
    /// When the latest record was stamped.
    package let latest: WallTime
    /// Where bytes of the file are that are no records, with records behind them.
    package let damaged: [Range<Int>]
    /// Bytes that are missing at the end of the file.
    package let missing: Int
    /// Bytes behind the last record that are something else.
    package let torn: Int

    /// Nil for a file that nothing was written to.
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

    /// Throws when the marks of a data directory are damaged; one without is fine.
    package static func checkMarks(at path: String) throws(StateError) {
        for directory in [path + "/records", path] {
            let file = "\(directory)/\(RecordFiles.marks)"
            guard access(file, F_OK) == 0, let bytes = try DurableFile.read(file, atMost: 1 << 30)
            else { continue }
            guard KeptMarks(decoding: bytes, checksum: RecordFiles.checksum) != nil else {
                throw StateError(
                    description:
                        "\(file) is damaged: after the next start the other owners fill the"
                        + " node before it votes")
            }
        }
    }

    /// The files of records that a path means: a file itself, or those of a directory.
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
