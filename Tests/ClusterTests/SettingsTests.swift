import Foundation
import Grepvine
import GrepvineReports
import GrepvineServer
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    /// Starts nodes with non-default `serve` settings and checks their values, origins and effects.
    @Suite("Settings of a running node", .long)
    struct Settings {
        private static let secret = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="

        /// The rows of a settings report that describe the node's state.
        private static let stateReports = ["settings.version", "tls.days_left", "tls.files_usable"]

        private enum Source { case flag, environment, file }

        private static func table(data: String, ports: [UInt16]) -> [(String, String, Source)] {
            [
                ("name", "teller", .flag), ("listen", "127.0.0.2", .environment),
                ("port", "\(ports[0])", .file), ("resp.port", "\(ports[1])", .flag),
                ("http.port", "\(ports[2])", .environment), ("advertise", "127.0.0.2", .file),
                ("resp.mode", "cluster", .flag), ("zone", "attic", .environment),
                ("host.label", "rack7", .file), ("cores", "1", .file),
                ("compression", "all", .flag),
                ("gossip.probe_interval", "300ms", .flag),
                ("gossip.probe_timeout", "150ms", .environment),
                ("gossip.health_limit", "7", .flag),
                ("gossip.packet_size", "1200", .environment),
                ("gossip.resolve_retry", "3s", .environment),
                ("gossip.dead_probe", "7s", .flag),
                ("repair.interval", "5s", .flag), ("repair.bandwidth", "8m", .environment),
                ("repair.scrub", "2h", .file), ("hints.memory", "3m", .flag),
                ("hints.memory_per_node", "2m", .environment), ("hints.age", "7h", .file),
                ("repair.purge", "7s", .flag), ("auto.join", "off", .environment),
                ("auto.remove_after", "9m", .file), ("rebalance.bandwidth", "7m", .flag),
                ("rebalance.concurrency", "3", .environment),
                ("auto.remove_quorum", "any", .flag), ("leave.timeout", "9s", .environment),
                ("grep.index", "off", .flag), ("grep.max_bytes", "3g", .environment),
                ("tracking.memory", "3m", .flag), ("journal.memory", "2m", .file),
                ("journal.retention", "9m", .environment), ("client.memory", "96m", .flag),
                ("script.time_limit", "2s", .flag), ("grep.threads", "9", .file),
                ("grep.max_concurrent", "9", .file), ("cluster", "orchard", .flag),
                ("seeds", "127.0.0.2:\(ports[0]),127.0.0.2:\(ports[3])", .environment),
                ("expect", "1", .file), ("replicas", "2", .flag), ("replace", "plum", .flag),
                ("initial_members", "teller", .flag), ("join.id", "pod", .environment),
                ("read.consistency", "one", .environment), ("write.consistency", "all", .file),
                ("gossip.preset", "local", .flag), ("gossip.encryption", "prefer", .environment),
                ("gossip.key", "hidden", .environment), ("gossip.key_file", data + ".keys", .file),
                ("data", data, .environment), ("recover", "true", .environment),
                ("fsync", "always", .file), ("max.memory", "64m", .flag),
                ("eviction", "s3fifo", .environment),
                ("max.value_size", "2k", .environment), ("max.connections", "6", .file),
                ("ingest.max_body", "3m", .flag), ("ingest.max_idempotent", "2m", .file),
                ("ingest.key_window", "5m", .environment), ("ingest.rate", "7", .flag),
                ("mcp.write", "true", .environment), ("value_compression", "always", .environment),
                ("client.timeout", "2s", .flag), ("log.format", "text", .environment),
                ("log.level", "debug", .file), ("enable_chaos", "true", .environment),
                ("client.host", "127.0.0.2", .flag), ("client.port", "\(ports[0])", .file),
                ("client.resp_port", "\(ports[1])", .environment), ("scripting", "off", .flag),
                ("tls", "accept", .flag), ("tls.dir", data + ".tls", .environment),
                ("tls.ca", data + ".tls/ca.pem", .file), ("tls.node_name", "tree", .flag),
                ("tls.cert", data + ".tls/tree.pem", .flag), ("auth", "off", .file),
                ("tls.key", data + ".tls/tree-key.pem", .file), ("insecure", "true", .environment),
                ("trace.endpoint", "https://127.0.0.2:\(ports[3])", .file),
                ("trace.sample", "50%", .flag), ("trace.max_rate", "9", .environment),
                ("trace.service", "s", .file), ("trace.attributes", "a=b", .flag),
                ("trace.headers", "hidden", .environment), ("trace.timeout", "1s", .file),
                ("trace.headers_file", "/dev/null", .flag), ("trace.compression", "gzip", .file),
                ("trace.ca", data + ".tls/ca.pem", .environment),
            ]
        }

        @Test(
            "a node reports every setting with its origin: flag, environment or file")
        func everySetting() async throws {
            let directory = try TemporaryDirectory()
            let ports = try LoopbackPort.free(4)
            let table = Self.table(data: directory.path + "/data", ports: ports)
            let certificates = CertificateDirectory(directory.path + "/data.tls")
            try certificates.create()
            try certificates.write(
                certificates.authority().issue("tree", hosts: ["127.0.0.2"]), as: "tree")
            let node = try Self.start(table, in: directory)
            defer { node.kill9() }
            try node.watch(as: "the node")
            let address = GrepvineAddress(host: "127.0.0.2", port: ports[0])
            let settings = try await eventually("the node reports its settings") {
                try await withGrepvineClient(GrepvineClientConfiguration(proxy: address)) {
                    try await $0.settings().filter { !Self.stateReports.contains($0.name) }
                }
            }
            let defaults = try await Self.defaultSettings()
            try #require(settings.map(\.name).sorted() == table.map(\.0).sorted())
            try #require(settings.map(\.name) == defaults.map(\.name))
            for (setting, fallback) in zip(settings, defaults) {
                let (name, value, source) = try #require(table.first { $0.0 == setting.name })
                try #require(setting.value == value, "\(name)")
                // Each extra core is a separate node with its own settings; `Cores` tests that.
                if !["advertise", "cores"].contains(name) {
                    try #require(value != fallback.value, "\(name)")
                }
                let word = Self.flag(name)
                let origin =
                    switch source {
                    case .flag: "flag --\(word)"
                    case .environment: "environment \(Self.variable(name))"
                    case .file: "file \(directory.path)/node.json"
                    }
                try #require(setting.origin == origin)
            }
            try await Self.checkEffects(ports, directory, node)
        }

        /// Checks the externally visible effects of the settings in `table`.
        private static func checkEffects(
            _ ports: [UInt16], _ directory: TemporaryDirectory, _ node: ServerProcess
        ) async throws {
            let socket = try RedisTestClient(port: ports[1], host: 2)
            try await eventually("the node serves") {
                try socket.call("SET", "k", "v") == .ok
            }
            let info = try socket.call("INFO").text ?? ""
            for line in [
                "cluster_name:orchard", "node_name:teller", "redis_mode:cluster",
                "maxmemory:67108864", "read_consistency:ONE", "write_consistency:ALL",
                "tcp_port:\(ports[1])",
            ] {
                try #require(info.contains(line + "\r\n"), "\(line)")
            }
            try #require(try socket.call("EVAL", "return 1", "0").text?.contains("enabled") == true)
            let levels = try socket.call("CONSISTENCY").elements?.map { $0.text }
            try #require(levels == ["read", "ONE", "write", "ALL"])
            let large = try socket.call("SET", "k", String(repeating: "x", count: 2049))
            try #require(large.text?.contains("2048 (max-value-size)") == true)
            try #require(
                try socket.call("SET", "k", String(repeating: "x", count: 2048)) == .ok)
            try #require(
                FileManager.default.fileExists(atPath: directory.path + "/data/state"))
            let members = try await withGrepvineClient(
                GrepvineClientConfiguration(
                    proxy: GrepvineAddress(host: "127.0.0.2", port: ports[0]))
            ) { try await $0.memberStatuses() }
            let me = try #require(members.first)
            try #require(members.count == 1)
            try #require(me.zone == "attic")
            try #require(me.name == "teller")
            try #require(me.address == GrepvineAddress(host: "127.0.0.2", port: ports[0]))
            try #require(me.respPort == ports[1])
            try #require(me.httpPort == ports[2])
            // The log is in text format and includes events below the default level.
            let log = node.logText
            try #require(!log.contains("{\"time\""))
            try #require(log.contains("cluster-formed"))
            try checkClientTimeout(ports[1])
            try checkConnections(ports[1])
        }

        /// Checks that the node waits for the rest of a partial command until the client timeout.
        private static func checkClientTimeout(_ port: UInt16) throws {
            let slow = try TCPSocket(port: port, host: 2)
            try slow.write(Array("*2\r\n$4\r\nEC".utf8))
            let clock = ContinuousClock()
            let started = clock.now
            try #require(try slow.read() == nil)
            try #require(clock.now - started > .milliseconds(1500))
        }

        /// Checks that the node serves six connections and rejects any more.
        private static func checkConnections(_ port: UInt16) throws {
            var served: [RedisTestClient] = []
            var refused = 0
            for _ in 0..<10 {
                let connection = try RedisTestClient(port: port, host: 2)
                if (try? connection.call("PING")) == .simple("PONG") {
                    served.append(connection)
                } else {
                    refused += 1
                }
            }
            // One connection was already open.
            try #require(served.count == 5)
            try #require(refused == 5)
        }

        @Test("flags override the environment, which overrides the file and the defaults")
        func precedence() async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let file = cluster.directory.path + "/node.json"
                try "{\"zone\": \"file\", \"replicas\": 2, \"host\": {\"label\": \"file\"}}"
                    .write(toFile: file, atomically: true, encoding: .utf8)
                cluster.plans[0].arguments += ["--config", file, "--zone", "flag"]
                cluster.plans[0].environment = [
                    "GREPVINE_ZONE": "environment", "GREPVINE_REPLICAS": "1",
                ]
                try cluster.start(0)
                try await cluster.waitReady()
                let settings = try await withGrepvineClient(cluster.proxy(0)) {
                    try await $0.settings()
                }
                func valueAndOrigin(_ name: String) -> [String] {
                    settings.filter { $0.name == name }.flatMap { [$0.value, $0.origin] }
                }
                try #require(valueAndOrigin("zone") == ["flag", "flag --zone"])
                try #require(valueAndOrigin("replicas") == ["1", "environment GREPVINE_REPLICAS"])
                try #require(valueAndOrigin("host.label") == ["file", "file \(file)"])
                try #require(valueAndOrigin("fsync") == ["batch", "default"])
            }
        }

        @Test("replica, zone, redirection and JSON log settings take effect in a cluster")
        func inCluster() async throws {
            let arguments = ["--replicas", "2", "--resp-mode", "cluster", "--log-format", "json"]
            try await ProcessCluster.run(arguments: arguments, starting: false) { cluster in
                for index in 0..<3 {
                    cluster.plans[index].arguments += ["--zone", "z\(index % 2)"]
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                let members = try await withGrepvineClient(cluster.proxy(0)) {
                    try await $0.memberStatuses()
                }
                try #require(
                    members.sorted { $0.name < $1.name }.map(\.zone) == ["z0", "z1", "z0"])
                let redis = try cluster.redis(0)
                let ranges = try #require(try redis.call("CLUSTER", "SLOTS").elements)
                // CLUSTER SLOTS lists only the node that clients are redirected to.
                try #require(ranges.allSatisfy { $0.elements?.count == 2 + 1 })
                try #require(Self.owners(of: "key", at: redis).count == 2)
                let slots = ranges.reduce(0) { sum, range in
                    sum + (range.elements?[1].integer ?? 0) - (range.elements?[0].integer ?? 0) + 1
                }
                try #require(slots == 16384)
                try Self.checkRedirections(cluster)
                for line in cluster.log(0).split(separator: "\n") {
                    let object = try JSONSerialization.jsonObject(with: Data(line.utf8))
                    let fields = try #require(object as? [String: Any])
                    try #require(fields["node"] as? String == "n1")
                    try #require(fields["event"] is String)
                    try #require(fields["level"] is String)
                }
            }
        }

        @Test(
            "replicas of a key go to different hosts when enough hosts exist (P1)")
        func hostLabels() async throws {
            try await ProcessCluster.run(arguments: ["--replicas", "2"], starting: false) {
                cluster in
                for (index, label) in ["left", "left", "right"].enumerated() {
                    cluster.plans[index].arguments += ["--host-label", label]
                    try cluster.start(index)
                }
                try await cluster.waitReady()
                let redis = try cluster.redis(0)
                for number in 0..<50 {
                    let owners = try Self.owners(of: "key\(number)", at: redis)
                    try #require(owners.count == 2)
                    try #require(owners.contains("n3"), "\(owners)")
                }
            }
        }

        private static func owners(of key: String, at redis: RedisTestClient) throws -> [String] {
            let explanation = try #require(try redis.call("EXPLAIN", key).elements)
            return explanation[7].elements?.compactMap(\.text) ?? []
        }

        @Test("peer traffic is compressed between zones, always or never, as configured")
        func compression() async throws {
            for (mode, zones, isSmaller) in [
                ("zones", ["a", "b"], true), ("zones", ["a", "a"], false), ("all", ["", ""], true),
                ("none", ["a", "b"], false),
            ] {
                try await ProcessCluster.run(
                    2, arguments: ["--compression", mode], starting: false
                ) { cluster in
                    for index in 0..<2 {
                        cluster.plans[index].arguments += ["--zone", zones[index]]
                        try cluster.start(index)
                    }
                    try await cluster.waitReady()
                    let value = String(repeating: "the same again, ", count: 10_000)
                    let redis = try cluster.redis(0)
                    try #require(try redis.call("CONSISTENCY", "ALL") == .ok)
                    for key in 0..<10 {
                        try #require(try redis.call("SET", "k\(key)", value) == .ok)
                    }
                    for index in 0..<2 {
                        let found = try cluster.redis(index).call("GET", "k7")
                        try #require(found.text == value)
                    }
                    let metrics = try cluster.http(0, "/metrics").body
                    func bytes(_ stage: String) -> Int {
                        let name =
                            "grepvine_compressed_bytes_total{peer=\"n2\",stage=\"\(stage)\"} "
                        return metrics.split(separator: "\n").first { $0.hasPrefix(name) }
                            .flatMap { Int($0.dropFirst(name.count)) } ?? -1
                    }
                    if isSmaller {
                        try #require(bytes("before") >= 10 * value.utf8.count)
                        try #require(bytes("after") < bytes("before") / 20)
                    } else {
                        try #require(bytes("before") == 0)
                    }
                }
            }
        }

        /// Checks that following MOVED reaches the master of the keys for which this node is not
        /// the master (about two thirds).
        private static func checkRedirections(_ cluster: ProcessCluster) throws {
            let redis = try cluster.redis(0)
            var moved = 0
            for key in 0..<60 {
                let reply = try redis.call("SET", "key\(key)", "v\(key)")
                if reply == .ok { continue }
                let arguments = (reply.text ?? "").split(separator: " ")
                try #require(arguments.count == 3 && arguments[0] == "MOVED", "\(reply)")
                let slot = try redis.call("CLUSTER", "KEYSLOT", "key\(key)").integer
                try #require(arguments[1] == "\(slot ?? -1)")
                let port = try #require(UInt16(arguments[2].split(separator: ":")[1]))
                let owner = try RedisTestClient(port: port)
                try #require(try owner.call("SET", "key\(key)", "v\(key)") == .ok)
                moved += 1
            }
            try #require((20...57).contains(moved), "\(moved) of 60")
            let several = try redis.call("MGET", "a", "b", "c")
            try #require(several.text?.hasPrefix("CROSSSLOT") == true)
        }

        @Test("above max-memory, writes are rejected with OOM and reads still succeed (W6)")
        func memoryLimit() async throws {
            try await ProcessCluster.run(1, arguments: ["--max-memory", "24m"]) { cluster in
                let redis = try cluster.redis(0)
                // Random text does not shrink, although the node tries to compress it.
                let random = try #require(FileHandle(forReadingAtPath: "/dev/urandom"))
                var first: String?
                var written = 0
                var refusal = RESPValue.ok
                while refusal == .ok, written < 1000 {
                    let value = try #require(try random.read(upToCount: 75_000))
                    let text = value.base64EncodedString()
                    first = first ?? text
                    refusal = try redis.call("SET", "k\(written)", text)
                    if refusal == .ok { written += 1 }
                }
                try #require(refusal.text?.hasPrefix("OOM") == true, "\(refusal)")
                try #require((100...250).contains(written), "\(written)")
                try #require(try redis.call("GET", "k0").text == first)
                try #require(try redis.call("DBSIZE").integer == Int64(written))
            }
        }

        private static func start(
            _ table: [(String, String, Source)], in directory: TemporaryDirectory
        ) throws -> ServerProcess {
            let file = directory.path + "/node.json"
            let entries = table.filter { $0.2 == .file }.map { "\"\($0.0)\": \"\($0.1)\"" }
            try "{\(entries.joined(separator: ", "))}".write(
                toFile: file, atomically: true, encoding: .utf8)
            let flags = table.filter { $0.2 == .flag }.flatMap { ["--" + flag($0.0), $0.1] }
            var variables = table.filter { $0.2 == .environment }.map { (variable($0.0), $0.1) }
            let secrets = ["GREPVINE_GOSSIP_KEY": secret, "GREPVINE_TRACE_HEADERS": "a=b"]
            variables = variables.map { ($0.0, secrets[$0.0] ?? $0.1) }
            try String(repeating: "12", count: 32).write(
                toFile: directory.path + "/data.keys", atomically: true, encoding: .utf8)
            return try ServerProcess(
                ["serve", "--config", file] + flags,
                environment: Dictionary(uniqueKeysWithValues: variables),
                log: directory.path + "/log")
        }

        /// Converts a setting's key to its flag name, such as `max.value_size` to `max-value-size`.
        private static func flag(_ key: String) -> String {
            String(key.map { $0 == "." || $0 == "_" ? "-" : $0 })
        }

        private static func variable(_ key: String) -> String {
            "GREPVINE_" + flag(key).uppercased().replacingOccurrences(of: "-", with: "_")
        }

        /// Returns the default settings, as printed by `grepvine config show`.
        private static func defaultSettings() async throws -> [(name: String, value: String)] {
            let shown = try await ServerProcess.run(
                ServerProcess.binary, ["config", "show", "--json"])
            try #require(shown.code == 0)
            // The output has one setting per line, in the order of the settings table.
            return try shown.output.split(separator: "\n").compactMap { line in
                guard line.contains(":") else { return nil }
                let text = "{" + line.trimmingCharacters(in: [" ", ","]) + "}"
                let object = try JSONDecoder().decode(
                    [String: [String: String]].self, from: Data(text.utf8))
                return object.first.map { ($0.key, $0.value["value"] ?? "") }
            }
        }
    }
}
