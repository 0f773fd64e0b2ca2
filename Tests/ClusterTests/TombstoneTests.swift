import Foundation
import GrepvineReports
import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("Tombstone GC in a cluster")
    struct Tombstones {
        private static let count = 300

        @Test(
            "tombstones stay while an owner is down, and no deleted key returns (T1, T4)")
        func staysDeleted() async throws {
            let arguments = ["--repair-interval", "300ms", "--repair-purge", "300ms"]
            try await ProcessCluster.run(arguments: arguments) { cluster in
                let redis = try cluster.redis(0)
                for key in 0..<Self.count {
                    try #require(try redis.call("SET", "key:\(key)", "v\(key)") == .ok)
                }
                try Self.delete(0..<100, redis)
                try await Self.waitUntilPurged(cluster)

                // One owner is paused and resumes with its old data.
                cluster.pause(2)
                defer { cluster.resume(2) }
                try await cluster.waitUntilDeclaredDead(2)
                try Self.delete(100..<200, redis)
                try await Self.wait(.seconds(14))
                for index in 0..<2 { #expect(try Self.metric("tombstones", cluster, index) == 100) }
                #expect(try Self.metric("tombstone_gc_lag_seconds", cluster, 0) >= 10)
                cluster.resume(2)
                try await Self.waitUntilPurged(cluster)
                try Self.check(deleted: 0..<200, cluster)

                // One owner is killed and restarts empty.
                cluster.kill9(2)
                try await cluster.waitUntilDeclaredDead(2)
                try Self.delete(200..<250, redis)
                try await Self.wait(.seconds(14))
                for index in 0..<2 { #expect(try Self.metric("tombstones", cluster, index) == 50) }
                try await cluster.restart(2)
                try await Self.waitUntilPurged(cluster)
                try Self.check(deleted: 0..<250, cluster)
            }
        }

        private static func delete(_ keys: Range<Int>, _ redis: RedisTestClient) throws {
            for key in keys { try #require(try redis.call("DEL", "key:\(key)").integer == 1) }
        }

        private static func waitUntilPurged(_ cluster: ProcessCluster) async throws {
            try await eventually("all tombstones are purged") {
                try (0..<3).allSatisfy { try metric("tombstones", cluster, $0) == 0 }
            }
        }

        /// Waits for `time`, which callers choose so that a purge based only on age would have run.
        private static func wait(_ time: Duration) async throws {
            let end = ContinuousClock.now + time
            try await eventually("time passes") { ContinuousClock.now >= end }
        }

        /// Checks the keys on each replica. Every node owns every key and serves reads at ONE
        /// locally.
        private static func check(deleted: Range<Int>, _ cluster: ProcessCluster) throws {
            for index in 0..<3 {
                let redis = try cluster.redis(index)
                try #require(try redis.call("CONSISTENCY", "ONE") == .ok)
                for key in 0..<count {
                    let value = try redis.call("GET", "key:\(key)")
                    #expect(
                        value.text == (deleted.contains(key) ? nil : "v\(key)"),
                        "key:\(key) on n\(index + 1)")
                }
                #expect(try redis.call("DBSIZE").integer == Int64(count - deleted.count))
            }
        }

        private static func metric(
            _ name: String, _ cluster: ProcessCluster, _ index: Int
        ) throws -> Int {
            let lines = try cluster.http(index, "/metrics").body.split(separator: "\n")
            let line = lines.first { $0.hasPrefix("grepvine_\(name) ") }
            return try #require(line?.split(separator: " ").last.flatMap { Int($0) })
        }
    }
}
