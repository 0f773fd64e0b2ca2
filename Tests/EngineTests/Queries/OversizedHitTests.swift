import GrepvineDistCore
import Testing

@Suite("Grep hits that exceed a frame")
struct OversizedHitTests {
    /// Returns a hit with `count` lines of `length` bytes, of which the middle one matches.
    private static func hit(lines count: Int, length: Int) -> GrepHit {
        let text = [UInt8](repeating: 120, count: length)
        let lines = (0..<count).map { index in
            GrepHit.Line(
                number: index + 1, offset: index * length, text: text, isMatch: index == count / 2,
                matches: index == count / 2 ? [0..<6] : [])
        }
        return GrepHit(key: "jobs", version: .zero, matchingLines: 1, matches: 1, lines: lines)
    }

    @Test(
        "a single match is kept when its context or its own line is too large",
        arguments: zip([25, 1], [100, 2000]))
    func singleMatch(lines: Int, length: Int) {
        var hits = HitList([Self.hit(lines: lines, length: length)])
        let isTruncated = hits.truncateLast(to: 1000)
        let hit = hits[0]
        let fits = isTruncated && hits.bytes.count <= 1000
        let numbers = hit.lines.map(\.number)
        let matches = hit.lines.flatMap(\.matches)
        #expect(fits)
        #expect(numbers == [lines / 2 + 1])
        #expect(matches == [0..<6])
    }
}
