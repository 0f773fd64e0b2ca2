import CLinux
import GrepvineDistCore
import GrepvineGossip
import GrepvineNodeCore
import GrepvineScripting
import GrepvineServer
import GrepvineTools

extension Command {
    static let serve = Command(
        "serve", summary: "Run a node.",
        details: [
            "A node uses one CPU core. With --cores N the process runs N nodes, which"
                + " share --max-memory and use consecutive ports. --seeds and --expect then"
                + " refer to machines, and all machines should use the same --cores.",
            "Without --seeds, the node forms a single-node cluster immediately. With"
                + " --seeds and --expect N, a new cluster forms once N nodes see each other."
                + " With --seeds alone, the node joins an existing cluster.",
            "--replicas, --eviction and the other cluster settings take effect when the cluster"
                + " forms. Afterwards `grepvine config set` changes them.",
            "A node that listens beyond loopback needs --tls-dir (see `grepvine certs create`)"
                + " or --insecure.",
            "SIGTERM or SIGINT shuts the node down gracefully; a second signal exits immediately."
                + " A node without --data first hands its partitions to the other members.",
            "Exit code 0 follows a shutdown or a leave. Code 2 means that a restart cannot"
                + " help, as with invalid settings or files, a name that is taken or a member that"
                + " was removed. Code 5 means that it may, as with a port or data directory that"
                + " is in use, an address that is not assigned or a disk fault. Code 3 follows a"
                + " failed handover.",
        ]
    ) { invocation in
        let plan = try ServePlan(invocation.values, invocation.console)
        if invocation.values[.checkInvariants] { Invariants.checksAll = true }
        grepvine_disable_fast_bins()
        // malloc retains freed blocks up to a share of the node's memory. Below 512 KiB, ordinary
        // buffers would be mapped and faulted in for every use, and glibc allows at most 32 MiB.
        let limits = plan.base.node.limits
        let share = max(512 << 10, (limits.maxMemory ?? .max) / 64)
        grepvine_limit_heap_blocks(Int32(min(limits.clientMemory / 32, share, 32 << 20)))
        try plan.spanExporter?.start()
        defer { plan.spanExporter?.stop() }
        try ServiceThread.supervise(on: invocation.console) {
            let servers = try plan.servers(invocation.values)
            if plan.base.dataDirectory != nil { grepvine_install_sigbus_handler() }
            return servers
        }
        return .success
    }
}

extension GrepvineServerConfiguration {
    /// Builds and validates the configuration of `serve` from its settings.
    init(_ values: ResolvedSettings) throws(CommandError) {
        self.init(common: values)
        node.isNamedByHost = values.origin(of: .nodeName) == .defaultValue
        if values.origin(of: .advertise) ?? .defaultValue == .defaultValue {
            advertiseLoopbackIfAlone()
        }
        tls = try Self.certificateFiles(values)
        try check()
    }

    /// Builds a server configuration from the settings that `serve` and `dev` share, assigning each
    /// to the property named in the setting table.
    init(common values: ResolvedSettings) {
        self.init()
        isFromFlags = true
        node.commit = buildCommit()
        node.scriptEngine = values[.scripting] ? .lua : nil
        node.webConsoleFiles = WebConsole.files
        node.use(gossipPreset: values[.gossipPreset].rawValue)
        for setting in values.settings where values.isSet(setting) {
            (setting.binding as? SettingBinding)?.set(&self, values.input(of: setting))
        }
        node.limits.maxValueSize = values[.maxValueSize]
        node.limits.maxTotalMemory = values.totalMemory
        node.limits.maxConcurrentSearches = node.limits.maxConcurrentGreps
        node.gossip.minDeadProbeDelay = min(
            node.gossip.minDeadProbeDelay, node.gossip.maxDeadProbeDelay)
        node.settings = values.listed
    }

    /// Returns the files of `--tls-dir`, overridden by those that are given one by one.
    private static func certificateFiles(_ values: ResolvedSettings) throws(CommandError)
        -> GrepvineTLSConfiguration?
    {
        let directory = values[.tlsDir].map(GrepvineTLSConfiguration.node(directory:))
        let ca = values[.tlsCA] ?? directory?.caFile
        let certificate = values[.tlsCert] ?? directory?.certificateFile
        let key = values[.tlsKey] ?? directory?.keyFile
        if ca == nil, certificate == nil, key == nil { return nil }
        guard let ca, let certificate, let key else {
            throw CommandError(
                "a node needs all of --tls-ca, --tls-cert and --tls-key, or --tls-dir")
        }
        return GrepvineTLSConfiguration(caFile: ca, certificateFile: certificate, keyFile: key)
    }

    /// Validates the constraints that involve more than one setting.
    private func check() throws(CommandError) {
        do { try validateCombinations() } catch { throw CommandError(error.message) }
        if node.gossip.probeTimeout * 2 > node.gossip.probeInterval {
            throw CommandError(
                "--gossip-probe-timeout (\(DurationFormat.text(node.gossip.probeTimeout)))"
                    + " must be at most half of --gossip-probe-interval"
                    + " (\(DurationFormat.text(node.gossip.probeInterval))), to leave time for"
                    + " indirect probes")
        }
    }
}

extension LogWriter {
    /// Creates a log writer from the log settings. A non-nil `minLevel` overrides `--log-level`.
    init(_ values: ResolvedSettings, name: String, minLevel: GrepvineLogEvent.Level? = nil) {
        self.init(
            node: name, format: Format(rawValue: values[.logFormat].rawValue),
            minimum: minLevel ?? values[.logLevel])
    }
}
