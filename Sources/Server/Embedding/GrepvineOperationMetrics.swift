import GrepvineDistCore
import GrepvineNodeCore

/// The requests of one operation that an embedded node has answered since it started.
///
/// A latency is the time from reading a request to writing its reply. Blocking commands, long polls
/// and greps are counted but not timed.
public struct GrepvineOperationMetrics: Hashable, Sendable {
    /// The protocol of the requests: `redis`, `http`, `rpc` or `in-process`.
    public let frontend: String
    /// The name of the command, route or request, such as `get`.
    public let operation: String
    /// The number of requests, including those that failed.
    public let count: Int
    private let histogram: LatencyHistogram

    init(_ series: OperationMetrics.Series) {
        frontend = series.frontend.label
        operation = series.operation
        count = Int(clamping: series.count)
        histogram = series.latency
    }

    /// The mean latency; nil if no request was timed.
    public var meanLatency: Duration? {
        guard histogram.count > 0 else { return nil }
        return .nanoseconds(Int64(clamping: histogram.sum / Int128(histogram.count)))
    }

    /// Returns a latency that a fraction of the requests did not exceed.
    ///
    /// - Parameter quantile: The fraction from 0 to 1, such as 0.99. Other numbers are clamped.
    /// - Returns: The upper bound of a histogram bucket, which is at most twice the exact value
    ///   between 1 µs and 33 s; nil if no request was timed or `quantile` is NaN.
    public func latency(quantile: Double) -> Duration? {
        guard histogram.count > 0, !quantile.isNaN else { return nil }
        return .nanoseconds(histogram.quantile(min(max(quantile, 0), 1)))
    }
}
