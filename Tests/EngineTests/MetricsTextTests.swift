import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineReplication
@testable import NodeTestSupport

@Suite("Metric help texts")
struct MetricsTextTests {
    @Test("each help text is a unique, self-contained sentence")
    func help() {
        let test = TestNode()
        test.node.metrics.chaos = ChaosCounts()
        test.node.metrics.disk = DiskMetrics(
            files: 0, bytes: 0, free: 0, largestFile: 0, written: 0, syncs: LatencyHistogram(),
            fullReason: nil)
        let text = PrometheusRenderer.text(test.node)
        let texts = text.split(separator: "\n").filter { $0.hasPrefix("# HELP ") }.map {
            $0.split(separator: " ", maxSplits: 3)
        }
        #expect(texts.count > 100)
        let vague: Set<Substring> = ["Those", "Their", "They", "Them", "Of", "It", "That", "What"]
        for line in texts {
            let words = line[3].split(separator: " ")
            #expect(words.count >= 4 && !vague.contains(words[0]), "\(line[2]): \(line[3])")
            #expect(!words.contains { $0 == "them" || $0 == "them." }, "\(line[2]): \(line[3])")
            #expect(line[3].hasSuffix("."), "\(line[2]): \(line[3])")
        }
        #expect(
            Set(texts.map { $0[3] }).count == texts.count, "two metrics have the same help text")
    }
}
