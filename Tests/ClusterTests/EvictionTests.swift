import Foundation
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Eviction in a cluster loaded with three times its memory", .long)
    struct Eviction {
        private static let limit = 16 << 20
        private static let arguments = [
            "--max-memory", "16m", "--eviction", "s3fifo", "--value-compression", "off",
        ]
        private static let hot = 0..<50

        private static func metric(_ cluster: ProcessCluster, _ index: Int, _ name: String) throws
            -> Int
        {
            let text = try cluster.http(index, "/metrics").body
            let line = text.split(separator: "\n").first { $0.hasPrefix("grepvine_\(name) ") }
            return try #require(line?.split(separator: " ").last.flatMap { Int($0) })
        }

        /// Writes the keys in batches to each node in turn. Every fifth batch, checks memory use
        /// and reads the hot keys.
        private static func fill(_ cluster: ProcessCluster, _ keys: Range<Int>) throws {
            let clients = try (0..<3).map { try cluster.redis($0) }
            let value = String(repeating: "x", count: 1000)
            for first in stride(from: keys.lowerBound, to: keys.upperBound, by: 100) {
                let redis = clients[first / 100 % 3]
                let batch = first..<min(first + 100, keys.upperBound)
                try redis.socket.write(
                    batch.flatMap { RedisTestClient.command(["SET", "k\($0)", value]) })
                for key in batch { try #require(try redis.reply() == .ok, "SET k\(key)") }
                guard first / 100 % 5 == 0 else { continue }
                for index in 0..<3 {
                    let used = try metric(cluster, index, "memory_allocated_bytes")
                    // Compaction may use one segment above the limit.
                    try #require(used <= limit + limit / 64 + 4096, "node \(index): \(used)")
                }
                for key in hot { try #require(try redis.call("GET", "hot\(key)").text == "v") }
            }
        }

        private static func sync(_ cluster: ProcessCluster) async throws {
            let server = cluster.plans[0].address
            let tool = try await ServerProcess.run(
                ServerProcess.binary, ["await-sync", "--server", "\(server)"])
            try #require(tool.code == 0, "\(tool.output)")
        }

        /// Returns the keys that each node stores, by reading from it at consistency level ONE.
        private static func storedKeys(_ cluster: ProcessCluster, _ keys: Range<Int>) throws
            -> [Set<Int>]
        {
            try (0..<3).map { index in
                let redis = try cluster.redis(index)
                try #require(try redis.call("CONSISTENCY", "ONE") == .ok)
                return try Set(keys.filter { try redis.call("GET", "k\($0)") != .null })
            }
        }

        @Test("writes succeed, hot keys stay, replicas agree and no evicted key returns (E1)")
        func filling() async throws {
            try await ProcessCluster.run(arguments: Self.arguments) { cluster in
                let redis = try cluster.redis(0)
                for key in Self.hot { try #require(try redis.call("SET", "hot\(key)", "v") == .ok) }
                try Self.fill(cluster, 0..<40_000)
                try await Self.sync(cluster)
                let sample = 0..<2000
                let before = try Self.storedKeys(cluster, sample)
                #expect(before[0] == before[1] && before[1] == before[2])
                #expect(before[0].count < 200)
                let keys = try (0..<3).map { try Self.metric(cluster, $0, "keys") }
                #expect(keys[0] == keys[1] && keys[1] == keys[2], "\(keys)")
                #expect((5000...20_000).contains(keys[0]), "\(keys)")
                // One owner restarts with empty memory before the next round of writes.
                cluster.kill9(2)
                try await cluster.restart(2)
                try Self.fill(cluster, 40_000..<50_000)
                try await Self.sync(cluster)
                let after = try Self.storedKeys(cluster, sample)
                #expect(after[0] == after[1] && after[1] == after[2])
                #expect(after[2].isSubset(of: before[0]), "\(after[2].subtracting(before[0]))")
                for key in Self.hot {
                    for index in 0..<3 {
                        let redis = try cluster.redis(index)
                        try #require(try redis.call("GET", "hot\(key)").text == "v")
                    }
                }
            }
        }
    }
}
