import GrepvineDistCore
import Testing

@testable import GrepvineTransport

@Suite("Lines of a hit as one block")
struct LineBlockTests {
    private static func line(_ dice: inout SeededGenerator) -> DocumentHit.Line {
        let length = [0, 1, 5, 127, 128, 400].randomElement(using: &dice)!
        var (matches, end) = ([Range<Int>](), 0)
        while matches.count < 3, Bool.random(using: &dice), end < length {
            let start = Int.random(in: end...length, using: &dice)
            end = Int.random(in: start...length, using: &dice)
            matches.append(start..<end)
        }
        return DocumentHit.Line(
            number: Int(truncatingIfNeeded: dice.next() >> UInt64.random(in: 1...63, using: &dice)),
            offset: Int(truncatingIfNeeded: dice.next() >> UInt64.random(in: 1...63, using: &dice)),
            text: (0..<length).map { _ in UInt8.random(in: 0...255, using: &dice) },
            isMatch: Bool.random(using: &dice), matches: matches,
            hasLineFeed: Bool.random(using: &dice))
    }

    private static func lines(_ bytes: [UInt8]) -> [DocumentHit.Line]? {
        bytes.withUnsafeBytes { HitLineCodec.decode($0) }
    }

    @Test("come back as they went, in as many bytes as was said")
    func roundTrip() {
        var dice = SeededGenerator(seed: 11)
        for count in [0, 1, 2, 3, 50] {
            for _ in 0..<40 {
                let lines = (0..<count).map { _ in Self.line(&dice) }
                let bytes = HitLineCodec.encode(lines)
                #expect(bytes.count == HitLineCodec.size(of: lines))
                #expect(Self.lines(bytes) == lines)
            }
        }
    }

    @Test("what is cut off or made up is no block, or is one that would be written so")
    func hostile() {
        var dice = SeededGenerator(seed: 12)
        for _ in 0..<200 {
            let one = HitLineCodec.encode([Self.line(&dice)])
            for length in 1..<one.count where length < 20 || length + 2 > one.count {
                #expect(Self.lines(Array(one[..<length])) == nil)
            }
        }
        for _ in 0..<20_000 {
            let count = Int.random(in: 0..<24, using: &dice)
            let limit = [3, 16, 255].randomElement(using: &dice)! as UInt8
            let bytes = (0..<count).map { _ in UInt8.random(in: 0...limit, using: &dice) }
            guard let lines = Self.lines(bytes) else { continue }
            #expect(HitLineCodec.encode(lines) == bytes)
            for line in lines { for match in line.matches { _ = line.text[match] } }
        }
        // A billion matches, a text of 2^62 bytes, a number of 64 bits, one with a needless byte.
        for bytes in [
            [1, 0, 1, 0xfc, 0xff, 0xff, 0xff, 0x0f, 7],
            [1, 0, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x40, 0],
            [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0],
            [0x81, 0, 0, 0, 0],
        ] as [[UInt8]] {
            #expect(Self.lines(bytes) == nil)
        }
    }

    @Test("a million lines of one document are one answer")
    func long() throws {
        let lines = (1...1_000_000).map {
            DocumentHit.Line(
                number: $0, offset: $0 * 4, text: [97, 98, 99], isMatch: true, matches: [1..<2])
        }
        let hit = DocumentHit(
            key: "k", version: .zero, matchingLines: lines.count, matches: lines.count,
            lines: lines)
        let bytes = Response.hits(GrepBatch(stream: 1, hits: [hit])).encoded()
        #expect(bytes.count < 16 << 20)
        let answer = try bytes.withUnsafeBytes { try Response(decoding: $0) }
        guard case .hits(let batch) = answer else { throw MsgpackError.unexpectedEnd }
        #expect(batch.hits == [hit])
    }
}
