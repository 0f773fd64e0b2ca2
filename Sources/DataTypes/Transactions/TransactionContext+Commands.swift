import GrepvineDistCore

/// The table of commands that can run in a transaction.
extension TransactionContext {
    typealias Handler =
        @Sendable (inout TransactionContext, CommandArguments) throws(CommandFailure) ->
        CommandReply

    /// Looks up a command. Throws if a transaction cannot contain it, or its arity is wrong.
    static func definition(of command: ArgumentVector) throws(CommandFailure) -> CommandDefinition {
        guard let definition = command.definition, definition.runsInTransaction else {
            throw .error("ERR '\(command.name)' is not allowed in a transaction or script")
        }
        guard definition.accepts(arguments: command.count) else {
            throw .error("ERR wrong number of arguments for '\(definition.name)' command")
        }
        return definition
    }

    /// Maximum length of a Pub/Sub channel name, in bytes. Longer names cannot be sent between
    /// nodes.
    package static let maxChannelLength = 65_535

    /// The commands that run as their own transaction when a client sends them.
    package static let commands: [CommandDefinition] =
        keyCommands + listCommands + setCommands + sortedSetCommands + streamCommands
        + geoCommands + hyperLogLogCommands + stringCommands + sortingCommands + bitmapCommands
        + objectCommands + JSONCommands.multiKey

    static func setAll(
        _ transaction: inout TransactionContext, _ arguments: CommandArguments
    ) throws(CommandFailure) {
        try arguments.requirePairs()
        let all = arguments.all
        let keys = stride(from: 1, to: all.count, by: 2).map { GrepvineKey(Array(all[$0])) }
        try transaction.prepare(keys)
        for (index, key) in keys.enumerated() {
            try transaction.set(key.bytes, to: StoredValue(try arguments.copy(2 * index + 2)))
        }
        // Mark the keys as overwritten only after the command has succeeded for all of them.
        for key in keys { try transaction.markOverwritten(key.bytes) }
    }
}

/// The commands that both a transaction and the front end implement. The handlers here run only
/// inside a transaction or script.
extension CommandDefinition {
    static let shared = [
        flushdb, flushall, mget, mset, keys, scan, dbsize, randomkey, time, publish, spublish, ping,
        echo, select,
    ]

    package static let scripts = [
        script("eval", "Runs a Lua script atomically.", byHash: false, write: true),
        script(
            "evalsha", "Runs a script cached on this node, given its SHA1 digest.", byHash: true,
            write: true),
        script("eval_ro", "Runs a read-only Lua script.", byHash: false, write: false),
        script(
            "evalsha_ro", "Runs a read-only script cached on this node, given its SHA1 digest.",
            byHash: true, write: false),
    ]

    package static let select = CommandDefinition(
        "select", 2, "connection", "Selects the database, 0 to 15, for this connection.",
        traits: .fast, reach: .database, route: .select)

    package static let flushdb = flushCommand(
        "flushdb", "Deletes all keys of the selected database, on every node.", allDatabases: false)

    package static let flushall = flushCommand(
        "flushall", "Deletes all keys of all databases, on every node.", allDatabases: true)

    package static let mget = multiKey(
        "mget", -2, (1, -1, 1), "string", "Returns the string values of the given keys.",
        write: false, traits: [.fast, .returnsValue]
    ) {
        (transaction, arguments) throws(CommandFailure) in
        let keys = arguments.copies(from: 1)
        try transaction.prepare(keys.map { GrepvineKey($0) })
        var replies: [CommandReply] = []
        for key in keys {
            let value = try transaction.stored(key)
            replies.append(
                value?.contentType.isCollection == true ? .null : AtomicCommand.reply(value))
        }
        return .array(replies)
    }

    package static let mset = multiKey(
        "mset", -3, (1, -1, 2), "string", "Sets the string values of several keys atomically.",
        traits: .blind, access: (.write, .write)
    ) {
        (transaction, arguments) throws(CommandFailure) in
        try TransactionContext.setAll(&transaction, arguments)
        return .ok
    }

    package static let keys = multiKey(
        "keys", 2, (0, 0, 0), "generic", "Returns all key names that match a pattern.",
        write: false, traits: .dangerous, reach: .listing
    ) {
        (transaction, arguments) throws(CommandFailure) in
        let names = try transaction.visibleKeys(matching: try arguments.copy(1), to: arguments.name)
        return .array(names.map { .bytes(transaction.name(of: $0)) })
    }

    package static let scan = multiKey(
        "scan", -2, (0, 0, 0), "generic",
        "Iterates over the key names of the cluster. Supports MATCH, COUNT and TYPE.", write: false,
        traits: .noTouch, reach: .listing, scanPage)

    package static let dbsize = multiKey(
        "dbsize", 1, (0, 0, 0), "server",
        "Returns the number of keys in the selected database, across the cluster.", write: false,
        traits: .fast, categories: [.keyspace, .read], reach: .listing
    ) {
        (transaction, arguments) throws(CommandFailure) in
        .count(try transaction.visibleKeys(matching: [UInt8(ascii: "*")], to: arguments.name).count)
    }

