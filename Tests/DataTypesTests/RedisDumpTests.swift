import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("DUMP and RESTORE payloads")
struct RedisDumpTests {
    static func bytes(_ text: String) -> [UInt8] {
        let digits = Array(text.filter(\.isHexDigit))
        return stride(from: 0, to: digits.count, by: 2).compactMap {
            UInt8(String(digits[$0...$0 + 1]), radix: 16)
        }
    }

    private static func decode(_ bytes: [UInt8]) -> String? {
        (try? RedisDump.decode(bytes, maxSize: 1 << 20)).map {
            "\($0.contentType.redisName) \(String(decoding: $0.bytes, as: UTF8.self))"
        }
    }

    private static func error(_ bytes: [UInt8], maxSize: Int = 1000) -> RedisDump.DecodingError? {
        do throws(RedisDump.DecodingError) {
            _ = try RedisDump.decode(bytes, maxSize: maxSize)
            return nil
        } catch {
            return error
        }
    }

    /// DUMP replies in hexadecimal, each with its decoded type and value. The last is from Redis
    /// 8.8, and the others are from Valkey 9.1.
    private static let dumps: [(dump: String, value: String)] = [
        ("000568656c6c6f5000ac5816e7fb6647fe", "string hello"),
        ("00c1d2045000cfadc130dad03b19", "string 1234"),
        (
            "00c30a40c802616261e0ba010161625000eb8c21d0ee92a178",
            "string " + String(repeating: "ab", count: 100)
        ),
        (
            "12010213130000000400816102816202c12c02dffb02ff5000a1afe1a3058f2770",
            "list a\nb\n300\n-5\n"
        ),
        ("0b14040000000300000001000000020000007011010050004aff0897c54fb7a1", "set 1\n2\n70000\n"),
        ("140d0d0000000200816102816202ff5000ac197e562a6e5829", "set a\nb\n"),
        ("1012120000000400816602817602816e020c01ff5000ce1c5d104d09ee80", "hash f\tv\nn\t12\n"),
        (
            "1114140000000400816d0283312e3504816e020201ff50003e9af3fcc60d0ecc",
            "zset m\t1.5\nn\t2\n"
        ),
        (
            "16020166017600204aa9d1010000016ec00cffffffffffffffff5000331f0780de6208de",
            "hash f\tv\t2000000000000\nn\t12\n"
        ),
        (
            "1900d8c32cbb0300001d1d00000006008161020101f400d8c32cbb0300000981620202010001ff0e00"
                + "fc8995e33a83163c",
            "hash a\t1\t4102444800000\nb\t2\n"
        ),
    ]

    @Test("payloads dumped by Valkey and Redis are decoded", arguments: dumps)
    func reads(_ dump: String, _ value: String) {
        #expect(Self.decode(Self.bytes(dump)) == value)
    }

    /// Appends the RDB version and a valid checksum to `content`.
    static func withFooter(_ content: [UInt8]) -> [UInt8] {
        var bytes = ByteWriter()
        bytes.write(raw: content + [7, 0])
        bytes.write(CRC64.checksum(bytes.bytes[...]))
        return bytes.bytes
    }

    @Test("ziplist-encoded lists from older Redis versions are decoded")
    func ziplists() {
        let list: [UInt8] = [
            19, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 1, 0x61, 3, 0xf6, 2, 0xfe, 0xfb, 0xff,
        ]
        #expect(Self.decode(Self.withFooter([10, 19] + list)) == "list a\n5\n-5\n")
        #expect(Self.decode(Self.withFooter([14, 1, 19] + list)) == "list a\n5\n-5\n")
    }

    @Test(
        "a listpack entry of 16,383 bytes may end with Redis 7.0's length or with Valkey 9.1's",
        arguments: [[0x00, 0xff, 0xff], [0x7f, 0xff]] as [[UInt8]])
    func trailingLength(_ length: [UInt8]) {
        let element = [UInt8](repeating: 0x78, count: 16_378)
        let entries = [0xf0, 0xfa, 0x3f, 0, 0] + element + length + [0x81, 0x61, 2, 0xff]
        var listpack = ByteWriter()
        listpack.write(UInt32(entries.count + 6))
        listpack.write(raw: [2, 0] + entries)
        #expect(Listpack.elements(listpack.bytes) == [element, [0x61]])
    }

