import Foundation
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Replies that wait for fsync (D1)", .long)
    struct SlowDisk {
        /// C source of a preloaded `fdatasync` that sleeps on every call and fails once the file
        /// `SYNC_FAILS` exists. With `SYNC_FAILS_ONCE`, the failing call removes that file.
        private static let library = """
            #include <errno.h>
            #include <stdlib.h>
            #include <unistd.h>

            int fdatasync(int file) {
                usleep(atoi(getenv("SYNC_MICROSECONDS")));
                if (access(getenv("SYNC_FAILS"), F_OK) != 0) return 0;
                if (getenv("SYNC_FAILS_ONCE")) unlink(getenv("SYNC_FAILS"));
                errno = EIO;
                return -1;
            }
            """

        private static func build(in directory: String) async throws -> String {
            let compiler = try #require(ServerProcess.find("clang"), "comes with Swift")
            let source = directory + "/sync.c"
            let built = directory + "/sync.so"
            try library.write(toFile: source, atomically: true, encoding: .utf8)
            let result = try await ServerProcess.run(
                compiler, ["-shared", "-fPIC", "-o", built, source])
            try #require(result.code == 0, "\(result.output)")
            return built
        }

        /// Counter-example: A overwrites a durable value, and the sync fails. A second sync
        /// succeeds without writing anything. A checkpoint then lists the old value as dead, and
        /// after a reboot A has neither value.
        @Test(
            "a value that was durable survives the failed fsync of its successor",
            arguments: ["always", "batch"])
        func olderValue(policy: String) async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let directory = cluster.directory.path
                let failure = directory + "/fails"
                let records = directory + "/data/records"
                cluster.plans[0].arguments += ["--data", directory + "/data", "--fsync", policy]
                cluster.plans[0].environment = [
                    "LD_PRELOAD": try await Self.build(in: directory), "SYNC_MICROSECONDS": "0",
                    "SYNC_FAILS": failure, "SYNC_FAILS_ONCE": "1",
                ]
                try cluster.start(0)
                try await cluster.waitReady()
                try #require(try cluster.redis(0).call("SET", "key", "durable") == .ok)
                // A restart makes the value durable under every policy.
                cluster.kill9(0)
                try cluster.start(0)
                try await cluster.waitReady()

                try cluster.process(0).stopWatching()
                #expect(FileManager.default.createFile(atPath: failure, contents: nil))
                _ = try? cluster.redis(0).call("SET", "key", "never synced")
                try await eventually("the node exits") { cluster.processes[0]?.exitCode != nil }
                // The disk never received the new value.
                for name in try FileManager.default.contentsOfDirectory(atPath: records)
                where name.hasSuffix(".records") {
                    let url = URL(fileURLWithPath: records + "/" + name)
                    var bytes = try Data(contentsOf: url)
                    guard let range = bytes.range(of: Data("never synced".utf8)) else { continue }
                    bytes.resetBytes(in: range)
                    try bytes.write(to: url)
                }
                try cluster.start(0)
                try await cluster.waitReady()
                #expect(try cluster.redis(0).call("GET", "key").text == "durable")
                #expect(cluster.log(0).contains("\"event\":\"records-missing\""))
            }
        }

        @Test(
            "replies arrive in order, and no write is acknowledged after a failed fsync",
            arguments: [0, 2_000])
        func replies(microseconds: Int) async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let directory = cluster.directory.path
                let failure = directory + "/fails"
                cluster.plans[0].arguments += ["--data", directory + "/data", "--fsync", "always"]
                cluster.plans[0].environment = [
                    "LD_PRELOAD": try await Self.build(in: directory),
                    "SYNC_MICROSECONDS": "\(microseconds)", "SYNC_FAILS": failure,
                ]
                try cluster.start(0)
                try await cluster.waitReady()
                let clients = try (0..<20).map { _ in try cluster.redis(0) }
                for round in 0..<10 {
                    for (index, client) in clients.enumerated() {
                        for _ in 0..<10 {
                            try client.socket.write(
                                RedisTestClient.command(["INCR", "counter:\(index)"]))
                        }
                    }
                    for client in clients {
                        for number in 1...10 {
                            try #require(try client.reply() == .integer(Int64(round * 10 + number)))
                        }
                    }
                }

                try cluster.process(0).stopWatching()
                #expect(FileManager.default.createFile(atPath: failure, contents: nil))
                for client in clients {
                    try client.socket.write(RedisTestClient.command(["SET", "late", "value"]))
                }
                for client in clients {
                    let reply = try? client.reply()
                    #expect(reply != .ok, "a write was acknowledged without being durable")
                }
                try await eventually("the node exits") { cluster.processes[0]?.exitCode != nil }
                #expect(cluster.log(0).contains("\"event\":\"disk-failed\""))

                try FileManager.default.removeItem(atPath: failure)
                try cluster.start(0)
                try await cluster.waitReady()
                let client = try cluster.redis(0)
                for index in clients.indices {
                    #expect(try client.call("GET", "counter:\(index)").text == "100")
                }
            }
        }
    }
}
