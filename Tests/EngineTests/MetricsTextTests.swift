import Foundation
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

    @Test("the reference page matches the declarations")
    func reference() throws {
        let file = URL(filePath: #filePath)
            .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
            .appending(path: "docs/reference/metrics.md")
        let entries = report.declarations.sorted { $0.name < $1.name }.map(Self.entry)
        let page = Self.introduction + "\n" + entries.joined()
        if ProcessInfo.processInfo.environment["UPDATE_REFERENCE"] == "1" {
            try page.write(to: file, atomically: true, encoding: .utf8)
        }
        let isCurrent = try String(contentsOf: file, encoding: .utf8) == page
        #expect(isCurrent, "run UPDATE_REFERENCE=1 make test ONLY=MetricsTextTests")
    }

    private static let introduction = """
        # Metrics

        A node serves these metrics at `/metrics`, with fuller help texts. Each describes that node.
        Names that end in `_total` are counters; the others are gauges unless marked. Those of
        disks, TLS and tracing appear only if the feature is in use.
        See also [Monitoring](../operations/monitoring.md).

        `UPDATE_REFERENCE=1 make test ONLY=MetricsTextTests` generates this page.
        """

    /// Returns a metric's line: the first clause of its help, without asides and without what the
    /// name, the labels or the introduction say.
    private static func entry(_ metric: PrometheusWriter.Declaration) -> String {
        let aside = #/\s\([^)]*\)|, as coordinator[^,]*,|\s(?:on|by|as seen by) this node(?!')/#
        let help = metric.help.replacing(aside, with: "")
        let end = #/[.;:](\s|$)|, (by|in bytes|in seconds|including|such|as|so|which|because|to)\b/#
        let summary = help[..<(help.firstRange(of: end)?.lowerBound ?? help.endIndex)]
        let labels = metric.labels.isEmpty ? "" : "{\(metric.labels.joined(separator: ","))}"
        let kind = metric.kind == .histogram ? " (histogram)" : ""
        return "\n`\(metric.name)\(labels)`\(kind): \(summary).\n"
    }
}
