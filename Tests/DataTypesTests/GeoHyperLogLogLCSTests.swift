import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("Geospatial, HyperLogLog and LCS commands")
struct GeoHyperLogLogLCSTests {
    private static func run(_ commands: String) -> String {
        var transaction = TransactionContext(
            TransactionInputs(), .init(now: GrepvineTime(milliseconds: 1), maxValueSize: 1 << 20))
        var reply = CommandReply.null
        for command in commands.split(separator: ";") {
            let arguments = command.split(separator: " ").map { Array($0.utf8) }
            reply = transaction.reading(
                { _ in .some(nil) }, during: { $0.perform(ArgumentVector(arguments)) })
        }
        return reply.text()
    }

    private static let sicily =
        "geoadd s 13.361389 38.115556 Palermo 15.087269 37.502669 Catania;"

    @Test(
        "geospatial commands reply as in Redis",
        arguments: [
            ("geodist s Palermo Catania", "166274.1516"),
            ("geodist s Palermo Catania km", "166.2742"), ("geodist s Palermo Rome", "-"),
            ("geohash s Palermo Catania Rome", "[sqc8b49rny0 sqdtr74hyu0 -]"),
            ("geopos s Palermo Rome", "[[13.361389338970184 38.1155563954963] -]"),
            ("geosearch s fromlonlat 15 37 byradius 200 km asc", "[Catania Palermo]"),
            ("geosearch s fromlonlat 15 37 bybox 400 400 km desc count 1", "[Palermo]"),
            ("geosearch s frommember Palermo bybox 10 10 km withdist", "[[Palermo 0.0000]]"),
            ("geosearch s frommember Rome byradius 1 m", "ERR member Rome does not exist"),
            ("georadius s 15 37 100 km withhash", "[[Catania 3479447370796909]]"),
            ("georadiusbymember s Palermo 9 mi store t;zscore t Palermo", "3479099956230698"),
            ("geosearchstore t s fromlonlat 15 37 byradius 200 km storedist;zcard t", "2"),
            ("zadd s inf m;georadiusbymember s m 1 km withhash", "[]"),
            ("zadd s -1e19 m;georadiusbymember s m 1 m withhash", "[]"),
            ("zadd s 10138940401276180 east;geopos s east", "[[180 9.99999"),
            ("geoadd s 181 0 x", "ERR invalid longitude,latitude pair 181,0"),
            (
                "geosearch s byradius 1 m asc withdist",
                "ERR exactly one of FROMMEMBER or FROMLONLAT"
            ),
        ])
    func geoCommands(_ command: String, _ reply: String) {
        #expect(Self.run(Self.sicily + command).hasPrefix(reply))
    }

    @Test("a position decoded from its geohash score is within 0.6 m of the original")
    func scores() {
        for longitude in stride(from: -180.0, through: 180, by: 7.3) {
            for latitude in stride(from: -85.0, through: 85, by: 7.3) {
                guard let point = GeoPoint(longitude: longitude, latitude: latitude) else {
                    Issue.record("valid coordinates \(longitude), \(latitude) were rejected")
                    return
                }
                let decoded = GeoPoint(score: Double(point.score))
                #expect(point.distance(to: decoded) < 0.6, "at \(longitude), \(latitude)")
            }
        }
    }

    /// The bytes that Valkey 9.1 stores after `PFADD p 0 1 2 3 4 5 6 7 8 9`.
    private static let digits: [UInt8] = [
        0x48, 0x59, 0x4c, 0x4c, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x80, 0x41, 0xee, 0x84, 0x48, 0x23,
        0x80, 0x53, 0x51, 0x80, 0x4c, 0xe0, 0x80, 0x40, 0x92, 0x80, 0x48, 0xca, 0x8c, 0x43, 0x73,
        0x80, 0x42, 0xd7, 0x80, 0x42, 0x12, 0x8c, 0x40, 0xcf, 0x84, 0x43, 0x22,
    ]

    private static func estimate(_ bytes: [UInt8]) -> Int64? {
        try? HyperLogLog.estimate(HyperLogLogEncoding.histogram(of: bytes.span.bytes))
    }

