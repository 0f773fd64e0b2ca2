import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineQueries
import GrepvineStorage
import GrepvineTransport

/// Commands that count, list or delete the keys of the whole cluster.
enum KeyspaceCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(.dbsize, countKeys),
        RESPCommandSpec(.keys, listKeys),
        RESPCommandSpec(.randomkey, randomKey),
        RESPCommandSpec(.scan, scan),
        RESPCommandSpec(.flushall, flushing(onlyDatabase: false)),
        RESPCommandSpec(.flushdb, flushing(onlyDatabase: true)),
    ]

    /// Implements DBSIZE.
    private static let countKeys = submitting { (client, arguments, _) throws(CommandFailure) in
        try client.start(.count, client.keyFilter(for: arguments), .keyCount)
    }

    /// Implements KEYS.
    private static let listKeys = submitting { (client, arguments, _) throws(CommandFailure) in
        var filter = client.keyFilter(for: arguments)
        filter.pattern = Array(arguments[1])
        return try client.start(.allKeys, filter, .allKeys)
    }

    private static let randomKey = submitting { (client, arguments, _) throws(CommandFailure) in
        try client.start(.randomKey, client.keyFilter(for: arguments), .randomKey)
    }

    private static let scan = submitting { (client, arguments, _) throws(CommandFailure) in
        guard let cursor = UInt64(String(decoding: arguments[1], as: UTF8.self)) else {
            throw .error("ERR invalid cursor")
        }
        let options = try ScanOptions(ArgumentVector(arguments))
        let limit = min(options.count, 10_000)
        var filter = client.keyFilter(for: arguments)
        filter.pattern = options.pattern
        filter.kind = options.type?.kind
        // The keys of a scoped page are filtered while they are collected.
        let format = ReplyFormat.scanPage(filter.scope == nil ? filter : KeyFilter())
        return try client.start(.page(cursor: cursor, limit: limit), filter, format)
    }

    /// Returns the handler of FLUSHALL or FLUSHDB.
    private static func flushing(onlyDatabase: Bool) -> RESPCommandSpec.Handler {
        submitting { (_, arguments, _) throws(CommandFailure) in
            try ArgumentVector(arguments).checkFlushOption()
            return PendingCommand(
                onlyDatabase ? .flushDatabase : .flush, .commandReply, isBarrier: true)
        }
    }
}

extension RedisConnection {
    /// Selects the keys of the selected database that the client may list with a command.
    fileprivate func keyFilter(for command: RESPArguments) -> KeyFilter {
        KeyFilter(database: state.database, scope: scope(of: command))
    }

    fileprivate func start(_ kind: KeyScan.Kind, _ filter: KeyFilter, _ format: ReplyFormat)
        throws(CommandFailure) -> PendingCommand
    {
        if let text = filter.pattern.flatMap(RedisGlob.lengthError) { throw .error(text) }
        let scan = KeyScan(kind, filter, at: state.readLevel)
        return PendingCommand(.scan(scan), format, isBarrier: true)
    }
}
