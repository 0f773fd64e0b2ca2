import Foundation
import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineServer

@Suite("Record files match docs/internals/file-formats.md")
struct RecordFileTests {
    private static func withDirectory(_ body: (String) throws -> Void) throws {
        let url = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: url) }
        try body(url.path)
    }

    private static let record = Record(
        key: GrepvineKey(Array("greeting".utf8)),
        version: GrepvineVersion(
            clock: HybridTimestamp(rawValue: 0x0102_0304_0506_0708), origin: 9),
        kind: .value, expiry: GrepvineTime(milliseconds: 4_000_000_000_000), contentType: .text,
        value: Array("hello".utf8))

    private static func hex(_ bytes: some Sequence<UInt8>) -> String {
        bytes.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
    }

    /// The bytes of the first format version, which every later version must be able to read.
    private static let header =
        "4752565245435332" + "0100000000000000" + String(repeating: "0", count: 32)
        + "c00f000000000000"
    private static let stored =
        "05000000" + "0807060504030201" + "0900000000000000" + "0800" + "1a0b" + "01"
        + "6772656574696e67" + "00409452a3030000" + "68656c6c6f" + "0a" + "0000000000"

    @Test("the file header and a record have the documented layout")
    func layout() throws {
        try Self.withDirectory { directory in
            var writer = try BackupWriter(directory + "/new")
            try writer.add(Self.record)
            let manifest = try writer.finish(began: GrepvineTime(milliseconds: 12), missing: 3)
            let path = directory + "/new/records/0000000001.records"
            let bytes = try Data(contentsOf: URL(fileURLWithPath: path))
            #expect(bytes.count == 16384 + 4096)
            #expect(Self.hex(bytes[..<40]) == Self.header)
            #expect(Self.hex(bytes[(16384 + 4)..<(16384 + 56)]) == Self.stored)
            let file = try #require(try RecordFile(path, isCold: true))
            let records = file.records
            #expect(records.count == 1 && records.corrupt.isEmpty && records.tail == 56)
            #expect(records.records.map(\.record) == [Self.record])
            let text = try String(contentsOfFile: directory + "/new/manifest", encoding: .utf8)
            #expect(
                text.hasPrefix(
                    "grepvine-backup 1\nbegan_ms 12\nkeys 1\nbytes 5\nfiles 1\nmissing 3\ncrc32c "))
            #expect(try BackupManifest.all(at: directory).found.map(\.manifest) == [manifest])
        }
    }

    @Test("a compressed value without its dictionary is an error in a directory")
    func missingDictionary() throws {
        try Self.withDirectory { directory in
            var record = Record(
                key: Self.record.key, version: Self.record.version, value: [99, 0, 0, 1, 2, 3, 0]
            ).encoded()
            record[RecordLayout.flags + 1] |= UInt8(RecordLayout.isCompressed >> 8)
            var file = ByteWriter(capacity: 0)
            file.write(raw: RecordFile.header(1, NodeID(high: 0, low: 0), 4032))
            file.write(WriteAheadLog.checksum(Array(record[4..<44])))
            file.write(raw: Array(record[4...]))
            let path = directory + "/0000000001.records"
            try Data(file.bytes).write(to: URL(fileURLWithPath: path))
            let report = try #require(try RecordFileReport(path))
            #expect(report.values == 1 && report.internalValues == 1)
            try RecordFileReport.verify([report], at: path)
            #expect(throws: DataDirectoryError.self) {
                try RecordFileReport.verify([report], at: directory)
            }
        }
    }

    @Test("a truncated or corrupt file never crashes the reader or yields a wrong record", .long)
    func damage() throws {
        try Self.withDirectory { directory in
            var writer = try BackupWriter(directory + "/new")
            for _ in 0..<20 { try writer.add(Self.record) }
            _ = try writer.finish(began: GrepvineTime(milliseconds: 12), missing: 0)
            let path = directory + "/new/records/0000000001.records"
            let original = try Data(contentsOf: URL(fileURLWithPath: path))
            var random = SeededGenerator(testSeed: 4)
            for round in 0..<300 {
                var bytes = original
                for _ in 0..<3 {
                    let isHeader = Int.random(in: 0..<4, using: &random) == 0
                    let range = isHeader ? 0..<44 : 16384..<17600
                    bytes[Int.random(in: range, using: &random)] ^= UInt8.random(
                        in: 1...255, using: &random)
                }
                if round % 3 == 0 {
                    bytes = bytes.prefix(Int.random(in: 0..<bytes.count, using: &random))
                }
                try bytes.write(to: URL(fileURLWithPath: path))
                let file = try? RecordFile(
                    path, isCold: round % 2 == 0, isBackup: round % 5 < 3)
                guard let file else { continue }
                #expect(file.records.records.allSatisfy { $0.record == Self.record })
            }
        }
    }

    @Test("a manifest with an impossible count is rejected", arguments: [Int.min, -1, Int.max])
    func impossibleCount(keys: Int) {
        let manifest = BackupManifest(
            began: GrepvineTime(milliseconds: 99), keys: keys, bytes: 6, files: 7, missing: 0)
        #expect(BackupManifest(decoding: manifest.encoded) == nil)
    }

    @Test("a truncated or corrupt manifest is rejected")
    func manifest() {
        let manifest = BackupManifest(
            began: GrepvineTime(milliseconds: 99), keys: 5, bytes: 6, files: 7, missing: 0)
        let text = manifest.encoded
        #expect(BackupManifest(decoding: text) == manifest)
        for length in text.indices {
            #expect(BackupManifest(decoding: Array(text.prefix(length))) == nil)
            var changed = text
            changed[length] ^= 1
            #expect(BackupManifest(decoding: changed) == nil)
        }
    }
}
