import Foundation
import Grepvine
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Cluster formation", .long)
    struct Formation {
        @Test(
            "nodes started together with different seed orders form one cluster (P5)")
        func together() async throws {
            for count in [3, 5] {
                try await ProcessCluster.run(count, starting: false) { cluster in
                    for index in 0..<count { try cluster.start(index) }
                    try await cluster.waitReady()
                    var topologies: Set<Topology> = []
                    for index in 0..<count {
                        topologies.insert(
                            try await withGrepvineClient(cluster.proxy(index)) {
                                try await $0.topology()
                            })
                    }
                    try #require(topologies.count == 1)
                    try #require(topologies.first?.members.count == count)
                    let formed = (0..<count).filter { cluster.log($0).contains("cluster-formed") }
                    try #require(formed.count == 1)
                }
            }
        }

        @Test("no request is served until the last expected node has started (P5)")
        func late() async throws {
            try await ProcessCluster.run(starting: false) { cluster in
                try cluster.start(0)
                try cluster.start(1)
                try await eventually("both answer") {
                    try cluster.http(0, "/livez").status == 200
                        && cluster.http(1, "/livez").status == 200
                }
                let ready = try cluster.http(0, "/readyz")
                try #require(ready.status == 503)
                try #require(ready.body.contains("3 nodes"))
                let reply = try cluster.redis(0).call("SET", "k", "v")
                try #require(reply.text?.hasPrefix("CLUSTERDOWN") == true)
                try cluster.start(2)
                try await cluster.waitReady()
                try #require(try cluster.redis(0).call("SET", "k", "v") == .ok)
            }
        }

        @Test("concurrent writes to the same keys succeed right after formation (W2)")
        func contention() async throws {
            try await ProcessCluster.run { cluster in
                let clients = try (0..<3).map { try cluster.redis($0) }
                let writes = (0..<3000).flatMap {
                    RedisTestClient.command(["SET", "key:\($0 % 1000)", "value"])
                }
                for redis in clients { try redis.socket.write(writes) }
                for redis in clients {
                    for _ in 0..<3000 { try #require(try redis.reply() == .ok) }
                }
            }
        }

        @Test("a node without seeds forms a single-node cluster immediately (P5)")
        func alone() async throws {
            try await ProcessCluster.run(1) { cluster in
                let redis = try cluster.redis(0)
                try #require(try redis.call("CONSISTENCY", "ALL") == .ok)
                try #require(try redis.call("SET", "k", "v") == .ok)
                try #require(try redis.call("GET", "k").text == "v")
                let text = try redis.call("INFO", "grepvine").text ?? ""
                try #require(text.contains("members:1\r\n"))
            }
        }

        @Test("a member restarted under its name keeps its id and gets a higher boot epoch (S1)")
        func restartKeepsIdentity() async throws {
            try await ProcessCluster.run { cluster in
                let before = try await Self.member(cluster, "n2", seenBy: 0)
                try await cluster.restart(1)
                try await eventually("n1 sees the new boot epoch of n2") {
                    let after = try await Self.member(cluster, "n2", seenBy: 0)
                    return after.id == before.id && after.bootEpoch > before.bootEpoch
                        && after.liveness == .alive
                }
                let count = try await withGrepvineClient(cluster.proxy(0)) {
                    try await $0.members().count
                }
                try #require(count == 3)
            }
        }

        @Test("a data directory preserves the node id and topology, even without peers (P5)")
        func persistsIdentity() async throws {
            try await ProcessCluster.run(starting: false) { cluster in
                for index in 0..<3 {
                    cluster.plans[index].arguments += [
                        "--data", cluster.directory.path + "/d\(index)",
                    ]
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                let before = try await withGrepvineClient(cluster.proxy(0)) {
                    try await $0.topology()
                }
                let id = try cluster.redis(0).call("CLUSTER", "MYID").text
                for index in 0..<3 { cluster.kill9(index) }
                // Restart under another name and without seeds, so only the directory identifies
                // the node.
                cluster.plans[0].name = "renamed"
                cluster.plans[0].arguments = ["--data", cluster.directory.path + "/d0"]
                try cluster.start(0)
                try await eventually("the node is up") {
                    try cluster.http(0, "/livez").status == 200
                }
                let after = try await withGrepvineClient(cluster.proxy(0)) {
                    try await $0.topology()
                }
                try #require(after == before)
                try #require(try cluster.redis(0).call("CLUSTER", "MYID").text == id)
            }
        }

        @Test("a second process cannot use a locked data directory")
        func lockedDirectory() async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let data = cluster.directory.path + "/data"
                cluster.plans[0].arguments += ["--data", data]
                try cluster.start(0)
                try await cluster.waitReady()
                let ports = try LoopbackPort.free(3)
                let second = try await ServerProcess.run(
                    ServerProcess.binary,
                    [
                        "serve", "--name", "second", "--port", "\(ports[0])", "--resp-port",
                        "\(ports[1])", "--http-port", "\(ports[2])", "--data", data,
                    ])
                try #require(second.code == 5)
                try #require(second.output.contains("\(data) is in use by another process"))
                try #require(try cluster.redis(0).call("PING") == .simple("PONG"))
            }
        }

        @Test("a node rejects a data directory that belongs to another cluster")
        func otherCluster() async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let data = cluster.directory.path + "/data"
                cluster.plans[0].arguments += ["--data", data, "--cluster", "apples"]
                try cluster.start(0)
                try await cluster.waitReady()
                _ = try cluster.redis(0).call("SET", "k", "v")
                cluster.kill9(0)
                let ports = try LoopbackPort.free(3)
                for _ in 0..<2 {
                    let second = try await ServerProcess.run(
                        ServerProcess.binary,
                        [
                            "serve", "--name", "n0", "--port", "\(ports[0])", "--resp-port",
                            "\(ports[1])", "--http-port", "\(ports[2])", "--data", data,
                            "--cluster", "pears",
                        ])
                    try #require(second.code == 2)
                    try #require(second.output.contains("belongs to the cluster 'apples'"))
                }
                try cluster.start(0)
                try await cluster.waitReady()
                try #require(try cluster.redis(0).call("GET", "k").text == "v")
            }
        }

        @Test("nodes of different clusters reject each other and log both cluster names (P5)")
        func foreign() async throws {
            try await ProcessCluster.run(1, arguments: ["--cluster", "apples"]) { cluster in
                let ports = try LoopbackPort.free(3)
                let log = cluster.directory.path + "/foreign.log"
                let foreign = try ServerProcess(
                    [
                        "serve", "--name", "stray", "--port", "\(ports[0])", "--resp-port",
                        "\(ports[1])", "--http-port", "\(ports[2])", "--cluster", "pears",
                        "--seeds", "\(cluster.plans[0].address)",
                    ], log: log)
                defer { foreign.kill9() }
                try foreign.watch(as: "the stray node")
                for name in ["apples", "pears"] {
                    try await eventually("the stray node's log names \(name)") {
                        Self.warnings(foreign.logText).contains { $0.contains(name) }
                    }
                    try await eventually("the member's log names \(name)") {
                        Self.warnings(cluster.log(0)).contains { $0.contains(name) }
                    }
                }
                let both = [foreign.logText, cluster.log(0)].allSatisfy { log in
                    Self.warnings(log).contains { $0.contains("apples") && $0.contains("pears") }
                }
                try #require(both, "\(foreign.logText)")
                // An RPC client that names the wrong cluster is rejected too.
                var wrong = cluster.proxy(0)
                wrong.cluster = "pears"
                try await withGrepvineClient(wrong) { client in
                    let failure = await #expect(throws: GrepvineError.self) {
                        try await client.strings.get("k")
                    }
                    #expect(failure?.code == .wrongCluster)
                    #expect(failure?.message.contains("apples") == true)
                    #expect(failure?.message.contains("pears") == true)
                }
            }
        }

        @Test("a cache beside a stranger at its seed keeps serving, and names both (P5)")
        func stranger() async throws {
            try await ProcessCluster.run(arguments: ["--eviction", "s3fifo"]) { cluster in
                try #require(try cluster.redis(0).call("SET", "k", "v") == .ok)
                cluster.kill9(2)
                let seed = cluster.plans[2].address
                cluster.plans[2].name = "stray"
                cluster.plans[2].arguments = ["--eviction", "s3fifo"]
                try cluster.start(2)
                try await eventually("the log names the stranger and the seed") {
                    Self.warnings(cluster.log(0)).contains {
                        $0.contains("second-cluster") && $0.contains("stray")
                            && $0.contains("\"seed\":\"\(seed)\"")
                    }
                }
                let status = try await ServerProcess.run(
                    ServerProcess.binary, ["status", "--server", "\(cluster.plans[2].address)"])
                #expect(status.code == 1 && status.output.contains("second cluster"))
                for index in 0..<3 { #expect(try cluster.http(index, "/readyz").status == 200) }
                #expect(try cluster.redis(0).call("GET", "k").text == "v")
                #expect(try cluster.redis(2).call("GET", "k").text == nil)
            }
        }

        private static func warnings(_ log: String) -> [Substring] {
            log.split(separator: "\n").filter { $0.contains("\"level\":\"warning\"") }
        }

        private static func member(
            _ cluster: ProcessCluster, _ name: String, seenBy index: Int
        ) async throws -> MemberStatus {
            let members = try await withGrepvineClient(cluster.proxy(index)) {
                try await $0.memberStatuses()
            }
            return try #require(members.first { $0.name == name })
        }
    }
}
