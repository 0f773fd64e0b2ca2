import GrepvineDistCore

/// The table of commands that can run in a transaction.
extension TransactionContext {
    static let handlers: [String: MultiKeyCommand.Handler] = Dictionary(
        uniqueKeysWithValues: (commands + transactionOnlyCommands).map { ($0.name, $0.handler) })

    /// The arity of each command by name, in the format of `CommandDefinition.arity`.
    static let arities: [String: Int] = Dictionary(
        uniqueKeysWithValues: AtomicCommand.commands.map { ($0.name, $0.arity) }
    ).merging((commands + transactionOnlyCommands).map { ($0.name, $0.arity) }) { $1 }

    /// A command as `perform` executes it.
    struct Entry: Sendable {
        /// The name in lower case.
        let name: [UInt8]
        let arity: Int
        /// Nil for a single-key command, which runs as an `AtomicCommand`.
        let handler: MultiKeyCommand.Handler?
    }

    private static let entries: [String: Entry] = Dictionary(
        uniqueKeysWithValues: arities.map { name, arity in
            (name, Entry(name: Array(name.utf8), arity: arity, handler: handlers[name]))
        })

    /// Returns a command's name in lower case, and its entry if a transaction can contain it.
    static func entry(named bytes: [UInt8]) -> (name: String, entry: Entry?) {
        let name = String(
            decoding: bytes.map { (65...90).contains($0) ? $0 | 0x20 : $0 }, as: UTF8.self)
        return (name, entries[name])
    }

    private static let keyPositions: [String: KeySpec] = Dictionary(
        uniqueKeysWithValues: AtomicCommand.commands.map { ($0.name, $0.keys.keySpec) }
    ).merging((commands + transactionOnlyCommands).map { ($0.name, $0.keys) }) { $1 }

    /// The rights that each command needs.
    static let access: [String: CommandAccess] = Dictionary(
        (AtomicCommand.commands.map {
            CommandAccess($0.name, group: $0.group, isWrite: $0.isWrite, keys: $0.keys.keySpec)
        }
            + (commands + transactionOnlyCommands).map {
                CommandAccess($0.name, group: $0.group, isWrite: $0.isWrite, keys: $0.keys)
            }).map { ($0.rule.name, $0) }
    ) { $1 }

    /// Returns the positions of the keys among a command's arguments.
    package static func keyPositions(
        of command: [[UInt8]], withPatterns: Bool = false
    ) -> [Int] {
        let name = String(decoding: command[0], as: UTF8.self).lowercasedKeyword
        guard let positions = keyPositions[name] else { return [] }
        return withPatterns
            ? positions.allWithPatterns(in: command)
            : positions.all(in: command.count) { command[$0] }
    }

    private static let writeCommands: Set<String> = Set(
        AtomicCommand.commands.filter(\.isWrite).map(\.name)
            + (commands + transactionOnlyCommands).filter(\.isWrite).map(\.name))

    static func mayWrite(_ command: [[UInt8]]) -> Bool {
        writeCommands.contains(String(decoding: command[0], as: UTF8.self).lowercasedKeyword)
    }

    /// Maximum length of a Pub/Sub channel name, in bytes. Longer names cannot be sent between
    /// nodes.
    package static let maxChannelLength = 65_535

    /// Returns whether a transaction can contain the command. The name must be in lower case.
    package static func supports(_ name: String) -> Bool {
        handlers[name] != nil || AtomicCommand.isKnown(name)
    }

    /// The commands that run as their own transaction when a client sends them.
    package static let commands: [MultiKeyCommand] =
        keyCommands + listCommands + setCommands + sortedSetCommands + streamCommands
        + geoCommands + hyperLogLogCommands + stringCommands + sortingCommands + bitmapCommands
        + objectCommands + JSONCommands.multiKey

