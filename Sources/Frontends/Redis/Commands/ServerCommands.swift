import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// Commands for operators: information about the node, monitoring, configuration and ACL.
enum ServerCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "command", -1, "server",
            "Returns details about the supported commands. See COMMAND HELP.",
            categories: .connection,
            subcommands: [Subcommands("count docs getkeys help info list", .connection)],
            CommandSubcommands.handler),
        RESPCommandSpec(
            "info", -1, "server", "Returns information and statistics about this node.",
            traits: .dangerous, categories: [], info),
        RESPCommandSpec(
            "config", -2, "server",
            "Reads configuration parameters and sets the few that can change at run time.",
            traits: .skipMonitor,
            subcommands: [
                Subcommands("get resetstat set", [.admin, .dangerous]), Subcommands("help", []),
            ], ConfigSubcommands.handler),
        RESPCommandSpec(
            "slowlog", -2, "server", "Reads or resets this node's log of slow commands.",
            subcommands: [
                Subcommands("get len reset", [.admin, .dangerous]), Subcommands("help", []),
            ], slowlog),
        RESPCommandSpec(
            "latency", -2, "server",
            "Reports how long commands waited for replicas. See LATENCY HELP.",
            subcommands: [
                Subcommands("histogram history latest reset", [.admin, .dangerous]),
                Subcommands("help", []),
            ], latency),
        RESPCommandSpec(
            "monitor", 1, "server",
            "Streams every command that this node receives from Redis clients.", traits: .dangerous
        ) { client, _, node, output in
            client.commandStats.addMonitor(client.id, permissions: client.caller.permissions)
            client.reply(&output) { $0.appendOK() }
        },
        RESPCommandSpec(
            "acl", -2, "server",
            "Manages the users of the cluster and their permissions. See ACL HELP.",
            traits: .skipMonitor,
            subcommands: [
                Subcommands("getuser list log users", [.admin, .dangerous]),
                Subcommands("deluser setuser", [.admin, .dangerous], traits: .auditedByNode),
                Subcommands("cat help whoami", []),
            ], ACLSubcommands.handler),
        RESPCommandSpec(
            "module", -2, "server", "Returns an empty list for LIST. Modules are not supported.",
            subcommands: [Subcommands("list", [.admin, .dangerous])], module),
        RESPCommandSpec(
            "wait", 3, "generic",
            "Returns the number of additional replicas that the write consistency"
                + " level guarantees.", categories: [.connection, .blocking], wait),
        RESPCommandSpec(.time, time),
        RESPCommandSpec(
            "role", 1, "server", "Returns the replication role, which is master on every node.",
            traits: [.fast, .dangerous],
            replying { _, _, _ in .array([.text("master"), .integer(0), .array([])]) }),
    ]

    private static let info: RESPCommandSpec.Handler = { client, arguments, node, output in
        let sections = arguments.dropFirst().map { String(argument: $0).lowercasedKeyword }
        let report = InfoReport.info(
            node, client.commandStats, sections: sections, scope: client.scope(of: arguments))
        client.reply(&output) { $0.appendVerbatim(report, client.state.version) }
    }

    private static let time = replying { _, _, node in
        let milliseconds = node.now.wall.milliseconds
        return .texts([String(milliseconds / 1000), String(milliseconds % 1000 * 1000)])
    }

    /// Implements WAIT without blocking: an acknowledged write is already on as many replicas as
    /// its consistency level requires. At LOCAL_QUORUM that depends on the key, and may be one.
    private static let wait = replying { client, _, node in
        let owners = node.topology?.ownersPerPartition ?? 1
        let level = client.state.writeLevel ?? node.configuration.writeConsistency
        let holders = level == .localQuorum ? 1 : level.repliesNeeded(of: owners)
        return .count(max(0, holders - 1))
    }

    private static let module = replying { _, arguments, _ in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        guard subcommand == "LIST" else {
            return .unknownSubcommand(subcommand, of: "MODULE LIST or MODULE")
        }
        return .array([])
    }

    private static let slowlog = replying { client, arguments, _ in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        // An entry holds only the start of a key, which cannot be matched against patterns.
        let seesAll = client.caller.permissions.scope(for: .administrative("slowlog|get")) == nil
        let entries = client.commandStats.slowlog.filter {
            seesAll || $0.user == client.caller.name
        }
        switch (subcommand, arguments.count) {
        case ("LEN", 2): return .count(entries.count)
        case ("RESET", 2):
            client.commandStats.resetSlowlog()
            return .ok
        case ("GET", 2...3):
            let count = arguments.count == 3 ? Int(String(argument: arguments[2])) : 10
            guard let count, count >= -1 else {
                return .error("ERR count should be greater than or equal to -1")
            }
            let found = count < 0 ? entries[...] : entries.prefix(count)
            return .array(found.map(describe))
        case ("HELP", 2): return .help("SLOWLOG", slowlogHelp)
        default: return .unknownSubcommand(subcommand, of: "SLOWLOG")
        }
    }

    private static let slowlogHelp: KeyValuePairs<String, String> = [
        "GET [<count>]":
            "Return the newest <count> entries of the slow log (default 10, -1 for all).",
        "LEN": "Return the number of entries in the slow log.",
        "RESET": "Clear the slow log.",
    ]

    private static func describe(_ entry: CommandMonitoring.SlowlogEntry) -> CommandReply {
        .array([
            .integer(Int64(clamping: entry.id)), .integer(entry.time.milliseconds / 1000),
            .integer(entry.microseconds), .array(entry.command.arguments.map(CommandReply.bytes)),
            .text(entry.address), .text(entry.name),
        ])
    }

    private static let latency = replying { client, arguments, node in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        let spikes = client.commandStats.spikes
        func sample(_ spike: CommandMonitoring.LatencySpike) -> [CommandReply] {
            [.integer(spike.time.milliseconds / 1000), .integer(spike.milliseconds)]
        }
        switch (subcommand, arguments.count) {
        case ("LATEST", 2):
            guard let last = spikes.last else { return .array([]) }
            let highest = CommandReply.integer(spikes.map(\.milliseconds).max() ?? 0)
            return .array([.array([.text("command")] + sample(last) + [highest])])
        case ("HISTORY", 3):
            let known = String(argument: arguments[2]).lowercasedKeyword == "command" ? spikes : []
            return .array(known.map { .array(sample($0)) })
        case ("RESET", 2...):
            let names = arguments.dropFirst(2).map { String(argument: $0).lowercasedKeyword }
            let shouldReset = !spikes.isEmpty && (names.isEmpty || names.contains("command"))
            if shouldReset { client.commandStats.resetSpikes() }
            return .flag(shouldReset)
        case ("HISTOGRAM", 2...): return histogram(client, arguments, node)
        case ("HELP", 2): return .help("LATENCY", latencyHelp)
        default: return .unknownSubcommand(subcommand, of: "LATENCY")
        }
    }

    private static let latencyHelp: KeyValuePairs<String, String> = [
        "HISTOGRAM [<command> ...]":
            "Return a cumulative latency histogram for each command, in microseconds.",
        "HISTORY command": "Return the latency spikes that reached latency-monitor-threshold.",
        "LATEST": "Return the latest and the highest latency spike.",
        "RESET [command]": "Clear the recorded latency spikes.",
    ]

    private static func histogram(
        _ client: RedisConnection, _ arguments: RESPArguments, _ node: Node
    ) -> CommandReply {
        let names = Set(arguments.dropFirst(2).map { String(argument: $0).lowercasedKeyword })
        var found: [CommandReply] = []
        for spec in RESPCommandSpec.table where names.isEmpty || names.contains(spec.name) {
            let latency = client.commandStats.usage(of: spec.number, node).latency
            guard latency.count > 0 else { continue }
            var buckets: [CommandReply] = []
            var total: UInt64 = 0
            // Like Redis, leave out the buckets that add nothing.
            for bucket in latency.cumulativeCounts where bucket.count > total {
                buckets += [.integer(bucket.microseconds), .integer(Int64(clamping: bucket.count))]
                total = bucket.count
            }
            let calls = CommandReply.integer(Int64(clamping: latency.count))
            found += [
                .text(spec.name), .fields(["calls": calls, "histogram_usec": .map(buckets)]),
            ]
        }
        return .map(found)
    }
}
