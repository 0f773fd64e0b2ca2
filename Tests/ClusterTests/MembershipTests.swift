import Foundation
import Grepvine
import Testing

extension ClusterTests {
    @Suite("Membership of real processes")
    struct Membership {
        /// How long the node is paused. For a longer run: `GREPVINE_STALL=20 swift test --filter
        /// ClusterTests`.
        private static var stall: Duration {
            .seconds(Int(ProcessInfo.processInfo.environment["GREPVINE_STALL"] ?? "") ?? 4)
        }

        @Test("a paused node is suspected, refutes on resuming, and stays in the topology")
        func stopped() async throws {
            try await ProcessCluster.run { cluster in
                let before = try await Self.members(cluster, 0)
                cluster.pause(1)
                defer { cluster.resume(1) }
                let clock = ContinuousClock()
                let end = clock.now + Self.stall
                for index in [0, 2] {
                    try await eventually("n\(index + 1) suspects n2") { () -> Bool in
                        let members = try await Self.members(cluster, index)
                        return members.contains { $0.name == "n2" && $0.liveness != .alive }
                            && cluster.log(index).contains("member-suspected")
                    }
                }
                try await eventually("the pause is over") { clock.now >= end }
                // The node keeps its membership and its partitions even if it was declared dead.
                let during = try await Self.members(cluster, 0)
                try #require(during.map(\.id) == before.map(\.id))
                try #require(during.map(\.ownedPartitions) == before.map(\.ownedPartitions))
                cluster.resume(1)
                for index in 0..<3 {
                    try await eventually(
                        "n\(index + 1) sees all members alive"
                    ) {
                        try await Self.members(cluster, index).allSatisfy { $0.liveness == .alive }
                    }
                }
                let after = try await Self.members(cluster, 2)
                let stopped = try #require(after.first { $0.name == "n2" })
                #expect(stopped.incarnation > 0)
                #expect(stopped.bootEpoch == before.first { $0.name == "n2" }?.bootEpoch)
                #expect(after.map(\.ownedPartitions) == before.map(\.ownedPartitions))
                #expect(!cluster.log(1).contains("member-died"))
            }
        }

        @Test("a process with a duplicate id exits, and each process logs the other's address (S1)")
        func duplicate() async throws {
            try await ProcessCluster.run { cluster in
                let ports = try LoopbackPort.free(3)
                let log = cluster.directory.path + "/double.log"
                let double = try ServerProcess(
                    [
                        "serve", "--name", "n1", "--port", "\(ports[0])", "--resp-port",
                        "\(ports[1])", "--http-port", "\(ports[2])", "--gossip-preset", "local",
                        "--seeds", cluster.plans.map { "\($0.address)" }.joined(separator: ","),
                    ], log: log)
                defer { double.kill9() }
                let code = try await eventually("the second process exits") {
                    double.exitCode
                }
                #expect(code == 2)
                #expect(double.logText.contains("\(cluster.plans[0].address)"))
                try await eventually("the first process logs the address of the second") {
                    cluster.log(0).contains("127.0.0.1:\(ports[0]) uses this node's id")
                }
                try #require(cluster.process(0).exitCode == nil)
                for index in 1..<3 {
                    try await eventually("n\(index + 1) sees the first process alive") {
                        let first = try await Self.members(cluster, index).first { $0.name == "n1" }
                        return first?.address == cluster.plans[0].address
                            && first?.liveness == .alive
                    }
                }
            }
        }

        @Test("seeds may be host names, and the node exports gossip metrics")
        func seedByName() async throws {
            try await ProcessCluster.run(starting: false) { cluster in
                for index in 0..<3 {
                    let others = cluster.plans.map { "localhost:\($0.port)" }
                    guard let position = cluster.plans[index].arguments.firstIndex(of: "--seeds")
                    else {
                        throw HarnessError("the node has no --seeds argument")
                    }
                    cluster.plans[index].arguments[position + 1] = others.joined(separator: ",")
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                for line in [
                    "grepvine_gossip_sent_packets_total{kind=\"ping\"}",
                    "grepvine_gossip_received_packets_total{kind=\"ack\"}",
                    "grepvine_topology_members 3", "grepvine_gossip_local_health",
                ] {
                    try await eventually(line) {
                        try cluster.http(0, "/metrics").body.contains(line)
                    }
                }
            }
        }

        private static func members(
            _ cluster: ProcessCluster, _ index: Int
        ) async throws -> [MemberStatus] {
            try await withGrepvineClient(cluster.proxy(index)) { try await $0.memberStatuses() }
        }
    }
}
