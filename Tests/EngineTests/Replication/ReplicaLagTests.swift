import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Replica lag")
struct ReplicaLagTests {
    private static let third = NodeID(high: 3, low: 1)

    /// Returns the lag of each peer of the first node, rounded to seconds.
    private func lag(_ cluster: ThreeNodeCluster) -> [String: Int] {
        cluster.nodes[0].node.context.replicaLag.mapValues { Int(($0 / .seconds(1)).rounded()) }
    }

    @Test(
        "lag rises from the first missed write, and returns to zero after hints or repair",
        arguments: ["hints", "expired hints", "no hints"])
    func outage(_ mode: String) {
        let cluster = ThreeNodeCluster {
            if mode == "expired hints" { $0.hints.maxAge = .seconds(1) }
            if mode == "no hints" { $0.hints.memoryPerNode = 0 }
        }
        cluster.isolated = [2]
        for test in cluster.nodes.prefix(2) {
            test.node.handle(.linkDown(Self.third), at: test.now)
        }
        cluster.run(for: .seconds(1))
        #expect(lag(cluster) == ["n2": 0, "n3": 0])
        for (key, seconds) in [("first", 1), ("second", 2)] {
            #expect(cluster.call([["SET", key, "v"]]).reply == "+OK\r\n")
            cluster.run(for: .seconds(1))
            #expect(lag(cluster) == ["n2": 0, "n3": seconds])
        }
        cluster.isolated = []
        for test in cluster.nodes.prefix(2) {
            test.node.handle(.linkUp(Self.third), at: test.now)
        }
        cluster.run(for: .seconds(3))
        #expect(cluster.value(of: "first", at: 2) == "v")
        #expect(cluster.nodes[0].samples[#"replica_lag_seconds{peer="n3"}"#] == "0")
    }

    @Test("the series of a removed peer disappear")
    func removal() {
        let cluster = ThreeNodeCluster()
        _ = cluster.call([["SET", "k", "v"]])
        func series(_ peer: String) -> Int {
            cluster.nodes[0].samples.keys.count { $0.hasPrefix("replica_") && $0.contains(peer) }
        }
        #expect(series("n2") == 30 && series("n3") == 30)
        cluster.install(cluster.topology(ownedBy: [0, 1], without: 2), on: [0])
        cluster.nodes[0].node.context.updatePeers()
        #expect(series("n2") == 30 && series("n3") == 0)
    }

    @Test("a peer's name is escaped")
    func escaping() {
        var report = PrometheusWriter()
        report.gauge("x", "Help.", by: "peer", [("a\"b\\c\nd", 1)])
        #expect(report.text.hasSuffix(#"grepvine_x{peer="a\"b\\c\nd"} 1"# + "\n"))
    }
}
