import Foundation
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Cluster settings", .long)
    struct SharedSettings {
        private static func tool(_ line: String, at index: Int, _ cluster: ProcessCluster)
            async throws -> (code: Int32, output: String)
        {
            let server = ["--server", "\(cluster.plans[index].address)"]
            return try await ServerProcess.run(
                ServerProcess.binary, line.split(separator: " ").map(String.init) + server)
        }

        private static func policy(at index: Int, _ cluster: ProcessCluster) throws -> String? {
            try cluster.redis(index).call("CONFIG", "GET", "maxmemory-policy").elements?.last?.text
        }

        @Test("a rule is audited, reaches every node and survives a restart of all of them")
        func rules() async throws {
            try await ProcessCluster.run(starting: false) { cluster in
                let directory = cluster.directory.path
                for index in 0..<3 {
                    cluster.plans[index].arguments += ["--data", "\(directory)/data\(index)"]
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                try #"{ "required": ["id"] }"#.write(
                    toFile: directory + "/schema", atomically: false, encoding: .utf8)
                for line in ["logs/ --ttl 7d --schema \(directory)/schema", "logs/a --ttl 1h"] {
                    let set = try await Self.tool("rule set \(line)", at: 0, cluster)
                    try #require(set.output.contains("applied by 3 of 3"), "\(set.output)")
                }
                #expect((0..<3).contains { cluster.log($0).contains("rule set logs/a 1h") })
                for index in 0..<3 { cluster.kill9(index) }
                for index in 0..<3 { try cluster.start(index) }
                try await cluster.waitReady()
                let shown = try await Self.tool("rule show logs/abc", at: 2, cluster).output
                let schema = #"schema (from logs/): {"required":["id"]}"#
                #expect(shown == "ttl (from logs/a): 1h\n\(schema)\n")
                let settings = try await Self.tool("config show", at: 1, cluster).output
                #expect(settings.contains("2 (see grepvine rule list)"))
                for code: Int32 in [0, 1] {
                    #expect(try await Self.tool("rule delete logs/", at: 1, cluster).code == code)
                }
                let list = try await Self.tool("rule list --json", at: 0, cluster).output
                let rule = #"{"prefix":"logs/a","ttl":"1h","schema":null,"any_value":false}"#
                #expect(list == "{\"rules\":[\(rule)]}\n")
            }
        }

        @Test("switching on eviction needs a confirmation if it would delete keys")
        func destructiveChange() async throws {
            let arguments = ["--max-memory", "16m", "--value-compression", "off"]
            try await ProcessCluster.run(arguments: arguments) { cluster in
                let redis = try cluster.redis(0)
                let value = String(repeating: "x", count: 20_000)
                for index in 0..<800 { _ = try redis.call("SET", "k\(index)", value) }
                let refused = try await Self.tool("config set eviction s3fifo", at: 0, cluster)
                try #require(refused.code == 2 && refused.output.contains("--yes"))
                try #require(try Self.policy(at: 0, cluster) == "noeviction")
                let set = try await Self.tool("config set eviction s3fifo --yes", at: 0, cluster)
                try #require(set.code == 0, "\(set.output)")
            }
        }

        @Test("a change that a live member has not confirmed exits with 3, and names the member")
        func unconfirmed() async throws {
            // Probes are so rare that the paused member is not declared dead during the test.
            try await ProcessCluster.run(arguments: ["--gossip-probe-interval", "60s"]) { cluster in
                cluster.pause(2)
                defer { cluster.resume(2) }
                for line in ["config set max-value-size 2m", "rule set logs/ --ttl 1h"] {
                    let set = try await Self.tool(line + " --timeout 5s", at: 0, cluster)
                    #expect(set.output.contains("n3 has not confirmed it"), "\(set.output)")
                    #expect(set.code == 3, "\(line)")
                }
            }
        }

        @Test("the safe flag wins at formation, and config set changes all nodes for good")
        func change() async throws {
            try await ProcessCluster.run(starting: false) { cluster in
                cluster.plans[2].arguments += ["--eviction", "s3fifo"]
                for index in 0..<3 { try cluster.start(index) }
                try await cluster.waitReady()
                try #require(try Self.policy(at: 2, cluster) == "noeviction")
                let status = try await Self.tool("status", at: 0, cluster)
                try #require(status.output.contains("n3: --eviction s3fifo is ignored"))
                try #require(cluster.log(2).contains("settings-differ"))

                let refused = try await Self.tool("config set eviction lru", at: 0, cluster)
                try #require(refused.code != 0 && refused.output.contains("noeviction, s3fifo"))
                let set = try await Self.tool("config set eviction s3fifo", at: 0, cluster)
                try #require(set.code == 0, "\(set.output)")
                try #require(set.output.contains("version 2, applied by 3 of 3 members"))
                try await cluster.restart(1)
                for index in 0..<3 { try #require(try Self.policy(at: index, cluster) == "s3fifo") }
                let list = try await Self.tool("config list --json", at: 1, cluster)
                try #require(list.output.contains(#""eviction":"s3fifo""#), "\(list.output)")
                let after = try await Self.tool("status", at: 0, cluster)
                try #require(!after.output.contains("is ignored"))
            }
        }
    }
}
