import GrepvineDataTypes
import GrepvineDistCore

/// The subcommands of COMMAND, which describe the command table.
enum CommandSubcommands {
    static let handler = replying { (_, arguments, _) throws(CommandFailure) in
        let subcommand = arguments.count > 1 ? String(argument: arguments[1]).uppercasedKeyword : ""
        let named = arguments.dropFirst(2).map { RESPCommandSpec.named($0) }
        switch subcommand {
        case "": return .array(RESPCommandSpec.table.map(describe))
        case "INFO": return .array((named.isEmpty ? RESPCommandSpec.table : named).map(describe))
        case "COUNT": return .count(RESPCommandSpec.table.count)
        case "LIST": return try list(arguments)
        case "HELP": return .help("COMMAND", help)
        case "GETKEYS": return keys(arguments)
        case "DOCS":
            let specs = named.isEmpty ? RESPCommandSpec.table : named.compactMap { $0 }
            return .map(specs.flatMap { [.text($0.name), documentation(of: $0.definition)] })
        default:
            return .error("ERR unknown subcommand '\(subcommand)'. Try COMMAND HELP.")
        }
    }

    private static let help: KeyValuePairs<String, String> = [
        "(no subcommand)": "Return the arity, flags and key positions of all commands.",
        "COUNT": "Return the number of commands.",
        "DOCS [<command> ...]":
            "Return the summary and group of the given commands, or of all commands.",
        "GETKEYS <full-command>": "Return the keys that a full command accesses.",
        "INFO [<command> ...]": "Return the arity, flags and key positions of the given commands.",
        "LIST [FILTERBY <MODULE <name>|ACLCAT <category>|PATTERN <glob>>]":
            "Return the names of all commands, optionally filtered.",
    ]

    private static func describe(_ spec: RESPCommandSpec?) -> CommandReply {
        guard let spec else { return .null }
        let keys = spec.keys
        return .array([
            .text(spec.name), .count(spec.arity), .set(spec.flags.map(CommandReply.status)),
            .count(keys.first), .count(keys.last), .count(keys.step),
            .set(spec.categories.map { .status("@\($0)") }), .array([]),
            .array(keys.first > 0 ? [keySpecification(of: spec)] : []), .array([]),
        ])
    }

    /// Returns a command's first key, last key and step as a key specification of Redis 7.
    private static func keySpecification(of spec: RESPCommandSpec) -> CommandReply {
        // A non-negative `lastkey` is relative to the first key.
        let last = spec.keys.last < 0 ? spec.keys.last : spec.keys.last - spec.keys.first
        let index = CommandReply.fields(["index": .count(spec.keys.first)])
        let range = CommandReply.fields([
            "lastkey": .count(last), "keystep": .count(spec.keys.step), "limit": .count(0),
        ])
        return .fields([
            "flags": .set([.status(spec.isWrite ? "RW" : "RO")]),
            "begin_search": .fields(["type": .text("index"), "spec": index]),
            "find_keys": .fields(["type": .text("range"), "spec": range]),
        ])
    }

    private static func list(_ arguments: RESPArguments) throws(CommandFailure) -> CommandReply {
        var specs = RESPCommandSpec.table
        if arguments.count > 2 {
            guard arguments.count == 5,
                String(argument: arguments[2]).uppercasedKeyword == "FILTERBY"
            else { throw .syntax }
            let value = String(argument: arguments[4]).lowercasedKeyword
            switch String(argument: arguments[3]).uppercasedKeyword {
            case "MODULE": specs = []
            case "ACLCAT": specs = specs.filter { $0.categories.contains(value) }
            case "PATTERN":
                specs = specs.filter {
                    RedisGlob.matches(Array(value.utf8)[...], Array($0.name.utf8)[...])
                }
            default:
                throw .syntax
            }
        }
        return .texts(specs.map(\.name))
    }

    /// Implements `COMMAND GETKEYS command [argument …]`.
    private static func keys(_ arguments: RESPArguments) -> CommandReply {
        let argv = arguments.dropFirst(2)
        guard let name = argv.first, let spec = RESPCommandSpec.named(name),
            spec.accepts(arguments: argv.count)
        else {
            return .error("ERR Invalid command specified")
        }
        let positions = spec.keys.all(in: argv.count) { Array(argv[argv.startIndex + $0]) }
        let keys = positions.map { argv[argv.startIndex + $0] }
        guard !keys.isEmpty else {
            return .error("ERR The command has no key arguments")
        }
        return .array(keys.map { .bytes(Array($0)) })
    }

    private static func documentation(of command: CommandDefinition) -> CommandReply {
        .fields(["summary": .text(command.summary), "group": .text(command.group)])
    }
}
