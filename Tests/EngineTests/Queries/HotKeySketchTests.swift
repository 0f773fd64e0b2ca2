import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore

@Suite("The sketch of hot keys")
struct HotKeySketchTests {
    private static func top(_ sketch: HotKeySketch) -> TopKeys {
        var statistics = PrefixStatistics()
        statistics.ranking = sketch.ranking(for: StatisticsQuery(prefix: []), at: .start)
        return TopKeys(statistics, prefix: [])
    }

    @Test("a key with every hundredth request comes first", arguments: [1000, 5000, 100_000])
    func onePercent(requests: Int) throws {
        let sketch = HotKeySketch(seed: 1, now: .start)
        for number in 0..<requests {
            let name: String = number.isMultiple(of: 100) ? "hot" : "\(number)"
            sketch.record(GrepvineKey(name))
        }
        let first = try #require(Self.top(sketch).hot.first)
        #expect(first.key == "hot")
        #expect((0.003...0.02).contains(first.share))
    }

    @Test("a long key keeps its name and its rate, and is forgotten after a minute")
    func longKey() throws {
        let sketch = HotKeySketch(seed: 1, now: .start)
        let key = GrepvineKey([UInt8](repeating: 97, count: 60_000))
        for _ in 0..<1000 { sketch.record(key) }
        sketch.tick(at: Instant.start + .seconds(50))
        let first = try #require(Self.top(sketch).hot.first)
        #expect(first.key == key)
        #expect((850.0...1000.0).contains(first.requestsPerSecond))
        sketch.tick(at: Instant.start + .seconds(60))
        #expect(Self.top(sketch).hot.isEmpty)
    }
}
