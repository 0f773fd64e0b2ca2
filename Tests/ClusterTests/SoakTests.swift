import Foundation
import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    /// Short versions of the half-hour runs in `Tests/System/test_replication.py`.
    @Suite("Soak tests", .long)
    struct Soak {
        /// Returns a node's metric samples, keyed by name and labels.
        private static func metrics(
            _ cluster: ProcessCluster, _ index: Int
        ) throws -> [String: String] {
            var samples: [String: String] = [:]
            for line in try cluster.http(index, "/metrics").body.split(separator: "\n") {
                guard let gap = line.lastIndex(of: " "), !line.hasPrefix("#") else { continue }
                let name = line[..<gap].dropFirst("grepvine_".count)
                samples[String(name)] = String(line[line.index(after: gap)...])
            }
            return samples
        }

        /// Prefixes of metrics that must not change in an idle cluster, where anti-entropy runs but
        /// finds no differences.
        private static let quiet = [
            "topology_epoch", "repairs_total", "repair_exchanges", "hints", "recovering",
            "request_errors", "outbox_dropped", "tombstones", "versions_reused", "invalid_frames",
            "members{",
        ]

        private static func quietCounters(_ cluster: ProcessCluster) throws -> [String] {
            try (0..<3).flatMap { index in
                try metrics(cluster, index).filter { sample in
                    quiet.contains { sample.key.hasPrefix($0) }
                }.map { "n\(index + 1) \($0.key) \($0.value)" }
            }.sorted()
        }

        private static func identities(_ cluster: ProcessCluster) async throws -> [String] {
            try await withGrepvineClient(cluster.proxy(0)) { try await $0.memberStatuses() }
                .map { "\($0.name) \($0.incarnation) \($0.bootEpoch)" }.sorted()
        }

        private static func memory(_ cluster: ProcessCluster) throws -> [Int] {
            try (0..<3).map { try cluster.process($0).residentBytes }
        }

        /// Returns whether each node's memory grew by less than 5% plus 2 MiB of slack for a small
        /// process.
        private static func isFlat(_ before: [Int], _ after: [Int]) -> Bool {
            zip(before, after).allSatisfy { before, after in
                after < before + before / 20 + 2 << 20
            }
        }

        private static func write(_ redis: RedisTestClient, _ round: Int) throws {
            let keys = 0..<200
            try redis.socket.write(
                keys.flatMap {
                    RedisTestClient.command(["SET", "k:\(round % 10 * 200 + $0)", "v\(round)"])
                })
            for _ in keys { _ = try redis.reply() }
        }

        /// Waits until no recovery, repair, indexing or hint is pending.
        private static func waitUntilIdle(_ cluster: ProcessCluster) async throws {
            for index in 0..<3 {
                try await eventually("n\(index + 1) is idle") {
                    let metrics = try Self.metrics(cluster, index)
                    return [
                        "repair_running", "repair_differing_partitions", "recovering_partitions",
                        "indexing", "hints",
                    ].allSatisfy { metrics[$0] == "0" }
                }
            }
        }

        private static func sync(_ cluster: ProcessCluster) async throws {
            let server = "\(cluster.plans[0].address)"
            let tool = try await ServerProcess.run(
                ServerProcess.binary, ["await-sync", "--server", server])
            try #require(tool.code == 0, "\(tool.output)")
        }

        @Test("in an idle cluster, repair counters do not change and memory stays flat")
        func idle() async throws {
            // The LAN preset's probe timing tolerates a busy test machine.
            let arguments = ["--enable-chaos", "--repair-interval", "1s", "--gossip-preset", "lan"]
            try await ProcessCluster.run(arguments: arguments) { cluster in
                let redis = try cluster.redis(0)
                for round in 0..<10 { try Self.write(redis, round) }
                try await Self.sync(cluster)
                try await Self.waitUntilIdle(cluster)
                let counters = try Self.quietCounters(cluster)
                let identities = try await Self.identities(cluster)
                let memory = try Self.memory(cluster)
                try #require(counters.count > 60)
                // The sleep is deliberate: the test is that nothing changes over time.
                try await Task.sleep(for: .seconds(10))
                #expect(try Self.quietCounters(cluster) == counters)
                #expect(try await Self.identities(cluster) == identities)
                let later = try Self.memory(cluster)
                #expect(Self.isFlat(memory, later), "\(memory) → \(later) bytes")
                #expect(!(0..<3).contains { cluster.log($0).contains("member-died") })
            }
        }

        @Test("memory stays flat under writes and faults, and replicas converge afterwards")
        func loaded() async throws {
            let arguments = ["--enable-chaos", "--repair-interval", "1s"]
            try await ProcessCluster.run(arguments: arguments) { cluster in
                let redis = try cluster.redis(0)
                var round = 0
                func writing(_ time: Duration) throws {
                    let end = ContinuousClock.now + time
                    while ContinuousClock.now < end {
                        try Self.write(redis, round)
                        round += 1
                        // The sleep limits the write rate; it does not wait for a condition.
                        usleep(20_000)
                    }
                }
                func cycles(_ count: Int) async throws -> [Int] {
                    for _ in 0..<count {
                        try await Self.injectFaults(cluster, writing)
                    }
                    try await Self.sync(cluster)
                    return try Self.memory(cluster)
                }
                var before = try await cycles(2)
                var after = try await cycles(3)
                // On a busy machine a cycle may reach a new peak, so retry. A real leak keeps
                // growing.
                for _ in 0..<3 where !Self.isFlat(before, after) {
                    before = after
                    after = try await cycles(3)
                }
                #expect(Self.isFlat(before, after), "\(before) → \(after) bytes")
                try await Self.checkConverged(cluster)
            }
        }

        /// Injects packet loss on every link, then blocks one node's incoming traffic, then pauses
        /// that node.
        private static func injectFaults(
            _ cluster: ProcessCluster, _ writing: (Duration) throws -> Void
        ) async throws {
            var losses = LinkFaults()
            losses.drop = Probability(millionths: 100_000) ?? .never
            losses.delay = .milliseconds(2)
            for index in 0..<3 {
                _ = try await withGrepvineClient(cluster.proxy(index)) {
                    try await $0.chaos(
                        .set(losses, peer: nil, .outgoing, duration: .milliseconds(1000)))
                }
            }
            try writing(.milliseconds(1100))
            var cut = LinkFaults()
            cut.isCut = true
            _ = try await withGrepvineClient(cluster.proxy(2)) {
                try await $0.chaos(.set(cut, peer: nil, .incoming, duration: .milliseconds(700)))
            }
            try writing(.milliseconds(800))
            cluster.pause(2)
            defer { cluster.resume(2) }
            try writing(.milliseconds(500))
        }

        /// Checks that no work is pending and that all replicas hold the same values.
        private static func checkConverged(_ cluster: ProcessCluster) async throws {
            for index in 0..<3 {
                try await eventually("nothing is pending on n\(index + 1)") {
                    let metrics = try Self.metrics(cluster, index)
                    let faults = try await Grep.tool([
                        "chaos", "show", "--server", "\(cluster.plans[index].address)",
                    ])
                    return faults.output.contains("queued 0 bytes")
                        && ["hints", "pending_writes", "pending_reads"]
                            .allSatisfy { metrics[$0] == "0" }
                }
            }
            let copies = try (0..<3).map { index in
                let redis = try cluster.redis(index)
                try #require(try redis.call("CONSISTENCY", "ONE") == .ok)
                return try redis.call(["MGET"] + (0..<2000).map { "k:\($0)" })
            }
            #expect(copies[0] == copies[1] && copies[1] == copies[2])
            #expect(copies[0].elements?.contains(.null) == false)
        }
    }
}
