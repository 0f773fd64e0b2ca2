package import GrepvineDataTypes
package import GrepvineDistCore

extension Transaction {
    /// The distinct keys that are known before execution: key arguments and watched keys.
    package var keys: [GrepvineKey] {
        var named: [GrepvineKey] = []
        var database = database
        switch body {
        case .commands(let commands):
            named.reserveCapacity(commands.count)
            for command in commands {
                database = Self.selectedDatabase(command) ?? database
                Self.appendKeys(of: command, in: database, to: &named)
            }
        case .command(let command), .script(_, let command):
            Self.appendKeys(of: command, in: database, to: &named)
        }
        // Invalid keys are skipped here and rejected when accessed, because a script may
        // use a `KEYS` entry only as a string.
        if !watched.isEmpty { named += watched.keys.sorted() }
        named.removeAll { !GrepvineKey.isValid($0.bytes) }
        return named.count > 1 ? OrderedKeySet(named).elements : named
    }

    /// The total size of the commands or the script's arguments in bytes.
    package var size: Int {
        switch body {
        case .commands(let commands):
            commands.reduce(scripts.values.reduce(0) { $0 + $1.count }) { $0 + $1.size }
        case .command(let command): command.size
        case .script(_, let call): call.scriptInputs?.arguments.reduce(0) { $0 + $1.count } ?? 0
        }
    }

    /// The keys in which a blocking command looks for data.
    package var awaitedKeys: [GrepvineKey] {
        guard case .command(let command) = body else { return [] }
        let isMove = command.definition?.traits.contains(.waitsForFirstKey)
        return Array(keys.prefix(isMove == true ? 1 : .max))
    }

    /// Whether the transaction replaces its keys whatever they contain, so that their values need
    /// not be kept in memory.
    var isBlind: Bool {
        guard case .command(let command) = body else { return false }
        return command.definition?.traits.contains(.blind) == true
    }

    /// Whether no command can write or publish, whatever the data.
    package var onlyReads: Bool {
        func reads(_ command: ArgumentVector) -> Bool {
            guard let definition = command.definition else { return false }
            return !definition.isWrite && !definition.traits.contains(.publishes)
        }
        return switch body {
        case .commands(let commands): commands.allSatisfy(reads)
        case .command(let command): reads(command)
        case .script: isReadOnly
        }
    }

    /// Whether the header of each string is enough for all commands.
    var readsOnlyHeaders: Bool {
        switch body {
        case .commands(let commands): commands.allSatisfy { $0.definition?.stringAccess == .header }
        case .command(let command): command.definition?.stringAccess == .header
        case .script: false
        }
    }

    private static func appendKeys(
        of command: ArgumentVector, in database: Int, to keys: inout [GrepvineKey]
    ) {
        guard let definition = command.definition else { return }
        let prefix = definition.isScript ? DatabaseKeyPrefix.prefix(database) : []
        let movable = definition.keys.movable.positions(in: command.count) { Array(command[$0]) }
        for position in definition.keys.fixed(in: command.count) {
            keys.append(GrepvineKey(Array(command[position])))
        }
        for position in movable { keys.append(GrepvineKey(prefix + command[position])) }
    }

    /// Returns the text of the script that a command of a block calls.
    package func script(calledBy command: ArgumentVector) -> ArraySlice<UInt8>? {
        command.definition?.route == .script(byHash: true) ? scripts[command[1]]?[...] : command[1]
    }

    /// Returns the database that a valid SELECT selects, and nil for any other command.
    package static func selectedDatabase(_ command: ArgumentVector) -> Int? {
        guard command.count == 2, command.definition?.route == .select,
            let number = Int(String(decoding: command[1], as: UTF8.self)),
            (0..<DatabaseKeyPrefix.count).contains(number)
        else { return nil }
        return number
    }

    /// Executes the transaction and returns its reply. A command that fails leaves no changes and
    /// does not roll back the other commands.
    func run(in working: inout TransactionContext, engine: (any ScriptEngine)?) -> CommandReply {
        if case .command(let command) = body, command.scriptInputs == nil {
            return runBody(in: &working, engine)
        }
        return working.inferringMoves { runBody(in: &$0, engine) }
    }

    private func runBody(in working: inout TransactionContext, _ engine: (any ScriptEngine)?)
        -> CommandReply
    {
        switch body {
        case .command(let command):
            let reply = perform(command, in: &working, engine)
            return working.keep(reply)
        case .commands(let commands):
            var replies: [CommandReply] = []
            replies.reserveCapacity(commands.count)
            for command in commands {
                guard working.meter.beginCommand() else { break }
                let reply = perform(command, in: &working, engine)
                replies.append(working.keep(reply))
            }
            return .array(replies)
        case .script(let text, let call):
            guard let (keys, arguments) = call.scriptInputs else {
                preconditionFailure("a script was submitted with an invalid number of keys")
            }
            let reply = engine?.run(text[...], keys: keys, arguments: arguments, in: &working)
            return working.keep(reply ?? .error(ScriptError.noEngine))
        }
    }

    private func perform(
        _ command: ArgumentVector, in working: inout TransactionContext,
        _ engine: (any ScriptEngine)?
    ) -> CommandReply {
        if let database = Self.selectedDatabase(command) {
            working.database = database
            return .ok
        }
        guard let (keys, arguments) = command.scriptInputs, let text = script(calledBy: command)
        else { return working.perform(command) }
        guard !working.isIncomplete else { return .null }
        working.isReadOnly = command.definition?.isWrite != true
        // The engine decides whether the script's writes are kept.
        return engine?.run(text, keys: keys, arguments: arguments, in: &working)
            ?? .error(ScriptError.noEngine)
    }
}
