import GrepvineDistCore
import GrepvineGossip
import GrepvineServer
import GrepvineTransport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Node configuration from serve settings")
struct ServeTests {
    private static let key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
    private static let all: [String] =
        [
            "--name", "x", "--cores", "2", "--grep-index", "off", "--grep-max-bytes", "5m",
            "--client-memory", "96m", "--grep-threads", "5",
            "--tracking-memory", "3m", "--journal-memory", "2m", "--journal-retention", "90s",
            "--script-time-limit", "2s",
            "--grep-max-concurrent", "7", "--compression", "all", "--listen", "127.0.0.2",
            "--port", "1",
            "--resp-port", "2",
            "--http-port",
            "0", "--advertise", "h", "--resp-mode", "cluster", "--zone", "z", "--host-label",
            "rack",
            "--cluster", "c", "--seeds", "a:1,b:2", "--expect", "4", "--replicas", "5",
            "--recover", "--replace", "lost", "--initial-members", "x,y", "--join-id", "pod",
            "--read-consistency", "one", "--write-consistency", "all", "--gossip-preset", "wan",
            "--gossip-encryption", "prefer", "--gossip-key", Self.key, "--gossip-key-file", "keys",
            "--data", "/d", "--fsync", "always", "--max-memory", "2g", "--max-value-size", "1k",
            "--eviction", "s3fifo", "--repair-interval", "2s", "--repair-bandwidth", "1m",
            "--repair-scrub", "12h",
            "--hints-memory", "3m", "--hints-memory-per-node", "2m", "--hints-age", "7h",
            "--repair-purge", "1m", "--auto-join", "off", "--auto-remove-after", "10m",
            "--auto-remove-quorum", "any", "--leave-timeout", "9s",
            "--rebalance-bandwidth", "5m", "--rebalance-concurrency", "3",
            "--ingest-max-body", "3m", "--ingest-max-idempotent", "2m", "--ingest-rate", "7",
            "--ingest-key-window", "5m", "--mcp-write", "--value-compression", "always",
            "--max-connections", "9", "--client-timeout", "3s", "--log-format", "json",
            "--scripting", "off", "--trace-endpoint", "https://h", "--trace-sample", "2.5%",
            "--trace-max-rate", "9", "--trace-service", "s", "--trace-attributes", "a=b",
            "--trace-headers", "c=d", "--trace-headers-file", "f", "--trace-ca", "ca",
            "--trace-timeout", "1s", "--trace-compression", "gzip",
            "--log-level",
            "error", "--enable-chaos", "--tls-dir", "/t", "--tls-ca", "ca", "--tls-cert", "cert",
            "--tls-key", "key", "--tls", "prefer", "--tls-node-name", "member", "--auth", "on",
            "--insecure", "--client-host", "h", "--client-port", "3", "--client-resp-port", "4",
        ]
        + Setting.gossip.flatMap { setting -> [String] in
            guard case .byPreset(_, _, _, let wan) = setting.defaultValue else { return [] }
            return ["--\(setting.flag)", wan]
        }

