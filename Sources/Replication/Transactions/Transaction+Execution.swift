package import GrepvineDataTypes
package import GrepvineDistCore

extension Transaction {
    /// The distinct keys that are known before execution: key arguments and watched keys.
    package var keys: [GrepvineKey] {
        var named: [GrepvineKey] = []
        var database = database
        switch body {
        case .commands(let commands):
            for command in commands {
                database = Self.selectedDatabase(command) ?? database
                named += Self.keys(of: command, in: database)
            }
        case .command(let command): named = Self.keys(of: command, in: database)
        case .script(_, let keys, _):
            named = keys.map { GrepvineKey(DatabaseKeyPrefix.prefix(database) + $0) }
        }
        // Invalid keys are skipped here and rejected when accessed, because a script may
        // use a `KEYS` entry only as a string.
        if named.count == 1, watched.isEmpty {
            return GrepvineKey.isValid(named[0].bytes) ? named : []
        }
        var seen: Set<GrepvineKey> = []
        return (named + watched.keys.sorted()).filter {
            GrepvineKey.isValid($0.bytes) && seen.insert($0).inserted
        }
    }

    /// The total size of the commands or the script's arguments in bytes.
    package var size: Int {
        switch body {
        case .commands(let commands): commands.joined().reduce(0) { $0 + $1.count }
        case .command(let arguments), .script(_, _, let arguments):
            arguments.reduce(0) { $0 + $1.count }
        }
    }

    /// The keys in which a blocking command looks for data.
    package var awaitedKeys: [GrepvineKey] {
        guard case .command(let command) = body else { return [] }
        let isMove = CommandDefinition.named(command[0])?.traits.contains(.waitsForFirstKey)
        return Array(keys.prefix(isMove == true ? 1 : .max))
    }

    /// Whether the transaction replaces its keys whatever they contain, so that their values need
    /// not be kept in memory.
    var isBlind: Bool {
        guard case .command(let command) = body else { return false }
        return CommandDefinition.named(command[0])?.traits.contains(.blind) == true
    }

    /// Whether no command can write or publish, whatever the data.
    package var onlyReads: Bool {
        func reads(_ command: [[UInt8]]) -> Bool {
            guard let definition = CommandDefinition.named(command[0]) else { return false }
            return !definition.isWrite && !definition.traits.contains(.publishes)
        }
        return switch body {
        case .commands(let commands): commands.allSatisfy(reads)
        case .command(let command): reads(command)
        case .script: isReadOnly
        }
    }

    private static func keys(of command: [[UInt8]], in database: Int) -> [GrepvineKey] {
        if let keys = scriptKeys(of: command) {
            return keys.map { GrepvineKey(DatabaseKeyPrefix.prefix(database) + $0) }
        }
        return TransactionContext.keyPositions(of: command).map { GrepvineKey(command[$0]) }
    }

    /// Returns the `KEYS` of a well-formed EVAL or EVAL_RO, and nil for any other command.
    private static func scriptKeys(of command: [[UInt8]]) -> ArraySlice<[UInt8]>? {
        guard command.count > 2,
            CommandDefinition.named(command[0])?.route == .script(byHash: false),
            let count = Int64(decimal: command[2]), (0...Int64(command.count - 3)).contains(count)
        else { return nil }
        return command[3..<3 + Int(count)]
    }

    /// Returns the database that a valid SELECT selects, and nil for any other command.
    package static func selectedDatabase(_ command: [[UInt8]]) -> Int? {
        guard command.count == 2, CommandDefinition.named(command[0])?.route == .select,
            let number = Int(String(decoding: command[1], as: UTF8.self)),
            (0..<DatabaseKeyPrefix.count).contains(number)
        else { return nil }
        return number
    }

    /// Executes the transaction and returns its reply. A command that fails leaves no changes and
    /// does not roll back the other commands.
    func run(in working: inout TransactionContext, engine: (any ScriptEngine)?) -> CommandReply {
        switch body {
        case .command(let command):
            let reply = perform(command, in: &working, engine)
            return working.keep(reply)
        case .commands(let commands):
            var replies: [CommandReply] = []
            for command in commands {
                guard working.meter.beginCommand() else { break }
                let reply = perform(command, in: &working, engine)
                replies.append(working.keep(reply))
            }
            return .array(replies)
        case .script(let text, let keys, let arguments):
            let reply = engine?.run(text, keys: keys, arguments: arguments[...], in: &working)
            return working.keep(reply ?? .error(ScriptError.noEngine))
        }
    }

    private func perform(
        _ command: [[UInt8]], in working: inout TransactionContext, _ engine: (any ScriptEngine)?
    ) -> CommandReply {
        if let database = Self.selectedDatabase(command) {
            working.database = database
            return .ok
        }
        guard let keys = Self.scriptKeys(of: command) else { return working.perform(command) }
        guard !working.isIncomplete else { return .null }
        working.isReadOnly = CommandDefinition.named(command[0])?.isWrite != true
        // The engine decides whether the script's writes are kept.
        return engine?.run(
            command[1], keys: Array(keys), arguments: command[keys.endIndex...], in: &working)
            ?? .error(ScriptError.noEngine)
    }
}
