import GrepvineDistCore
import GrepvineServer
import GrepvineTools

/// The table of all settings of all commands, in the order used by help and `config show`.
extension Setting {
    static let all: [Setting] = Array(
        [
            serve, mcp, repair, rebalance, gossip, tracing, tls, connectionFlags, credentialFlags,
            accessFlags, topologyFlags, grepOptionFlags, grepFlags, loadFlags, importAndExportFlags,
            migrationFlags, generalFlags, ruleFlags, certificates, clientEndpoint, jobFlags,
            watchFlags, benchFlags, chaosFlags,
        ].joined())

    static func accepted(by command: String) -> [Setting] {
        // These commands describe a node by the settings that `serve` would start it with.
        let names = ["config check", "ready"].contains(command) ? [command, "serve"] : [command]
        return all.filter { $0.commands.contains(where: names.contains) }
    }

    static let serveCommands = ["serve", "config show"]
    static let nodes = ["serve", "dev", "config show"]

    private static let serve: [Setting] = [
        nodeName, listen, port, respPort, httpPort, advertise,
        Setting(
            key: "resp.mode", .choice(of: NodeConfiguration.RESPMode.self), to: \.node.respMode,
            .node,
            "How Redis clients are routed. proxy: any node serves any key. cluster: a"
                + " node that is not the master of the key replies with MOVED."),
        scripting, cores,
        Setting(
            key: "zone", .text("NAME"), to: \.node.zone, .node, for: serveCommands,
            "Rack or availability zone of this node. Replicas of a key go to different zones "
                + "where possible."),
        Setting(
            key: "host.label", .text("NAME"), to: \.node.host, default: .hostName, .node,
            for: serveCommands, isStable: false,
            "Name of the machine that this node runs on. Replicas of a key go to different "
                + "machines where possible. Default: the host name."),
        Setting(
            key: "compression", .choice(of: NodeConfiguration.Compression.self),
            to: \.node.compression, .node,
            "Which nodes are sent messages above 1 KB compressed with zlib: none, those in other "
                + "zones, or all. Costs CPU time and saves bandwidth."
        ),
        Setting(
            key: "cluster", .name, to: \.node.cluster, .cluster,
            "Name of the cluster; nodes and data directories of a different cluster are rejected."),
        seeds, expect,
        Setting(
            key: "initial_members", .list(.name), to: \.node.initialMembers, .cluster,
            for: serveCommands,
            "Names of the nodes that must be among the --expect nodes of a new cluster."),
        Setting(
            key: "join.id", .name, to: \.joinID, .cluster, for: serveCommands,
            "Text that an automatic restart does not change, such as a pod's UID. A node that has "
                + "left joins again only with another value."),
        Setting(
            key: "leave.timeout",
            .keyword(["off"], or: .duration(.milliseconds(1)...(.seconds(86_400)))),
            to: \.shutdown, .cluster, for: serveCommands,
            "Time limit for handing over the node's partitions after SIGTERM. With off, the node "
                + "stops at once and remains a member. Default: off with --data; otherwise the "
                + "node gives up only after 25s without progress."),
        Setting(
            key: "replace", .text("MEMBER"), to: \.node.replaces, .cluster, for: serveCommands,
            "Dead member that this node replaces, as `grepvine members` names it. Needed only if "
                + "this node has a different name; ignored once it has joined."),
        replicas,
        Setting(
            key: "read.consistency", .choice(of: GrepvineConsistency.self),
            to: \.node.readConsistency, .cluster,
            "Default consistency level of reads: how many replicas must reply."),
        Setting(
            key: "write.consistency", .choice(of: GrepvineConsistency.self),
            to: \.node.writeConsistency, .cluster,
            "Default consistency level of writes: how many replicas must acknowledge."),
        gossipPreset, gossipEncryption, gossipKey, gossipKeyFile, data,
        Setting(
            key: "fsync", .choice(of: NodeSyncPolicy.self), to: \.fsync, .storage,
            for: serveCommands,
            "When writes are flushed to disk: before the reply (always), within 10 ms (batch), or "
                + "when the operating system decides (off)."),
        Setting(
            key: "recover", .toggle, to: \.node.startsInRecovery, .storage, for: serveCommands,
            "Treat the data directory as an old copy, such as a restored snapshot: recover from "
                + "the other replicas before counting towards any quorum. Also accepts the loss of "
                + "corrupt or missing records that no other replica has."),
        Setting(
            key: "grep.index", .choice(["on", "off"]), to: \.node.indexesForGrep, .storage,
            "Whether to index data that has stopped changing, to speed up grep. Takes memory of "
                + "about a sixth of the data size; results are the same either way. A cache"
                + " indexes only after a few seconds of repeated greps. With"
                + " off, the coordinator usually searches its own partitions for a literal, which"
                + " is slower for escaped or encoded values."),
        Setting(
            key: "tracking.memory", .bytes(1...(1 << 40)), to: \.node.limits.maxTrackingMemory,
            .limits,
            "Memory limit for each of the two tables of keys that clients cache; a full table "
                + "invalidates its oldest keys."),
        Setting(
            key: "journal.memory", .bytes(GrepvineServerConfiguration.journalMemoryRange),
            to: \.node.limits.maxJournalMemory, .limits,
            "Memory limit for the journal of changed keys, from which the change feed reads; a "
                + "full journal drops its oldest entries. From 64k to 4g."),
        Setting(
            key: "journal.retention", .duration(GrepvineServerConfiguration.journalRetentionRange),
            to: \.node.timeouts.journalRetention, .limits,
            "Time for which the journal of changed keys stays active after its last reader, so "
                + "that the reader can resume from its cursor."),
        Setting(
            key: "script.time_limit", .duration(GrepvineServerConfiguration.scriptTimeRange),
            to: \.node.timeouts.script, .limits,
            "CPU time after which a Lua script or a MULTI block fails with nothing written. Its "
                + "keys stay locked during that time, and all others are served."),
        Setting(
            key: "grep.max_bytes", .bytes(1...(1 << 50)), to: \.node.limits.maxSearchBytes, .limits,
            "Maximum bytes that one grep query may scan on this node; beyond it the result is "
                + "marked incomplete. Default: no limit."),
        Setting(
            key: "grep.max_concurrent", .integer(GrepvineServerConfiguration.grepsRange),
            to: \.node.limits.maxConcurrentGreps, .limits,
            "Maximum grep queries that this node coordinates at once and, separately, searches of "
                + "its own data running or queued. Further ones are rejected as overloaded."),
        grepThreads, maxMemory, clientMemory, eviction,
        Setting(
            key: "value_compression", .choice(of: NodeValueCompression.self),
            to: \.node.limits.valueCompression, .limits,
            "When this node compresses values in memory and on disk. auto: once half of "
                + "--max-memory is in use."),
        Setting(
            key: "ingest.max_body", .bytes(1...(1 << 46)), to: \.node.ingest.maxBodySize, .limits,
            "Maximum size of the body of POST /v1/ingest, after decompression."),
        Setting(
            key: "ingest.max_idempotent", .bytes(1...(128 << 20)),
            to: \.node.ingest.maxIdempotentSize, .limits,
            "Maximum size of an ingest body with an Idempotency-Key, up to 128m."),
        Setting(
            key: "ingest.key_window", .duration(.seconds(1)...(.seconds(30 * 86_400))),
            to: \.node.ingest.idempotencyWindow, .limits,
            "Time for which an Idempotency-Key is remembered."),
        Setting(
            key: "ingest.rate", .integer(0...1_000_000), to: \.node.ingest.rate, .limits,
            "Maximum ingest requests per second on this node; 0 is no limit."),
        Setting(
            key: "max.connections", .integer(GrepvineServerConfiguration.connectionsRange),
            to: \.maxConnections, .limits,
            "Maximum number of client connections, over all ports."),
        Setting(
            key: "client.timeout", .duration(GrepvineServerConfiguration.clientTimeoutRange),
            to: \.clientTimeout, .limits, isStable: false,
            "Time that a client may take to finish sending a request or to read its replies "
                + "before it is disconnected."),
        logFormat, logLevel,
        Setting(
            key: "enable_chaos", .toggle, to: \.node.allowsChaos, .node, isStable: false,
            "For tests: allow `grepvine chaos` to drop, delay and block this node's "
                + "internode traffic. Anyone who can reach the port can then do so."),
        checkInvariants,
    ]

