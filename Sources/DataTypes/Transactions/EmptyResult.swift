package import GrepvineDistCore

/// The result of a run of a blocking command that has found no data: what its client waits for.
package struct EmptyResult {
    /// The versions of the keys from before the run, and whether each had a value. A later change
    /// of any of them is a reason to run the command again.
    package var keys: [(key: GrepvineKey, version: GrepvineVersion, exists: Bool)] = []
    /// The command for later runs, such as an XREAD whose `$` was resolved to an ID.
    package var command: ArgumentVector?

    package init(command: ArgumentVector? = nil) { self.command = command }

    /// The result as a reply. No reply of a blocking command is an array that starts with null.
    package var reply: CommandReply {
        let states = keys.map {
            CommandReply.array([
                .bytes($0.key.bytes), .text($0.version.description), .flag($0.exists),
            ])
        }
        let arguments = command?.map { CommandReply.bytes(Array($0)) } ?? []
        return .array([.null, .array(states), .array(arguments)])
    }

    /// Returns nil for a reply that has data or is an error.
    package init?(_ reply: CommandReply) {
        let parts = reply.elements
        guard parts.count == 3, parts[0] == .null else { return nil }
        for state in parts[1].elements.map(\.elements) where state.count == 3 {
            guard case .bytes(let key) = state[0], case .bytes(let text) = state[1] else {
                continue
            }
            let version = GrepvineVersion(String(decoding: text, as: UTF8.self)) ?? .zero
            keys.append((GrepvineKey(key), version, state[2] == .flag(true)))
        }
        let arguments = parts[2].elements.compactMap(\.argument)
        command = arguments.isEmpty ? nil : ArgumentVector(arguments)
    }
}

/// Blocking commands as atomic commands (docs/design/atomic-commands.md).
extension AtomicCommand {
    /// Creates one run of a blocking command that names a single key. It never waits.
    package init(attempting command: ArgumentVector) {
        self.init(ArgumentVector([KeyOperation.attempt.tag], followedBy: command[...]))
    }

    /// The blocking command of an attempt; nil for any other command.
    var attempted: CommandDefinition? {
        operation == .attempt && arguments.count > 1 ? .named(CommandID(arguments[1])) : nil
    }

    static let blockingAttempt = CommandDefinition.operation(.attempt, traits: .editsInPlace) {
        (value, arguments, context) throws(CommandFailure) in
        guard arguments.count > 1 else { throw .wrongArity }
        let command = ArgumentVector([], followedBy: arguments.rest(1))
        guard command.definition?.blocking ?? .never != .never else { throw .syntax }
        var transaction = TransactionContext(sharing: value, context)
        let reply = transaction.perform(command)
        value = transaction.entries[0].value
        guard reply == .null else { return reply }
        var result = EmptyResult()
        result.keys = [(GrepvineKey(context.key), context.version ?? .zero, value != nil)]
        return result.reply
    }

    /// Runs the push that follows its name. It restores what has just been removed, so a full node
    /// accepts it.
    static let putBack = CommandDefinition.operation(.putBack, traits: [.removes, .editsInPlace]) {
        (value, arguments, context) throws(CommandFailure) in
        var transaction = TransactionContext(sharing: value, context)
        let head = [try arguments.copy(1), context.key]
        let reply = transaction.perform(ArgumentVector(head, followedBy: arguments.rest(2)))
        value = transaction.entries[0].value
        return reply
    }

    /// Returns the command that puts back what a blocking pop has taken, with its key. Nil for
    /// BLMOVE and XREADGROUP, whose elements stay in another list or in the pending entries.
    package static func undoing(_ command: ArgumentVector, reply: CommandReply) -> (
        GrepvineKey, AtomicCommand
    )? {
        guard case .array(let parts) = reply, parts.count > 1, let key = parts[0].argument,
            let definition = command.definition
        else { return nil }
        func strings(in reply: CommandReply) -> [[UInt8]] {
            reply.argument.map { [$0] } ?? reply.elements.flatMap(strings)
        }
        // Reversed, the elements get their old order, and each score precedes its member.
        let taken = parts.dropFirst().flatMap(strings).reversed()
        let keys = command.keyPositions
        let side = definition.blocking == .firstArgument ? command[(keys.last ?? 0) + 1] : []
        let isLeft = definition.name == "blpop" || side.map { $0 | 0x20 } == Array("left".utf8)
        let push = definition.group == "sortedset" ? ["zadd", "nx"] : [isLeft ? "lpush" : "rpush"]
        return (
            GrepvineKey(key), AtomicCommand(.putBack, operands: push.map { Array($0.utf8) } + taken)
        )
    }
}

extension CommandReply {
    /// A string or a score as the argument of a command; nil for any other reply.
    var argument: [UInt8]? {
        switch self {
        case .bytes(let bytes): bytes
        case .double(let number): Array(number.description.utf8)
        default: nil
        }
    }
}
