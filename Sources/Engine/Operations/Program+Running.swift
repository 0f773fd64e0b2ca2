import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

extension Program {
    /// The keys that are known before execution: key arguments and watched keys.
    var keys: [Key] {
        let named =
            switch body {
            case .commands(let commands): commands.flatMap(Self.keys)
            case .command(let command): Self.keys(of: command)
            case .script(_, let keys, _): keys.map { Key(Database.prefix(database) + $0) }
            }
        // Keys of invalid length are skipped here and rejected when accessed, because a script may
        // use a `KEYS` entry only as a string.
        return named.filter { (1...Key.longest).contains($0.bytes.count) } + watched.keys
    }

    private static func keys(of command: [[UInt8]]) -> [Key] {
        Workspace.keyPlaces(of: command).map { Key(command[$0]) }
    }

    /// Executes the transaction and returns its reply. A command that fails leaves no changes and
    /// does not roll back the other commands.
    ///
    /// - Parameter guess: Supplies provisional values for keys that a script accesses but that have
    ///   not been read. The script continues with them only to discover which other keys it needs.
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
        // A single-key command changes nothing when it fails, so it needs no snapshot.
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
        // Drop the other reference to `values`, so that it is mutated in place instead of being
        // copied.
        space = Workspace([:], context)
        for (key, guess) in zip(keys, guesses) { values[key] = .some(guess) }
        space = Workspace(
            values, names: names, database: database, isReadOnly: isReadOnly, context)
        (space.messages, space.rephrased) = (messages, rephrased)
    }
}