    static let checkInvariants = Flag<Bool>(
        flag: "check-invariants", .toggle, .general, for: ["serve"], isStable: false,
        "For tests: also evaluate the assertions that are too slow for production.")
    static let nodeName = Setting(
        key: "name", .name, to: \.node.name, default: .hostAndPort(.port), .node,
        for: serveCommands,
        "Name of this node in logs and command output; must be unique in the cluster. "
            + "Default: host name and port.")
    static let listen = Flag<String>(
        key: "listen", .host, to: \.listenHost, .node, "Address to listen on, for every port.")
    static let port = Setting(
        key: "port", .port, to: \.port, .node,
        "Port for other nodes, the command line and Swift clients: RPC on TCP, gossip on UDP.")
    static let respPort = Setting(
        key: "resp.port", .optionalPort, to: \.respPort, .node,
        "Port for Redis clients; 0 disables it.")
    static let httpPort = Setting(
        key: "http.port", .optionalPort, to: \.httpPort, .node,
        "HTTP port for health checks, metrics and the HTTP API; 0 disables it.")
    static let advertise = Setting(
        key: "advertise", .host, to: \.advertisedHost, default: .same(as: .listen), .node,
        for: serveCommands, "Address that others use to reach this node. Default: --listen.")
    static let scripting = Flag<Bool>(
        key: "scripting", .choice(["on", "off"]), default: .text("on"), .node, for: nodes,
        "Whether this node runs Lua scripts. With off, EVAL, EVALSHA and SCRIPT LOAD reply "
            + "with an error.")
    static let cores = Flag<Int>(
        key: "cores", .integer(1...64), default: .text("1"), .node, for: serveCommands,
        "Number of CPU cores to use; the process runs one cluster node per core.")
    static let seeds = Setting(
        key: "seeds", .list(.node), to: \.node.seeds, .cluster, for: serveCommands,
        "Addresses of nodes to contact to join the cluster. Without seeds, the node forms a "
            + "single-node cluster at once.")
    static let expect = Setting(
        key: "expect", .integer(GrepvineServerConfiguration.expectedNodesRange),
        to: \.node.expectedNodes,
        .cluster, for: serveCommands,
        "Form a new cluster once this many nodes see one another. Without it a node with "
            + "seeds only joins.")
    static let replicas = Setting(
        key: "replicas", .integer(ClusterSetting.replicasRange), to: \.node.replicas, .cluster,
        "Replication factor: the number of nodes that store each key.")
    static let gossipPreset = Flag<GossipPreset>(
        key: "gossip.preset", .choice(of: GossipPreset.self), default: .text("lan"), .cluster,
        for: nodes,
        "Default timings for gossip and failure detection: local (one machine), lan (one "
            + "site) or wan (several sites).")
    static let gossipEncryption = Flag<NodeGossipEncryption?>(
        key: "gossip.encryption", .choice(of: NodeGossipEncryption.self), .cluster,
        for: serveCommands,
        "Encryption of gossip packets. off: plaintext only. accept: sends plaintext, accepts "
            + "both. prefer: sends encrypted, accepts both. require: encrypted only. Default: "
            + "require with a key, off without.")
    static let gossipKey = Flag<String?>(
        key: "gossip.key", .secretKey, .cluster,
        for: serveCommands + ["keyring add", "keyring use", "keyring remove"], isSecret: true,
        "Gossip encryption key: 32 bytes in base64 or hexadecimal. Prefer a file or the "
            + "environment, as `ps` shows flags.")
    static let gossipKeyFile = Flag<RawArgument?>(
        key: "gossip.key_file", .raw("FILE"), .cluster,
        for: serveCommands + ["keyring add", "keyring use", "keyring remove"],
        "File with one to three gossip encryption keys, one per line. The first encrypts, "
            + "unless --gossip-key is set; all can decrypt.")
    static let data = Setting(
        key: "data", .text("DIR"), to: \.dataDirectory, .storage, for: serveCommands,
        "Directory in which the node persists its data and identity across restarts. Default: "
            + "data is kept in memory only.")
    static let grepThreads = Setting(
        key: "grep.threads", .integer(GrepvineServerConfiguration.grepThreadsRange),
        to: \.grepThreads, .limits,
        "Threads that one grep query may use on each node. Default: the node's share of the "
            + "CPUs, or one less than its share of a container's CPU limit, but at most 8."
            + " Limits are read at startup.")
    static let maxMemory = Setting(
        key: "max.memory", .bytes(GrepvineServerConfiguration.memoryRange),
        to: \.node.limits.maxMemory, .limits,
        "Memory limit for data and indexes, at least 16m; see --eviction. "
            + "In a container with a memory limit, the default is three quarters of that limit,"
            + " and less below 1g.")
    static let clientMemory = Setting(
        key: "client.memory", .bytes(GrepvineServerConfiguration.clientMemoryRange),
        to: \.node.limits.maxClientMemory, .limits,
        "Memory budget for the requests, replies and streams of all clients, in addition to "
            + "--max-memory. Default: a quarter of --max-memory, and at least 64m; in a"
            + " container, at most a quarter of the memory that is left. The minimum is 32m.")
    static let eviction = Setting(
        key: "eviction", .choice(of: NodeEviction.self), to: \.node.limits.eviction, .limits,
        "Eviction policy at --max-memory, for the whole cluster. noeviction: with --data, "
            + "values are kept on disk only; without it, writes are rejected. s3fifo: keys "
            + "that have expired or were not read recently are evicted, oldest first. "
            + "volatile-s3fifo: only keys that have an expiry are evicted.")
    static let logFormat = Flag<LogFormatChoice>(
        key: "log.format", .choice(of: LogFormatChoice.self), default: .text("auto"), .logs,
        for: nodes, "Format of log messages; auto is text on a terminal and JSON otherwise.")
    static let logLevel = Flag<GrepvineLogEvent.Level>(
        key: "log.level", .choice(GrepvineLogEvent.Level.allCases.map(\.name)),
        default: .text("info"),
        .logs, for: nodes, "Lowest level of messages to log.")

}
