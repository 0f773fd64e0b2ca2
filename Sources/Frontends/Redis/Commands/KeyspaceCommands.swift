import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineQueries
import GrepvineStorage
import GrepvineTransport

/// Commands that count, list or delete the keys of the whole cluster.
enum KeyspaceCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(.touch) {
            DataCommands.read($0, .existingCount, $1, node: $2, output: $3)
        },
        RESPCommandSpec(.dbsize, countKeys),
        RESPCommandSpec(.keys, listKeys),
        RESPCommandSpec(.randomkey, randomKey),
        RESPCommandSpec(.scan, scan),
        RESPCommandSpec(.flushall) { flush($0, $1, node: $2, output: &$3) },
        RESPCommandSpec(.flushdb) {
            flush($0, onlyDatabase: true, $1, node: $2, output: &$3)
        },
    ]

    /// Implements DBSIZE.
    private static func countKeys(
        _ client: RedisConnection, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        let filter = client.keyFilter(for: arguments)
        // Nodes keep a count only of the whole of database 0.
        let scansAll =
            filter.database != 0 || filter.scope?.covers(DatabaseSet(database: 0)) == false
        start(
            client, KeyScan(format: .keyCount, filter: filter, scansAll: scansAll),
            arguments, node: node, output: output)
    }

    /// Implements KEYS.
    private static func listKeys(
        _ client: RedisConnection, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        var filter = client.keyFilter(for: arguments)
        filter.pattern = Array(arguments[1])
        if let text = filter.pattern.flatMap(RedisGlob.lengthError) {
            return client.reply(error: text, &output)
        }
        start(
            client, KeyScan(format: .allKeys, filter: filter, scansAll: true), arguments,
            node: node,
            output: output)
    }

    /// Implements RANDOMKEY.
    private static func randomKey(
        _ client: RedisConnection, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        var keyScan = KeyScan(format: .randomKey, filter: client.keyFilter(for: arguments))
        if node.store.liveKeys > 1000 {
            keyScan.cursor = node.keyspaceQueries.randomCursor(node.context, node.replica)
            keyScan.limit = 16
        } else {
            keyScan.scansAll = true
        }
        start(client, keyScan, arguments, node: node, output: output)
    }

    private static func scan(
        _ client: RedisConnection, _ arguments: RESPArguments, node: Node,
        output: inout IOBuffer
    ) {
        do throws(RESPArgumentError) {
            var options = try ScanOptions.parse(arguments)
            if let text = options.filter.pattern.flatMap(RedisGlob.lengthError) {
                throw RESPArgumentError(text: text)
            }
            options.filter.database = client.state.database
            options.filter.scope = client.scope(of: arguments)
            // The keys of a scoped page are filtered while they are collected.
            let replyFilter = options.filter.scope == nil ? options.filter : KeyFilter()
            start(
                client,
                KeyScan(
                    format: .scanPage(replyFilter), filter: options.filter,
                    cursor: options.cursor,
                    limit: options.count),
                arguments, node: node, output: output)
        } catch {
            client.reply(error: error.text, &output)
        }
    }

    private static func start(
        _ client: RedisConnection, _ keyScan: KeyScan, _ arguments: RESPArguments,
        node: Node,
        output: borrowing IOBuffer
    ) {
        client.submit(
            PendingCommand(.scan(keyScan), keyScan.format, isBarrier: true),
            arguments, node: node,
            output: output)
    }

    /// Implements FLUSHALL and FLUSHDB. The ASYNC and SYNC options are accepted and make no
    /// difference.
    private static func flush(
        _ client: RedisConnection, onlyDatabase: Bool = false, _ arguments: RESPArguments,
        node: Node, output: inout IOBuffer
    ) {
        guard
            arguments.dropFirst().allSatisfy({
                ["SYNC", "ASYNC"].contains(String(argument: $0).uppercased())
            })
        else { return client.reply(error: RESPArgumentError.syntax.text, &output) }
        let requestKind: PendingCommand.RequestKind = onlyDatabase ? .flushDatabase : .flush
        client.submit(
            PendingCommand(requestKind, .commandReply, isBarrier: true), arguments,
            node: node,
            output: output)
    }
}

extension RedisConnection {
    /// Selects the keys of the selected database that the client may list with a command.
    fileprivate func keyFilter(for command: RESPArguments) -> KeyFilter {
        KeyFilter(database: state.database, scope: scope(of: command))
    }
}
