package import GrepvineDistCore

/// The flags that several client commands share, and those of the commands for keys.
extension Setting {
    static let clientCommands =
        [
            "get", "set", "del", "ttl", "expire", "lock", "grep", "keys", "status", "members",
            "explain", "repair", "load", "bench", "keyring list", "keyring add", "keyring use",
            "keyring remove", "config set", "config list", "await-sync", "backup create", "restore",
            "mcp", "import", "export", "watch", "stats", "top", "leases", "leases break",
        ] + accessCommands + ruleCommands + chaosCommands + topologyCommands + jobCommands

    private static let keyListingCommands = ["keys", "backup create", "export"]
    private static let keySelectingCommands = keyListingCommands + ["del", "restore"]

    package static let connectionFlags: [Setting] = [
        server,
        server.variant(
            .node, .connection, for: ["config show"],
            "Show the settings of this running node instead."),
        timeout,
        timeout.variant(
            .duration(.milliseconds(1)...(.seconds(86_400))), default: .text("30s"), .connection,
            for: ["grep"],
            "Timeout for the entire search. The default applies only to a search that makes no"
                + " progress. With --follow, the time after which to exit, with no default."),
        timeout.variant(
            .duration(.milliseconds(1)...(.seconds(600))), default: .text("30s"), .connection,
            for: ["stats", "top"], "Timeout for counting all keys."),
        timeout.variant(
            .duration(.milliseconds(1)...(.seconds(86_400))), default: .text("30s"), .connection,
            for: keyListingCommands,
            "Time after which a listing of keys stops if it makes no progress."),
        timeout.variant(
            .duration(.milliseconds(1)...(.seconds(86_400))), default: .text("60s"), .connection,
            for: ["await-sync"], "Maximum time to wait for all replicas to be in sync."),
        consistency, lockWait, readyWait, lease, nodeCount, ttl, forceKeyring, retrying, decode,
        atLeast, partition, watchRepair, contentType, breakWait, forceBreak,
    ]

    package static let server = Flag<[GrepvineAddress]>(
        key: "server", .list(.node), default: .text("127.0.0.1:7946"), .connection,
        for: clientCommands,
        "Addresses of nodes to connect to, tried in order; one reachable node is enough.")
    package static let timeout = Flag<Duration>(
        key: "timeout", .duration(.milliseconds(1)...(.seconds(86_400))), default: .text("5s"),
        .connection,
        for: clientCommands.filter {
            !["grep", "watch", "stats", "top", "await-sync", "jobs wait"].contains($0)
                && !(keyListingCommands + rebalanceCommands).contains($0)
        }
            + ["config show"], "Timeout for each request.")
    package static let consistency = Flag<GrepvineConsistency?>(
        key: "consistency", .choice(of: GrepvineConsistency.self), .connection,
        for: ["get", "set", "del", "ttl", "expire", "load", "bench", "restore", "import"],
        "Consistency level: how many replicas must reply. Default: the node's setting.")
    static let lockWait = Flag<Duration>(
        flag: "wait", .duration(.zero...(.seconds(86_400))), default: .text("60s"), .general,
        for: ["lock"], "How long to wait for the lock if another client holds it.")
    package static let readyWait = Flag<Duration>(
        flag: "wait", .duration(.zero...(.seconds(86_400))), default: .text("0s"), .general,
        for: ["ready"], "How long to wait for the node to become ready.")
    static let lease = Flag<Duration>(
        flag: "lease", .duration(.seconds(1)...(.seconds(86_400))), default: .text("30s"), .general,
        for: ["lock"], "Time until the lock expires if its holder dies.")
    static let breakWait = Flag<Duration>(
        flag: "wait", .duration(.zero...(.seconds(86_400))), default: .text("60s"), .general,
        for: ["leases break"], "How long to wait for the lease to end.")
    static let forceBreak = Flag<Bool>(
        flag: "force", .toggle, .general, for: ["leases break"],
        "End the lease at once. If its holder still runs, two jobs can overlap.")
    package static let nodeCount = Flag<Int>(
        flag: "nodes", .integer(1...9), default: .text("3"), .general, for: ["dev"],
        "Number of nodes to run, on consecutive ports.")
    static let ttl = Flag<Duration?>(
        flag: "ttl", .duration(.milliseconds(1)...DurationFormat.maxDuration), .general,
        for: ["set"], "Time until the key expires. Default: never.")
    package static let forceKeyring = Flag<Bool>(
        flag: "force", .toggle, .general, for: ["keyring use", "keyring remove"],
        "Proceed even if a node has not confirmed the current gossip keys; that node may lose "
            + "contact with the cluster.")
    static let retrying = Flag<String?>(
        flag: "retrying", .text("VERSION"), .general, for: ["set", "del"], isStable: false,
        "Retry a write whose outcome is unknown, using the version from its error message. "
            + "The write applies at most once and never overwrites a newer one. "
            + "Some errors have no version, such as that of a delete at quorum.")
    static let decode = Flag<Bool>(
        flag: "decode", .toggle, .output, for: ["get"],
        "Remove compression and base64, so that the lines are those that grep searches.")
    static let atLeast = Flag<String?>(
        flag: "at-least", .text("VERSION"), .general, for: ["get"],
        "Return nothing older than this version (as shown by --json), at any consistency "
            + "level.")
    static let partition = Flag<Int?>(
        flag: "partition", .integer(0...1023), .general, for: ["repair"],
        "Repair only this partition (key shard), as shown by `explain KEY`. Default: all.")
    static let watchRepair = Flag<Bool>(
        flag: "watch", .toggle, .general, for: ["repair"],
        "Print progress and wait until all reachable replicas are in sync.")
    static let contentType = Flag<GrepvineContentType>(
        flag: "type", .choice(["bytes", "text", "json"]), default: .text("text"), .general,
        for: ["set"], "Content type to store with the value.")

