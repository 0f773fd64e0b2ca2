/// A log-linear histogram of latencies in nanoseconds (docs/design/node.md). Only the first
/// observation allocates.
package struct LatencyHistogram: Hashable, Sendable {
    package enum Resolution: Sendable {
        /// Upper bounds that double from 1 µs to 33.5 s, for metrics. The buckets take 216 bytes.
        case coarse
        /// Buckets at most 1/128 of their value wide, so that quantiles are accurate to 0.8 % from
        /// 1 ns to centuries, for benchmarks. They take 58 KB.
        case fine
    }

    /// The number of coarse buckets that have an upper bound. One more holds all longer latencies.
    private static var boundedBuckets: Int { 26 }
    /// The base-2 logarithm of the number of fine buckets per power of two.
    private static var precision: Int { 7 }

    private let resolution: Resolution
    private var counts: [UInt64] = []
    package private(set) var count: UInt64 = 0
    /// The sum of all latencies. A busy node would overflow 64 bits within a year.
    package private(set) var sum: Int128 = 0
    package private(set) var maxValue: Int64 = 0

    package init(_ resolution: Resolution = .coarse) { self.resolution = resolution }

    /// Records a latency that `times` operations share. A negative value counts as 0.
    package mutating func record(_ nanoseconds: Int64, times: Int = 1) {
        let value = max(0, nanoseconds)
        if counts.isEmpty { allocate() }
        counts[bucket(of: value)] &+= UInt64(truncatingIfNeeded: times)
        count &+= UInt64(truncatingIfNeeded: times)
        sum &+= Int128(value) &* Int128(times)
        maxValue = max(maxValue, value)
    }

    package mutating func record(_ latency: Duration) { record(latency.wholeNanoseconds) }

    /// Adds the observations of a histogram that has the same resolution.
    package mutating func merge(_ other: LatencyHistogram) {
        precondition(resolution == other.resolution, "cannot merge \(other.resolution) buckets")
        if counts.isEmpty { allocate() }
        for index in other.counts.indices { counts[index] += other.counts[index] }
        count = count + other.count
        sum = sum + other.sum
        maxValue = max(maxValue, other.maxValue)
    }

    /// Returns the observations since `earlier`, which is a previous state of this histogram.
    /// `maxValue` still covers all observations.
    package func since(_ earlier: LatencyHistogram) -> LatencyHistogram {
        var rest = self
        for index in earlier.counts.indices { rest.counts[index] -= earlier.counts[index] }
        rest.count = count - earlier.count
        rest.sum = sum - earlier.sum
        return rest
    }

    /// Returns the latency at quantile `fraction` (0 to 1), or 0 if nothing was recorded. A fine
    /// histogram gives the middle of the bucket, and a coarse one its upper bound.
    package func quantile(_ fraction: Double) -> Int64 {
        let rank = max(1, UInt64((fraction * Double(count)).rounded(.up)))
        var seen: UInt64 = 0
        for (bucket, inBucket) in counts.enumerated() {
            seen += inBucket
            if seen >= rank { return min(maxValue, representative(of: bucket)) }
        }
        return maxValue
    }

    /// The upper bounds of a coarse histogram in microseconds, each with the number of latencies
    /// that are at most that long.
    package var cumulativeCounts: [(microseconds: Int64, count: UInt64)] {
        precondition(resolution == .coarse, "fine buckets have no bounds in microseconds")
        var seen: UInt64 = 0
        return (0..<Self.boundedBuckets).map { bucket in
            if !counts.isEmpty { seen += counts[bucket] }
            return (1 << Int64(bucket), seen)
        }
    }

    private mutating func allocate() { counts = Array(repeating: 0, count: bucket(of: .max) + 1) }

    private func bucket(of value: Int64) -> Int {
        guard resolution == .fine else {
            return min(Self.boundedBuckets, 64 &- ((value &- 1) / 1000).leadingZeroBitCount)
        }
        let exponent = max(0, 63 - Self.precision - value.leadingZeroBitCount)
        return exponent << Self.precision + Int(value >> Int64(exponent))
    }

    private func representative(of bucket: Int) -> Int64 {
        guard resolution == .fine else {
            return bucket < Self.boundedBuckets ? 1000 << Int64(bucket) : .max
        }
        guard bucket >= 2 << Self.precision else { return Int64(bucket) }
        let exponent = bucket >> Self.precision - 1
        let floor = Int64(bucket - exponent << Self.precision) << Int64(exponent)
        return floor + (1 << Int64(exponent)) / 2
    }
}
