import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineTransport

@Suite("Encoding of a hit's lines")
struct HitLineCodecTests {
    private static func line(_ generator: inout SeededGenerator) -> GrepHit.Line {
        let length = [0, 1, 5, 127, 128, 400].randomElement(using: &generator)!
        var matches = [Range<Int>]()
        var end = 0
        while matches.count < 3, Bool.random(using: &generator), end < length {
            let start = Int.random(in: end...length, using: &generator)
            end = Int.random(in: start...length, using: &generator)
            matches.append(start..<end)
        }
        return GrepHit.Line(
            number: Int(
                truncatingIfNeeded: generator.next()
                    >> UInt64.random(in: 16...63, using: &generator)
            ),
            offset: Int(
                truncatingIfNeeded: generator.next()
                    >> UInt64.random(in: 16...63, using: &generator)
            ),
            text: (0..<length).map { _ in UInt8.random(in: 0...255, using: &generator) },
            isMatch: Bool.random(using: &generator), matches: matches,
            hasLineFeed: Bool.random(using: &generator))
    }

    private static func lines(_ bytes: [UInt8]) -> [GrepHit.Line]? {
        bytes.withUnsafeBytes { HitLineCodec.decode($0) }
    }

    @Test("lines round-trip")
    func roundTrip() {
        var generator = SeededGenerator(testSeed: 11)
        for count in [0, 1, 2, 3, 50] {
            for _ in 0..<40 {
                let lines = (0..<count).map { _ in Self.line(&generator) }
                let bytes = HitLineCodec.encode(lines)
                #expect(Self.lines(bytes) == lines)
            }
        }
    }

    @Test("truncated or random bytes are rejected unless they are a canonical encoding")
    func hostile() {
        var generator = SeededGenerator(testSeed: 12)
        for _ in 0..<200 {
            let one = HitLineCodec.encode([Self.line(&generator)])
            for length in 1..<one.count where length < 20 || length + 2 > one.count {
                #expect(Self.lines(Array(one[..<length])) == nil)
            }
        }
        for _ in 0..<20_000 {
            let count = Int.random(in: 0..<24, using: &generator)
            let limit = [3, 16, 255].randomElement(using: &generator)! as UInt8
            let bytes = (0..<count).map { _ in UInt8.random(in: 0...limit, using: &generator) }
            guard let lines = Self.lines(bytes) else { continue }
            #expect(HitLineCodec.encode(lines) == bytes)
            for line in lines { for match in line.matches { _ = line.bytes[match] } }
        }
        // A billion matches, a text of 2^62 bytes, a 64-bit line number, and an overlong varint.
        for bytes in [
            [1, 0, 1, 0xfc, 0xff, 0xff, 0xff, 0x0f, 7],
            [1, 0, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x40, 0],
            [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0],
            [0x81, 0, 0, 0, 0],
        ] as [[UInt8]] {
            #expect(Self.lines(bytes) == nil)
        }
    }

    @Test("a line number or offset that could overflow a sum is rejected")
    func hugePosition() {
        for (number, offset) in [(Int.max, 0), (1, Int.max)] {
            let line = GrepHit.Line(
                number: number, offset: offset, text: [97], isMatch: true, matches: [0..<1])
            #expect(Self.lines(HitLineCodec.encode([line])) == nil)
        }
    }

    @Test("a million lines of one document fit into one response", .long)
    func long() throws {
        let lines = (1...1_000_000).map {
            GrepHit.Line(
                number: $0, offset: $0 * 4, text: [97, 98, 99], isMatch: true, matches: [1..<2])
        }
        let hit = GrepHit(
            key: "k", version: .zero, matchingLines: lines.count, matches: lines.count,
            lines: lines)
        let bytes = Response.hits(GrepBatch(stream: 1, hits: [hit])).encoded()
        #expect(bytes.count < 16 << 20)
        let response = try bytes.withUnsafeBytes { try Response(decoding: $0) }
        guard case .hits(let batch) = response else { throw MsgpackError.unexpectedEnd }
        #expect(batch.hits == [hit])
    }
}
