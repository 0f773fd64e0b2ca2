import GrepvineDistCore
import GrepvineServer
import GrepvineTools

/// The table of all settings of all commands, in the order used by help and `config show`.
extension Setting {
    static let all: [Setting] =
        serve + mcp + chaos + repair + rebalance + gossip + tracing + tls + connection + credentials
        + access + topology + grep + load + importAndExport + migration + bench + general
        + prefixRules + certificates + clientEndpoint + jobs + watch

    static func accepted(by command: String) -> [Setting] {
        // These commands describe a node by the settings that `serve` would start it with.
        let names = ["config check", "ready"].contains(command) ? [command, "serve"] : [command]
        return all.filter { $0.commands.contains(where: names.contains) }
    }

    private static let serveCommands = ["serve", "config show"]
    private static let nodes = ["serve", "dev", "config show"]

    private static let serve: [Setting] = [
        Setting(
            key: "name", .name, to: \.node.name, default: .hostAndPort, .node, for: serveCommands,
            "Name of this node in logs and command output; must be unique in the cluster. "
                + "Default: host name and port."),
        Setting(
            key: "listen", .host, to: \.listenHost, .node, for: nodes,
            "Address to listen on, for every port."),
        Setting(
            key: "port", .port, to: \.port, .node, for: nodes,
            "Port for other nodes, the command line and Swift clients: RPC on TCP, gossip on UDP."),
        Setting(
            key: "resp.port", .optionalPort, to: \.respPort, .node, for: nodes,
            "Port for Redis clients; 0 disables it."),
        Setting(
            key: "http.port", .optionalPort, to: \.httpPort, .node, for: nodes,
            "HTTP port for health checks, metrics and the HTTP API; 0 disables it."),
        Setting(
            key: "advertise", .host, to: \.advertisedHost, default: .same(as: "listen"), .node,
            for: serveCommands,
            "Address that others use to reach this node."),
        Setting(
            key: "resp.mode", .choice(of: NodeConfiguration.RESPMode.self), to: \.node.respMode,
            .node,
            for: nodes,
            "How Redis clients are routed. proxy: any node serves any key. cluster: a"
                + " node that is not a replica of the key replies with MOVED."),
        Setting(
            key: "scripting", .choice(["on", "off"]), default: .text("on"), .node, for: nodes,
            "Whether this node runs Lua scripts. With off, EVAL, EVALSHA and SCRIPT LOAD reply "
                + "with an error."),
        Setting(
            key: "cores", .integer(1...64), default: .text("1"), .node, for: serveCommands,
            "Number of CPU cores to use; the process runs one cluster node per core."),
        Setting(
            key: "zone", .text("NAME"), to: \.node.zone, .node, for: serveCommands,
            "Rack or availability zone of this node. Replicas of a key go to different zones "
                + "where possible."),
        Setting(
            key: "host.label", .text("NAME"), to: \.node.host, default: .hostName, .node,
            for: serveCommands,
            "Name of the machine that this node runs on. Replicas of a key go to different "
                + "machines where possible."),
        Setting(
            key: "compression", .choice(of: NodeConfiguration.Compression.self),
            to: \.node.compression, .node,
            for: nodes,
            "Which nodes are sent messages above 1 KB compressed with zlib: none, those in other "
                + "zones, or all. Costs CPU time and saves bandwidth."
        ),
        Setting(
            key: "cluster", .name, to: \.node.cluster, .cluster, for: nodes,
            "Name of the cluster; nodes with a different cluster name are rejected."),
        Setting(
            key: "seeds", .list(.node), to: \.node.seeds, .cluster, for: serveCommands,
            "Addresses of nodes to contact to join the cluster. Without seeds, the node forms a "
                + "single-node cluster at once."),
        Setting(
            key: "expect", .integer(ServerConfiguration.expectedNodesRange),
            to: \.node.expectedNodes, .cluster,
            for: serveCommands,
            "Form a new cluster once this many nodes see one another. Without it a node with "
                + "seeds only joins."),
        Setting(
            key: "initialMembers", .list(.name), to: \.node.initialMembers, .cluster,
            for: serveCommands,
            "Names of the nodes that must be among the --expect nodes of a new cluster."),
        Setting(
            key: "join.id", .name, to: \.joinID, .cluster, for: serveCommands,
            "Text that an automatic restart does not change, such as a pod's UID. A node that has "
                + "left joins again only with another value."),
        Setting(
            key: "replace", .text("MEMBER"), to: \.node.replaces, .cluster, for: serveCommands,
            "Dead member that this node replaces, as `grepvine members` names it. Needed only if "
                + "this node has a different name; ignored once it has joined."),
        Setting(
            key: "replicas", .integer(ClusterSetting.replicasRange), to: \.node.replicas, .cluster,
            for: nodes,
            "Replication factor: the number of nodes that store each key."),
        Setting(
            key: "read.consistency", .choice(of: Consistency.self), to: \.node.readConsistency,
            .cluster,
            for: nodes,
            "Default consistency level of reads: how many replicas must reply."),
        Setting(
            key: "write.consistency", .choice(of: Consistency.self), to: \.node.writeConsistency,
            .cluster,
            for: nodes,
            "Default consistency level of writes: how many replicas must acknowledge."),
        Setting(
            key: "gossip.preset", .choice(["local", "lan", "wan"]), default: .text("lan"),
            .cluster, for: nodes,
            "Default timings for gossip and failure detection: local (one machine), lan (one "
                + "site) or wan (several sites)."),
        Setting(
            key: "gossip.encryption", .choice(["off", "accept", "prefer", "require"]),
            default: .none, .cluster, for: serveCommands,
            "Encryption of gossip packets. off: plaintext only. accept: sends plaintext, accepts "
                + "both. prefer: sends encrypted, accepts both. require: encrypted only. Default: "
                + "require with a key, off without."),
        Setting(
            key: "gossip.key", .secretKey, default: .none, .cluster,
            for: serveCommands + ["keyring add", "keyring use", "keyring remove"], isSecret: true,
            "Gossip encryption key: 32 bytes in base64 or hexadecimal. Prefer a file or the "
                + "environment, as `ps` shows flags."),
        Setting(
            key: "gossip.keyFile", .raw("FILE"), default: .none, .cluster,
            for: serveCommands + ["keyring add", "keyring use", "keyring remove"],
            "File with one to three gossip encryption keys, one per line. The first encrypts, "
                + "unless --gossip-key is set; all can decrypt."),
        Setting(
            key: "data", .text("DIR"), to: \.dataDirectory, .storage, for: serveCommands,
            "Directory in which the node persists its data and identity across restarts. Default: "
                + "data is kept in memory only."),
        Setting(
            key: "fsync", .choice(of: FsyncPolicy.self), to: \.fsync, .storage,
            for: serveCommands,
            "When writes are flushed to disk: before the reply (always), within 10 ms (batch), or "
                + "when the operating system decides (off)."),
        Setting(
            key: "recover", .toggle, to: \.node.startsInRecovery, .storage, for: serveCommands,
            "Treat the data directory as an old copy, such as a restored snapshot: recover from "
                + "the other replicas before counting towards any quorum."),
        Setting(
            key: "grep.index", .choice(["on", "off"]), to: \.node.indexesForGrep, .storage,
            for: nodes,
            "Whether to index data that has stopped changing, to speed up grep. Takes memory of "
                + "about a sixth of the data size; results are the same either way."),
        Setting(
            key: "tracking.memory", .bytes(1...(1 << 40)), to: \.node.limits.maxTrackingMemory,
            .limits, for: nodes,
            "Memory limit for each of the two tables of keys that clients cache; a full table "
                + "invalidates its oldest keys."),
        Setting(
            key: "journal.memory", .bytes(ServerConfiguration.journalMemoryRange),
            to: \.node.limits.maxJournalMemory, .limits, for: nodes,
            "Memory limit for the journal of changed keys, from which the change feed reads; a "
                + "full journal drops its oldest entries."),
        Setting(
            key: "journal.retention", .duration(ServerConfiguration.journalRetentionRange),
            to: \.node.timeouts.journalRetention, .limits, for: nodes,
            "Time for which the journal of changed keys stays active after its last reader, so "
                + "that the reader can resume from its cursor."),
        Setting(
            key: "script.timeLimit", .duration(ServerConfiguration.scriptTimeRange),
            to: \.node.timeouts.script, .limits, for: nodes,
            "CPU time after which a Lua script or a MULTI block fails with nothing written. The "
                + "node serves no other client during that time."),
        Setting(
            key: "grep.maxBytes", .bytes(1...(1 << 50)), to: \.node.limits.maxSearchBytes, .limits,
            for: nodes,
            "Maximum bytes that one grep query may scan on this node; beyond it the result is "
                + "marked incomplete. Default: no limit."),
        Setting(
            key: "grep.maxConcurrent", .integer(ServerConfiguration.grepsRange),
            to: \.node.limits.maxConcurrentGreps,
            .limits,
            for: nodes,
            "Maximum grep queries that this node coordinates at once and, separately, searches of "
                + "its own data running or queued. Further ones are rejected as overloaded."),
        Setting(
            key: "grep.threads", .integer(ServerConfiguration.grepThreadsRange),
            to: \.grepThreads, .limits, for: nodes,
            "Threads that one grep query may use on each node. Default: the node's share of the "
                + "CPUs, or one less than its share of a container's CPU limit, but at most 8."),
        Setting(
            key: "max.memory", .bytes(ServerConfiguration.memoryRange), to: \.node.limits.maxMemory,
            .limits,
            for: nodes,
            "Memory limit for data and indexes. --eviction selects the behaviour at this limit. "
                + "In a container with a memory limit, the default is half of that limit."),
        Setting(
            key: "client.memory", .bytes(ServerConfiguration.clientMemoryRange),
            to: \.node.limits.maxClientMemory, .limits, for: nodes,
            "Memory budget for the requests, replies and streams of all clients, in addition to "
                + "--max-memory. Default: a quarter of --max-memory, and at least 64m."),
        Setting(
            key: "eviction", .choice(of: Eviction.self), to: \.node.limits.eviction,
            .limits, for: nodes,
            "Eviction policy at --max-memory, for the whole cluster. noeviction: with --data, "
                + "values are kept on disk only; without it, writes are rejected. s3fifo: keys "
                + "that have expired or were not read recently are evicted, oldest first. "
                + "volatile-s3fifo: only keys that have an expiry are evicted."),
        Setting(
            key: "max.valueSize", .bytes(1...Record.maxValueSize), to: \.node.limits.maxValueSize,
            .limits,
            for: nodes + ["load"],
            "Maximum size of one value, up to 16m."),
        Setting(
            key: "valueCompression", .choice(of: NodeValueCompression.self),
            to: \.node.limits.valueCompression, .limits, for: nodes,
            "When this node compresses values in memory and on disk. auto: once half of "
                + "--max-memory is in use, beginning with values that are not being read."),
        Setting(
            key: "ingest.maxBody", .bytes(1...(1 << 46)), to: \.node.ingest.maxBodySize, .limits,
            for: nodes, "Maximum size of the body of POST /v1/ingest, after decompression."),
        Setting(
            key: "ingest.maxIdempotent", .bytes(1...(128 << 20)),
            to: \.node.ingest.maxIdempotentSize, .limits, for: nodes,
            "Maximum size of an ingest body with an Idempotency-Key, up to 128m."),
        Setting(
            key: "ingest.keyWindow", .duration(.seconds(1)...(.seconds(30 * 86_400))),
            to: \.node.ingest.idempotencyWindow, .limits, for: nodes,
            "Time for which an Idempotency-Key is remembered."),
        Setting(
            key: "ingest.rate", .integer(0...1_000_000), to: \.node.ingest.rate, .limits,
            for: nodes, "Maximum ingest requests per second on this node; 0 is no limit."),
        Setting(
            key: "max.connections", .integer(ServerConfiguration.connectionsRange),
            to: \.maxConnections, .limits,
            for: nodes,
            "Maximum number of client connections, over all ports."),
        Setting(
            key: "client.timeout", .duration(ServerConfiguration.clientTimeoutRange),
            to: \.clientTimeout, .limits, for: nodes,
            "Time that a client may take to finish sending a request or to read its replies "
                + "before it is disconnected."),
        Setting(
            key: "log.format", .choice(["auto", "text", "json"]), default: .text("auto"), .logs,
            for: nodes,
            "Format of log messages; auto is text on a terminal and JSON otherwise."),
        Setting(
            key: "log.level", .choice(["debug", "info", "warning", "error"]),
            default: .text("info"), .logs, for: nodes, "Lowest level of messages to log."),
    ]

