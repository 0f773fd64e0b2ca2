import Foundation
import Glibc
import Grepvine
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Following changes from the command line", .long)
    struct WatchCommands {
        @Test("a cursor from before a restart of the only node gives a gap and the exit code 3")
        func gap() async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let folder = cluster.directory.path
                cluster.plans[0].arguments += ["--data", folder + "/data"]
                try await cluster.restart(0)
                let arguments = [
                    "watch", "--once", "--json", "--cursor-file", folder + "/cursor", "--server",
                    "\(cluster.plans[0].address)",
                ]
                #expect(try await ServerProcess.run(ServerProcess.binary, arguments).code == 0)
                try await cluster.restart(0)
                let run = try await ServerProcess.run(ServerProcess.binary, arguments)
                #expect(run.code == 3)
                #expect(run.output.contains(#""type":"gap""#))
                #expect(run.output.contains("grepvine: gap: changes of 1024"))
            }
        }

        @Test("watch outlives its node, and a signal or a closed pipe ends a follower")
        func watch() async throws {
            try await ProcessCluster.run(3) { cluster in
                let binary = ServerProcess.binary
                let folder = cluster.directory.path
                let servers = cluster.plans.map { ["--server", "\($0.address)"] }
                let watch = try ServerProcess(
                    ["watch", "--json"] + servers[0], log: folder + "/watch")
                try await eventually("the feed begins") { watch.logText.contains("checkpoint") }
                try await withGrepvineClient(cluster.proxy(1)) { client in
                    try await client.strings.with(consistency: .all).set("before", "needle")
                    try await eventually("the first change") { watch.logText.contains("before") }
                    cluster.kill9(0)
                    try await client.strings.set("after", "hay")
                    try await eventually("the second change") { watch.logText.contains("after") }
                }
                watch.signal(SIGINT)
                #expect(try await eventually("watch ends") { watch.exitCode } == 0)
                let lines = watch.logText.split(separator: "\n")
                #expect(lines.count { $0.contains(#""type":"change""#) } == 2)
                let cursor = String(try #require(lines.last?.split(separator: " ").last))

                // No further match is written, so only the closed pipe can end the command.
                let pipeline = #""$0" grep --follow needle "$@" | head -n 1"#
                let head = try await ServerProcess.run(
                    "/bin/sh", ["-c", pipeline, binary] + servers[1])
                #expect(head.output == "before:needle\n")
                let full = try await ServerProcess.run(
                    "/bin/sh",
                    ["-c", #""$0" watch --existing "$@" >/dev/full"#, binary] + servers[1])
                #expect(full.code == 2 && full.output.contains("cannot write"))
                let resumed = try await ServerProcess.run(
                    binary, ["watch", "--once", "--cursor", cursor] + servers[2])
                #expect(resumed.code == 0)
                // That run may repeat a change, but its cursor is at the end of every journal.
                let words = resumed.output.split(whereSeparator: \.isWhitespace)
                let end = String(try #require(words.last))
                let idle = try await ServerProcess.run(
                    binary, ["watch", "--once", "--cursor", end] + servers[2])
                #expect(idle.code == 0 && !idle.output.contains("before"))
            }
        }
    }
}
