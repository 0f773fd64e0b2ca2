import Foundation
import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("Backup and restore")
    struct Backup {
        private static func tool(
            _ cluster: ProcessCluster, _ words: String...
        ) async throws -> (code: Int32, output: String) {
            try await ServerProcess.run(
                ServerProcess.binary,
                words
                    + (words[1] == "create" || words[0] == "restore"
                        ? ["--server", "127.0.0.1:\(cluster.plans[0].port)"] : []))
        }

        /// Some of everything.
        private static func fill(_ face: RedisTestClient) throws {
            for number in 0..<500 {
                try #require(try face.call("SET", "key:\(number)", "value \(number)") == .ok)
            }
            _ = try face.call("SET", "lasting", "an hour", "EX", "3600")
            _ = try face.call("SET", "short", "gone soon", "PX", "1")
            _ = try face.call("SET", "empty", "")
            _ = try face.call("HSET", "hash", "field", "a", "other", "b")
            _ = try face.call("RPUSH", "list", "1", "2", "3")
            _ = try face.call("ZADD", "sorted", "1.5", "one")
            _ = try face.call("SET", "large", String(repeating: "x", count: 3_000_000))
            // Longer than any value: it lies in pieces.
            let job = String(repeating: "j", count: 5_000)
            for _ in 0..<20 {
                let jobs = Array(repeating: job, count: 100)
                try #require(try face.call(["RPUSH", "queue"] + jobs).integer != nil)
            }
            _ = try face.call("RPUSH", "queue", "last")
        }

        private static func check(_ face: RedisTestClient) throws {
            for number in 0..<500 {
                try #require(try face.call("GET", "key:\(number)").text == "value \(number)")
            }
            let life = try face.call("TTL", "lasting").integer ?? 0
            #expect(life > 3000 && life <= 3600)
            #expect(try face.call("GET", "short") == .null)
            #expect(try face.call("GET", "empty").text == "")
            #expect(try face.call("HGET", "hash", "other").text == "b")
            #expect(try face.call("LINDEX", "list", "-1").text == "3")
            #expect(try face.call("ZSCORE", "sorted", "one").text == "1.5")
            #expect(try face.call("STRLEN", "large").integer == 3_000_000)
            #expect(try face.call("DBSIZE").integer == 507)
            #expect(try face.call("LLEN", "queue").integer == 2001)
            #expect(try face.call("LINDEX", "queue", "1000").text?.count == 5_000)
            #expect(try face.call("RPOP", "queue").text == "last")
        }

        @Test("a cluster is as it was, with every type and expiry")
        func roundTrip() async throws {
            try await ProcessCluster.run { cluster in
                let face = try cluster.redis(0)
                try Self.fill(face)
                let directory = cluster.directory.path + "/backups/monday"
                try FileManager.default.createDirectory(
                    atPath: cluster.directory.path + "/backups", withIntermediateDirectories: true)
                let made = try await Self.tool(cluster, "backup", "create", directory)
                try #require(made.code == 0, "\(made.output)")
                let again = try await Self.tool(cluster, "backup", "create", directory)
                #expect(again.code == 2 && again.output.contains("is not empty"))
                let sound = try await Self.tool(cluster, "backup", "verify", directory)
                #expect(sound.code == 0 && sound.output.contains("507 keys are valid"))
                let list = try await Self.tool(
                    cluster, "backup", "list", cluster.directory.path + "/backups")
                #expect(list.output.contains("monday") && list.output.contains("complete"))

                let refused = try await Self.tool(cluster, "restore", directory)
                #expect(refused.code == 2 && refused.output.contains("the cluster is not empty"))
                try #require(try face.call("FLUSHALL") == .ok)
                let restored = try await Self.tool(cluster, "restore", directory)
                try #require(restored.code == 0, "\(restored.output)")
                try Self.check(face)
            }
        }

        @Test("damage is named, and what is sound is restored all the same")
        func damage() async throws {
            try await ProcessCluster.run { cluster in
                let face = try cluster.redis(0)
                try Self.fill(face)
                let directory = cluster.directory.path + "/backup"
                let made = try await Self.tool(cluster, "backup", "create", directory)
                try #require(made.code == 0, "\(made.output)")
                let file = URL(fileURLWithPath: directory + "/records/0000000001.records")
                var bytes = try Data(contentsOf: file)
                bytes[16384 + 20] ^= 1
                try bytes.write(to: file)
                let found = try await Self.tool(cluster, "backup", "verify", directory)
                #expect(found.code == 1 && found.output.contains("is corrupt at offset 16384"))
                _ = try face.call("FLUSHALL")
                let restored = try await Self.tool(cluster, "restore", directory)
                #expect(restored.code == 3 && restored.output.contains(", 1 missing"))
                #expect(try face.call("DBSIZE").integer == 506)
            }
        }
    }
}