    package static let randomkey = multiKey(
        "randomkey", 1, (0, 0, 0), "generic", "Returns a random key name.", write: false,
        reach: .listing
    ) {
        (transaction, arguments) throws(CommandFailure) in
        let names = try transaction.visibleKeys(matching: [UInt8(ascii: "*")], to: arguments.name)
        let position = Int(
            transaction.context.now.milliseconds * 1000 + transaction.context.microseconds)
        return names.isEmpty ? .null : .bytes(transaction.name(of: names[position % names.count]))
    }

    package static let time = multiKey(
        "time", 1, (0, 0, 0), "server", "Returns the current time of this node.", write: false,
        traits: .fast, categories: []
    ) {
        (transaction, _) throws(CommandFailure) in
        let (seconds, rest) = transaction.context.now.milliseconds
            .quotientAndRemainder(dividingBy: 1000)
        return .array([
            .text(String(seconds)),
            .text(String(rest * 1000 + transaction.context.microseconds)),
        ])
    }

    package static let publish = publishCommand(
        "publish", "Publishes a message to the subscribers of a channel on every node.",
        channelPrefix: [])

    package static let spublish = publishCommand(
        "spublish", "Publishes a message to the subscribers of a shard channel on every node.",
        channelPrefix: ShardChannel.prefix)

    package static let ping = multiKey(
        "ping", -1, (0, 0, 0), "connection", "Returns PONG, or the given message.", write: false,
        traits: [.fast, .allowedWhileSubscribed]
    ) {
        (_, arguments) throws(CommandFailure) in
        guard arguments.count <= 2 else {
            throw .error("ERR wrong number of arguments for 'ping' command")
        }
        return arguments.count > 1 ? .bytes(try arguments.copy(1)) : .status("PONG")
    }

    package static let echo = multiKey(
        "echo", 2, (0, 0, 0), "connection", "Returns the given string.", write: false, traits: .fast
    ) {
        (_, arguments) throws(CommandFailure) in .bytes(try arguments.copy(1))
    }

    private static func publishCommand(_ name: String, _ summary: String, channelPrefix: [UInt8])
        -> CommandDefinition
    {
        multiKey(
            name, 3, (0, 0, 0), "pubsub", summary, write: false, traits: [.fast, .publishes],
            reach: .channel
        ) {
            (transaction, arguments) throws(CommandFailure) in
            let name = try arguments.copy(1)
            let maxLength = TransactionContext.maxChannelLength - channelPrefix.count
            guard name.count <= maxLength else {
                throw .error("ERR channel name is \(name.count) bytes, the limit is \(maxLength)")
            }
            let payload = try arguments.copy(2)
            let limit = transaction.context.maxValueSize
            guard payload.count <= limit else {
                throw .error("ERR message is \(payload.count) bytes, the limit is \(limit)")
            }
            let channel = channelPrefix + name
            transaction.messages.append((channel, payload))
            transaction.meter.growth += channel.count + payload.count
            return .count(transaction.receivers[channel] ?? 0)
        }
    }

    private static func script(_ name: String, _ summary: String, byHash: Bool, write: Bool)
        -> CommandDefinition
    {
        CommandDefinition(
            name, -3, "scripting", summary, keys: KeySpec(movable: .afterNumKeys(2)), write: write,
            route: .script(byHash: byHash))
    }

    /// Implements SCAN in a transaction. It returns keys in the order of their `ScanPosition`, in
    /// pages of at least 1,000, so a script can continue the scan in a later call.
    private static func scanPage(
        _ transaction: inout TransactionContext, _ arguments: CommandArguments
    ) throws(CommandFailure) -> CommandReply {
        guard let start = ScanPosition(cursor: try arguments.copy(1)) else {
            throw .error("ERR invalid cursor")
        }
        let options = try ScanOptions(arguments.all)
        let pattern = options.pattern ?? [UInt8(ascii: "*")]
        var found: [CommandReply] = []
        let (names, next) = try transaction.page(
            matching: pattern, from: start, count: max(options.count, 1000))
        if options.type != nil { try transaction.prepare(names) }
        for key in names {
            if let type = options.type,
                try transaction.stored(key.bytes)?.contentType.redisName != type.redisName
            {
                continue
            }
            found.append(.bytes(transaction.name(of: key)))
        }
        return .array([.text(String(next?.number ?? 0)), .array(found)])
    }

    /// Returns the handler of a command that counts how many of its keys exist.
    static func countKeys(deleting deletes: Bool) -> TransactionContext.Handler {
        { (transaction, arguments) throws(CommandFailure) in
            let keys = arguments.copies(from: 1)
            if keys.count > 1 { try transaction.prepare(keys.map { GrepvineKey($0) }) }
            var count = 0
            for key in keys
            where try deletes ? transaction.delete(key) : transaction.stored(key) != nil {
                count += 1
            }
            return .count(count)
        }
    }

    /// Defines FLUSHDB or FLUSHALL as a step of a transaction, which deletes the keys one by one.
    private static func flushCommand(_ name: String, _ summary: String, allDatabases: Bool)
        -> CommandDefinition
    {
        .multiKey(
            name, -1, (0, 0, 0), "server", summary, traits: .dangerous,
            categories: [.keyspace, .write], reach: .flush(allDatabases: allDatabases)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            try arguments.all.checkFlushOption()
            let database = allDatabases ? nil : transaction.database
            let keys = try transaction.keys(.all(database: database))
            try transaction.prepare(keys)
            for key in keys { try transaction.set(key.bytes, to: nil) }
            return .ok
        }
    }
}
