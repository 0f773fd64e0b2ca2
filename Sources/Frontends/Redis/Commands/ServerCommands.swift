import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Commands for operators: information about the node, monitoring, configuration and ACL.
enum ServerCommands {
    static let rows: [RESPCommandSpec] = [
        RESPCommandSpec("command", -1, "server", "About the commands.") {
            CommandSubcommands.run($0, $1, output: &$3)
        },
        RESPCommandSpec("info", -1, "server", "About the node.") {
            info($0, $1, $2, output: &$3)
        },
        RESPCommandSpec(
            "config", -2, "server", "GET: settings under Redis's names. SET: the few that change."
        ) { ConfigSubcommands.run($0, $1, node: &$2, output: &$3) },
        RESPCommandSpec("slowlog", -2, "server", "Commands whose clients waited for long.") {
            slowlog($0, $1, node: &$2, output: &$3)
        },
        RESPCommandSpec("latency", -2, "server", "How long clients waited for other owners.") {
            latency($0, $1, node: &$2, output: &$3)
        },
        RESPCommandSpec(
            "monitor", 1, "server", "Every command of this node's clients, as it comes."
        ) { client, _, node, output in
            client.log.monitor(client.id, isOn: true)
            client.respond(&output) { $0.appendOK() }
        },
        RESPCommandSpec("acl", -2, "server", "There is one user, who may do everything.") {
            access($0, $1, output: &$3)
        },
        RESPCommandSpec("module", -2, "server", "LIST: there are none.") {
            module($0, $1, output: &$3)
        },
        RESPCommandSpec(
            "wait", 3, "generic", "How many other owners have what was written before, at least."
        ) { client, _, node, output in wait(client, node, output: &output) },
        RESPCommandSpec("time", 1, "server", "The node's wall clock.") {
            client, _, node, output in time(client, node, output: &output)
        },
        RESPCommandSpec("role", 1, "server", "master: every node is equal.") {
            client, _, _, output in
            client.respond(&output) {
                $0.appendArrayHeader(3)
                $0.appendBulk("master")
                $0.appendInteger(0)
                $0.appendArrayHeader(0)
            }
        },
    ]

    private static func info(
        _ client: ClientHandle, _ arguments: RESPArguments, _ node: borrowing Node,
        output: inout IOBuffer
    ) {
        let sections = arguments.dropFirst().map { String(argument: $0).lowercased() }
        let report = NodeReport.info(node, client.log, sections: sections)
        client.respond(&output) { $0.appendVerbatim(report, client.state.version) }
    }

    private static func time(_ client: ClientHandle, _ node: borrowing Node, output: inout IOBuffer)
    {
        let milliseconds = node.now.wall.milliseconds
        client.respond(&output) {
            $0.appendArrayHeader(2)
            $0.appendBulk(String(milliseconds / 1000))
            $0.appendBulk(String(milliseconds % 1000 * 1000))
        }
    }

    /// WAIT. An answered write has been taken by as many owners as its level asks for.
    private static func wait(_ client: ClientHandle, _ node: borrowing Node, output: inout IOBuffer)
    {
        let owners = node.context.topology?.owners(of: Partition(number: 0)).count ?? 1
        let level = client.state.writeLevel ?? node.context.configuration.writeConsistency
        client.respond(&output) { $0.appendInteger(max(0, level.needed(of: owners) - 1)) }
    }

    private static func module(
        _ client: ClientHandle, _ arguments: RESPArguments, output: inout IOBuffer
    ) {
        let word = String(argument: arguments[1]).uppercased()
        guard word == "LIST" else {
            return client.rejectSubcommand("MODULE LIST or MODULE", word, &output)
        }
        client.respond(&output) { $0.appendArrayHeader(0) }
    }

    private static func slowlog(
        _ client: ClientHandle, _ arguments: RESPArguments, node: inout Node, output: inout IOBuffer
    ) {
        let word = String(argument: arguments[1]).uppercased()
        switch (word, arguments.count) {
        case ("LEN", 2): client.respond(&output) { $0.appendInteger(client.log.slow.count) }
        case ("RESET", 2):
            client.log.forgetSlow()
            client.respond(&output) { $0.appendOK() }
        case ("GET", 2...3):
            let count = arguments.count == 3 ? Int(String(argument: arguments[2])) : 10
            guard let count, count >= -1 else {
                return client.respond(&output) {
                    $0.appendError("ERR count should be greater than or equal to -1")
                }
            }
            let found = count < 0 ? client.log.slow[...] : client.log.slow.prefix(count)
            client.respond(&output) { output in
                output.appendArrayHeader(found.count)
                for command in found {
                    output.appendArrayHeader(6)
                    output.appendInteger(Int64(clamping: command.id))
                    output.appendInteger(command.time.milliseconds / 1000)
                    output.appendInteger(command.microseconds)
                    let words = command.command.text
                    output.appendArrayHeader(words.count)
                    for word in words { output.appendBulk(word) }
                    output.appendBulk(command.address)
                    output.appendBulk(command.name)
                }
            }
        case ("HELP", 2):
            client.respondWithHelp(
                "SLOWLOG",
                [
                    ("GET [<count>]", "Commands whose clients waited for long, latest first."),
                    ("LEN", "How many are known."), ("RESET", "Forgets them."),
                ], &output)
        default: client.rejectSubcommand("SLOWLOG", word, &output)
        }
    }

