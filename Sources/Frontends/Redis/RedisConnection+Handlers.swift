import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineTransport

/// The methods with which command handlers reply and submit requests. Handlers write replies only
/// through these and `reply(_:_:)`, which keep the order of commands.
extension RedisConnection {
    /// Returns the keys that a command may list or count for the client; nil for all keys.
    func scope(of command: RESPArguments) -> KeyScope? {
        gate.caller.isUnrestricted ? nil : caller.scope(for: rule(of: command))
    }

    /// Returns the ACL rule of a known command or subcommand.
    func rule(of command: RESPArguments) -> CommandRule {
        let access = RESPCommandSpec.named(command[0])?.access
        guard let rule = access?.form(count: command.count, { Array(command[$0]) })?.rule else {
            preconditionFailure("a command without a rule reached its handler")
        }
        return rule
    }

    func reply(_ result: CommandReply, _ output: inout IOBuffer) {
        let encoder = encoder
        let version = state.version
        reply(&output) { encoder.append(result, version, to: &$0) }
    }

    /// Reserves the next position in the reply order. The handler must send exactly one request
    /// with the returned ID; `size` is the number of bytes that the request holds meanwhile.
    ///
    /// - Parameter isBarrier: Whether later commands wait for the reply.
    func reserveReply(_ format: ReplyFormat, size: Int = 0, isBarrier: Bool = false) -> RequestID {
        let request = nextRequest
        if isBarrier { queue.setBarrier(at: request.number) }
        queue.append(format, state.version, size: size)
        return request
    }

    /// Whether no earlier command of the connection keeps these on one key from starting now.
    ///
    /// - Parameter isWatched: Whether they may queue behind other commands on the key.
    func mayStart(_ commands: [AtomicCommand], on key: GrepvineKey, isWatched: Bool, _ node: Node)
        -> Bool
    {
        guard !deferred.hasTransactions, !deferred.hasPushes, snapshots.isEmpty else {
            return false
        }
        if commands.contains(where: { $0.definition?.wakesClients == true }) {
            return queue.hasResults(from: 0, before: queue.nextNumber)
        }
        return isWatched || !mayDefer || key.bytes.withUnsafeBytes { node.isKeyIdle($0, for: id) }
    }
}

extension CommandReply {
    static func texts(_ texts: [String]) -> CommandReply { .array(texts.map(text)) }

    static func fields(_ fields: KeyValuePairs<String, CommandReply>) -> CommandReply {
        .map(fields.flatMap { [.text($0.key), $0.value] })
    }

    /// Returns the reply to the HELP subcommand of `command`, from pairs of syntax and description.
    static func help(_ command: String, _ entries: KeyValuePairs<String, String>) -> CommandReply {
        let lines = entries.flatMap { [$0.key, "    \($0.value)"] }
        let heading = "\(command) <subcommand> [<arg> ...]. Subcommands are:"
        let ownLines = ["HELP", "    Print this help."]
        return .array(([heading] + lines + ownLines).map(status))
    }

    static func unknownSubcommand(_ subcommand: String, of command: String) -> CommandReply {
        .error(
            "ERR unknown subcommand or wrong number of arguments for '\(subcommand)'."
                + " Try \(command) HELP.")
    }
}
