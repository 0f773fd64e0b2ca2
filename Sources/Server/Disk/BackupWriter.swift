import Glibc
package import GrepvineDistCore
import GrepvineNodeCore
import GrepvineStorage

/// Writes a backup: a new directory of record files in the same format as the write-ahead log. The
/// manifest is written last, so a directory without one is an incomplete backup.
package struct BackupWriter {
    private let directory: String
    private var records: String { directory + "/records" }
    private var buffer: [UInt8] = []
    private var fileCount: UInt64 = 0
    private var keyCount = 0
    private var valueBytes = 0

    /// Maximum bytes of records per file. A single larger record gets a file of its own.
    private static let maxFileSize = 32 << 20

    /// Creates `directory`, or uses an existing one if it is empty.
    package init(_ directory: String) throws(DataDirectoryError) {
        self.directory = directory
        try DurableFile.createDirectory(directory)
        guard try DurableFile.names(in: directory).isEmpty else {
            throw DataDirectoryError(
                description: "\(directory) is not empty; choose a new directory")
        }
        // Of two backups into one directory, only one gets past this. The manifest syncs the entry.
        guard mkdir(records, 0o700) == 0 else { throw .system("create", records) }
    }

    /// Deletes the files and directories of an unfinished backup.
    package func discard() {
        for number in 0..<fileCount { unlink("\(records)/\(SegmentFileFormat.name(number + 1))") }
        rmdir(records)
        rmdir(directory)
    }

    package mutating func add(_ record: Record) throws(DataDirectoryError) {
        let size = RecordLayout.size(
            keyLength: record.key.bytes.count, valueLength: record.value.count,
            expires: record.expiry != nil)
        if !buffer.isEmpty, buffer.count + size > Self.maxFileSize { try finishFile() }
        let start = buffer.count
        buffer.append(contentsOf: repeatElement(0, count: size))
        record.key.bytes.withUnsafeBytes { key in
            record.value.withUnsafeBytes { value in
                let source = RecordWriter.Source(
                    key: key, version: record.version, kind: .value, expiry: record.expiry,
                    contentType: record.contentType, partition: Partition(of: record.key),
                    value: value)
                buffer.withUnsafeMutableBytes {
                    RecordWriter.write(source, at: $0.baseAddress.unsafelyUnwrapped + start)
                }
            }
        }
        keyCount += 1
        valueBytes += record.value.count
    }

    /// Writes the current record file. A key may be added again only after this.
    package mutating func finishFile() throws(DataDirectoryError) {
        guard !buffer.isEmpty else { return }
        fileCount += 1
        let footprint = MemorySegment.footprint(of: buffer.count + MemorySegment.padding)
        var file = RecordFile.header(
            fileCount, NodeID(high: 0, low: 0), footprint - MemorySegment.padding)
        file.reserveCapacity(file.count + footprint)
        file += buffer
        file += repeatElement(0, count: footprint - buffer.count)
        try DurableFile.replace(records, SegmentFileFormat.name(fileCount), with: file)
        buffer.removeAll(keepingCapacity: true)
    }

    /// Writes the last record file and the manifest. The backup is durable when this returns.
    ///
    /// - Parameters:
    ///   - began: The time at which the first key was read.
    ///   - missing: The number of partitions that could not be read completely.
    package mutating func finish(
        began: GrepvineTime, missing: Int
    ) throws(DataDirectoryError) -> BackupManifest {
        try finishFile()
        let manifest = BackupManifest(
            began: began, keys: keyCount, bytes: valueBytes, files: Int(fileCount), missing: missing
        )
        try DurableFile.replace(directory, BackupManifest.fileName, with: manifest.encoded)
        return manifest
    }
}

/// Summary of a completed backup. It is stored as text: one name and value per line, followed by a
/// CRC32C of those lines.
package struct BackupManifest: Hashable, Sendable {
    package let began: GrepvineTime
    package let keys: Int
    /// Total size of the values, in bytes.
    package let bytes: Int
    package let files: Int
    /// Number of partitions whose keys are missing from the backup, because none of their replicas
    /// was reachable.
    package let missing: Int

    package static let fileName = "manifest"
    static let formatLine = "grepvine-backup 1"
}

extension BackupManifest {
    package var encoded: [UInt8] {
        let lines = Array(
            """
            \(Self.formatLine)
            began_ms \(began.milliseconds)
            keys \(keys)
            bytes \(bytes)
            files \(files)
            missing \(missing)

            """.utf8)
        return Self.appendingChecksum(to: lines)
    }

    private static func appendingChecksum(to lines: [UInt8]) -> [UInt8] {
        lines + Array("crc32c \(WriteAheadLog.checksum(lines))\n".utf8)
    }

    /// Parses a manifest. Returns nil unless `text` is exactly the output of `encoded`.
    package init?(decoding text: [UInt8]) {
        var numbers: [String: Int] = [:]
        for line in text.split(separator: UInt8(ascii: "\n")).dropFirst() {
            let words = line.split(separator: UInt8(ascii: " "))
            guard words.count == 2, let number = Int(String(decoding: words[1], as: UTF8.self)),
                (0...ByteReader.maxCount).contains(number)
            else { return nil }
            numbers[String(decoding: words[0], as: UTF8.self)] = number
        }
        guard let began = numbers["began_ms"], let keys = numbers["keys"],
            let bytes = numbers["bytes"], let files = numbers["files"],
            let missing = numbers["missing"]
        else { return nil }
        self.init(
            began: GrepvineTime(milliseconds: Int64(began)), keys: keys, bytes: bytes, files: files,
            missing: missing)
        guard encoded == text else { return nil }
    }

    package init(of directory: String) throws(DataDirectoryError) {
        guard let manifest = try Self.find(in: directory) else {
            throw DataDirectoryError(
                description: "\(directory) is not a completed backup: it has no manifest")
        }
        self = manifest
    }

    /// Reads the manifest in `directory`. Returns nil if there is none.
    private static func find(in directory: String) throws(DataDirectoryError) -> BackupManifest? {
        let path = "\(directory)/\(Self.fileName)"
        guard access(path, F_OK) == 0, let text = try DurableFile.read(path, atMost: 4096)
        else { return nil }
        if let manifest = BackupManifest(decoding: text) { return manifest }
        let end = text.dropLast().lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
        guard end > 0, text == Self.appendingChecksum(to: Array(text[..<end])) else {
            throw DataDirectoryError(description: "\(path) is corrupt")
        }
        throw DataDirectoryError(
            description: "\(path) was written by a newer version of grepvine; use that version or"
                + " a later one for this backup")
    }

    /// Lists the backup at `path`, or else the backups in its immediate subdirectories, oldest
    /// first. Also returns one error for each unreadable manifest.
    package static func all(at path: String) throws(DataDirectoryError) -> (
        found: [(path: String, manifest: BackupManifest)], corrupt: [DataDirectoryError]
    ) {
        if let manifest = try find(in: path) { return ([(path, manifest)], []) }
        var found: [(path: String, manifest: BackupManifest)] = []
        var corrupt: [DataDirectoryError] = []
        for name in try DurableFile.names(in: path).sorted() {
            do throws(DataDirectoryError) {
                guard let manifest = try find(in: "\(path)/\(name)") else { continue }
                found.append(("\(path)/\(name)", manifest))
            } catch {
                corrupt.append(error)
            }
        }
        found.sort { ($0.manifest.began, $0.path) < ($1.manifest.began, $1.path) }
        return (found, corrupt)
    }
}
