/// A log-linear histogram of latencies in nanoseconds. A bucket is at most 1/128 of its value wide,
/// so percentiles are accurate to 0.8 % from 1 ns to centuries. It takes 58 KB, and recording does
/// not allocate.
struct LatencyHistogram: Sendable {
    /// The base-2 logarithm of the number of buckets per power of two.
    private static let precision = 7
    private static let linear = 1 << precision

    private var counts = [UInt64](
        repeating: 0, count: (64 - LatencyHistogram.precision + 1) << LatencyHistogram.precision)
    private(set) var count: UInt64 = 0
    private(set) var maxValue: Int64 = 0

    /// Records a latency. Negative values, which a monotonic clock never produces, count as 0.
    mutating func record(_ nanoseconds: Int64, times: Int = 1) {
        let value = max(0, nanoseconds)
        counts[Self.bucket(of: value)] += UInt64(times)
        count += UInt64(times)
        maxValue = max(maxValue, value)
    }

    mutating func merge(_ other: LatencyHistogram) {
        for index in counts.indices { counts[index] += other.counts[index] }
        count += other.count
        maxValue = max(maxValue, other.maxValue)
    }

    /// Returns the latency at quantile `fraction` (0 to 1), or 0 if nothing was recorded.
    func quantile(_ fraction: Double) -> Int64 {
        guard count > 0 else { return 0 }
        let rank = max(1, UInt64((fraction * Double(count)).rounded(.up)))
        var seen: UInt64 = 0
        for (bucket, inBucket) in counts.enumerated() {
            seen += inBucket
            if seen >= rank { return min(maxValue, Self.midpoint(of: bucket)) }
        }
        return maxValue
    }

    private static func bucket(of value: Int64) -> Int {
        let exponent = max(0, 63 - precision - value.leadingZeroBitCount)
        return exponent << precision + Int(value >> Int64(exponent))
    }

    private static func midpoint(of bucket: Int) -> Int64 {
        guard bucket >= linear << 1 else { return Int64(bucket) }
        let exponent = bucket >> precision - 1
        let floor = Int64(bucket - exponent << precision) << Int64(exponent)
        return floor + (1 << Int64(exponent)) / 2
    }
}