    static let clientCommands =
        [
            "get", "set", "del", "ttl", "expire", "lock", "grep", "keys", "status", "members",
            "explain", "repair", "load", "bench", "keyring list", "keyring add", "keyring use",
            "keyring remove", "config set", "config list", "await-sync", "backup create", "restore",
            "mcp", "import", "export", "watch", "stats", "top",
        ] + accessCommands + ruleCommands + chaosCommands + topologyCommands + jobCommands

    private static let keyListingCommands = ["keys", "backup create", "export"]
    private static let keySelectingCommands = keyListingCommands + ["del", "restore"]

    private static let connection: [Setting] = [
        Setting(
            key: "server", .list(.node), default: .text("127.0.0.1:7946"), .connection,
            for: clientCommands,
            "Addresses of nodes to connect to, tried in order; one reachable node is enough."),
        Setting(
            flag: "server", .node, .connection, for: ["config show"],
            "Show the settings of this running node instead."),
        Setting(
            key: "timeout", .duration(.milliseconds(1)...(.seconds(86_400))),
            default: .text("5s"), .connection,
            for: clientCommands.filter {
                !["grep", "watch", "stats", "top", "await-sync", "jobs wait"].contains($0)
                    && !(keyListingCommands + rebalanceCommands).contains($0)
            }
                + ["config show"],
            "Timeout for each request."),
        Setting(
            flag: "timeout", .duration(.milliseconds(1)...(.seconds(86_400))),
            default: .text("30s"), .connection, for: ["grep"],
            "Timeout for the entire search. The default applies only to a search that makes no"
                + " progress. With --follow, the time after which to exit, with no default."),
        Setting(
            flag: "timeout", .duration(.milliseconds(1)...(.seconds(600))),
            default: .text("30s"), .connection, for: ["stats", "top"],
            "Timeout for counting all keys."),
        Setting(
            flag: "timeout", .duration(.milliseconds(1)...(.seconds(86_400))),
            default: .text("30s"), .connection, for: keyListingCommands,
            "Time after which a listing of keys stops if it makes no progress."),
        Setting(
            flag: "timeout", .duration(.milliseconds(1)...(.seconds(86_400))),
            default: .text("60s"), .connection, for: ["await-sync"],
            "Maximum time to wait for all replicas to be in sync."),
        Setting(
            key: "consistency", .choice(of: Consistency.self), default: .none, .connection,
            for: ["get", "set", "del", "ttl", "expire", "load", "bench", "restore", "import"],
            "Consistency level: how many replicas must reply. Default: the node's setting."),
        Setting(
            flag: "wait", .duration(.zero...(.seconds(86_400))), default: .text("60s"), .general,
            for: ["lock"],
            "How long to wait for the lock if another client holds it."),
        Setting(
            flag: "wait", .duration(.zero...(.seconds(86_400))), default: .text("0s"), .general,
            for: ["ready"], "How long to wait for the node to become ready."),
        Setting(
            flag: "lease", .duration(.seconds(1)...(.seconds(86_400))), default: .text("30s"),
            .general, for: ["lock"],
            "Time until the lock expires if its holder dies."),
        Setting(
            flag: "nodes", .integer(1...9), default: .text("3"), .general, for: ["dev"],
            "Number of nodes to run, on consecutive ports."),
        Setting(
            flag: "ttl", .duration(.milliseconds(1)...DurationFormat.maxDuration), .general,
            for: ["set"], "Time until the key expires. Default: never."),
        Setting(
            flag: "force", .toggle, .general, for: ["keyring use", "keyring remove"],
            "Proceed even if a node has not confirmed the current gossip keys; that node may lose "
                + "contact with the cluster."),
        Setting(
            flag: "retrying", .text("VERSION"), .general, for: ["set", "del"],
            "Retry a write whose outcome is unknown, using the version from its error message. "
                + "The write applies at most once and never overwrites a newer one. "
                + "Some errors have no version, such as that of a delete at quorum."),
        Setting(
            flag: "decode", .toggle, .output, for: ["get"],
            "Remove compression and base64, so that the lines are those that grep searches."),
        Setting(
            flag: "at-least", .text("VERSION"), .general, for: ["get"],
            "Return nothing older than this version (as shown by --json), at any consistency "
                + "level."),
        Setting(
            flag: "partition", .integer(0...1023), .general, for: ["repair"],
            "Repair only this partition (key shard), as shown by `explain KEY`. Default: all."),
        Setting(
            flag: "watch", .toggle, .general, for: ["repair"],
            "Print progress and wait until all reachable replicas are in sync."),
        Setting(
            flag: "type", .choice(["bytes", "text", "json"]), default: .text("text"), .general,
            for: ["set"],
            "Content type to store with the value."),
    ]

