import Foundation
import GrepvineTransport
import Testing

extension ClusterTests {
    @Suite("Answers that wait for the disk (D1)")
    struct SlowDisk {
        /// Takes the place of the system's function in a node: each sync takes some time, and none
        /// succeeds once a certain file is there.
        private static let library = """
            #include <errno.h>
            #include <stdlib.h>
            #include <unistd.h>

            int fdatasync(int file) {
                usleep(atoi(getenv("SYNC_MICROSECONDS")));
                if (access(getenv("SYNC_FAILS"), F_OK) != 0) return 0;
                errno = EIO;
                return -1;
            }
            """

        private static func build(in directory: String) async throws -> String {
            let compiler = try #require(ServerProcess.find("clang"), "comes with Swift")
            let (source, built) = (directory + "/sync.c", directory + "/sync.so")
            try library.write(toFile: source, atomically: true, encoding: .utf8)
            let result = try await ServerProcess.run(
                compiler, ["-shared", "-fPIC", "-o", built, source])
            try #require(result.code == 0, "\(result.output)")
            return built
        }

        @Test(
            "they come in order, and none comes after a sync that failed", arguments: [0, 2_000])
        func answers(microseconds: Int) async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let directory = cluster.directory.path
                let failure = directory + "/fails"
                cluster.plans[0].words += ["--data", directory + "/data", "--fsync", "always"]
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

                #expect(FileManager.default.createFile(atPath: failure, contents: nil))
                for client in clients {
                    try client.socket.write(RedisTestClient.command(["SET", "late", "value"]))
                }
                for client in clients {
                    let answer = try? client.reply()
                    #expect(answer != .ok, "acknowledged what is not on the disk")
                }
                try await eventually("the node ends") { cluster.processes[0]?.exitCode != nil }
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
