import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Commands about the node.
extension RESPSession {
    func info(_ arguments: Arguments, _ node: borrowing Node, output: inout IOBuffer) {
        let sections = arguments.dropFirst().map { text($0).lowercased() }
        let report = NodeReport.info(node, log, sections: sections)
        respond(&output) { $0.appendVerbatim(report, version) }
    }

    func time(_ node: borrowing Node, output: inout IOBuffer) {
        let milliseconds = node.now.wall.milliseconds
        respond(&output) {
            $0.appendArrayHeader(2)
            $0.appendBulk(String(milliseconds / 1000))
            $0.appendBulk(String(milliseconds % 1000 * 1000))
        }
    }

    /// WAIT. An answered write has been taken by as many owners as its level asks for.
    func wait(_ node: borrowing Node, output: inout IOBuffer) {
        let owners = node.ground.topology?.owners(of: Partition(number: 0)).count ?? 1
        let level = writeLevel ?? node.ground.configuration.writeConsistency
        respond(&output) { $0.appendInteger(max(0, level.needed(of: owners) - 1)) }
    }

    /// COMMAND.
    func commands(_ arguments: Arguments, output: inout IOBuffer) {
        let word = arguments.count > 1 ? text(arguments[1]).uppercased() : ""
        let named = arguments.dropFirst(2).map { RESPCommandSpec.named($0) }
        switch word {
        case "": respond(&output) { append(RESPCommandSpec.table, &$0) }
        case "COUNT": respond(&output) { $0.appendInteger(RESPCommandSpec.table.count) }
        case "INFO": respond(&output) { append(named.isEmpty ? RESPCommandSpec.table : named, &$0) }
        case "LIST": list(arguments, &output)
        case "HELP":
            help(
                "COMMAND",
                [
                    ("(no subcommand)", "All commands with arity, flags and keys."),
                    ("COUNT", "How many there are."),
                    ("DOCS [<command> ...]", "What they do."),
                    ("GETKEYS <full-command>", "The keys in a command."),
                    ("INFO [<command> ...]", "The same of some commands."),
                    (
                        "LIST [FILTERBY <MODULE <name>|ACLCAT <category>|PATTERN <glob>>]",
                        "Their names."
                    ),
                ], &output)
        case "GETKEYS": keys(arguments, &output)
        case "DOCS":
            let specs = named.isEmpty ? RESPCommandSpec.table : named.compactMap { $0 }
            respond(&output) { append(documentation: specs, &$0) }
        default:
            respond(&output) {
                $0.appendError("ERR unknown subcommand '\(word)'. Try COMMAND HELP.")
            }
        }
    }

    private func append(_ specs: [RESPCommandSpec?], _ output: inout IOBuffer) {
        output.appendArrayHeader(specs.count)
        for spec in specs {
            guard let spec else {
                output.appendNull(version)
                continue
            }
            output.appendArrayHeader(10)
            output.appendBulk(spec.name)
            output.appendInteger(spec.arity)
            output.appendSetHeader(spec.flags.count, version)
            for flag in spec.flags { output.appendSimpleString(flag) }
            output.appendInteger(spec.keys.first)
            output.appendInteger(spec.keys.last)
            output.appendInteger(spec.keys.step)
            output.appendSetHeader(spec.categories.count, version)
            for category in spec.categories { output.appendSimpleString("@\(category)") }
            output.appendArrayHeader(0)
            append(keysOf: spec, &output)
            output.appendArrayHeader(0)
        }
    }

    /// Appends a command's first key, last key and step as a key specification of Redis 7.
    private func append(keysOf spec: RESPCommandSpec, _ output: inout IOBuffer) {
        guard spec.keys.first > 0 else { return output.appendArrayHeader(0) }
        output.appendArrayHeader(1)
        output.appendMapHeader(3, version)
        output.appendBulk("flags")
        output.appendSetHeader(1, version)
        output.appendSimpleString(spec.isWrite ? "RW" : "RO")
        output.appendBulk("begin_search")
        output.appendMapHeader(2, version)
        output.appendBulk("type")
        output.appendBulk("index")
        output.appendBulk("spec")
        output.appendMapHeader(1, version)
        output.appendBulk("index")
        output.appendInteger(spec.keys.first)
        output.appendBulk("find_keys")
        output.appendMapHeader(2, version)
        output.appendBulk("type")
        output.appendBulk("range")
        output.appendBulk("spec")
        output.appendMapHeader(3, version)
        // Counted from the first key.
        let last = spec.keys.last < 0 ? spec.keys.last : spec.keys.last - spec.keys.first
        for (name, value) in [("lastkey", last), ("keystep", spec.keys.step), ("limit", 0)] {
            output.appendBulk(name)
            output.appendInteger(value)
        }
    }

    private func list(_ arguments: Arguments, _ output: inout IOBuffer) {
        var specs = RESPCommandSpec.table
        if arguments.count > 2 {
            guard arguments.count == 5, text(arguments[2]).uppercased() == "FILTERBY" else {
                return respond(&output) { $0.appendError(RESPArgumentError.syntax.text) }
            }
            let value = text(arguments[4]).lowercased()
            switch text(arguments[3]).uppercased() {
            case "MODULE": specs = []
            case "ACLCAT": specs = specs.filter { $0.categories.contains(value) }
            case "PATTERN":
                specs = specs.filter {
                    RedisGlob.matches(Array(value.utf8)[...], Array($0.name.utf8)[...])
                }
            default: return respond(&output) { $0.appendError(RESPArgumentError.syntax.text) }
            }
        }
        respond(&output) {
            $0.appendArrayHeader(specs.count)
            for spec in specs { $0.appendBulk(spec.name) }
        }
    }

    /// COMMAND GETKEYS command argument …
    private func keys(_ arguments: Arguments, _ output: inout IOBuffer) {
        let words = arguments.dropFirst(2)
        guard let name = words.first, let spec = RESPCommandSpec.named(name),
            spec.accepts(arguments: words.count)
        else {
            return respond(&output) { $0.appendError("ERR Invalid command specified") }
        }
        let places = spec.keys.all(in: words.count) { Array(words[words.startIndex + $0]) }
        let keys = places.map { words[words.startIndex + $0] }
        guard !keys.isEmpty else {
            return respond(&output) {
                $0.appendError("ERR The command has no key arguments")
            }
        }
        respond(&output) {
            $0.appendArrayHeader(keys.count)
            for key in keys { $0.appendBulk(key) }
        }
    }

    private func append(documentation specs: [RESPCommandSpec], _ output: inout IOBuffer) {
        output.appendMapHeader(specs.count, version)
        for spec in specs {
            output.appendBulk(spec.name)
            output.appendMapHeader(2, version)
            output.appendBulk("summary")
            output.appendBulk(spec.summary)
            output.appendBulk("group")
            output.appendBulk(spec.group)
        }
    }
}