    package static let generalFlags: [Setting] = [
        keyPrefix, topLimit, topOnce, glob, database, overwrite, confirmSetting, confirmDelete,
        keysConsistency, countKeys, long, nullKeys, json, wide, color, config,
    ]

    package static let keyPrefix = Flag<RawArgument?>(
        flag: "prefix", .raw("KEYPREFIX"), .general, for: keySelectingCommands + ["top"],
        "Only keys that begin with this prefix.")
    static let topLimit = Flag<Int>(
        flag: "limit", .integer(1...100), default: .text("10"), .general, for: ["top"],
        "Number of rows in each table.")
    static let topOnce = Flag<Bool>(
        flag: "once", .toggle, .general, for: ["top"], "Print once, also on a terminal.")
    package static let glob = Flag<[String]>(
        flag: "glob", short: "g", .repeated(.text("GLOB")), .general, for: keySelectingCommands,
        "Only keys that match this glob, as in KEYS; a leading ! excludes matches instead. If"
            + " several globs match a key, the last one takes precedence.")
    static let database = Flag<Int?>(
        flag: "db", .integer(0...15), .general, for: keySelectingCommands,
        "Only keys of this Redis database. Default: 0 with a glob that selects keys, otherwise"
            + " all databases.")
    package static let overwrite = Flag<Bool>(
        flag: "overwrite", .toggle, .general, for: ["restore"],
        "Overwrite existing keys with those from the backup.")
    package static let confirmSetting = Flag<Bool>(
        flag: "yes", .toggle, .general, for: ["config set"],
        "Do not ask before a change that deletes data.")
    static let confirmDelete = Flag<Bool>(
        flag: "yes", .toggle, .general, for: ["del"],
        "Confirm deleting all keys selected by --prefix and --glob.")
    static let keysConsistency = Flag<GrepQuery.Consistency?>(
        flag: "consistency", .choice(of: GrepQuery.Consistency.self),
        .connection, for: ["keys"],
        "Consistency level of the listing. The default is the cluster's read consistency.")
    static let countKeys = Flag<Bool>(
        flag: "count", short: "c", .toggle, .output, for: ["keys"], "Print only the number of keys."
    )
    static let long = Flag<Bool>(
        flag: "long", short: "l", .toggle, .output, for: ["keys"],
        "Print each key's type, bytes and time to live, as --json does. Reads the values.")
    static let nullKeys = Flag<Bool>(
        flag: "null", short: "0", .toggle, .output, for: ["keys"],
        "Terminate each key with a NUL byte instead of a newline, for `xargs -0`.")
    package static let json = Flag<Bool>(
        flag: "json", .toggle, .output,
        for: [
            "get", "set", "status", "members", "explain", "repair", "await-sync", "config show",
            "config set", "config list", "bench", "inspect", "stats", "top", "keys",
            "load", "import", "version", "leases",
            "keyring list", "keyring add", "keyring use", "keyring remove",
        ] + accessCommands + ruleCommands + chaosCommands + topologyCommands,
        "Print the output as JSON.")
    static let wide = Flag<Bool>(
        flag: "wide", .toggle, .output,
        for: ["status", "members", "explain", "topology plan"] + rebalanceCommands,
        "Print one line for each member and each message, even beyond 80 columns.")
    static let color = Flag<ColorChoice>(
        flag: "color", .choice(of: ColorChoice.self), default: .text("auto"), .output,
        for: ["grep", "members"], isRipgrepFlag: true,
        "When to colour the output. auto: on a terminal, as NO_COLOR, CLICOLOR_FORCE and TERM "
            + "allow.")
    package static let config = Flag<RawArgument?>(
        flag: "config", .raw("FILE"), .general,
        for: clientCommands + ["serve", "dev", "config show"],
        "JSON file of settings; comments are allowed. Also GREPVINE_CONFIG.")
}
