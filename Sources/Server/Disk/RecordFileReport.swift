import Glibc
package import GrepvineDistCore
import GrepvineNodeCore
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
    /// Number of values that only a node may write, such as chunks and compressed values. A backup
    /// has none.
    package private(set) var internalValues = 0
    /// File offset of the end of the last record.
    package let usedBytes: Int
    package let size: Int
    /// Timestamp of the newest record.
    package let latest: GrepvineTime
    /// Ranges of file offsets that are corrupt and are followed by valid records.
    package let corruptRanges: [Range<Int>]
    /// Number of bytes lost from the end of a truncated file.
    package let missingBytes: Int
    /// Number of invalid bytes after the last record, left by a torn write.
    package let tornBytes: Int
    /// The id of the dictionary that the file holds, and of those that its records refer to.
    private let dictionary: UInt32?
    private let usedDictionaries: Set<UInt32>

    /// Analyses a file. Returns nil if the file was created but never written.
    package init?(_ path: String, isBackup: Bool = false) throws(DataDirectoryError) {
        guard let file = try RecordFile(path, isBackup: isBackup) else { return nil }
        self.path = path
        serial = file.records.serial
        owner = file.owner
        usedBytes = SegmentFileFormat.headerSize + file.records.tail
        size = SegmentFileFormat.headerSize + file.records.segment.footprint
        tornBytes = file.records.tornBytes
        missingBytes = file.missingBytes
        dictionary = file.records.dictionaryID
        usedDictionaries = file.records.requiredDictionaries(dead: DeadRecordBitmap(words: []))
        let start = SegmentFileFormat.headerSize
        let inRecords = file.records.corrupt.map {
            (start + $0.lowerBound)..<(start + $0.upperBound)
        }
        corruptRanges = file.isHeaderCorrupt ? [0..<start] + inRecords : inRecords
        var latest = HybridTimestamp(rawValue: 0)
        for record in file.records.records {
            guard record.contentType != .metadataRecord else {
                metadataRecords += 1
                continue
            }
            if record.isTombstone { tombstones += 1 } else { values += 1 }
            if record.contentType.isInternal || record.isCompressed || record.lacksValue {
                internalValues += 1
            }
            latest = max(latest, record.clock)
        }
        self.latest = latest.wall
    }

    /// Throws if a data directory has a corrupt checkpoint, or lacks the dictionary of a live
    /// record in one of the reported files.
    package static func verify(_ reports: [RecordFileReport], at path: String)
        throws(DataDirectoryError)
    {
        let checkpoint = try readCheckpoint(at: path)
        let paths = try files(at: path)
        guard paths != [path] else { return }
        // A running node may have added a dictionary meanwhile.
        let added = Set(paths).subtracting(reports.map(\.path)).compactMap { try? Self($0) }
        let available = (reports + added).compactMap(\.dictionary)
        for report in reports where checkpoint?.isObsolete(report.serial) != true {
            let absent = report.usedDictionaries.subtracting(available)
            guard !absent.isEmpty, let file = try RecordFile(report.path) else { continue }
            let dead = DeadRecordBitmap(words: checkpoint?.deadRecords[report.serial] ?? [])
            guard file.records.requiredDictionaries(dead: dead).isDisjoint(with: absent) else {
                throw DataDirectoryError(
                    description: "\(report.path) has values whose dictionary is missing; after its"
                        + " next start the node must recover those values from other replicas")
            }
        }
    }

    private static func readCheckpoint(at path: String) throws(DataDirectoryError) -> Checkpoint? {
        for directory in [path + "/records", path] {
            let file = "\(directory)/\(WriteAheadLog.checkpointFileName)"
            guard access(file, F_OK) == 0 else { continue }
            guard let checkpoint = try WriteAheadLog.checkpoint(at: file) else {
                throw DataDirectoryError(
                    description:
                        "\(file) is corrupt; after its next start the node must recover"
                        + " from other replicas before it counts towards quorums")
            }
            return checkpoint
        }
        return nil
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
