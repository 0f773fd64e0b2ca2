import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineTransport

/// MULTI, EXEC, DISCARD, WATCH and UNWATCH.
enum TransactionCommands {
    static let specs: [RESPCommandSpec] = [
        RESPCommandSpec(
            "multi", 1, "transactions",
            "Starts a transaction: the following commands are queued until EXEC.",
            traits: [.fast, .keepsCaching, .notQueued], multi),
        RESPCommandSpec(
            "exec", 1, "transactions", "Runs the queued commands as one atomic transaction.",
            traits: [.runsQueue, .notQueued], exec),
        RESPCommandSpec(
            "discard", 1, "transactions", "Discards the queued commands and ends the transaction.",
            traits: [.fast, .notQueued], discard),
        RESPCommandSpec(
            "watch", -2, "transactions",
            "Watches keys, so that the next EXEC is aborted if any of them changes.",
            keys: KeySpec((1, -1, 1)), traits: [.fast, .uncached, .notQueued], access: ([], []),
            watch),
        RESPCommandSpec("unwatch", 1, "transactions", "Stops watching all keys.", traits: .fast) {
            client, _, _, output in
            client.state.watched = nil
            client.reply(&output) { $0.appendOK() }
        },
    ]

    /// Queues a command that was admitted after MULTI. A rejected command makes the next EXEC fail.
    static func enqueue(
        _ client: RedisConnection, _ spec: RESPCommandSpec, _ arguments: RESPArguments,
        node: Node, output: inout IOBuffer
    ) {
        if let form = spec.access.form(count: arguments.count, { Array(arguments[$0]) }),
            form.traits.contains(.noMulti)
        {
            let name = form.rule.name.uppercasedKeyword.split(separator: "|").joined(separator: " ")
            return rejectAndAbort(client, "ERR \(name) is not allowed in transactions", &output)
        }
        guard !spec.traits.contains(.noAuthentication) || node.allowsAnonymousClients else {
            return rejectAndAbort(
                client, "ERR \(spec.name.uppercasedKeyword) is not allowed in transactions", &output
            )
        }
        let size = arguments.size + 16 * arguments.count
        let limit = node.limits.maxCommandSize
        guard (client.state.multiState?.bytes ?? 0) + size <= limit else {
            return rejectAndAbort(
                client, "ERR transaction exceeds the limit of \(limit) bytes", &output)
        }
        client.state.multiState?.append(arguments, size: size)
        client.reply(&output) { $0.appendSimpleString("QUEUED") }
    }

    private static func rejectAndAbort(
        _ client: RedisConnection, _ text: String, _ output: inout IOBuffer
    ) {
        client.state.multiState?.isAborted = true
        client.reply(error: text, &output)
    }

    private static let multi: RESPCommandSpec.Handler = { client, _, _, output in
        guard client.state.multiState == nil else {
            return rejectAndAbort(client, "ERR MULTI calls can not be nested", &output)
        }
        client.state.multiState = MultiState(database: client.state.database)
        client.reply(&output) { $0.appendOK() }
    }

    private static let discard: RESPCommandSpec.Handler = { client, _, _, output in
        guard client.state.multiState != nil else {
            return client.reply(error: "ERR DISCARD without MULTI", &output)
        }
        client.state.multiState = nil
        client.state.watched = nil
        client.reply(&output) { $0.appendOK() }
    }

    private static let maxWatchedKeys = 100_000

    /// A watch of a missing key may abort although the key was not created, if its partition has
    /// purged tombstones newer than a second before WATCH, or has evicted more values of that age
    /// than it remembers. A purge stays ten seconds behind, or two under memory pressure.
    private static let watch = submitting { (client, arguments, _) throws(CommandFailure) in
        guard client.state.multiState == nil else {
            client.state.multiState?.isAborted = true
            throw .error("ERR WATCH inside MULTI is not allowed")
        }
        var watch = client.state.watched ?? WatchState()
        watch.bytes += arguments.dropFirst().reduce(0) { $0 + $1.count }
        guard watch.keys.count + arguments.count - 1 <= maxWatchedKeys,
            watch.bytes <= WatchState.maxBytes
        else {
            throw .error(
                "ERR a connection can watch at most \(maxWatchedKeys) keys of"
                    + " \(WatchState.maxBytes) bytes in total")
        }
        watch.keys += arguments.dropFirst().map { GrepvineKey(Array($0)) }
        client.state.watched = watch
        return PendingCommand(.watch, .watch, requestCount: arguments.count - 1, isBarrier: true)
    }