    @Test("every setting of serve reaches the node's configuration")
    func everySetting() throws {
        let values = try ToolRun.values("serve", Self.all).values
        var server = try GrepvineServerConfiguration(values)
        let file = String(repeating: "ab", count: 32)
        try server.useGossipKeys(values, ToolRun.console(files: ["keys": "# next\n\(file)\n"]))
        #expect(server.gossipEncryption == .prefer)
        #expect(
            server.gossipKeys.map(\.id) == [Self.key, file].map { GrepvineSecretKey(text: $0)?.id })
        #expect(server.listenHost == "127.0.0.2")
        #expect(server.tls == .init(caFile: "ca", certificateFile: "cert", keyFile: "key"))
        #expect(server.tlsMode == .prefer && server.tlsNodeName == "member")
        #expect(server.requiresAuthentication == true && server.allowsInsecure)
        #expect(server.port == 1)
        #expect(server.respPort == 2)
        #expect(server.httpPort == nil)
        #expect(server.advertisedHost == "h")
        #expect(server.dataDirectory == "/d")
        #expect(server.fsync == .always && server.node.startsInRecovery)
        #expect(server.maxConnections == 9)
        #expect(server.grepThreads == 5)
        #expect(!server.node.rebalance.autoJoin)
        #expect(server.node.rebalance.autoRemoveAfter == .after(.seconds(600)))
        #expect(server.node.rebalance.autoRemoveQuorum == .any)
        #expect(server.shutdown == .leave(timeout: .seconds(9)))
        #expect(server.node.rebalance.bandwidth == 5 << 20)
        #expect(server.node.rebalance.concurrency == 3)
        #expect(server.clientTimeout == .seconds(3))
        let node = server.node
        #expect(node.name == "x")
        #expect(node.scriptEngine == nil)
        #expect(node.respMode == .cluster)
        #expect(node.compression == .all)
        #expect(!node.indexesForGrep)
        #expect(node.limits.maxSearchBytes == 5 << 20)
        #expect(node.limits.maxTrackingMemory == 3 << 20)
        #expect(node.limits.maxJournalMemory == 2 << 20)
        #expect(node.timeouts.journalRetention == .seconds(90))
        #expect(node.timeouts.script == .seconds(2))
        #expect(node.limits.maxConcurrentGreps == 7 && node.limits.maxConcurrentSearches == 7)
        #expect(node.repair.interval == .seconds(2))
        #expect(node.repair.bandwidth == 1 << 20)
        #expect(node.repair.purgeInterval == .seconds(60))
        #expect(node.repair.scrubInterval == .seconds(43_200))
        #expect(node.hints.memory == 3 << 20)
        #expect(node.hints.memoryPerNode == 2 << 20)
        #expect(node.hints.maxAge == .seconds(25_200))
        #expect(node.zone == "z")
        #expect(node.host == "rack")
        #expect(node.cluster == "c")
        #expect(
            node.seeds == [
                GrepvineAddress(host: "a", port: 1), GrepvineAddress(host: "b", port: 2),
            ])
        #expect(node.expectedNodes == 4)
        #expect(node.replaces == "lost")
        #expect(node.initialMembers == ["x", "y"] && server.joinID == "pod")
        #expect(node.replicas == 5)
        #expect(node.readConsistency == .one)
        #expect(node.writeConsistency == .all)
        #expect(node.limits.maxMemory == 2 << 30)
        #expect(node.limits.maxClientMemory == 96 << 20)
        #expect(node.limits.eviction == .s3fifo)
        #expect(node.limits.maxValueSize == 1024)
        #expect((node.ingest.maxBodySize, node.ingest.maxIdempotentSize) == (3 << 20, 2 << 20))
        #expect(node.limits.valueCompression == .always)
        #expect((node.ingest.rate, node.ingest.idempotencyWindow) == (7, .seconds(300)))
        #expect(node.allowsChaos && node.allowsMCPWrites)
        #expect(node.tracing.sampleRatio == 0.025 && node.tracing.maxTracesPerSecond == 9)
        #expect(node.gossip == .wan)
        #expect(node.settings.allSatisfy { $0.origin.hasPrefix("flag --") })
        #expect(node.settings.count == Setting.accepted(by: "serve").count { $0.key != nil })
    }

    @Test("by default a node limits memory, runs anti-entropy and purges tombstones (W6, A1, T4)")
    func defaults() throws {
        let node = try GrepvineServerConfiguration(ToolRun.values("serve", []).values).node
        #expect(node.limits.maxMemory == 1 << 30)
        #expect(node.repair.interval == .seconds(10))
        #expect(node.repair.purgeInterval == .seconds(300))
        #expect(node.hints.memory == 64 << 20)
    }

    @Test("an embedded node has the same defaults as the command line")
    func embedded() throws {
        var fromCLI = try GrepvineServerConfiguration(ToolRun.values("serve", []).values)
        fromCLI.node.settings = []
        // Lua is opt-in for an embedded node and enabled by default on the command line.
        #expect(fromCLI.node.scriptEngine != nil)
        fromCLI.node.scriptEngine = nil
        // Both derive the name from the host name, which is faked in tests.
        fromCLI.node.name = ""
        fromCLI.node.host = ""
        // The advertised host defaults to the listen host.
        #expect(fromCLI.advertisedHost == fromCLI.listenHost)
        fromCLI.advertisedHost = nil
        // An embedded node is also named after its host, but only when it starts.
        fromCLI.node.isNamedByHost = false
        fromCLI.isFromFlags = false
        // Only the executable knows the commit that it was built from.
        fromCLI.node.commit = GrepvineServerConfiguration().node.commit
        // Only the executable contains the web console.
        #expect(!fromCLI.node.webConsoleFiles.isEmpty)
        fromCLI.node.webConsoleFiles = [:]
        #expect("\(fromCLI)" == "\(GrepvineServerConfiguration())")
    }

    @Test("--tls-dir supplies the certificates and the gossip key, whose mode follows --tls")
    func tlsDirectory() throws {
        let values = try ToolRun.values("serve", ["--tls-dir", "d", "--tls", "accept"]).values
        var server = try GrepvineServerConfiguration(values)
        let error = #expect(throws: CommandError.self) {
            try server.useGossipKeys(values, ToolRun.console(files: [:]))
        }
        #expect(error?.message.contains("d/gossip.key") == true)
        try server.useGossipKeys(values, ToolRun.console(files: ["d/gossip.key": Self.key]))
        #expect(server.tls == .node(directory: "d"))
        #expect(server.gossipKeys.count == 1 && server.gossipEncryption == .accept)
        #expect(throws: CommandError.self) {
            try GrepvineServerConfiguration(ToolRun.values("serve", ["--tls-cert", "c"]).values)
        }
    }

    @Test("--log-level sets the minimum log level")
    func logLevel() throws {
        let writer = LogWriter(try ToolRun.values("serve", Self.all).values, name: "x")
        #expect(!writer.isEnabled(.warning))
        #expect(writer.isEnabled(.error))
    }

    @Test(
        "contradictory settings are rejected",
        arguments: [
            ["--expect", "3"], ["--listen", "0.0.0.0", "--seeds", "n1"],
            ["--advertise", "0.0.0.0"],
            ["--port", "7379"], ["--resp-port", "9000", "--http-port", "9000"],
        ])
    func contradictions(_ argv: [String]) async {
        let run = await ToolRun(["serve"] + argv)
        #expect(run.code == .failure)
        #expect(run.errors.hasPrefix("grepvine: \(argv[0]) "))
    }

    @Test("a standalone node may listen on all interfaces and advertises loopback")
    func alone() throws {
        let values = try ToolRun.values("serve", ["--listen", "0.0.0.0"]).values
        #expect(try GrepvineServerConfiguration(values).advertisedHost == "127.0.0.1")
    }

    @Test(
        "--advertise and --listen reject a malformed host",
        arguments: [
            "1.2.3.4:17946", "http://node", "a b", "", "1.2.3", "a..b", "[::1]", "node:1",
        ])
    func invalidHost(_ text: String) async {
        for flag in ["--advertise", "--listen"] {
            let run = await ToolRun(["serve", flag, text])
            #expect(run.code == .failure)
            #expect(run.errors.contains("expected a host name or an IP address"))
        }
    }

    @Test(
        "--advertise accepts host names and IP addresses",
        arguments: ["node-1.example.org", "n1", "10.0.0.1", "::1"])
    func host(_ text: String) throws {
        let values = try ToolRun.values("serve", ["--advertise", text]).values
        #expect(try GrepvineServerConfiguration(values).advertisedHost == text)
    }
}