    private static let general: [Setting] = [
        Setting(
            flag: "prefix", .raw("KEYPREFIX"), .general, for: keySelectingCommands + ["top"],
            "Only keys that begin with this prefix."),
        Setting(
            flag: "limit", .integer(1...100), default: .text("10"), .general, for: ["top"],
            "Number of rows in each table."),
        Setting(flag: "once", .toggle, .general, for: ["top"], "Print once, also on a terminal."),
        Setting(
            flag: "glob", short: "g", .repeated(.text("GLOB")), .general,
            for: keySelectingCommands,
            "Only keys that match this glob, as in KEYS; a leading ! excludes matches instead. If"
                + " several globs match a key, the last one takes precedence."),
        Setting(
            flag: "db", .integer(0...15), .general, for: keySelectingCommands,
            "Only keys of this Redis database. Default: 0 with a glob that selects keys, otherwise"
                + " all databases."),
        Setting(
            flag: "overwrite", .toggle, .general, for: ["restore"],
            "Overwrite existing keys with those from the backup."),
        Setting(
            flag: "yes", .toggle, .general, for: ["config set"],
            "Do not ask before a change that deletes data."),
        Setting(
            flag: "yes", .toggle, .general, for: ["del"],
            "Confirm deleting all keys selected by --prefix and --glob."),
        Setting(
            flag: "count", short: "c", .toggle, .output, for: ["keys"],
            "Print only the number of keys."),
        Setting(
            flag: "long", short: "l", .toggle, .output, for: ["keys"],
            "Print each key's type, bytes and time to live, as --json does. Reads the values."),
        Setting(
            flag: "null", short: "0", .toggle, .output, for: ["keys"],
            "Terminate each key with a NUL byte instead of a newline, for `xargs -0`."),
        Setting(
            flag: "json", .toggle, .output,
            for: [
                "get", "set", "status", "members", "explain", "repair", "await-sync", "config show",
                "config set", "config list", "bench", "inspect", "stats", "top", "keys",
                "load", "import", "version",
                "keyring list", "keyring add", "keyring use", "keyring remove",
            ] + accessCommands + ruleCommands + chaosCommands + topologyCommands,
            "Print the output as JSON."),
        Setting(
            flag: "wide", .toggle, .output,
            for: ["status", "members", "explain", "topology plan"] + rebalanceCommands,
            "Print one line for each member and each message, even beyond 80 columns."),
        Setting(
            flag: "color", .choice(["auto", "always", "never"]), default: .text("auto"), .output,
            for: ["grep", "members"], isRipgrepFlag: true,
            "When to colour the output. auto: on a terminal, as NO_COLOR, CLICOLOR_FORCE and TERM "
                + "allow."),
        Setting(
            flag: "config", .raw("FILE"), .general, for: clientCommands + nodes,
            "JSON file of settings; comments are allowed. Also GREPVINE_CONFIG."),
    ]
}
