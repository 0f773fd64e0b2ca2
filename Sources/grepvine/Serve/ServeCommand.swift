import CLinux
import GrepvineDistCore
import GrepvineGossip
import GrepvineScripting
import GrepvineServer

extension Command {
    static let serve = Command(
        "serve", summary: "Run a node.",
        details: [
            "A node works on one core. With --cores N there are N of them in this process, which"
                + " share the memory limit; their ports count up. --seeds and --expect are about"
                + " machines then, and each should have as many cores.",
            "Without seeds the node forms a cluster of one at once. With --seeds and --expect N"
                + " it waits until N nodes see one another. With --seeds alone it looks for the"
                + " cluster that it belongs to.",
            "SIGTERM or SIGINT ends the node; a second one ends it at once.",
        ]
    ) { invocation in
        var configuration = try ServerConfiguration(invocation.values)
        try configuration.useGossipKeys(invocation.values, invocation.console)
        let servers = try CoreNodes.servers(
            configuration, count: invocation.values.integer("cores"), invocation.values)
        StopSignals.watch { for server in servers { server.stop() } }
        if configuration.dataDirectory != nil { grepvine_install_sigbus_handler() }
        try CoreNodes.run(servers)
        return .success
    }
}

extension ServerConfiguration {
    /// What the settings of `serve` say.
    init(_ values: Values) throws(Stop) {
        self.init(common: values)
        isNamedByHost = values["name"]?.origin == .fallback
        // A node that is alone tells nobody else where it is.
        let isTold = values["advertise"].map { $0.origin != .fallback } ?? false
        if Self.everywhere.contains(listenHost), !isTold, node.seeds.isEmpty,
            node.respMode == .proxy
        {
            advertisedHost = listenHost == "::" ? "::1" : "127.0.0.1"
        }
        try check()
    }

    /// What `serve` and `dev` have in common: each setting puts its value where its row says.
    init(common values: Values) {
        self.init()
        node.scriptEngine = .lua
        node.use(gossipPreset: values.text("gossip-preset"))
        for setting in values.settings {
            guard let text = values.optionalText(setting.flag) else { continue }
            setting.destination?.set(&self, text)
        }
        node.limits.searches = node.limits.grepStreams
        node.gossip.deadProbeMinimum = min(
            node.gossip.deadProbeMinimum, node.gossip.deadProbeMaximum)
        node.settings = values.listed
    }

    private static let everywhere = ["0.0.0.0", "::"]

    /// Relations between settings that no single one can see.
    private func check() throws(Stop) {
        let ports = [("--port", port), ("--resp-port", respPort), ("--http-port", httpPort)]
            .compactMap { flag, port in port.map { (flag, $0) } }.filter { $0.1 != 0 }
        for (place, later) in ports.enumerated().dropFirst() {
            guard let earlier = ports[..<place].first(where: { $0.1 == later.1 }) else { continue }
            throw Stop("\(earlier.0) and \(later.0) are both \(later.1); each needs its own")
        }
        if node.expected != nil, node.seeds.isEmpty {
            throw Stop("--expect needs --seeds: nodes that expect others must know where to look")
        }
        if Self.everywhere.contains(listenHost),
            advertisedHost == nil || advertisedHost == listenHost
        {
            throw Stop(
                "--listen \(listenHost) is every address, which others cannot connect to; say"
                    + " with --advertise HOST where they reach this node")
        }
        if let advertisedHost, Self.everywhere.contains(advertisedHost) {
            throw Stop(
                "--advertise \(advertisedHost) is every address, which others cannot connect to;"
                    + " name one of this machine")
        }
        if node.gossip.probeTimeout * 2 > node.gossip.probeInterval {
            throw Stop(
                "--gossip-probe-timeout is \(DurationText.text(node.gossip.probeTimeout)), more"
                    + " than half of --gossip-probe-interval,"
                    + " \(DurationText.text(node.gossip.probeInterval)): others need as long again")
        }
    }
}

extension LogWriter {
    /// `minimum` goes before what the values say.
    init(_ values: Values, name: String, minimum: LogEvent.Level? = nil) {
        self.init(
            node: name, format: Format(rawValue: values.text("log-format")),
            minimum: minimum ?? LogEvent.Level(name: values.text("log-level")) ?? .info)
    }
}
