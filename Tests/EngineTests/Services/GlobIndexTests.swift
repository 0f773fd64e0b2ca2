import GrepvineDistCore
import GrepvineNodeCore
import TestSupport
import Testing

@Suite("The index of glob patterns")
struct GlobIndexTests {
    @Test("it finds the patterns that match, after any insertions and removals")
    func model() {
        var random = SeededGenerator(testSeed: 5)
        func text(of tokens: [String]) -> [UInt8] {
            let count = Int.random(in: 0..<5, using: &random)
            return (0..<count).flatMap { _ in (tokens.randomElement(using: &random) ?? "").utf8 }
        }
        let long = String(repeating: "a", count: 63)
        var index = GlobIndex()
        var patterns: Set<[UInt8]> = []
        for _ in 0..<600 {
            let pattern = text(of: ["a", "b", "*", "?", "[ab]", "\\", "\\*", long])
            if patterns.remove(pattern) == nil {
                patterns.insert(pattern)
                index.insert(pattern)
            } else {
                index.remove(pattern)
            }
            let channel = text(of: ["a", "b", "*", "\\", long])
            let matching = patterns.filter { RedisGlob.matches($0[...], channel[...]) }
            #expect(
                index.patterns(matching: channel)
                    == matching.sorted { $0.lexicographicallyPrecedes($1) })
        }
    }
}