    private static func updates(_ elements: [String]) -> [HyperLogLog.Update] {
        elements.map { HyperLogLog.Update(adding: Array($0.utf8)[...]) }
    }

    @Test("a HyperLogLog uses Redis's encoding and estimates within 2.5 %", .long)
    func hyperLogLog() throws {
        var bytes = HyperLogLogEncoding.empty
        for update in Self.updates((0..<10).map { "\($0)" }) {
            bytes = try #require(try HyperLogLogEncoding.applying([update], to: bytes))
        }
        #expect(try HyperLogLogEncoding.applying(Self.updates(["3"]), to: bytes) == nil)
        #expect(bytes == Self.digits)
        #expect(Self.estimate(Self.digits) == 10)
        for count in [1_000, 20_000, 100_000] {
            let updates = Self.updates((0..<count).map { "element \($0)" })
            let many = try HyperLogLogEncoding.applying(updates, to: HyperLogLogEncoding.empty)
            let estimate = try #require(many.flatMap(Self.estimate))
            #expect(abs(estimate - Int64(count)) < Int64(count / 40), "of \(count)")
        }
    }

    @Test(
        "additions to the stored bytes agree with plain registers", arguments: [1, 2] as [UInt64])
    func storedBytes(seed: UInt64) throws {
        var random = SeededGenerator(testSeed: seed)
        var bytes = HyperLogLogEncoding.empty
        var registers = [UInt8](repeating: 0, count: HyperLogLog.registerCount)
        var plain = HyperLogLogEncoding.Union()
        for step in 0..<16 {
            let count = step % 2 == 0 ? 1 : 600
            let updates = Self.updates((0..<count).map { _ in "\(random.next() % 6000)" })
            let before = registers
            for update in updates {
                registers[update.register] = max(registers[update.register], update.value)
                plain.raise(update.register, to: update.value)
            }
            let changed = try HyperLogLogEncoding.applying(updates, to: bytes)
            try #require((changed != nil) == (registers != before))
            bytes = changed ?? bytes
            var histogram = [Int](repeating: 0, count: 64)
            for value in registers { histogram[Int(value)] += 1 }
            let counted = try HyperLogLogEncoding.histogram(of: bytes.span.bytes)
            var decoded = HyperLogLogEncoding.Union()
            try decoded.merge(bytes.span.bytes)
            try #require(counted == histogram && bytes == plain.encoded && bytes == decoded.encoded)
        }
        #expect(bytes.count == 12_304, "it has become dense")
    }

    @Test("PFCOUNT and PFMERGE estimate the union of several keys")
    func merged() {
        #expect(Self.run("pfadd a 1 2 3;pfadd b 3 4;pfcount a b") == "4")
        #expect(Self.run("pfadd a 1 2 3;pfadd b 3 4;pfmerge c a b;pfcount c") == "4")
        #expect(Self.run("pfadd a;pfadd a") == "0")
        #expect(Self.run("set a x;pfadd a 1").hasPrefix("WRONGTYPE"))
    }

    @Test("a truncated or overlong HyperLogLog is rejected")
    func corruptHyperLogLog() {
        for count in Self.digits.indices {
            #expect(Self.estimate(Array(Self.digits.prefix(count))) == nil)
        }
        #expect(Self.estimate(Self.digits + [0]) == nil)
    }

    @Test(
        "LCS replies as in Redis",
        arguments: [
            ("", "mytext"), (" len", "6"),
            (" idx", "[matches [[[4 7] [5 8]] [[2 3] [0 1]]] len 6]"),
            (" idx minmatchlen 4 withmatchlen", "[matches [[[4 7] [5 8] 4]] len 6]"),
            (" len idx", "ERR If you want both"),
        ])
    func longestCommonSubsequence(_ options: String, _ reply: String) {
        let values = "set a ohmytext;set b mynewtext;"
        #expect(Self.run(values + "lcs a b" + options).hasPrefix(reply))
    }
}
