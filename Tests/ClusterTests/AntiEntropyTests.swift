import Foundation
import Grepvine
import GrepvineReports
import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("Anti-entropy")
    struct AntiEntropyRepair {
        @Test("a paused owner receives the writes it missed, and only those (A1, A2)")
        func missed() async throws {
            let arguments = ["--repair-interval", "300ms", "--repair-bandwidth", "1g"]
            try await ProcessCluster.run(arguments: arguments) { cluster in
                let redis = try cluster.redis(0)
                for key in 0..<1000 {
                    try #require(try redis.call("SET", "same:\(key)", "\(key)") == .ok)
                }
                cluster.pause(2)
                defer { cluster.resume(2) }
                try await cluster.waitUntilDeclaredDead(2)
                // Write more than one node's hint limit, so that anti-entropy must deliver the
                // rest.
                let value = String(repeating: "long ", count: 200_000)
                for key in 0..<100 {
                    try #require(try redis.call("SET", "missed:\(key)", value) == .ok)
                }
                try #require(try redis.call("DEL", "same:7").integer == 1)
                let metrics = try cluster.http(0, "/metrics").body.split(separator: "\n")
                let hintsMetric = "grepvine_hints "
                #expect(metrics.contains { $0.hasPrefix(hintsMetric) && $0 != hintsMetric + "0" })
                let dropped = "grepvine_hints_total{owner=\"n3\",event=\"dropped\"} "
                #expect(metrics.contains { $0.hasPrefix(dropped) && $0 != dropped + "0" })
                cluster.resume(2)
                let late = try cluster.redis(2)
                try #require(try late.call("CONSISTENCY", "ONE") == .ok)
                // n3 owns every key, so it serves a read at ONE from its own replica.
                try await eventually("n3 has caught up") {
                    try late.call("GET", "same:7") == .null
                        && (0..<100).allSatisfy { key in
                            try late.call("STRLEN", "missed:\(key)").integer == 1_000_000
                        }
                }
                try await Self.check(cluster)
            }
        }

        /// Checks that the replicas agree and that anti-entropy transferred only the missed
        /// records.
        private static func check(_ cluster: ProcessCluster) async throws {
            try await eventually("all nodes see one another again") {
                try cluster.http(2, "/readyz").status == 200
                    && [0, 1].allSatisfy { cluster.log($0).contains("member-recovered") }
            }
            let server = cluster.plans[0].address
            let tool = try await ServerProcess.run(
                ServerProcess.binary, ["repair", "--watch", "--server", "\(server)"])
            #expect(tool.code == 0, "\(tool.output)")
            #expect(tool.output.contains("n1") && tool.output.contains("n3"))
            let applied = try (0..<3).reduce(0) { sum, index in
                let line = try cluster.http(index, "/metrics").body.split(separator: "\n").first {
                    $0.hasPrefix("grepvine_repairs_total{cause=\"anti-entropy\"}")
                }
                return sum + (line?.split(separator: " ").last.flatMap { Int($0) } ?? 0)
            }
            #expect((10...101).contains(applied), "\(applied) records repaired")
        }
    }
}
