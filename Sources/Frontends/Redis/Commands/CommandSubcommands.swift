import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport

/// The subcommands of COMMAND, which describe the command table.
enum CommandSubcommands {
    static func run(
        _ client: RedisCommandContext, _ arguments: RESPArguments, output: inout IOBuffer
    ) {
        let subcommand = arguments.count > 1 ? String(argument: arguments[1]).uppercasedKeyword : ""
        let named = arguments.dropFirst(2).map { RESPCommandSpec.named($0) }
        switch subcommand {
        case "": client.reply(&output) { append(client, RESPCommandSpec.table, &$0) }
        case "COUNT": client.reply(&output) { $0.appendInteger(RESPCommandSpec.table.count) }
        case "INFO":
            client.reply(&output) {
                append(client, named.isEmpty ? RESPCommandSpec.table : named, &$0)
            }
        case "LIST": list(client, arguments, &output)
        case "HELP":
            client.replyWithHelp(
                "COMMAND",
                [
                    (
                        "(no subcommand)",
                        "Return the arity, flags and key positions of all commands."
                    ),
                    ("COUNT", "Return the number of commands."),
                    (
                        "DOCS [<command> ...]",
                        "Return the summary and group of the given commands, or of all commands."
                    ),
                    ("GETKEYS <full-command>", "Return the keys that a full command accesses."),
                    (
                        "INFO [<command> ...]",
                        "Return the arity, flags and key positions of the given commands."
                    ),
                    (
                        "LIST [FILTERBY <MODULE <name>|ACLCAT <category>|PATTERN <glob>>]",
                        "Return the names of all commands, optionally filtered."
                    ),
                ], &output)
        case "GETKEYS": keys(client, arguments, &output)
        case "DOCS":
            let specs = named.isEmpty ? RESPCommandSpec.table : named.compactMap { $0 }
            client.reply(&output) { append(client, documentation: specs, &$0) }
        default:
            client.reply(
                error: "ERR unknown subcommand '\(subcommand)'. Try COMMAND HELP.", &output)
        }
    }

    private static func append(
        _ client: RedisCommandContext, _ specs: [RESPCommandSpec?], _ output: inout IOBuffer
    ) {
        output.appendArrayHeader(specs.count)
        for spec in specs {
            guard let spec else {
                output.appendNull(client.state.version)
                continue
            }
            output.appendArrayHeader(10)
            output.appendBulk(spec.name)
            output.appendInteger(spec.arity)
            output.appendSetHeader(spec.flags.count, client.state.version)
            for flag in spec.flags { output.appendSimpleString(flag) }
            output.appendInteger(spec.keys.first)
            output.appendInteger(spec.keys.last)
            output.appendInteger(spec.keys.step)
            output.appendSetHeader(spec.categories.count, client.state.version)
            for category in spec.categories { output.appendSimpleString("@\(category)") }
            output.appendArrayHeader(0)
            append(client, keysOf: spec, &output)
            output.appendArrayHeader(0)
        }
    }

    /// Appends a command's first key, last key and step as a key specification of Redis 7.
    private static func append(
        _ client: RedisCommandContext, keysOf spec: RESPCommandSpec, _ output: inout IOBuffer
    ) {
        guard spec.keys.first > 0 else { return output.appendArrayHeader(0) }
        output.appendArrayHeader(1)
        output.appendMapHeader(3, client.state.version)
        output.appendBulk("flags")
        output.appendSetHeader(1, client.state.version)
        output.appendSimpleString(spec.isWrite ? "RW" : "RO")
        output.appendBulk("begin_search")
        output.appendMapHeader(2, client.state.version)
        output.appendBulk("type")
        output.appendBulk("index")
        output.appendBulk("spec")
        output.appendMapHeader(1, client.state.version)
        output.appendBulk("index")
        output.appendInteger(spec.keys.first)
        output.appendBulk("find_keys")
        output.appendMapHeader(2, client.state.version)
        output.appendBulk("type")
        output.appendBulk("range")
        output.appendBulk("spec")
        output.appendMapHeader(3, client.state.version)
        // A non-negative `lastkey` is relative to the first key.
        let last = spec.keys.last < 0 ? spec.keys.last : spec.keys.last - spec.keys.first
        for (name, value) in [("lastkey", last), ("keystep", spec.keys.step), ("limit", 0)] {
            output.appendBulk(name)
            output.appendInteger(value)
        }
    }

    private static func list(
        _ client: RedisCommandContext, _ arguments: RESPArguments, _ output: inout IOBuffer
    ) {
        var specs = RESPCommandSpec.table
        if arguments.count > 2 {
            guard arguments.count == 5,
                String(argument: arguments[2]).uppercasedKeyword == "FILTERBY"
            else {
                return client.reply(error: RESPArgumentError.syntax.text, &output)
            }
            let value = String(argument: arguments[4]).lowercasedKeyword
            switch String(argument: arguments[3]).uppercasedKeyword {
            case "MODULE": specs = []
            case "ACLCAT": specs = specs.filter { $0.categories.contains(value) }
            case "PATTERN":
                specs = specs.filter {
                    RedisGlob.matches(Array(value.utf8)[...], Array($0.name.utf8)[...])
                }
            default:
                return client.reply(error: RESPArgumentError.syntax.text, &output)
            }
        }
        client.reply(&output) {
            $0.appendArrayHeader(specs.count)
            for spec in specs { $0.appendBulk(spec.name) }
        }
    }

    /// Implements `COMMAND GETKEYS command [argument …]`.
    private static func keys(
        _ client: RedisCommandContext, _ arguments: RESPArguments, _ output: inout IOBuffer
    ) {
        let argv = arguments.dropFirst(2)
        guard let name = argv.first, let spec = RESPCommandSpec.named(name),
            spec.accepts(arguments: argv.count)
        else {
            return client.reply(error: "ERR Invalid command specified", &output)
        }
        let positions = spec.keys.all(in: argv.count) { Array(argv[argv.startIndex + $0]) }
        let keys = positions.map { argv[argv.startIndex + $0] }
        guard !keys.isEmpty else {
            return client.reply(error: "ERR The command has no key arguments", &output)
        }
        client.reply(&output) {
            $0.appendArrayHeader(keys.count)
            for key in keys { $0.appendBulk(key) }
        }
    }

    private static func append(
        _ client: RedisCommandContext, documentation specs: [RESPCommandSpec],
        _ output: inout IOBuffer
    ) {
        output.appendMapHeader(specs.count, client.state.version)
        for spec in specs {
            output.appendBulk(spec.name)
            output.appendMapHeader(2, client.state.version)
            output.appendBulk("summary")
            output.appendBulk(spec.definition.summary)
            output.appendBulk("group")
            output.appendBulk(spec.definition.group)
        }
    }
}
