import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

extension Transaction {
    /// The keys that are known before execution: key arguments and watched keys.
    var keys: [Key] {
        let named =
            switch body {
            case .commands(let commands): commands.flatMap(Self.keys)
            case .command(let command): Self.keys(of: command)
            case .script(_, let keys, _): keys.map { Key(DatabaseKeyPrefix.prefix(database) + $0) }
            }
        // Invalid keys are skipped here and rejected when accessed, because a script may
        // use a `KEYS` entry only as a string.
        return named.filter { Key.isValid($0.bytes) } + watched.keys
    }

    private static func keys(of command: [[UInt8]]) -> [Key] {
        TransactionContext.keyPositions(of: command).map { Key(command[$0]) }
    }

    /// Executes the transaction and returns its reply. A command that fails leaves no changes and
    /// does not roll back the other commands.
    ///
    /// - Parameter guess: Supplies provisional values for keys that a script accesses but that have
    ///   not been read. The script continues with them only to discover which other keys it needs.
    func run(
        in transactionContext: inout TransactionContext, engine: (any ScriptEngine)?,
        guess: ([Key]) -> [StoredValue?]
    ) -> CommandReply {
        withoutActuallyEscaping(guess) { guess in
            let assume: ScriptAssumption = { keys, transactionContext in
                self.assume(keys, guess(keys), in: &transactionContext)
            }
            switch body {
            case .command(let command):
                return perform(command, in: &transactionContext, engine, assume)
            case .commands(let commands):
                var replies: [CommandReply] = []
                for command in commands {
                    replies.append(perform(command, in: &transactionContext, engine, assume))
                }
                return .array(replies)
            case .script(let text, let keys, let arguments):
                return engine?.run(
                    text, keys: keys, arguments: arguments[...], in: &transactionContext,
                    assuming: assume)
                    ?? .error(ScriptError.noEngine)
            }
        }
    }

    private func perform(
        _ command: [[UInt8]], in transactionContext: inout TransactionContext,
        _ engine: (any ScriptEngine)?,
        _ assume: @escaping ScriptAssumption
    ) -> CommandReply {
        if command.count > 2, String(decoding: command[0], as: UTF8.self).lowercased() == "eval",
            let count = Int64(decimal: command[2]), (0...Int64(command.count - 3)).contains(count)
        {
            // The engine decides whether the script's writes are kept.
            return engine?.run(
                command[1], keys: Array(command[3..<3 + Int(count)]),
                arguments: command[(3 + Int(count))...], in: &transactionContext,
                assuming: assume)
                ?? .error(ScriptError.noEngine)
        }
        // A single-key command changes nothing when it fails, so it needs no snapshot.
        let before =
            TransactionContext.keyPositions(of: command).count == 1 ? nil : transactionContext
        let reply = transactionContext.perform(command)
        if let before, case .error = reply, transactionContext.missingInput == nil {
            transactionContext = before
        }
        return reply
    }

    private func assume(
        _ keys: [Key], _ guesses: [StoredValue?], in transactionContext: inout TransactionContext
    ) {
        var values = transactionContext.values
        let (messages, rewrittenCommand, context) = (
            transactionContext.messages, transactionContext.rewrittenCommand,
            transactionContext.context
        )
        let receivers = transactionContext.receivers
        // Drop the other reference to `values`, so that it is mutated in place instead of being
        // copied.
        transactionContext = TransactionContext([:], context)
        for (key, guess) in zip(keys, guesses) { values[key] = .some(guess) }
        transactionContext = TransactionContext(
            values, keysByPattern: keysByPattern, database: database, isReadOnly: isReadOnly,
            context)
        (transactionContext.messages, transactionContext.rewrittenCommand) = (
            messages, rewrittenCommand
        )
        transactionContext.receivers = receivers
    }
}
