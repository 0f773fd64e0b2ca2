import Foundation
import Glibc
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Backup and restore", .long)
    struct Backup {
        private static func tool(
            _ cluster: ProcessCluster, _ arguments: String...
        ) async throws -> (code: Int32, output: String) {
            try await ServerProcess.run(
                ServerProcess.binary,
                arguments
                    + (arguments[1] == "create" || arguments[0] == "restore"
                        ? ["--server", "127.0.0.1:\(cluster.plans[0].port)"] : []))
        }

        /// Writes keys of several types, with and without expiry.
        private static func fill(_ redis: RedisTestClient) throws {
            for number in 0..<500 {
                try #require(try redis.call("SET", "key:\(number)", "value \(number)") == .ok)
            }
            _ = try redis.call("SET", "lasting", "an hour", "EX", "3600")
            _ = try redis.call("SET", "short", "gone soon", "PX", "1")
            _ = try redis.call("SET", "empty", "")
            _ = try redis.call("HSET", "hash", "field", "a", "other", "b")
            _ = try redis.call("RPUSH", "list", "1", "2", "3")
            _ = try redis.call("ZADD", "sorted", "1.5", "one")
            _ = try redis.call("SET", "large", String(repeating: "x", count: 3_000_000))
            // This list exceeds the maximum value size, so it is stored in chunks.
            let job = String(repeating: "j", count: 5_000)
            for _ in 0..<20 {
                let jobs = Array(repeating: job, count: 100)
                try #require(try redis.call(["RPUSH", "queue"] + jobs).integer != nil)
            }
            _ = try redis.call("RPUSH", "queue", "last")
        }

        private static func check(_ redis: RedisTestClient) throws {
            for number in 0..<500 {
                try #require(try redis.call("GET", "key:\(number)").text == "value \(number)")
            }
            let ttl = try redis.call("TTL", "lasting").integer ?? 0
            #expect(ttl > 3000 && ttl <= 3600)
            #expect(try redis.call("GET", "short") == .null)
            #expect(try redis.call("GET", "empty").text == "")
            #expect(try redis.call("HGET", "hash", "other").text == "b")
            #expect(try redis.call("LINDEX", "list", "-1").text == "3")
            #expect(try redis.call("ZSCORE", "sorted", "one").text == "1.5")
            #expect(try redis.call("STRLEN", "large").integer == 3_000_000)
            #expect(try redis.call("DBSIZE").integer == 507)
            #expect(try redis.call("LLEN", "queue").integer == 2001)
            #expect(try redis.call("LINDEX", "queue", "1000").text?.count == 5_000)
            #expect(try redis.call("RPOP", "queue").text == "last")
        }

        @Test("restoring a backup brings back every key with its type and expiry")
        func roundTrip() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(0)
                try Self.fill(redis)
                let directory = cluster.directory.path + "/backups/monday"
                try FileManager.default.createDirectory(
                    atPath: cluster.directory.path + "/backups", withIntermediateDirectories: true)
                let created = try await Self.tool(cluster, "backup", "create", directory)
                try #require(created.code == 0, "\(created.output)")
                for path in [directory, directory + "/records"] {
                    let attributes = try FileManager.default.attributesOfItem(atPath: path)
                    #expect((attributes[.posixPermissions] as? NSNumber)?.intValue == 0o700)
                }
                let again = try await Self.tool(cluster, "backup", "create", directory)
                #expect(again.code == 2 && again.output.contains("is not empty"))
                #expect(!again.output.contains("remove"))
                let verified = try await Self.tool(cluster, "backup", "verify", directory)
                #expect(verified.code == 0 && verified.output.contains("507 keys are valid"))
                let list = try await Self.tool(
                    cluster, "backup", "list", cluster.directory.path + "/backups")
                #expect(list.output.contains("monday") && list.output.contains("complete"))

                let refused = try await Self.tool(cluster, "restore", directory)
                #expect(refused.code == 2 && refused.output.contains("the cluster is not empty"))
                try #require(try redis.call("FLUSHALL") == .ok)
                let restored = try await Self.tool(cluster, "restore", directory)
                try #require(restored.code == 0, "\(restored.output)")
                try Self.check(redis)
            }
        }

        @Test("a backup has the keys that one replica lacks, although the default level is ONE")
        func laggingReplica() async throws {
            let arguments = ["--read-consistency", "one", "--repair-bandwidth", "64k"]
            try await ProcessCluster.run(arguments: arguments, starting: false) { cluster in
                for index in 0..<3 {
                    cluster.plans[index].arguments += [
                        "--data", cluster.directory.path + "/\(index)",
                    ]
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                let synced = try await Self.tool(
                    cluster, "await-sync", "--server", "\(cluster.plans[0].address)")
                try #require(synced.code == 0, "\(synced.output)")
                try await Self.stop(cluster.process(2))
                let redis = try cluster.redis(0)
                let value = String(repeating: "v", count: 5_000)
                for number in 0..<800 {
                    try #require(try redis.call("SET", "key:\(number)", value) == .ok)
                }
                // The restart discards the hints, which leaves only the throttled repair.
                for index in 0..<2 { try await Self.stop(cluster.process(index)) }
                for index in 0..<3 { try cluster.start(index) }
                try await cluster.waitReady()
                let directory = cluster.directory.path + "/backup"
                let created = try await Self.tool(cluster, "backup", "create", directory)
                #expect(
                    created.code == 0 && created.output.contains("800 keys"), "\(created.output)")
                let verified = try await Self.tool(cluster, "backup", "verify", directory)
                #expect(verified.output.contains("all 800 keys are valid"), "\(verified.output)")
            }
        }

        private static func stop(_ process: ServerProcess) async throws {
            process.signal(SIGTERM)
            try await eventually("the node has stopped") { process.exitCode != nil }
        }

        /// Changes a byte of the record that contains `text`, so that the node skips it.
        private static func corrupt(_ text: String, in directory: String) throws {
            for name in try FileManager.default.contentsOfDirectory(atPath: directory) {
                let file = URL(fileURLWithPath: directory + "/" + name)
                var bytes = try Data(contentsOf: file)
                guard let range = bytes.range(of: Data(text.utf8)) else { continue }
                bytes[range.lowerBound] ^= 1
                try bytes.write(to: file)
            }
        }

        @Test("a chunked collection of each type is restored with its expiry and database")
        func chunkedCollections() async throws {
            try await ProcessCluster.run(1) { cluster in
                let redis = try cluster.redis(0)
                let names = (0..<200).map { "\($0)" + String(repeating: "x", count: 1000) }
                let pairs = names.flatMap { ["\($0.count)", $0] }
                let writes =
                    [
                        ["SELECT", "3"], ["HSET", "h"] + pairs.reversed(), ["SADD", "s"] + names,
                        ["ZADD", "z"] + pairs, ["PEXPIREAT", "s", "4102444800000"],
                        ["HPEXPIREAT", "h", "4102444800001", "FIELDS", "1", names[5]],
                    ] + names.map { ["XADD", "x", "*", "f", $0] }
                    + [
                        ["XGROUP", "CREATE", "x", "g", "0"],
                        ["XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", ">"],
                    ]
                for write in writes { _ = try redis.call(write) }
                let reads = [
                    ["HMGET", "h"] + names, ["SMISMEMBER", "s"] + names, ["PEXPIRETIME", "s"],
                    ["ZRANGE", "z", "0", "-1", "WITHSCORES"], ["XRANGE", "x", "-", "+"],
                    ["HPEXPIRETIME", "h", "FIELDS", "1", names[5]], ["XPENDING", "x", "g"],
                ]
                let before = try reads.map { try redis.call($0) }
                let directory = cluster.directory.path + "/backup"
                let created = try await Self.tool(cluster, "backup", "create", directory)
                try #require(created.code == 0 && created.output.hasPrefix("4 keys"))
                try #require(try redis.call("FLUSHALL") == .ok)
                let restored = try await Self.tool(cluster, "restore", directory)
                try #require(restored.code == 0, "\(restored.output)")
                for (read, expected) in zip(reads, before) {
                    let isSame = try redis.call(read) == expected
                    #expect(isSame, "\(read[0])")
                }
            }
        }

        @Test("a collection with a missing chunk is named, and the other keys are backed up")
        func missingChunk() async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let data = cluster.directory.path + "/data"
                cluster.plans[0].arguments += ["--data", data, "--fsync", "always"]
                try await cluster.restart(0)
                let jobs = (0..<200).map { "job \($0) " + String(repeating: "j", count: 1000) }
                _ = try cluster.redis(0).call(["RPUSH", "queue"] + jobs)
                _ = try cluster.redis(0).call("SET", "key:7", "value 7")
                cluster.kill9(0)
                try Self.corrupt("job 100 ", in: data + "/records")
                cluster.plans[0].arguments += ["--recover"]
                try await cluster.restart(0)
                let redis = try cluster.redis(0)
                let directory = cluster.directory.path + "/backup"
                let created = try await Self.tool(cluster, "backup", "create", directory)
                #expect(created.code == 3 && created.output.contains("queue is not in the backup"))
                let verified = try await Self.tool(cluster, "backup", "verify", directory)
                #expect(verified.output.contains("1 key is valid"))
                #expect(verified.code == 3 && verified.output.contains("backup is incomplete"))
                try #require(try redis.call("FLUSHALL") == .ok)
                let restored = try await Self.tool(cluster, "restore", directory, "--overwrite")
                #expect(restored.code == 3 && restored.output.contains("backup is incomplete"))
                #expect(try redis.call("GET", "key:7").text == "value 7")
            }
        }

        @Test("verify reports a corrupt record, and restore still loads the valid ones")
        func corruption() async throws {
            try await ProcessCluster.run { cluster in
                let redis = try cluster.redis(0)
                try Self.fill(redis)
                let directory = cluster.directory.path + "/backup"
                let created = try await Self.tool(cluster, "backup", "create", directory)
                try #require(created.code == 0, "\(created.output)")
                let file = URL(fileURLWithPath: directory + "/records/0000000001.records")
                var bytes = try Data(contentsOf: file)
                bytes[16384 + 20] ^= 1
                try bytes.write(to: file)
                let found = try await Self.tool(cluster, "backup", "verify", directory)
                #expect(found.code == 1 && found.output.contains("is corrupt at offset 16384"))
                _ = try redis.call("FLUSHALL")
                let restored = try await Self.tool(cluster, "restore", directory)
                #expect(restored.code == 3 && restored.output.contains(", 1 missing"))
                #expect(try redis.call("DBSIZE").integer == 506)
            }
        }
    }
}
