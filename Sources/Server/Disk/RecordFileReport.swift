import Glibc
package import GrepvineDistCore
import GrepvineReplication
import GrepvineStorage

/// Statistics and integrity findings for one record file, as shown by `grepvine inspect`. The node
/// does not need to be running.
package struct RecordFileReport: Sendable {
    package let path: String
    package let serial: UInt64
    package let owner: NodeID
    package private(set) var values = 0
    package private(set) var tombstones = 0
    package private(set) var metadataRecords = 0
    /// Number of values that only a node may write, such as chunks. A backup has none.
    package private(set) var internalValues = 0
    /// File offset of the end of the last record.
    package let usedBytes: Int
    package let size: Int
    /// Timestamp of the newest record.
    package let latest: WallTime
    /// Ranges of file offsets that are corrupt and are followed by valid records.
    package let corruptRanges: [Range<Int>]
    /// Number of bytes lost from the end of a truncated file.
    package let missingBytes: Int
    /// Number of invalid bytes after the last record, left by a torn write.
    package let tornBytes: Int

    /// Analyses a file. Returns nil if the file was created but never written.
    package init?(_ path: String, isBackup: Bool = false) throws(DataDirectoryError) {
        guard let file = try RecordFile(path, isBackup: isBackup) else { return nil }
        self.path = path
        (serial, owner) = (file.records.serial, file.owner)
        usedBytes = SegmentFileFormat.headerSize + file.records.tail
        size = SegmentFileFormat.headerSize + file.records.segment.footprint
        tornBytes = file.records.tornBytes
        missingBytes = file.missingBytes
        let header = file.isHeaderCorrupt ? [0..<SegmentFileFormat.headerSize] : []
        corruptRanges =
            header
            + file.records.corrupt.map {
                SegmentFileFormat.headerSize + $0.lowerBound..<SegmentFileFormat.headerSize
                    + $0.upperBound
            }
        var latest = HybridTimestamp(rawValue: 0)
        for record in file.records.records {
            guard record.contentType != .metadataRecord else {
                metadataRecords += 1
                continue
            }
            if record.isTombstone { tombstones += 1 } else { values += 1 }
            if record.contentType.isInternal { internalValues += 1 }
            latest = max(latest, record.clock)
        }
        self.latest = latest.wall
    }

    /// Throws if the checkpoint in a data directory is corrupt. A missing checkpoint is not an
    /// error.
    package static func verifyCheckpoint(at path: String) throws(DataDirectoryError) {
        for directory in [path + "/records", path] {
            let file = "\(directory)/\(WriteAheadLog.checkpointFileName)"
            guard access(file, F_OK) == 0, let bytes = try DurableFile.read(file, atMost: 1 << 30)
            else { continue }
            guard Checkpoint(decoding: bytes, checksum: WriteAheadLog.checksum) != nil else {
                throw DataDirectoryError(
                    description:
                        "\(file) is corrupt; after its next start the node must recover"
                        + " from other replicas before it counts towards quorums")
            }
        }
    }

    /// Returns the record files in the directory `path` by serial number, or `path` itself if it is
    /// a file.
    package static func files(at path: String) throws(DataDirectoryError) -> [String] {
        for directory in [path + "/records", path] {
            guard let names = try? DurableFile.names(in: directory) else { continue }
            return names.compactMap(SegmentFileFormat.serial).sorted().map {
                "\(directory)/\(SegmentFileFormat.name($0))"
            }
        }
        guard access(path, R_OK) == 0 else { throw DataDirectoryError.system("read", path) }
        return [path]
    }
}
