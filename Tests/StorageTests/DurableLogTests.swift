import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineStorage

@Suite("Damage is told from a torn end of the log")
struct DurableLogTests {
    /// The records of a file, of which some end with a newline or have an expiry.
    private static func records(_ count: Int) -> [[UInt8]] {
        (0..<count).map { number in
            let record = Record(
                key: GrepvineKey(Array("key:\(number)".utf8)),
                version: GrepvineVersion(
                    clock: HybridTimestamp(rawValue: 0x0102_0304_0506_0708), origin: .max),
                kind: .value,
                expiry: number.isMultiple(of: 3) ? GrepvineTime(milliseconds: 1 << 42) : nil,
                value: Array(String(repeating: "line\n", count: number % 7).utf8))
            var bytes = [UInt8](repeating: 0, count: record.encodedSize)
            record.withSource { source in
                bytes.withUnsafeMutableBytes { RecordWriter.write(source, at: $0.baseAddress!) }
            }
            return bytes
        }
    }

    /// Returns the damage in file 1, which is newer than the checkpoint unless it has a length.
    private static func damage(
        in bytes: [UInt8], length: Int? = nil, keepsUnsyncedWrites: Bool
    ) throws -> Int? {
        let segment = try #require(MemorySegment(bytes: 4096))
        segment.buffer.copyBytes(from: bytes)
        let file = PersistedSegment(serial: 1, segment: segment)
        return DurableLog(
            [file], after: LogPosition(nextSerial: length == nil ? 1 : 2),
            lengths: length.map { [1: $0] } ?? [:], keepsUnsyncedWrites: keepsUnsyncedWrites
        ).firstDamage(in: file)
    }

    @Test("every flipped bit of a record is damage, also in the last", arguments: [false, true])
    func flippedBit(isCheckpointed: Bool) throws {
        let records = Self.records(3)
        let intact = Array(records.joined())
        let length = isCheckpointed ? intact.count : nil
        #expect(try Self.damage(in: intact, length: length, keepsUnsyncedWrites: true) == nil)
        var start = 0
        for record in records {
            for bit in 0..<record.count * 8 {
                var bytes = intact
                bytes[start + bit / 8] ^= 1 << (bit % 8)
                let found = try Self.damage(
                    in: bytes, length: length, keepsUnsyncedWrites: !isCheckpointed)
                try #require(found == start, "bit \(bit) of the record at \(start)")
            }
            start += record.count
        }
    }

    @Test("a write that ends at any byte is damage only if a checkpoint covers it")
    func interruptedWrite() throws {
        let intact = Array(Self.records(5).joined())
        for end in 0..<intact.count - 8 {
            let bytes = Array(intact[..<end])
            try #require(try Self.damage(in: bytes, keepsUnsyncedWrites: true) == nil, "\(end)")
            try #require(
                try Self.damage(in: bytes, length: intact.count, keepsUnsyncedWrites: false) != nil)
        }
    }

    @Test("without lengths in the checkpoint, a sealed file may end torn but not corrupt")
    func sealedFileWithoutLength() throws {
        func damage(in bytes: [UInt8]) throws -> Int? {
            let segment = try #require(MemorySegment(bytes: 4096))
            segment.buffer.copyBytes(from: bytes)
            let file = PersistedSegment(serial: 1, segment: segment)
            return DurableLog(
                [file], after: LogPosition(nextSerial: 2), lengths: [:], keepsUnsyncedWrites: true
            ).firstDamage(in: file)
        }
        let records = Self.records(5)
        var bytes = Array(records.joined())
        let start = bytes.count - records[4].count
        for end in start..<bytes.count - 8 {
            try #require(try damage(in: Array(bytes[..<end])) == nil, "\(end)")
        }
        bytes[start + 31] ^= 1
        #expect(try damage(in: bytes) == start)
    }

    @Test("unsynced sectors that a power failure loses are no damage", arguments: 0..<50)
    func lostSectors(seed: Int) throws {
        var random = SeededGenerator(testSeed: UInt64(seed))
        var bytes = Array(Self.records(60).dropFirst(seed % 10).joined())
        for start in stride(from: 0, to: bytes.count, by: 512) where Bool.random(using: &random) {
            for index in start..<min(start + 512, bytes.count) { bytes[index] = 0 }
        }
        #expect(try Self.damage(in: bytes, keepsUnsyncedWrites: false) == nil)
    }

    @Test("a flipped bit is damage after a power failure too, although its record was not synced")
    func flippedBitAfterPowerFailure() throws {
        var bytes = Array(Self.records(5).joined())
        bytes[31] ^= 1
        #expect(try Self.damage(in: bytes, keepsUnsyncedWrites: false) == 0)
    }
}