    /// Runs the queued commands. Commands on a single key run as one atomic command, which is
    /// cheaper than a transaction, unless it is a watched key without a record (rule C9). A block
    /// that would have to wait for its turn joins the connection's other transactions instead.
    private static let exec: RESPCommandSpec.Handler = { client, arguments, node, output in
        guard let multiState = client.state.multiState else {
            return client.reply(error: "ERR EXEC without MULTI", &output)
        }
        let watched = client.state.watched
        client.state.multiState = nil
        client.state.watched = nil
        guard !multiState.isAborted else {
            return client.reply(
                error: "EXECABORT Transaction discarded because of previous errors.", &output)
        }
        let commands = multiState.queued.commands()
        if let error = client.gate.refusal(ofQueued: commands, node: node) {
            return client.reply(error: error, &output)
        }
        // Abort unless WATCH obtained a version for every key.
        guard watched.map({ $0.versions.count == $0.keys.count }) ?? true else {
            return client.reply(&output) { $0.appendNullArray(client.state.version) }
        }
        guard !commands.isEmpty || watched != nil else {
            return client.reply(&output) { $0.appendArrayHeader(0) }
        }
        if let (key, atomicCommands) = singleKeyCommands(of: commands),
            watched.map({ $0.keys == [key] && $0.versions[0].removalBound == nil }) ?? true,
            client.mayStart(atomicCommands, on: key, isWatched: watched != nil, node),
            !client.state.needsOwnVersions || !atomicCommands.contains(where: \.mayWrite)
        {
            let condition = watched.map { AtomicCommand.Condition.hasVersion($0.versions[0]) }
            let atomicCommand = AtomicCommand(batching: atomicCommands, if: condition ?? .always)
            // Commands that read parts of a string need no round, and no copy of the value.
            if atomicCommand.stringAccess != .value, client.state.tracking == nil {
                let id = client.reserveReply(
                    .readCommand(atomicCommand, of: key), size: multiState.bytes)
                return client.submit(.get(key, .quorum), id, as: atomicCommand, node: node)
            }
            let id = client.reserveReply(.nullableArray, size: multiState.bytes)
            return client.submit(.atomic(key, atomicCommand), id, node: node)
        }
        let plan = ExecPlan(commands, node: node)
        guard !plan.dataCommands.isEmpty || watched != nil else {
            return client.finishExec(plan, replies: [], node: node, output: &output)
        }
        var transaction = plan.transaction
        transaction.database = client.state.database
        // The first WATCH of a key covers the later ones.
        let versions = zip(watched?.keys ?? [], watched?.versions ?? [])
        transaction.watched = Dictionary(versions) { first, _ in first }
        client.submit(
            PendingCommand(transaction, .exec(plan)), arguments, node: node, output: output)
    }

    /// Returns the key and the atomic commands if all queued commands operate on the same single
    /// key, otherwise nil.
    private static func singleKeyCommands(of commands: [ArgumentVector]) -> (
        GrepvineKey, [AtomicCommand]
    )? {
        guard commands.count <= maxSingleKeyCommands else { return nil }
        var reads = 0
        for command in commands {
            guard let definition = command.definition,
                definition.isAtomic(arguments: command.count), command[1] == commands[0][1],
                !command.popsMany
            else { return nil }
            let hasShortReply =
                definition.stringAccess != .value && definition.traits.contains(.fast)
            if !definition.isWrite && !hasShortReply || definition.traits.contains(.readsBack) {
                reads += definition.elements == .values ? command.count - 2 : 1
            }
        }
        guard reads <= maxSingleKeyReads, let first = commands.first else { return nil }
        return (GrepvineKey(Array(first[1])), commands.map { AtomicCommand($0.droppingKey()) })
    }

    /// A block that can return its key's value more often runs as a transaction, whose reply need
    /// not fit into a frame.
    private static let maxSingleKeyReads = 2
    /// A longer block runs as a transaction, which has a time limit.
    private static let maxSingleKeyCommands = 32
}

extension MultiState {
    /// Queues a command that counts as `size` bytes.
    fileprivate mutating func append(_ arguments: RESPArguments, size: Int) {
        queued.begin(count: arguments.count)
        for argument in arguments { queued.append(argument) }
        bytes += size
        footprint += size + 40 * (arguments.count + 1)
        database = Transaction.selectedDatabase(queued.last) ?? database
    }
}
