import Grepvine
import Synchronization

/// A metrics hook that keeps its values in memory. A real service would bridge to swift-metrics.
final class Metrics: GrepvineMetricsRecorder {
    private let values = Mutex<[String: Double]>([:])

    /// All time series, in the text format of Prometheus.
    var text: String {
        values.withLock { $0 }.map { "\($0.key) \($0.value)" }.sorted().joined(separator: "\n")
    }

    func add(_ amount: Double, to series: String) {
        values.withLock { $0[series, default: 0] += amount }
    }

    func makeCounter(_ name: String, labels: [(String, String)]) -> @Sendable (Int64) -> Void {
        let series = Self.series(name, labels)
        return { self.add(Double($0), to: series) }
    }

    func makeGauge(_ name: String, labels: [(String, String)]) -> @Sendable (Double) -> Void {
        let series = Self.series(name, labels)
        return { value in self.values.withLock { $0[series] = value } }
    }

    func makeTimer(_ name: String, labels: [(String, String)]) -> @Sendable (Duration) -> Void {
        let sum = Self.series(name + "_sum", labels)
        let count = Self.series(name + "_count", labels)
        return {
            self.add($0 / .seconds(1), to: sum)
            self.add(1, to: count)
        }
    }

    private static func series(_ name: String, _ labels: [(String, String)]) -> String {
        name + "{" + labels.map { "\($0)=\"\($1)\"" }.joined(separator: ",") + "}"
    }
}