    private static func latency(
        _ client: ClientHandle, _ arguments: RESPArguments, node: inout Node, output: inout IOBuffer
    ) {
        let word = String(argument: arguments[1]).uppercased()
        let spikes = client.log.spikes
        switch (word, arguments.count) {
        case ("LATEST", 2):
            client.respond(&output) { output in
                output.appendArrayHeader(spikes.isEmpty ? 0 : 1)
                guard let last = spikes.last else { return }
                output.appendArrayHeader(4)
                output.appendBulk("command")
                output.appendInteger(last.time.milliseconds / 1000)
                output.appendInteger(last.milliseconds)
                output.appendInteger(spikes.map(\.milliseconds).max() ?? 0)
            }
        case ("HISTORY", 3):
            let known = String(argument: arguments[2]).lowercased() == "command" ? spikes : []
            client.respond(&output) { output in
                output.appendArrayHeader(known.count)
                for spike in known {
                    output.appendArrayHeader(2)
                    output.appendInteger(spike.time.milliseconds / 1000)
                    output.appendInteger(spike.milliseconds)
                }
            }
        case ("RESET", 2...):
            let names = arguments.dropFirst(2).map { String(argument: $0).lowercased() }
            let isMeant = !spikes.isEmpty && (names.isEmpty || names.contains("command"))
            if isMeant { client.log.forgetSpikes() }
            client.respond(&output) { $0.appendInteger(isMeant ? 1 : 0) }
        case ("HISTOGRAM", 2...): histogram(client, arguments, node, &output)
        case ("HELP", 2):
            client.respondWithHelp(
                "LATENCY",
                [
                    (
                        "HISTOGRAM [<command> ...]",
                        "How long clients waited for others, in microseconds."
                    ),
                    ("HISTORY command", "Waits above latency-monitor-threshold."),
                    ("LATEST", "The latest and the longest of them."),
                    ("RESET [command]", "Forgets them."),
                ], &output)
        default: client.rejectSubcommand("LATENCY", word, &output)
        }
    }

    private static func histogram(
        _ client: ClientHandle, _ arguments: RESPArguments, _ node: borrowing Node,
        _ output: inout IOBuffer
    ) {
        let names = Set(arguments.dropFirst(2).map { String(argument: $0).lowercased() })
        let usage = client.log.usage
        let found = usage.indices.filter { index in
            usage[index].waits > 0
                && (names.isEmpty || names.contains(RESPCommandSpec.table[index].name))
        }
        client.respond(&output) { output in
            output.appendMapHeader(found.count, client.state.version)
            for index in found {
                let buckets = usage[index].buckets
                output.appendBulk(RESPCommandSpec.table[index].name)
                output.appendMapHeader(2, client.state.version)
                output.appendBulk("calls")
                output.appendInteger(Int64(clamping: usage[index].waits))
                output.appendBulk("histogram_usec")
                output.appendMapHeader(buckets.count, client.state.version)
                for bucket in buckets {
                    output.appendInteger(Int64(clamping: bucket.limit))
                    output.appendInteger(Int64(clamping: bucket.count))
                }
            }
        }
    }

    /// There are no users: whoever reaches the port may do everything.
    private static func access(
        _ client: ClientHandle, _ arguments: RESPArguments, output: inout IOBuffer
    ) {
        let word = String(argument: arguments[1]).uppercased()
        switch (word, arguments.count) {
        case ("WHOAMI", 2): client.respond(&output) { $0.appendBulk("default") }
        case ("USERS", 2):
            client.respond(&output) {
                $0.appendArrayHeader(1)
                $0.appendBulk("default")
            }
        case ("LIST", 2):
            client.respond(&output) {
                $0.appendArrayHeader(1)
                $0.appendBulk("user default on nopass sanitize-payload ~* &* +@all")
            }
        case ("CAT", 2):
            let categories = Set(RESPCommandSpec.table.flatMap(\.categories)).sorted()
            client.respond(&output) {
                $0.appendArrayHeader(categories.count)
                for category in categories { $0.appendBulk(category) }
            }
        case ("CAT", 3):
            let category = String(argument: arguments[2]).lowercased()
            let specs = RESPCommandSpec.table.filter { $0.categories.contains(category) }
            guard !specs.isEmpty else {
                return client.respond(&output) {
                    $0.appendError("ERR Unknown category '\(category)'")
                }
            }
            client.respond(&output) {
                $0.appendArrayHeader(specs.count)
                for spec in specs { $0.appendBulk(spec.name) }
            }
        case ("HELP", 2):
            client.respondWithHelp(
                "ACL",
                [
                    ("CAT [<category>]", "Categories of commands, or the commands of one."),
                    ("LIST", "The rules of all users."), ("USERS", "There is one: default."),
                    ("WHOAMI", "default"),
                ], &output)
        default:
            client.respond(&output) {
                $0.appendError(
                    "ERR ACL \(word) is not there: every client is the user 'default', who may do"
                        + " everything")
            }
        }
    }
}
