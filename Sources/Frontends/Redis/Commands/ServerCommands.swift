import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineServices
import GrepvineTransport

/// Commands for operators: information about the node, monitoring, configuration and ACL.
enum ServerCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "command", -1, "server",
            "Returns details about the supported commands. See COMMAND HELP.",
            categories: .connection,
            subcommands: [Subcommands("count docs getkeys help info list", .connection)]
        ) {
            CommandSubcommands.run($0, $1, output: &$3)
        },
        RESPCommandSpec(
            "info", -1, "server", "Returns information and statistics about this node.",
            traits: .dangerous, categories: []
        ) {
            info($0, $1, $2, output: &$3)
        },
        RESPCommandSpec(
            "config", -2, "server",
            "Reads configuration parameters and sets the few that can change at run time.",
            traits: .skipMonitor,
            subcommands: [
                Subcommands("get resetstat set", [.admin, .dangerous]), Subcommands("help", []),
            ]
        ) { ConfigSubcommands.run($0, $1, node: $2, output: &$3) },
        RESPCommandSpec(
            "slowlog", -2, "server", "Reads or resets this node's log of slow commands.",
            subcommands: [
                Subcommands("get len reset", [.admin, .dangerous]), Subcommands("help", []),
            ]
        ) {
            slowlog($0, $1, node: $2, output: &$3)
        },
        RESPCommandSpec(
            "latency", -2, "server",
            "Reports how long commands waited for replicas. See LATENCY HELP.",
            subcommands: [
                Subcommands("histogram history latest reset", [.admin, .dangerous]),
                Subcommands("help", []),
            ]
        ) {
            latency($0, $1, node: $2, output: &$3)
        },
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
            ]
        ) { ACLSubcommands.run($0, $1, node: $2, output: &$3) },
        RESPCommandSpec(
            "module", -2, "server", "Returns an empty list for LIST. Modules are not supported.",
            subcommands: [Subcommands("list", [.admin, .dangerous])]
        ) {
            module($0, $1, output: &$3)
        },
        RESPCommandSpec(
            "wait", 3, "generic",
            "Returns the number of additional replicas that the write consistency"
                + " level guarantees.", categories: [.connection, .blocking]
        ) { client, _, node, output in wait(client, node, output: &output) },
        RESPCommandSpec(.time) {
            client, _, node, output in time(client, node, output: &output)
        },
        RESPCommandSpec(
            "role", 1, "server", "Returns the replication role, which is master on every node.",
            traits: [.fast, .dangerous]
        ) {
            client, _, _, output in
            client.reply(&output) {
                $0.appendArrayHeader(3)
                $0.appendBulk("master")
                $0.appendInteger(0)
                $0.appendArrayHeader(0)
            }
        },
    ]

    private static func info(
        _ client: RedisCommandContext, _ arguments: RESPArguments, _ node: Node,
        output: inout IOBuffer
    ) {
        let sections = arguments.dropFirst().map { String(argument: $0).lowercasedKeyword }
        let report = InfoReport.info(
            node, client.commandStats, sections: sections, scope: client.scope(of: arguments))
        client.reply(&output) { $0.appendVerbatim(report, client.state.version) }
    }

    private static func time(
        _ client: RedisCommandContext, _ node: Node, output: inout IOBuffer
    ) {
        let milliseconds = node.now.wall.milliseconds
        client.reply(&output) {
            $0.appendArrayHeader(2)
            $0.appendBulk(String(milliseconds / 1000))
            $0.appendBulk(String(milliseconds % 1000 * 1000))
        }
    }

    /// Implements WAIT without blocking: an acknowledged write is already on as many replicas as
    /// its consistency level requires. At LOCAL_QUORUM that depends on the key, and may be one.
    private static func wait(
        _ client: RedisCommandContext, _ node: Node, output: inout IOBuffer
    ) {
        let owners = node.context.topology?.ownersPerPartition ?? 1
        let level = client.state.writeLevel ?? node.context.configuration.writeConsistency
        let holders = level == .localQuorum ? 1 : level.repliesNeeded(of: owners)
        client.reply(&output) { $0.appendInteger(max(0, holders - 1)) }
    }

    private static func module(
        _ client: RedisCommandContext, _ arguments: RESPArguments, output: inout IOBuffer
    ) {
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        guard subcommand == "LIST" else {
            return client.rejectSubcommand("MODULE LIST or MODULE", subcommand, &output)
        }
        client.reply(&output) { $0.appendArrayHeader(0) }
    }

    private static func slowlog(
        _ client: RedisCommandContext, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        // An entry holds only the start of a key, which cannot be matched against patterns.
        let seesAll = client.caller.permissions.scope(for: .administrative("slowlog|get")) == nil
        let entries = client.commandStats.slowlog.filter {
            seesAll || $0.user == client.caller.name
        }
        switch (subcommand, arguments.count) {
        case ("LEN", 2): client.reply(&output) { $0.appendInteger(entries.count) }
        case ("RESET", 2):
            client.commandStats.resetSlowlog()
            client.reply(&output) { $0.appendOK() }
        case ("GET", 2...3):
            let count = arguments.count == 3 ? Int(String(argument: arguments[2])) : 10
            guard let count, count >= -1 else {
                return client.reply(
                    error: "ERR count should be greater than or equal to -1", &output)
            }
            let found = count < 0 ? entries[...] : entries.prefix(count)
            client.reply(&output) { output in
                output.appendArrayHeader(found.count)
                for command in found {
                    output.appendArrayHeader(6)
                    output.appendInteger(Int64(clamping: command.id))
                    output.appendInteger(command.time.milliseconds / 1000)
                    output.appendInteger(command.microseconds)
                    let argv = command.command.arguments
                    output.appendArrayHeader(argv.count)
                    for argument in argv { output.appendBulk(argument) }
                    output.appendBulk(command.address)
                    output.appendBulk(command.name)
                }
            }
        case ("HELP", 2):
            client.replyWithHelp(
                "SLOWLOG",
                [
                    (
                        "GET [<count>]",
                        "Return the newest <count> entries of the slow log (default 10,"
                            + " -1 for all)."
                    ),
                    ("LEN", "Return the number of entries in the slow log."),
                    ("RESET", "Clear the slow log."),
                ], &output)
        default: client.rejectSubcommand("SLOWLOG", subcommand, &output)
        }
    }

    private static func latency(
        _ client: RedisCommandContext, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        let spikes = client.commandStats.spikes
        switch (subcommand, arguments.count) {
        case ("LATEST", 2):
            client.reply(&output) { output in
                output.appendArrayHeader(spikes.isEmpty ? 0 : 1)
                guard let last = spikes.last else { return }
                output.appendArrayHeader(4)
                output.appendBulk("command")
                output.appendInteger(last.time.milliseconds / 1000)
                output.appendInteger(last.milliseconds)
                output.appendInteger(spikes.map(\.milliseconds).max() ?? 0)
            }
        case ("HISTORY", 3):
            let known = String(argument: arguments[2]).lowercasedKeyword == "command" ? spikes : []
            client.reply(&output) { output in
                output.appendArrayHeader(known.count)
                for spike in known {
                    output.appendArrayHeader(2)
                    output.appendInteger(spike.time.milliseconds / 1000)
                    output.appendInteger(spike.milliseconds)
                }
            }
        case ("RESET", 2...):
            let names = arguments.dropFirst(2).map { String(argument: $0).lowercasedKeyword }
            let shouldReset = !spikes.isEmpty && (names.isEmpty || names.contains("command"))
            if shouldReset { client.commandStats.resetSpikes() }
            client.reply(&output) { $0.appendInteger(shouldReset ? 1 : 0) }
        case ("HISTOGRAM", 2...): histogram(client, arguments, node, &output)
        case ("HELP", 2):
            client.replyWithHelp(
                "LATENCY",
                [
                    (
                        "HISTOGRAM [<command> ...]",
                        "Return a cumulative latency histogram for each command, in microseconds."
                    ),
                    (
                        "HISTORY command",
                        "Return the latency spikes that reached latency-monitor-threshold."
                    ),
                    ("LATEST", "Return the latest and the highest latency spike."),
                    ("RESET [command]", "Clear the recorded latency spikes."),
                ], &output)
        default: client.rejectSubcommand("LATENCY", subcommand, &output)
        }
    }

    private static func histogram(
        _ client: RedisCommandContext, _ arguments: RESPArguments, _ node: Node,
        _ output: inout IOBuffer
    ) {
        let names = Set(arguments.dropFirst(2).map { String(argument: $0).lowercasedKeyword })
        var found: [(name: String, latency: LatencyHistogram)] = []
        for spec in RESPCommandSpec.table where names.isEmpty || names.contains(spec.name) {
            let latency = client.commandStats.usage(of: spec.number, node).latency
            if latency.count > 0 { found.append((spec.name, latency)) }
        }
        client.reply(&output) { output in
            output.appendMapHeader(found.count, client.state.version)
            for (name, latency) in found {
                // Like Redis, leave out the buckets that add nothing.
                var buckets: [(microseconds: Int64, count: UInt64)] = []
                for bucket in latency.cumulativeCounts where bucket.count > buckets.last?.count ?? 0
                {
                    buckets.append(bucket)
                }
                output.appendBulk(name)
                output.appendMapHeader(2, client.state.version)
                output.appendBulk("calls")
                output.appendInteger(Int64(clamping: latency.count))
                output.appendBulk("histogram_usec")
                output.appendMapHeader(buckets.count, client.state.version)
                for bucket in buckets {
                    output.appendInteger(bucket.microseconds)
                    output.appendInteger(Int64(clamping: bucket.count))
                }
            }
        }
    }
}