    @Test("the field expiries of a large Redis hash are relative to the earliest one")
    func relativeExpiries() {
        let payload = Self.withFooter(
            Self.bytes("18e803000000000000030101610131000162013206016301" + "33"))
        #expect(Self.decode(payload) == "hash a\t1\t1000\nb\t2\nc\t3\t1005\n")
        var value: StoredValue?
        let context = AtomicCommand.Context(
            now: GrepvineTime(milliseconds: 1002), maxValueSize: 1000)
        _ = AtomicCommand([Array("restore".utf8), [48], payload]).apply(to: &value, context)
        #expect(value?.bytes == Array("b\t2\nc\t3\t1005\n".utf8))
    }

    @Test("an unsupported type and malformed content have their own errors")
    func reasons() {
        #expect(Self.error(Self.withFooter([28, 0])) == .unsupportedType(28))
        #expect(Self.error(Self.withFooter([0, 5, 0x61])) == .malformed)
    }

    @Test("decompression stops once all strings together exceed the size limit")
    func totalExpansion() {
        // The list claims 60 elements but has 20, so decoding to the end finds it malformed.
        let compressed = Array(Self.bytes(Self.dumps[2].dump).dropFirst().dropLast(10))
        let payload = Self.withFooter([1, 60] + repeatElement(compressed, count: 20).joined())
        #expect(Self.error(payload, maxSize: 1000) == .tooLarge(limit: 1000))
        #expect(Self.error(payload, maxSize: 10_000) == .malformed)
    }

    @Test("every type except streams round-trips through a dump")
    func roundTrips() throws {
        let values = [
            StoredValue(Array("plain".utf8)), StoredValue([]), StoredValue([0, 255, 10, 13]),
            StoredValue(Array("a\nb\\n\n".utf8), .list), StoredValue(Array("a\n".utf8), .set),
            StoredValue(Array("f\tv\ng\t\n".utf8), .hash),
            StoredValue(Array("f\tv\t2000000000000\n".utf8), .hash),
            StoredValue(Array("a\t-inf\nm\t1.5\n".utf8), .sortedSet),
        ]
        for value in values {
            let dump = try #require(RedisDump.encoded(value))
            #expect(try RedisDump.decode(dump, maxSize: 1000) == value)
        }
        #expect(RedisDump.encoded(StoredValue([], .stream)) == nil)
    }

    @Test("a bad checksum or oversized value is rejected, and corrupt content never crashes", .long)
    func corruption() {
        var generator = SeededGenerator(testSeed: 3)
        for (dump, _) in Self.dumps {
            let content = Array(Self.bytes(dump).dropLast(10))
            for count in 1..<content.count {
                _ = try? RedisDump.decode(
                    Self.withFooter(Array(content.prefix(count))), maxSize: 1000)
            }
            for _ in 0..<2_000 {
                var changed = content
                for _ in 0..<Int.random(in: 1...3, using: &generator) {
                    let index = Int.random(in: changed.indices, using: &generator)
                    changed[index] = UInt8.random(in: 0...255, using: &generator)
                }
                let value = try? RedisDump.decode(Self.withFooter(changed), maxSize: 1000)
                #expect(value?.bytes.count ?? 0 <= 1000)
            }
            var broken = Self.bytes(dump)
            broken[broken.count - 1] ^= 1
            #expect(Self.error(broken) == .wrongChecksum)
        }
        #expect(Self.error(Self.bytes(Self.dumps[2].dump), maxSize: 100) == .tooLarge(limit: 100))
    }

    @Test(
        "RESTORE overwrites only with REPLACE and can set an expiry",
        arguments: ["restore", "restore-asking"])
    func restore(command: String) {
        let dump = Self.bytes(Self.dumps[0].dump)
        let context = AtomicCommand.Context(now: GrepvineTime(milliseconds: 50), maxValueSize: 1000)
        func restore(_ value: inout StoredValue?, _ arguments: String...) -> String {
            let ttl = Array(arguments[0].utf8)
            let options = arguments.dropFirst().map { Array($0.utf8) }
            let restore = AtomicCommand([Array(command.utf8), ttl, dump] + options)
            return restore.apply(to: &value, context).text()
        }
        var value: StoredValue?
        #expect(restore(&value, "100") == "OK")
        #expect(value == StoredValue(Array("hello".utf8), expiry: GrepvineTime(milliseconds: 150)))
        #expect(restore(&value, "0").hasPrefix("BUSYKEY"))
        #expect(restore(&value, "0", "replace") == "OK" && value?.expiry == nil)
        value = nil
        #expect(restore(&value, "40", "absttl") == "OK" && value == nil)
        #expect(restore(&value, "-1").hasPrefix("ERR Invalid TTL"))
    }
}
