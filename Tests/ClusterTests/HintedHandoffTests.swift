import Foundation
import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Hinted handoff")
    struct Handoff {
        /// Flags that postpone anti-entropy, so that only hints can deliver missed writes.
        private static let arguments = ["--repair-interval", "10m"]

        private static func metric(_ cluster: ProcessCluster, _ index: Int, _ name: String) throws
            -> Int
        {
            try cluster.http(index, "/metrics").body.split(separator: "\n").reduce(0) { sum, line in
                guard line.hasPrefix("grepvine_\(name)") else { return sum }
                return sum + (line.split(separator: " ").last.flatMap { Int($0) } ?? 0)
            }
        }

        @Test("hints deliver the writes that a paused owner missed once it resumes (H1, H2)", .long)
        func stopped() async throws {
            try await ProcessCluster.run(arguments: Self.arguments) { cluster in
                cluster.pause(2)
                defer { cluster.resume(2) }
                try await cluster.waitUntilDeclaredDead(2)
                let redis = try cluster.redis(0)
                for key in 0..<2000 {
                    try #require(try redis.call("SET", "k:\(key % 1000)", "\(key)") == .ok)
                }
                // Writes for a dead owner become hints immediately, not after their deadline.
                #expect(try Self.metric(cluster, 0, "hints ") == 1000)
                let tool = try await Self.awaitSync(cluster, "--timeout", "1s")
                #expect(tool.code == 1)
                #expect(tool.output.contains("not in sync"), "\(tool.output)")
                cluster.resume(2)
                try await eventually("all hints are delivered") {
                    try Self.metric(cluster, 0, "hints ") == 0
                }
                let replayed = "hints_total{owner=\"n3\",event=\"replayed\"}"
                #expect(try Self.metric(cluster, 0, replayed) >= 1000)
                let late = try cluster.redis(2)
                try #require(try late.call("CONSISTENCY", "ONE") == .ok)
                for key in 0..<1000 {
                    try #require(try late.call("GET", "k:\(key)").text == "\(key + 1000)")
                }
            }
        }

        @Test("hints also cover writes that a client coordinates itself (H1)")
        func client() async throws {
            try await ProcessCluster.run(arguments: Self.arguments) { cluster in
                try await withGrepvineClient(cluster.direct) { client in
                    for server in cluster.direct.seeds { _ = try await client.settings(of: server) }
                    _ = try await client.strings.with(consistency: .all).set("first", "v")
                    cluster.pause(2)
                    defer { cluster.resume(2) }
                    for key in 0..<50 {
                        try await client.strings.with(consistency: .quorum).set(
                            "k:\(key)", "\(key)")
                    }
                    try await eventually("the other owners store hints") {
                        try Self.metric(cluster, 0, "hints ") + Self.metric(cluster, 1, "hints ")
                            >= 50
                    }
                }
                try await eventually("all hints are delivered") {
                    try Self.metric(cluster, 0, "hints ") + Self.metric(cluster, 1, "hints ") == 0
                }
                let late = try cluster.redis(2)
                try #require(try late.call("CONSISTENCY", "ONE") == .ok)
                for key in 0..<50 {
                    try #require(try late.call("GET", "k:\(key)").text == "\(key)")
                }
            }
        }

        @Test("await-sync returns once a restarted owner has caught up (H2)")
        func awaitSync() async throws {
            try await ProcessCluster.run(arguments: Self.arguments) { cluster in
                let first = try await Self.awaitSync(cluster)
                #expect(first.code == 0, "\(first.output)")
                #expect(first.output.contains("in sync"))
                cluster.kill9(2)
                let redis = try cluster.redis(1)
                for key in 0..<500 {
                    try #require(try redis.call("SET", "k:\(key)", "v") == .ok)
                }
                try await cluster.restart(2)
                let tool = try await Self.awaitSync(cluster, "--json")
                #expect(tool.code == 0, "\(tool.output)")
                #expect(tool.output.contains("\"in_sync\":true"))
                let late = try cluster.redis(2)
                try #require(try late.call("CONSISTENCY", "ONE") == .ok)
                for key in 0..<500 {
                    try #require(try late.call("GET", "k:\(key)").text == "v")
                }
            }
        }

        private static func awaitSync(_ cluster: ProcessCluster, _ arguments: String...)
            async throws -> (code: Int32, output: String)
        {
            let server = cluster.plans[0].address
            let tool = try await ServerProcess.run(
                ServerProcess.binary, ["await-sync", "--server", "\(server)"] + arguments)
            return (tool.code, tool.output)
        }
    }
}
