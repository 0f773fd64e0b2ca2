import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineTransport

/// EVAL and its variants, SCRIPT and FUNCTION (docs/design/data-types.md).
enum ScriptingCommands {
    static let specs =
        CommandDefinition.scripts.map { RESPCommandSpec($0, evaluating($0)) } + managementSpecs

    private static let managementSpecs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "script", -2, "scripting", "Manages this node's script cache: LOAD, EXISTS, FLUSH.",
            subcommands: [Subcommands("exists flush kill load", .scripting)], exec: .scriptLoad,
            script),
        RESPCommandSpec(
            "function", -2, "scripting",
            "Accepts LIST and FLUSH only. Functions are not supported; use EVAL.",
            subcommands: [
                Subcommands("flush", [.write, .scripting]), Subcommands("list", .scripting),
            ], function),
    ]

    /// Implements `EVAL script numkeys [key …] [argument …]`. For EVALSHA, the first argument is
    /// the script's SHA1 digest.
    private static func evaluating(_ command: CommandDefinition) -> RESPCommandSpec.Handler {
        submitting { (client, arguments, node) throws(CommandFailure) in
            // Calls that wait share the text in the cache.
            var buffer = CommandBuffer(
                count: arguments.count, size: arguments.size - arguments[1].count)
            for (index, argument) in arguments.enumerated() {
                if index == 1 { buffer.append(ArraySlice()) } else { buffer.append(argument) }
            }
            let call = buffer.last
            guard node.scriptEngine != nil, call.scriptInputs != nil,
                let text = command.route == .script(byHash: true)
                    ? node.scripts[String(argument: arguments[1])]
                    : node.scripts.source(arguments[1])
            else { throw .error(error(forCall: call, node)) }
            let isReadOnly = !command.isWrite || forbidsWrites(text[...])
            var transaction = Transaction(.script(text, call: call))
            transaction.database = client.state.database
            transaction.isReadOnly = isReadOnly
            return PendingCommand(transaction)
        }
    }

    /// Returns the error for a call of a script that cannot run: the node has no engine, the number
    /// of keys is invalid or, failing that, the digest is unknown.
    static func error(forCall command: ArgumentVector, _ node: Node) -> String {
        guard node.scriptEngine != nil else { return ScriptError.noEngine }
        guard let keys = Int64(decimal: command[2]), keys >= 0 else {
            return "ERR value is not an integer or out of range"
        }
        return keys > command.count - 3
            ? "ERR Number of keys can't be greater than number of args"
            : "NOSCRIPT No matching script. Please use EVAL."
    }

    /// Returns true if the script's shebang line has the `no-writes` flag.
    static func forbidsWrites(_ text: ArraySlice<UInt8>) -> Bool {
        guard text.starts(with: "#!".utf8) else { return false }
        let line = text.prefix { $0 != UInt8(ascii: "\n") }
        return String(decoding: line, as: UTF8.self).split { " =,".contains($0) }
            .contains("no-writes")
    }

    private static let function = replying { _, arguments, _ in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        switch subcommand {
        case "LIST": return .array([])
        case "FLUSH": return .ok
        default:
            return .error("ERR FUNCTION \(subcommand) is not supported; use EVAL or SCRIPT LOAD")
        }
    }

    private static let script = replying { _, arguments, node in
        let subcommand = String(argument: arguments[1]).uppercasedKeyword
        switch (subcommand, arguments.count) {
        case ("LOAD", 3):
            let text = Array(arguments[2])
            guard let engine = node.scriptEngine else {
                return .error(ScriptError.noEngine)
            }
            if let message = engine.compileError(in: text) {
                return .error(message)
            }
            return .text(node.scripts.add(text))
        case ("EXISTS", 3...):
            let known = arguments.dropFirst(2).map { node.scripts[String(argument: $0)] != nil }
            return .array(known.map(CommandReply.flag))
        case ("FLUSH", 2...3):
            node.scripts.removeAll()
            return .ok
        case ("KILL", 2):
            return .error("NOTBUSY No scripts in execution right now.")
        default:
            return .error("ERR unknown subcommand or wrong number of arguments for '\(subcommand)'")
        }
    }
}
