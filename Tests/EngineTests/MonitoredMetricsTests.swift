import Foundation
import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Metrics of the dashboard and the alerts")
struct MonitoredMetricsTests {
    private static let root = URL(filePath: #filePath)
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

    /// The names of the series that a node with a memory limit, a data directory and TLS exports.
    private static func exportedNames() -> Set<String> {
        let test = TestNode { $0.limits.maxMemory = 16 << 20 }
        test.node.metrics.tls = TLSMetrics()
        test.node.metrics.disk = DiskMetrics()
        let types = PrometheusRenderer.text(test.node).split(separator: "\n")
            .filter { $0.hasPrefix("# TYPE ") }.map { $0.split(separator: " ") }
        return Set(
            types.flatMap { words in
                (words[3] == "histogram" ? ["_bucket", "_sum", "_count"] : [""]).map {
                    "\(words[2])\($0)"
                }
            })
    }

    @Test(
        "every metric that the file names is exported by a node",
        arguments: [
            "deploy/grafana/dashboard.json", "deploy/prometheus/alerts.yml",
            "deploy/prometheus/alerts-test.yml", "docs/operations/monitoring.md",
            "docs/operations/troubleshooting.md",
        ])
    func namesExist(_ path: String) throws {
        let text = try String(contentsOf: Self.root.appending(path: path), encoding: .utf8)
        let words = text.split { !$0.isLetter && !$0.isNumber && $0 != "_" }
        let names = words.filter {
            ($0.hasPrefix("grepvine_") || $0.hasPrefix("process_")) && !$0.hasSuffix("_")
        }
        #expect(!names.isEmpty)
        let used: Set<String> = Set(names.map { String($0) })
        #expect(used.subtracting(Self.exportedNames()) == [])
    }
}
