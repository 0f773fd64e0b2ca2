package import GrepvineDistCore

/// Finds the keys that got the most requests at this node in about the last minute, from a
/// reservoir sample of each ten seconds (docs/design/node.md).
package final class HotKeySketch {
    private struct Window {
        let start: Instant
        var requests = 0
        /// A uniform sample of the requests. It has them all until it reaches `capacity`.
        var keys: [GrepvineKey] = []
        var capacity = 2048
        var bytes = 0
    }

    /// The size of a window's keys above which its sample shrinks.
    private static let maxBytes = 1 << 20
    /// The number of samples below which a key may have been drawn by chance.
    private static let minSamples = 3

    /// The requests until the next sample, and those between the previous sample and the next.
    private var countdown = 1
    private var gap = 1
    private var current: Window
    private var earlier: [Window] = []
    private var generator: SeededGenerator

    init(seed: UInt64, now: Instant) {
        current = Window(start: now)
        generator = SeededGenerator(seed: seed)
    }

    @inline(__always)
    func record(_ key: UnsafeRawBufferPointer) {
        countdown &-= 1
        if countdown == 0 { sample(GrepvineKey(Array(key))) }
    }

    @inline(__always)
    package func record(_ key: GrepvineKey) {
        countdown &-= 1
        if countdown == 0 { sample(key) }
    }

    @inline(never)
    private func sample(_ key: GrepvineKey) {
        current.requests += gap
        // The mean gap is requests / capacity. Fixed gaps could miss a key in a periodic workload.
        let maxGap = (2 * current.requests + current.capacity / 2) / current.capacity - 1
        gap = Int.random(in: 1...max(1, maxGap), using: &generator)
        countdown = gap
        guard GrepvineKey.isValid(key.bytes) else { return }
        current.keys.append(key)
        current.bytes += key.bytes.count
        while current.keys.count > current.capacity || current.bytes > Self.maxBytes {
            let last = current.keys.count - 1
            current.keys.swapAt(Int.random(in: 0...last, using: &generator), last)
            current.bytes -= current.keys.removeLast().bytes.count
            current.capacity = last
        }
    }

    /// Starts the next window when it is due, and forgets those that began a minute ago.
    package func tick(at now: Instant) {
        guard now - current.start >= Duration.seconds(10) else { return }
        earlier = (earlier + [current]).filter { now - $0.start < Duration.seconds(60) }
        current = Window(start: now)
        countdown = 1
        gap = 1
    }

    /// Returns the hottest keys that the query selects, and the rate of all that it selects.
    package func ranking(for query: StatisticsQuery, at now: Instant) -> KeyRanking {
        let age: Duration = now - (earlier.first ?? current).start
        let milliseconds = max(1000, Int(age.wholeMilliseconds))
        var ranking = KeyRanking()
        for window in earlier + [current] where !window.keys.isEmpty {
            let rate = UInt64(window.requests * 1_000_000 / window.keys.count / milliseconds)
            let isExact = window.keys.count < window.capacity
            let row = KeyRanking.Row(amount: rate, count: UInt64(isExact ? Self.minSamples : 1))
            for key in window.keys where key.bytes.starts(with: query.prefix) {
                guard query.restriction?.scope?.contains(key.bytes) ?? true else { continue }
                ranking.hot[key, default: KeyRanking.Row()].add(row)
                ranking.requestRate += rate
            }
        }
        // The numbers of samples stay here, because they would reveal the load of other users.
        let frequent = ranking.hot.filter { $0.value.count >= Self.minSamples }
            .mapValues { KeyRanking.Row(amount: $0.amount) }
        ranking.hot = KeyRanking.top(StatisticsQuery.limits.upperBound, of: frequent)
        return ranking
    }
}
