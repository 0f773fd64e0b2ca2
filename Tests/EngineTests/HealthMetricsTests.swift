import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Health metrics")
struct HealthMetricsTests {
    /// Returns the value of each series, by its name without `grepvine_` and its labels.
    private static func samples(of test: TestNode) -> [String: String] {
        var samples: [String: String] = [:]
        for line in PrometheusRenderer.text(test.node).split(separator: "\n") {
            guard line.hasPrefix("grepvine_"), let space = line.lastIndex(of: " ") else { continue }
            samples[String(line[..<space].dropFirst(9))] = String(line[space...].dropFirst())
        }
        return samples
    }

    @Test("losing one of three replicas leaves a quorum, and losing two does not")
    func lostMembers() {
        let cluster = ThreeNodeCluster()
        let first = cluster.nodes[0]
        func state() -> [String?] {
            let samples = Self.samples(of: first)
            return [
                "member_reachable{member=\"n2\"}", "under_replicated_partitions",
                "unavailable_partitions", "ready",
            ].map { samples[$0] }
        }
        #expect(state() == ["1", "0", "0", "1"])
        #expect(Self.samples(of: first)["replication_factor"] == "3")
        first.node.handle(.linkDown(cluster.nodes[1].node.id), at: first.now)
        #expect(state() == ["0", "1024", "0", "1"])
        first.node.handle(.linkDown(cluster.nodes[2].node.id), at: first.now)
        #expect(state() == ["0", "1024", "1024", "0"])
        #expect(Self.samples(of: first)["council_majority"] == "0")
        #expect(Self.samples(of: first)["healthy"] == "0")
    }

    @Test("a single node is healthy and not under-replicated")
    func singleNode() {
        let samples = Self.samples(of: TestNode())
        #expect(samples["healthy"] == "1" && samples["council_majority"] == "1")
        #expect(samples["replication_factor"] == "1")
        #expect(samples["under_replicated_partitions"] == "0")
    }

    @Test("a node that has not joined is not ready, and reports nothing about partitions")
    func waitingNode() {
        let samples = Self.samples(
            of: TestNode { $0.seeds = [GrepvineAddress(host: "h", port: 1)] })
        #expect(samples["ready"] == "0")
        #expect(samples["unavailable_partitions"] == nil)
        #expect(samples["node_info{name=\"n1\",zone=\"\",cluster_id=\"\"}"] == "1")
    }

    @Test("memory is reported as full once writes are rejected")
    func fullMemory() {
        let test = TestNode { $0.limits.maxMemory = 16 << 20 }
        let client = TestRedisClient(test)
        #expect(Self.samples(of: test)["memory_capacity_bytes"] == "\(14 << 20)")
        #expect(Self.samples(of: test)["memory_full"] == "0")
        let value = String(repeating: "v", count: 100_000)
        for number in 0..<160 { _ = client.call("SET", "k\(number)", value) }
        test.advance(.seconds(2))
        #expect(Self.samples(of: test)["memory_full"] == "1")
    }

    @Test("quotes and backslashes in a node's name are escaped")
    func escaping() {
        let text = PrometheusRenderer.text(TestNode { $0.name = #"a"b\c"# }.node)
        #expect(text.contains(#"grepvine_member_reachable{member="a\"b\\c"} 1"#))
        #expect(!text.contains(#"a"b"#))
    }
}
