import Foundation
import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Fault injection", .long)
    struct Chaos {
        private static let arguments = ["--enable-chaos"]

        /// Runs `grepvine chaos` against one node.
        private static func chaos(
            _ cluster: ProcessCluster, _ index: Int, _ arguments: [String]
        ) async throws -> (code: Int32, output: String) {
            let server = ["--server", "\(cluster.plans[index].address)"]
            return try await ServerProcess.run(
                ServerProcess.binary, ["chaos"] + arguments + server)
        }

        private static func apply(
            _ cluster: ProcessCluster, _ indices: [Int], _ arguments: [String]
        ) async throws {
            for index in indices {
                let tool = try await chaos(cluster, index, arguments)
                try #require(tool.code == 0, "\(tool.output)")
            }
        }

        /// Returns one of the counts that `chaos show` prints for the first node.
        private static func count(_ name: String, in cluster: ProcessCluster) async throws -> Int {
            let output = try await chaos(cluster, 0, ["show", "--json"]).output
            let report = try JSONSerialization.jsonObject(with: Data(output.utf8))
            let counts = (report as? [String: Any])?["counts"] as? [String: Int]
            return try #require(counts?[name], "\(output)")
        }

        /// Returns the liveness of each member, by name, as one node sees it.
        private static func states(
            _ cluster: ProcessCluster, _ index: Int
        ) async throws -> [String: MemberStatus.Liveness] {
            let members = try await withGrepvineClient(cluster.proxy(index)) {
                try await $0.memberStatuses()
            }
            return Dictionary(uniqueKeysWithValues: members.map { ($0.name, $0.liveness) })
        }

        /// Writes the keys in one pipeline. The first failure ends the test, which prints the logs.
        private static func write(_ cluster: ProcessCluster, _ keys: Range<Int>) throws {
            let redis = try cluster.redis(0)
            try redis.socket.write(
                keys.flatMap { RedisTestClient.command(["SET", "k:\($0)", "v\($0)"]) })
            for key in keys {
                let reply = try redis.reply()
                try #require(reply == .ok, "\(key): \(reply)")
            }
        }

        /// Reads the keys in one pipeline through the given node and checks their values.
        private static func read(
            _ cluster: ProcessCluster, _ index: Int, _ keys: Range<Int>, level: String = "QUORUM"
        ) throws {
            let redis = try cluster.redis(index)
            try #require(try redis.call("CONSISTENCY", level) == .ok)
            try redis.socket.write(keys.flatMap { RedisTestClient.command(["GET", "k:\($0)"]) })
            for key in keys {
                let found = try redis.reply()
                try #require(found.text == "v\(key)", "\(key): \(found)")
            }
        }

        @Test("without --enable-chaos a node rejects chaos commands")
        func off() async throws {
            try await ProcessCluster.run(1) { cluster in
                let tool = try await Self.chaos(cluster, 0, ["show"])
                #expect(tool.code == 2)
                #expect(
                    tool.output.contains("chaos is off: start the node with --enable-chaos"))
                #expect(!cluster.log(0).contains("chaos"))
            }
        }

        @Test(
            "a node whose packets are dropped is declared dead, then rejoins; writes continue"
        )
        func oneWay() async throws {
            try await ProcessCluster.run(arguments: Self.arguments) { cluster in
                #expect(cluster.log(0).contains("chaos-enabled"))
                // With one link down, the remaining node probes n3 on behalf of n1.
                try await Self.apply(cluster, [0], ["partition", "--peer", "n3"])
                try Self.write(cluster, 0..<200)
                #expect(try await Self.states(cluster, 1)["n3"] == .alive)
                try await eventually("status reports the broken link") {
                    let status = try await ServerProcess.run(
                        ServerProcess.binary, ["status", "--server", "\(cluster.plans[1].address)"])
                    return status.code == 1 && status.output.contains("n1: does not reach n3")
                }
                // Both peers drop what n3 sends. n3 still receives their packets and sees no error.
                try await Self.apply(
                    cluster, [0, 1], ["partition", "--peer", "n3", "--direction", "in"])
                for index in 0..<2 {
                    try await eventually("n\(index + 1) gives n3 up") {
                        try await Self.states(cluster, index)["n3"] == .dead
                    }
                }
                try Self.write(cluster, 200..<400)
                try #require(try await Self.count("dropped", in: cluster) > 0)
                try await Self.apply(cluster, [0, 1], ["heal"])
                for index in 0..<3 {
                    try await eventually("n\(index + 1) sees three alive") {
                        try await Self.states(cluster, index).values.allSatisfy { $0 == .alive }
                    }
                }
                let server = "\(cluster.plans[0].address)"
                let tool = try await ServerProcess.run(
                    ServerProcess.binary, ["await-sync", "--server", server])
                try #require(tool.code == 0, "\(tool.output)")
                try Self.read(cluster, 2, 0..<400, level: "ONE")
                #expect(cluster.log(0).contains("chaos-set"))
                #expect(cluster.log(0).contains("chaos-healed"))
            }
        }

        @Test("anti-entropy runs as soon as a partitioned node is reachable again (A1)")
        func antiEntropyAfterHeal() async throws {
            let arguments = ["--hints-memory", "0", "--repair-interval", "10m"]
            try await ProcessCluster.run(arguments: Self.arguments + arguments) { cluster in
                try await Self.apply(cluster, [2], ["partition"])
                for index in 0..<2 {
                    try await eventually("n\(index + 1) gives n3 up") {
                        try await Self.states(cluster, index)["n3"] == .dead
                    }
                }
                try Self.write(cluster, 0..<500)
                // The connections of n3 stayed open, so only gossip shows that it is back.
                try await Self.apply(cluster, [2], ["heal"])
                try await eventually("n3 has the writes it missed") {
                    let keys = try cluster.http(2, "/metrics").body.split(separator: "\n")
                    return keys.contains("grepvine_keys 500")
                }
                try Self.read(cluster, 2, 0..<500, level: "ONE")
            }
        }

        @Test("every QUORUM write succeeds with 10% packet loss and 5% duplication")
        func losses() async throws {
            try await ProcessCluster.run(arguments: Self.arguments) { cluster in
                try await Self.apply(
                    cluster, [0, 1, 2], ["set", "--drop", "10%", "--duplicate", "5%"])
                // Pipelined writes share packets, so small batches are needed to send many.
                for start in stride(from: 0, to: 500, by: 5) {
                    try Self.write(cluster, start..<start + 5)
                }
                #expect(try await Self.count("dropped", in: cluster) > 5)
                #expect(try await Self.count("duplicated", in: cluster) > 0)
                // Under this loss, a long pipeline of reads can take as long as their timeout.
                try Self.read(cluster, 1, 0..<10)
                try await Self.apply(cluster, [0, 1, 2], ["heal"])
                try Self.read(cluster, 1, 0..<500)
                #expect(!(0..<3).contains { cluster.log($0).contains("member-died") })
            }
        }

        @Test("an injected delay holds frames back, expires on time and leaves none buffered")
        func delay() async throws {
            try await ProcessCluster.run(arguments: Self.arguments) { cluster in
                try await Self.apply(
                    cluster, [0],
                    ["set", "--direction", "out", "--delay", "50ms", "--for", "4s"])
                let clock = ContinuousClock()
                let started = clock.now
                try Self.write(cluster, 0..<10)
                #expect(clock.now - started > .milliseconds(50))
                let shown = try await Self.chaos(cluster, 0, ["show"])
                #expect(shown.output.contains("all   out"), "\(shown.output)")
                try await eventually("the delay ends") {
                    try await Self.chaos(cluster, 0, ["show"]).output.hasPrefix("no faults\n")
                }
                #expect(cluster.log(0).contains("chaos-ended"))
                try await eventually("no delayed frames remain") {
                    try await Self.count("queued_bytes", in: cluster) == 0
                }
                #expect(try await Self.count("delayed", in: cluster) >= 20)
                #expect(try await Self.count("overflowed", in: cluster) == 0)
                #expect(!(0..<3).contains { cluster.log($0).contains("member-died") })
            }
        }

        @Test("a fault for an unknown peer is rejected")
        func unknownPeer() async throws {
            try await ProcessCluster.run(2, arguments: Self.arguments) { cluster in
                let tool = try await Self.chaos(cluster, 0, ["partition", "--peer", "n9"])
                #expect(tool.code == 2)
                #expect(
                    tool.output.contains("this node has no peer n9; its peers are: n2"),
                    "\(tool.output)")
            }
        }
    }
}
