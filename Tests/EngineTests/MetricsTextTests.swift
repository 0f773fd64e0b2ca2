import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("Declarations of metrics")
struct MetricsTextTests {
    private let report = PrometheusRenderer.report(TestNode().node)

    /// A new metric must answer an operator's question, and at the limit replaces another.
    @Test("there are at most 141 metrics, each with its own help text")
    func limit() {
        let metrics = report.declarations
        #expect((100...141).contains(metrics.count))
        #expect(Set(metrics.map(\.help)).count == metrics.count, "two metrics have the same help")
    }

    @Test("names are unique, and exactly those of counters end in _total")
    func names() {
        let metrics = report.declarations
        #expect(Set(metrics.map(\.name)).count == metrics.count)
        for metric in metrics {
            #expect(metric.name.hasSuffix("_total") == (metric.kind == .counter), "\(metric)")
        }
    }

    @Test("a metric of an unused feature is declared, but not exported")
    func absent() {
        for name in [
            "grepvine_disk_bytes", "grepvine_tls_failures_total", "grepvine_traces_limited_total",
        ] {
            #expect(report.declarations.contains { $0.name == name })
            #expect(!report.text.contains(name))
        }
    }
}
