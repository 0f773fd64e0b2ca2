import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

extension Program {
    /// Keys that it needs for certain, as far as they can be told beforehand.
    var keys: [Key] {
        let named =
            switch body {
            case .commands(let commands): commands.flatMap(Self.keys)
            case .command(let command): Self.keys(of: command)
            case .script(_, let keys, _): keys.map { Key(Database.prefix(database) + $0) }
            }
        // Others are refused once something is done with them: scripts may be given no more than
        // a name.
        return named.filter { (1...Key.longest).contains($0.bytes.count) } + watched.keys
    }

    private static func keys(of command: [[UInt8]]) -> [Key] {
        Workspace.keyPlaces(of: command).map { Key(command[$0]) }
    }

    /// Runs the program and returns its reply. A command that fails leaves no changes and does not
    /// undo the others.
    ///
    /// - Parameter guess: what keys may hold that a script asks for and that were not read. The
    ///   script goes on with that, only to tell what else it will ask for.
    func run(
        in space: inout Workspace, engine: (any ScriptEngine)?, guess: ([Key]) -> [StoredValue?]
    ) -> OperationReply {
        withoutActuallyEscaping(guess) { guess in
            let assume: ScriptAssumption = { keys, space in
                self.assume(keys, guess(keys), in: &space)
            }
            switch body {
            case .command(let command): return perform(command, in: &space, engine, assume)
            case .commands(let commands):
                var replies: [OperationReply] = []
                for command in commands {
                    replies.append(perform(command, in: &space, engine, assume))
                }
                return .array(replies)
            case .script(let text, let keys, let arguments):
                return engine?.run(
                    text, keys: keys, arguments: arguments[...], in: &space, assuming: assume)
                    ?? .error(ScriptError.noEngine)
            }
        }
    }

    private func perform(
        _ command: [[UInt8]], in space: inout Workspace, _ engine: (any ScriptEngine)?,
        _ assume: @escaping ScriptAssumption
    ) -> OperationReply {
        // What is about one key changes nothing when it fails.
        let before = Workspace.keyPlaces(of: command).count == 1 ? nil : space
        let reply: OperationReply
        if command.count > 2, String(decoding: command[0], as: UTF8.self).lowercased() == "eval",
            let count = Int64(decimal: command[2]), (0...Int64(command.count - 3)).contains(count)
        {
            reply =
                engine?.run(
                    command[1], keys: Array(command[3..<3 + Int(count)]),
                    arguments: command[(3 + Int(count))...], in: &space, assuming: assume)
                ?? .error(ScriptError.noEngine)
        } else {
            reply = space.perform(command)
        }
        if let before, case .error = reply, space.need == nil { space = before }
        return reply
    }

    private func assume(_ keys: [Key], _ guesses: [StoredValue?], in space: inout Workspace) {
        var values = space.values
        let (messages, rephrased, context) = (space.messages, space.rephrased, space.context)
        // Held once, so that it grows where it is.
        space = Workspace([:], context)
        for (key, guess) in zip(keys, guesses) { values[key] = .some(guess) }
        space = Workspace(
            values, names: names, database: database, isReadOnly: isReadOnly, context)
        (space.messages, space.rephrased) = (messages, rephrased)
    }
}