    /// The versions of commands such as DEL that are used only inside a transaction or script. Sent
    /// on their own, these commands have handlers in the front end.
    private static let transactionOnlyCommands: [MultiKeyCommand] = [
        countingCommand("del", deletes: true), countingCommand("unlink", deletes: true),
        countingCommand("exists", deletes: false), countingCommand("touch", deletes: false),
        flushCommand("flushdb", allDatabases: false), flushCommand("flushall", allDatabases: true),
        MultiKeyCommand("mget", -2, (1, -1, 1), "string", "", write: false) {
            (transaction, arguments) throws(CommandFailure) in
            try transaction.prepare(arguments.rest(1).map { Key($0) })
            var replies: [CommandReply] = []
            for key in arguments.rest(1) {
                let value = try transaction.stored(key)
                replies.append(
                    value?.contentType.isCollection == true
                        ? .null : value.map { .bytes($0.bytes) } ?? .null)
            }
            return .array(replies)
        },
        MultiKeyCommand("mset", -3, (1, -1, 2), "string", "") {
            (transaction, arguments) throws(CommandFailure) in
            try setAll(&transaction, arguments)
            return .ok
        },
        MultiKeyCommand("keys", 2, (0, 0, 0), "generic", "", write: false) {
            (transaction, arguments) throws(CommandFailure) in
            let names = try transaction.visibleKeys(matching: try arguments[1], to: "keys")
            // Prefetch the keys, because a script that lists keys usually deletes them next.
            if names.count <= 1000 { try transaction.prepare(names) }
            return .array(names.map { .bytes(transaction.name(of: $0)) })
        },
        MultiKeyCommand("scan", -2, (0, 0, 0), "generic", "", write: false, scan),
        MultiKeyCommand("dbsize", 1, (0, 0, 0), "server", "", write: false) {
            (transaction, _) throws(CommandFailure) in
            .count(try transaction.visibleKeys(matching: [UInt8(ascii: "*")], to: "dbsize").count)
        },
        MultiKeyCommand("randomkey", 1, (0, 0, 0), "generic", "", write: false) {
            (transaction, _) throws(CommandFailure) in
            let names = try transaction.visibleKeys(matching: [UInt8(ascii: "*")], to: "randomkey")
            let position = Int(
                transaction.context.now.milliseconds * 1000 + transaction.context.microseconds)
            return names.isEmpty
                ? .null : .bytes(transaction.name(of: names[position % names.count]))
        },
        MultiKeyCommand("time", 1, (0, 0, 0), "server", "", write: false) {
            (transaction, _) throws(CommandFailure) in
            let (seconds, rest) = transaction.context.now.milliseconds
                .quotientAndRemainder(dividingBy: 1000)
            return .array([
                .text(String(seconds)),
                .text(String(rest * 1000 + transaction.context.microseconds)),
            ])
        },
        MultiKeyCommand("publish", 3, (0, 0, 0), "pubsub", "") {
            (transaction, arguments) throws(CommandFailure) in
            let channel = try arguments[1]
            guard channel.count <= maxChannelLength else {
                throw CommandFailure(
                    text: "ERR channel name is \(channel.count) bytes, the limit is"
                        + " \(maxChannelLength)")
            }
            let (payload, limit) = (try arguments[2], transaction.context.maxValueSize)
            guard payload.count <= limit else {
                throw CommandFailure(
                    text: "ERR message is \(payload.count) bytes, the limit is \(limit)")
            }
            transaction.messages.append((channel, payload))
            transaction.meter.growth += channel.count + payload.count
            return .count(transaction.receivers[channel] ?? 0)
        },
        MultiKeyCommand("ping", -1, (0, 0, 0), "connection", "", write: false) {
            (_, arguments) throws(CommandFailure) in
            arguments.count > 1 ? .bytes(try arguments[1]) : .status("PONG")
        },
        MultiKeyCommand("echo", 2, (0, 0, 0), "connection", "", write: false) {
            (_, arguments) throws(CommandFailure) in .bytes(try arguments[1])
        },
    ]

    /// Implements SCAN in a transaction. It returns keys in the order of their name hashes, in
    /// pages of at least 1,000. The cursor is the hash at which to resume, so a script can continue
    /// the scan in a later call.
    private static func scan(
        _ transaction: inout TransactionContext, _ arguments: CommandArguments
    ) throws(CommandFailure) -> CommandReply {
        guard let start = NameHashSortKey(cursor: try arguments[1]) else {
            throw CommandFailure(text: "ERR invalid cursor")
        }
        var pageSize = 1000
        var pattern = [UInt8(ascii: "*")]
        var type: String?
        var position = 2
        while position < arguments.count {
            let value = try arguments[position + 1]
            switch try arguments.option(position) {
            case "MATCH": pattern = value
            case "TYPE": type = String(decoding: value, as: UTF8.self).lowercasedKeyword
            case "COUNT": pageSize = max(pageSize, try arguments.count(position + 1))
            default: throw .syntax
            }
            position += 2
        }
        var found: [CommandReply] = []
        let (names, next) = try transaction.withListing(matching: pattern, for: "scan") {
            $0.page(from: start, count: pageSize)
        }
        if type != nil { try transaction.prepare(names) }
        for key in names {
            if let type, try transaction.stored(key.bytes)?.contentType.redisName != type {
                continue
            }
            found.append(.bytes(transaction.name(of: key)))
        }
        return .array([.bytes(next?.encoded ?? [UInt8(ascii: "0")]), .array(found)])
    }

    /// Defines a command that returns how many of its keys exist.
    private static func countingCommand(_ name: String, deletes: Bool) -> MultiKeyCommand {
        MultiKeyCommand(name, -2, (1, -1, 1), "generic", "", write: deletes) {
            (transaction, arguments) throws(CommandFailure) in
            try transaction.prepare(arguments.rest(1).map { Key($0) })
            var count = 0
            for key in arguments.rest(1) {
                if deletes { transaction.deletedKeys.insert(Key(key)) }
                guard try transaction.stored(key) != nil else { continue }
                count += 1
                if deletes { try transaction.set(key, to: nil) }
            }
            return .count(count)
        }
    }

    /// Defines FLUSHDB or FLUSHALL as a step of a transaction, which deletes the keys one by one.
    private static func flushCommand(_ name: String, allDatabases: Bool) -> MultiKeyCommand {
        MultiKeyCommand(name, -1, (0, 0, 0), "server", "") {
            (transaction, arguments) throws(CommandFailure) in
            for position in 1..<arguments.count {
                guard ["SYNC", "ASYNC"].contains(try arguments.option(position)) else {
                    throw .syntax
                }
            }
            let database = allDatabases ? nil : transaction.database
            let keys = try transaction.keys(.all(database: database))
            try transaction.prepare(keys)
            for key in keys { try transaction.set(key.bytes, to: nil) }
            return .ok
        }
    }

    static func setAll(
        _ transaction: inout TransactionContext, _ arguments: CommandArguments
    ) throws(CommandFailure) {
        try arguments.requirePairs()
        let keys = arguments.rest(1).enumerated().filter { $0.offset.isMultiple(of: 2) }
        try transaction.prepare(keys.map { Key($0.element) })
        for index in stride(from: 1, to: arguments.count, by: 2) {
            try transaction.set(try arguments[index], to: StoredValue(try arguments[index + 1]))
        }
        // Mark the keys as overwritten only after the command has succeeded for all of them.
        for index in stride(from: 1, to: arguments.count, by: 2) {
            transaction.overwrittenKeys.insert(Key(try arguments[index]))
        }
    }
}
