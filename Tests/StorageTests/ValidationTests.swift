import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@Suite("Validation of encoded records")
struct ValidationTests {
    static let records = [
        Record(key: "k", version: .at(1)),
        Record(
            key: "{tag}key", version: .at(.max, .max), expiry: GrepvineTime(milliseconds: .max),
            contentType: .json, value: Array("{\"a\": 1}".utf8)),
        Record.tombstone("gone", .at(0x1234_5678_9abc, 77)),
        Record(key: "line", version: .at(9), value: Array("one\ntwo\n\0\n".utf8)),
        Record(key: "stamped", version: .at(2), value: [1], stamp: .max),
        Record(key: "both", version: .at(2), expiry: GrepvineTime(milliseconds: 5), stamp: 1),
    ]

    private static func encoded(_ record: Record) -> [UInt8] {
        record.key.bytes.withUnsafeBytes { key in
            record.value.withUnsafeBytes { value in
                let source = RecordWriter.Source(
                    key: key, version: record.version, kind: record.kind, expiry: record.expiry,
                    contentType: record.contentType, partition: Partition(of: record.key),
                    value: value, stamp: record.stamp)
                var bytes = [UInt8](repeating: 0xaa, count: source.size)
                bytes.withUnsafeMutableBytes { bytes in
                    if let start = bytes.baseAddress { RecordWriter.write(source, at: start) }
                }
                return bytes
            }
        }
    }

    /// Decodes a copy of `bytes` placed at an odd address and at the end of its allocation, so that
    /// a sanitizer detects any over-read.
    private static func decoded(_ bytes: some Collection<UInt8>, checkingCRC: Bool) -> Record? {
        let memory = UnsafeMutableRawBufferPointer.allocate(
            byteCount: bytes.count + 1, alignment: 16)
        defer { memory.deallocate() }
        let buffer = UnsafeMutableRawBufferPointer(rebasing: memory[1...])
        buffer.copyBytes(from: bytes)
        return RecordView.validated(UnsafeRawBufferPointer(buffer), checkingCRC: checkingCRC)?
            .record
    }

    @Test("a record round-trips, also with trailing bytes", arguments: records)
    func roundTrip(record: Record) {
        let bytes = Self.encoded(record)
        #expect(Self.decoded(bytes, checkingCRC: true) == record)
        #expect(Self.decoded(bytes + [1, 2, 3], checkingCRC: true) == record)
        #expect(record.encoded().dropFirst(4) == bytes.dropFirst(4))
        #expect(bytes.withRawSpan { Record(decoding: $0) } == record)
    }

    @Test("a truncated record is rejected", arguments: records)
    func prefixes(record: Record) {
        let bytes = Self.encoded(record)
        for length in 0..<bytes.count {
            #expect(Self.decoded(bytes.prefix(length), checkingCRC: false) == nil)
        }
    }

    @Test("a record with any bit flipped is rejected", arguments: records)
    func corruption(record: Record) {
        let bytes = Self.encoded(record)
        for position in bytes.indices {
            for bit in 0..<8 {
                var corrupt = bytes
                corrupt[position] ^= 1 << UInt8(bit)
                #expect(Self.decoded(corrupt, checkingCRC: true) == nil)
                // Without the checksum some corrupt records are accepted, but none causes an
                // over-read.
                _ = Self.decoded(corrupt, checkingCRC: false)
            }
        }
    }

    @Test("a record with any byte replaced is rejected")
    func replacement() {
        let bytes = Self.encoded(Self.records[3])
        for position in bytes.indices {
            for byte in UInt8.min...UInt8.max where byte != bytes[position] {
                var corrupt = bytes
                corrupt[position] = byte
                #expect(Self.decoded(corrupt, checkingCRC: true) == nil)
            }
        }
    }

    @Test("inconsistent fields are rejected even without the checksum")
    func fields() {
        let record = Self.records[1]
        let bytes = Self.encoded(record)
        let value = RecordLayout.headerSize + record.key.bytes.count + 8
        let end = value + record.value.count
        let flags = bytes[RecordLayout.flags + 1]
        let wrong: [(position: Int, byte: UInt8)] = [
            // A tombstone with a value, a stub, a compressed value, a missing stamp and an unknown
            // flag.
            (RecordLayout.flags + 1, flags | 1 << 2), (RecordLayout.flags + 1, flags | 1 << 4),
            (RecordLayout.flags + 1, flags | 1 << 5), (RecordLayout.flags + 1, flags | 1 << 6),
            (RecordLayout.flags + 1, flags | 1 << 7),
            // An expiry without its flag, and a negative expiry.
            (RecordLayout.flags + 1, flags & ~(1 << 3)), (value - 1, 0x80),
            (RecordLayout.flags, bytes[RecordLayout.flags] ^ 1),
            (RecordLayout.valueLength + 3, 0xff), (RecordLayout.keyLength, 0), (end, 0),
            (end + 1, 1),
        ]
        for (position, byte) in wrong {
            var corrupt = bytes
            corrupt[position] = byte
            #expect(Self.decoded(corrupt, checkingCRC: false) == nil)
        }
    }

    @Test("a stamp of 0 and a stamped tombstone are rejected")
    func stamps() {
        let record = Self.records[5]
        var zero = record.encoded()
        var tombstone = record.encoded()
        zero[RecordLayout.headerSize + record.key.bytes.count + 8] = 0
        tombstone[RecordLayout.flags + 1] |= UInt8(RecordLayout.isTombstone >> 8)
        for bytes in [zero, tombstone] {
            #expect(Self.decoded(bytes, checkingCRC: false) == nil)
            #expect(bytes.withRawSpan { Record(decoding: $0) } == nil)
        }
    }

    @Test("random bytes are rejected", .long)
    func noise() {
        var generator = SeededGenerator(testSeed: 11)
        for _ in 0..<20_000 {
            let length = Int.random(in: 0..<120, using: &generator)
            let bytes = (0..<length).map { _ in
                // Small byte values make plausible length fields.
                UInt8.random(in: 0...(length % 2 == 0 ? 3 : 255), using: &generator)
            }
            #expect(Self.decoded(bytes, checkingCRC: true) == nil)
            _ = Self.decoded(bytes, checkingCRC: false)
        }
    }
}
