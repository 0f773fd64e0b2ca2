import Foundation
import Grepvine
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Growing and shrinking from the command line")
    struct ScalingCommands {
        private static let keys = (0..<200).map { "key\($0)" }

        /// Runs `body` with three members that hold `keys`, and a fourth node that is not started.
        private static func run(
            arguments: [String] = [], _ body: (ProcessCluster) async throws -> Void
        ) async throws {
            try await ProcessCluster.run(4, starting: false) { cluster in
                let seeds = cluster.plans.prefix(3).map { "\($0.address)" }.joined(separator: ",")
                for index in 0..<4 {
                    cluster.plans[index].arguments =
                        ["--seeds", seeds, "--gossip-preset", "local"] + arguments
                        + (index < 3 ? ["--expect", "3"] : [])
                }
                for index in 0..<3 { try cluster.start(index) }
                try await cluster.waitReady([0, 1, 2])
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    for key in keys { try await client.strings.set(key, key) }
                }
                try await body(cluster)
            }
        }

        /// Runs a command against a node, checks its exit code, and returns its output.
        @discardableResult
        private static func tool(
            _ line: String, _ cluster: ProcessCluster, at index: Int = 0, exits code: Int32 = 0
        ) async throws -> String {
            let arguments = "\(line) --server \(cluster.plans[index].address)"
            let result = try await ServerProcess.run(
                ServerProcess.binary, arguments.split(separator: " ").map(String.init),
                within: .seconds(180))
            try #require(result.code == code, "\(line): \(result.output)")
            return result.output
        }

        private static func expectAllKeys(_ cluster: ProcessCluster, at index: Int) async throws {
            try await withGrepvineClient(cluster.proxy(index)) { client in
                for key in keys {
                    let text = try await client.strings.with(consistency: .all).get(key)
                    #expect(text == key)
                }
            }
        }

        @Test("a node joins by itself, and a member leaves through its own port and exits")
        func joinAndLeave() async throws {
            try await Self.run { cluster in
                try await Self.tool("leave n1", cluster, exits: 2)
                try await Self.tool("leave n9", cluster, exits: 2)
                try await Self.tool("leave n9 --if-member", cluster)
                try cluster.start(3)
                try await cluster.waitReady([3])
                let joined = try await Self.tool("topology --wait --json", cluster)
                #expect(joined.ranges(of: #""state":"active""#).count == 4, "\(joined)")
                try await Self.tool("await-sync", cluster)
                #expect(try await Self.tool("topology plan leave n1", cluster).contains("leaving"))
                try await Self.tool("leave n1", cluster)
                #expect(try await eventually("n1 exits") { try cluster.process(0).exitCode } == 0)
                try await Self.tool("status", cluster, at: 3)
                try await Self.expectAllKeys(cluster, at: 3)
            }
        }

        @Test("a node that has left stays out under its --join-id, and joins under another", .long)
        func joinID() async throws {
            try await Self.run { cluster in
                cluster.plans[3].arguments += ["--data", cluster.directory.path + "/n4"]
                cluster.plans[3].environment = ["GREPVINE_JOIN_ID": "first"]
                try cluster.start(3)
                try await cluster.waitReady([3])
                try await Self.tool("topology --wait", cluster, at: 3)
                try await Self.tool("leave n4 --no-wait", cluster, at: 3)
                #expect(try await eventually("n4 exits") { try cluster.process(3).exitCode } == 0)
                for _ in 0..<2 {
                    try cluster.start(3)
                    try await eventually("n4 is live") {
                        try cluster.http(3, "/livez").status == 200
                    }
                    #expect(try cluster.http(3, "/readyz").body.contains("another --join-id"))
                    try #require(!(try await Self.tool("members", cluster).contains("n4")))
                    cluster.kill9(3)
                }
                cluster.plans[3].environment = ["GREPVINE_JOIN_ID": "second"]
                try await cluster.restart(3)
                try await Self.expectAllKeys(cluster, at: 3)
            }
        }

        @Test("a member whose name does not resolve is reached where it connects from", .long)
        func unresolvedName() async throws {
            try await ProcessCluster.run(2, starting: false) { cluster in
                cluster.plans[1].arguments += ["--advertise", "n2.invalid"]
                for index in 0..<2 { try cluster.start(index) }
                try await cluster.waitReady()
                try await withGrepvineClient(cluster.proxy(0)) { client in
                    _ = try await client.strings.with(consistency: .all).set("k", "v")
                }
            }
        }

        @Test(
            "a node is admitted by hand, and a member is removed directly after it was killed",
            .long)
        func applyAndRemove() async throws {
            try await Self.run(arguments: ["--auto-join", "off"]) { cluster in
                try cluster.start(3)
                try await eventually("n4 waits") {
                    try await Self.tool("topology", cluster).contains("auto-join is off")
                }
                try await Self.tool("topology apply --wait", cluster)
                try await Self.tool("check --safe-to-stop n2", cluster)
                try await Self.tool("check --safe-to-stop n9", cluster, exits: 2)
                try await Self.tool("remove n2", cluster, exits: 2)
                cluster.kill9(1)
                let reasons = try await Self.tool("check --safe-to-stop n3", cluster, exits: 1)
                #expect(reasons.contains("QUORUM: n2 is"), "\(reasons)")
                #expect(!(try await Self.tool("remove n2", cluster).contains("warning")))
                try await Self.expectAllKeys(cluster, at: 3)
            }
        }

        @Test("after the loss of a majority of the council, only a forced removal succeeds", .long)
        func lostCouncil() async throws {
            try await Self.run { cluster in
                try await Self.tool("await-sync", cluster)
                cluster.kill9(1)
                cluster.kill9(2)
                let refusal = try await Self.tool("remove n2 n3", cluster, exits: 2)
                #expect(refusal.contains("majority of the council"), "\(refusal)")
                let forced = try await Self.tool("remove --force n2 n3", cluster)
                #expect(forced.contains("lost a majority of their owners"), "\(forced)")
                try cluster.start(3)
                try await cluster.waitReady([3])
                try await Self.tool("topology --wait", cluster)
                try await Self.expectAllKeys(cluster, at: 3)
            }
        }
    }
}
