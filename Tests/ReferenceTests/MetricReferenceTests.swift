import Testing

@testable import GrepvineEngine
@testable import NodeTestSupport

@Suite("docs/reference/metrics.md")
struct MetricReferenceTests {
    @Test("the reference of metrics is current")
    func isCurrent() throws {
        let introduction = """
            A node serves these metrics at `/metrics`, with fuller help texts. Each describes that node.
            Names that end in `_total` are counters; the others are gauges unless marked. Those of
            disks, TLS and tracing appear only if the feature is in use.
            See also [Monitoring](../operations/monitoring.md).

            Later releases [keep](compatibility.md) the name and the type of every metric that is not
            marked as unstable.
            """
        let metrics = PrometheusRenderer.report(TestNode().node).declarations
        try GeneratedFile.expectPage(
            "docs/reference/metrics.md", title: "Metrics",
            [introduction] + metrics.sorted { $0.name < $1.name }.map(Self.entry))
    }

    /// Returns a metric's line: the first clause of its help, without asides and without what the
    /// name, the labels or the introduction say.
    private static func entry(_ metric: PrometheusWriter.Declaration) -> String {
        let aside = #/\s\([^)]*\)|, as coordinator[^,]*,|\s(?:on|by|as seen by) this node(?!')/#
        let help = metric.help.replacing(aside, with: "")
        let end = #/[.;:](\s|$)|, (by|in bytes|in seconds|including|such|as|so|which|because|to)\b/#
        let summary = help[..<(help.firstRange(of: end)?.lowerBound ?? help.endIndex)]
        let labels = metric.labels.isEmpty ? "" : "{\(metric.labels.joined(separator: ","))}"
        let kind = metric.kind == .histogram ? " (histogram)" : ""
        return "`\(metric.name)\(labels)`\(Markdown.stability(metric.isStable))\(kind): \(summary)."
    }
}
