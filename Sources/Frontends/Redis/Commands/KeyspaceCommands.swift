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
        let filter = client.keyFilter(for: arguments)
        // Nodes keep a count only of the whole of database 0.
        let scansAll =
            filter.database != 0 || filter.scope?.covers(DatabaseSet(database: 0)) == false
        return try start(KeyScan(format: .keyCount, filter: filter, scansAll: scansAll))
    }

    /// Implements KEYS.
    private static let listKeys = submitting { (client, arguments, _) throws(CommandFailure) in
        var filter = client.keyFilter(for: arguments)
        filter.pattern = Array(arguments[1])
        return try start(KeyScan(format: .allKeys, filter: filter, scansAll: true))
    }

    private static let randomKey = submitting { (client, arguments, node) throws(CommandFailure) in
        var keyScan = KeyScan(format: .randomKey, filter: client.keyFilter(for: arguments))
        if node.store.liveKeys > 1000 {
            keyScan.cursor = node.randomCursor()
            keyScan.limit = 16
        } else {
            keyScan.scansAll = true
        }
        return try start(keyScan)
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
        return try start(KeyScan(format: format, filter: filter, cursor: cursor, limit: limit))
    }

    private static func start(_ keyScan: KeyScan) throws(CommandFailure) -> PendingCommand {
        if let text = keyScan.filter.pattern.flatMap(RedisGlob.lengthError) { throw .error(text) }
        return PendingCommand(.scan(keyScan), keyScan.format, isBarrier: true)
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
}
