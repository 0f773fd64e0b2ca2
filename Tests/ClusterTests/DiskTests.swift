import Foundation
import GrepvineReports
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("Nodes with a data directory (D1, D2)", .long)
    struct Disk {
        /// Runs `body` on three nodes, each with its own data directory.
        private static func run(
            _ policy: String, arguments: [String] = [],
            _ body: (ProcessCluster) async throws -> Void
        ) async throws {
            try await ProcessCluster.run(starting: false) { cluster in
                for index in 0..<3 {
                    cluster.plans[index].arguments +=
                        [
                            "--data", directory(cluster, index), "--fsync", policy,
                        ] + arguments
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                try await body(cluster)
            }
        }

        private static func directory(_ cluster: ProcessCluster, _ index: Int) -> String {
            cluster.directory.path + "/data\(index)"
        }

        /// Kills all nodes at once, runs `between`, and restarts them.
        private static func crashAndRestartAll(
            _ cluster: ProcessCluster, between: () async throws -> Void = {}
        ) async throws {
            for index in 0..<3 { cluster.kill9(index) }
            try await between()
            for index in 0..<3 { try cluster.start(index) }
            try await cluster.waitReady()
        }

        private static func awaitSync(_ cluster: ProcessCluster) async throws {
            let tool = try await ServerProcess.run(
                ServerProcess.binary, ["await-sync", "--server", "\(cluster.plans[0].address)"])
            try #require(tool.code == 0, "\(tool.output)")
        }

        /// Runs `grepvine inspect` on a node's data directory.
        private static func inspect(
            _ cluster: ProcessCluster, _ index: Int
        ) async throws -> (code: Int32, output: String) {
            try await ServerProcess.run(
                ServerProcess.binary, ["inspect", directory(cluster, index)])
        }

        @Test("a node that starts from an old copy of its directory recovers before it votes")
        func oldCopy() async throws {
            try await Self.run("batch") { cluster in
                let files = FileManager.default
                let directory = Self.directory(cluster, 2)
                try #require(try cluster.redis(2).call("SET", "k", "old") == .ok)
                try await Self.awaitSync(cluster)
                cluster.kill9(2)
                try files.copyItem(atPath: directory, toPath: directory + ".copy")
                try cluster.start(2)
                try await cluster.waitReady()
                try #require(try cluster.redis(2).call("SET", "k", "new") == .ok)
                try await Self.awaitSync(cluster)
                try #require(!cluster.log(2).contains("old copy"))
                // The peers restart too, so they must have stored what they saw.
                try await Self.crashAndRestartAll(cluster) {
                    try files.removeItem(atPath: directory)
                    try files.moveItem(atPath: directory + ".copy", toPath: directory)
                }
                try #require(cluster.log(2).contains("old copy"), "\(cluster.log(2))")
                try #require(try cluster.redis(2).call("GET", "k").text == "new")
            }
        }

        /// Counter-example: A and B acknowledge a `SET` before they write it, and C misses it. Both
        /// processes are killed. Their machines have not rebooted, so both take their logs for
        /// complete, and the write is lost.
        @Test(
            "acknowledged writes survive when all nodes are killed at once under load",
            arguments: ["always", "batch"])
        func blackout(policy: String) async throws {
            try await Self.run(policy) { cluster in
                // The last acknowledged value of each key; nil after a delete.
                var acknowledged: [String: Int?] = [:]
                for round in 0..<3 {
                    let client = try cluster.redis(round)
                    for number in 0..<400 {
                        let key = "key:\(number % 150)"
                        if number % 7 == 3 {
                            try #require(try client.call("DEL", key).integer != nil)
                            acknowledged[key] = .some(nil)
                        } else {
                            let value = round * 1000 + number
                            try #require(try client.call("SET", key, "\(value)") == .ok)
                            acknowledged[key] = value
                        }
                        _ = try client.call("INCR", "counter")
                    }
                    // These writes are still in flight when the nodes are killed.
                    for number in 0..<50 {
                        try client.socket.write(
                            RedisTestClient.command(["SET", "late:\(number)", "x"]))
                    }
                    try await Self.crashAndRestartAll(cluster)
                    for index in 0..<3 {
                        let redis = try cluster.redis(index)
                        for (key, value) in acknowledged {
                            let found = try redis.call("GET", key).text
                            try #require(found == value.map { "\($0)" }, "\(key) in round \(round)")
                        }
                        try #require(
                            try redis.call("GET", "counter").text == "\((round + 1) * 400)")
                    }
                }
            }
        }

        /// Counter-example: B stops cleanly, and A and C store 3,000 new keys. B restarts with a
        /// complete log, so it votes at once. If it also answered a grep for its partitions, the
        /// result would lack those keys and still count as complete.
        @Test("a node that rejoins with stale data hides no keys from grep or DBSIZE (G2)")
        func rejoinWithStaleData() async throws {
            try await Self.run("batch", arguments: ["--hints-memory", "0"]) { cluster in
                let first = try cluster.redis(0)
                for number in 0..<500 { _ = try first.call("SET", "early:\(number)", "needle") }
                // The node must be in sync, so that its last checkpoint says so.
                try await Self.awaitSync(cluster)
                try cluster.process(1).signal(SIGTERM)
                _ = try await eventually("it ends") { try cluster.process(1).exitCode }
                for number in 0..<3000 {
                    try #require(try first.call("SET", "late:\(number)", "needle") == .ok)
                }
                try cluster.start(1)
                try await cluster.waitReady([1])
                for _ in 0..<5 {
                    for index in [1, 0, 2] {
                        let redis = try cluster.redis(index)
                        #expect(try redis.call("DBSIZE") == .integer(3500))
                        let arguments = [
                            "-l", "needle", "--server", "\(cluster.plans[index].address)",
                        ]
                        let found = try await Grep.tool(["grep"] + arguments)
                        let lines = found.output.split(separator: "\n").count
                        #expect(lines == 3500 || found.code == 3, "\(lines) documents")
                    }
                }
            }
        }

        @Test("a restarted owner knows immediately which versions it never stored (W2)")
        func restartWithBlockedClient() async throws {
            try await Self.run("batch") { cluster in
                for _ in 0..<3 {
                    try cluster.process(0).signal(SIGTERM)
                    _ = try await eventually("it ends") { try cluster.process(0).exitCode }
                    try cluster.start(0)
                    try await cluster.waitReady([0])
                    let waiting = try cluster.redis(0)
                    let pushing = try cluster.redis(2)
                    let end = ContinuousClock.now + .milliseconds(700)
                    while ContinuousClock.now < end {
                        try waiting.socket.write(RedisTestClient.command(["BLPOP", "jobs", "5"]))
                        let length = try pushing.call("RPUSH", "jobs", "job")
                        try #require(length.integer != nil, "\(length)")
                        let job = RESPValue.array([
                            .bulk(Array("jobs".utf8)), .bulk(Array("job".utf8)),
                        ])
                        try #require(try waiting.reply() == job)
                    }
                }
            }
        }

        @Test("keys deleted by FLUSHALL stay deleted when all nodes are killed right after it")
        func flush() async throws {
            try await Self.run("batch") { cluster in
                let client = try cluster.redis(0)
                for number in 0..<300 { _ = try client.call("SET", "key:\(number)", "value") }
                try #require(try client.call("FLUSHALL") == .ok)
                try #require(try client.call("SET", "after", "value") == .ok)
                try await Self.crashAndRestartAll(cluster)
                let redis = try cluster.redis(1)
                for number in 0..<300 {
                    try #require(try redis.call("GET", "key:\(number)") == .null)
                }
                #expect(try redis.call("GET", "after").text == "value")
                #expect(try redis.call("DBSIZE").integer == 1)
            }
        }

        @Test("a node logs a truncated WAL and recovers before it counts towards a quorum")
        func truncatedLog() async throws {
            try await Self.run("batch") { cluster in
                let client = try cluster.redis(0)
                for number in 0..<1_000 {
                    try #require(try client.call("SET", "key:\(number)", "value \(number)") == .ok)
                }
                try await Self.crashAndRestartAll(cluster) {
                    let records = Self.directory(cluster, 1) + "/records"
                    for name in try FileManager.default.contentsOfDirectory(atPath: records) {
                        guard name.hasSuffix(".records") else { continue }
                        #expect(truncate(records + "/" + name, 30_000) == 0)
                    }
                    let found = try await Self.inspect(cluster, 1)
                    #expect(found.code == 1 && found.output.contains("truncated by "))
                }
                #expect(cluster.log(1).contains("\"event\":\"records-missing\""))
                #expect(cluster.log(1).contains("\"intact\":\"no\""))
                let redis = try cluster.redis(1)
                _ = try redis.call("CONSISTENCY", "ONE")
                for number in 0..<1_000 {
                    let found = try redis.call("GET", "key:\(number)").text
                    try #require(found == "value \(number)")
                }
            }
        }

        @Test("corruption is logged with file and offset, and peers restore the lost records")
        func corruption() async throws {
            try await Self.run("batch") { cluster in
                let client = try cluster.redis(0)
                for number in 0..<2_000 {
                    try #require(try client.call("SET", "key:\(number)", "value \(number)") == .ok)
                }
                try await Self.crashAndRestartAll(cluster) {
                    // Flip one bit at each of up to a hundred offsets in one node's WAL files.
                    let records = Self.directory(cluster, 1) + "/records"
                    let names = try FileManager.default.contentsOfDirectory(atPath: records)
                    for name in names where name.hasSuffix(".records") {
                        let url = URL(fileURLWithPath: records + "/" + name)
                        var bytes = try Data(contentsOf: url)
                        for offset in stride(from: 1_000, to: min(bytes.count, 150_000), by: 1_500)
                        {
                            bytes[offset] ^= 4
                        }
                        try bytes.write(to: url)
                    }
                    #expect(try await Self.inspect(cluster, 0).code == 0)
                    let found = try await Self.inspect(cluster, 1)
                    #expect(found.code == 1 && found.output.contains("corrupt at "))
                }
                let log = cluster.log(1)
                #expect(log.contains("\"event\":\"records-corrupt\""))
                #expect(log.contains(".records\",\"offset\":"))
                let metrics = try cluster.http(1, "/metrics").body
                #expect(!metrics.contains("grepvine_scrub_corrupt_records_total 0\n"))
                for index in 0..<3 {
                    let redis = try cluster.redis(index)
                    _ = try redis.call("CONSISTENCY", "ALL")
                    for number in 0..<2_000 {
                        let found = try redis.call("GET", "key:\(number)").text
                        try #require(found == "value \(number)")
                    }
                }
            }
        }
    }
}
