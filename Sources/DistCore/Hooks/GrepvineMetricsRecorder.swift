/// A factory of metrics, such as a bridge to swift-metrics.
///
/// Each method returns a handle: a closure that updates one time series. A client or node creates
/// a handle once for each name and set of labels, and keeps it. Labels never contain keys or
/// values.
public protocol GrepvineMetricsRecorder: Sendable {
    /// Returns a closure that adds a positive amount to a counter.
    func makeCounter(_ name: String, labels: [(String, String)]) -> @Sendable (Int64) -> Void

    /// Returns a closure that replaces the value of a gauge.
    func makeGauge(_ name: String, labels: [(String, String)]) -> @Sendable (Double) -> Void

    /// Returns a closure that adds one observation to a histogram of durations.
    func makeTimer(_ name: String, labels: [(String, String)]) -> @Sendable (Duration) -> Void
}
