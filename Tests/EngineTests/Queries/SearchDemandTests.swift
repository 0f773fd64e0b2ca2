import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore

@Suite("Repeated greps earn a cache its indexes")
struct SearchDemandTests {
    /// Greps that each cover a share of the node's records. Times are in ticks of 100 ms.
    struct Greps {
        let count: Int
        let interval: Int
        var duration = 0
        var share = 1.0
        let earnsIndexes: Bool
    }

    private static func run(_ greps: Greps) -> (demand: SearchDemand, end: Instant) {
        var demand = SearchDemand()
        var now = Instant.start + .seconds(100)
        for tick in 0..<greps.count * greps.interval {
            now = now + .milliseconds(100)
            demand.tick(at: now)
            if tick % greps.interval == 0 { demand.recordGrep(share: greps.share, at: now) }
            if tick % greps.interval < greps.duration { demand.recordActivity(at: now) }
        }
        return (demand, now)
    }

    @Test(
        "five seconds of greps earn them, but no single grep does",
        arguments: [
            Greps(count: 50, interval: 1, share: 1 / 3, earnsIndexes: true),
            Greps(count: 5, interval: 10, share: 1 / 3, earnsIndexes: true),
            Greps(count: 2, interval: 25, duration: 25, earnsIndexes: true),
            Greps(count: 1, interval: 600, duration: 600, earnsIndexes: false),
            // The parts of one job.
            Greps(count: 64, interval: 2, duration: 2, share: 1 / 64, earnsIndexes: false),
            Greps(count: 10, interval: 1, earnsIndexes: false),
            Greps(count: 100, interval: 600, earnsIndexes: false),
        ])
    func earning(_ greps: Greps) {
        #expect(Self.run(greps).demand.hasEarnedIndexes == greps.earnsIndexes)
    }

    @Test("the indexes last for an hour after the latest grep")
    func retention() {
        var (demand, now) = Self.run(Greps(count: 50, interval: 1, earnsIndexes: true))
        demand.recordGrep(share: 1, at: now + .seconds(3000))
        now = now + .seconds(6500)
        demand.tick(at: now)
        #expect(demand.hasEarnedIndexes)
        demand.tick(at: now + .seconds(200))
        #expect(!demand.hasEarnedIndexes)
    }
}
