import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// MULTI, EXEC, DISCARD, WATCH and UNWATCH.
enum TransactionCommands {
    static let rows: [RESPCommandSpec] = [
        RESPCommandSpec(
            "multi", 1, "transactions", "Starts a transaction: the following commands are queued until EXEC.",
            traits: .immediate
        ) { client, _, _, output in multi(client, output: &output) },
        RESPCommandSpec(
            "exec", 1, "transactions",
            "Runs the queued commands, atomically if their keys share a slot or WATCH was used.", traits: .immediate
        ) { exec($0, $1, node: &$2, output: &$3) },
        RESPCommandSpec("discard", 1, "transactions", "Discards the queued commands and ends the transaction.", traits: .immediate) {
            client, _, _, output in discard(client, output: &output)
        },
        RESPCommandSpec(
            "watch", -2, "transactions",
            "Watches keys, so that the next EXEC is aborted if any of them changes.",
            keys: KeyPlaces((1, -1, 1)), traits: .immediate
        ) { watch($0, $1, node: &$2, output: &$3) },
        RESPCommandSpec("unwatch", 1, "transactions", "Stops watching all keys.") {
            client, _, _, output in
            client.state.watched = nil
            client.respond(&output) { $0.appendOK() }
        },
    ]

    /// Validates a command received after MULTI and queues it. A rejected command makes the next
    /// EXEC fail.
    static func enqueue(
        _ client: ClientHandle, _ spec: RESPCommandSpec?, _ arguments: RESPArguments,
        unknown: @autoclosure () -> String, node: borrowing Node, output: inout IOBuffer
    ) {
        guard let spec else { return refuseQueued(client, unknown(), &output) }
        guard spec.accepts(arguments: arguments.count) else {
            return refuseQueued(
                client, "ERR wrong number of arguments for '\(spec.name)' command", &output)
        }
        if let moved = ClusterCommands.redirection(spec, arguments, node) {
            return refuseQueued(client, moved, &output)
        }
        guard spec.name != "client" || String(argument: arguments[1]).uppercased() != "REPLY" else {
            return refuseQueued(client, "ERR CLIENT REPLY is not allowed in transactions", &output)
        }
        let words = arguments.map { Array($0) }
        let size = words.reduce(0) { $0 + $1.count + 16 }
        guard (client.state.transaction?.bytes ?? 0) + size <= RedisConnection.longestInput else {
            return refuseQueued(
                client,
                "ERR transaction exceeds the limit of \(RedisConnection.longestInput) bytes",
                &output)
        }
        client.state.transaction?.commands.append(words)
        client.state.transaction?.bytes += size
        client.respond(&output) { $0.appendSimpleString("QUEUED") }
    }

    private static func refuseQueued(
        _ client: ClientHandle, _ text: String, _ output: inout IOBuffer
    ) {
        client.state.transaction?.isRefused = true
        client.respond(&output) { $0.appendError(text) }
    }

    private static func multi(_ client: ClientHandle, output: inout IOBuffer) {
        guard client.state.transaction == nil else {
            return refuseQueued(client, "ERR MULTI calls can not be nested", &output)
        }
        client.state.transaction = Transaction()
        client.respond(&output) { $0.appendOK() }
    }

    private static func discard(_ client: ClientHandle, output: inout IOBuffer) {
        guard client.state.transaction != nil else {
            return client.respond(&output) { $0.appendError("ERR DISCARD without MULTI") }
        }
        (client.state.transaction, client.state.watched) = (nil, nil)
        client.respond(&output) { $0.appendOK() }
    }

    private static func exec(
        _ client: ClientHandle, _ arguments: RESPArguments, node: inout Node, output: inout IOBuffer
    ) {
        guard let transaction = client.state.transaction else {
            return client.respond(&output) { $0.appendError("ERR EXEC without MULTI") }
        }
        let watched = client.state.watched
        (client.state.transaction, client.state.watched) = (nil, nil)
        execute(client, transaction, watched, arguments, node: &node, output: &output)
    }

    private static func watch(
        _ client: ClientHandle, _ arguments: RESPArguments, node: inout Node, output: inout IOBuffer
    ) {
        guard client.state.transaction == nil else {
            return refuseQueued(client, "ERR WATCH inside MULTI is not allowed", &output)
        }
        var watch = client.state.watched ?? Watch()
        watch.keys += arguments.dropFirst().map { Key(Array($0)) }
        client.state.watched = watch
        client.submit(
            Asking(.watch, .watched, parts: arguments.count - 1, standsAlone: true), arguments,
            node: &node, output: output)
    }

    /// Runs the queued commands. They are atomic if they use one key or one slot, or if the client
    /// used WATCH. Otherwise they run one by one, and other clients can see intermediate states.
    private static func execute(
        _ client: ClientHandle, _ transaction: Transaction, _ watched: Watch?,
        _ arguments: RESPArguments, node: inout Node, output: inout IOBuffer
    ) {
        guard !transaction.isRefused else {
            return client.respond(&output) {
                $0.appendError("EXECABORT Transaction discarded because of previous errors.")
            }
        }
        // Abort unless WATCH obtained a version for every key.
        guard watched.map({ $0.versions.count == $0.keys.count }) ?? true else {
            return client.respond(&output) { $0.appendNullArray(client.state.version) }
        }
        guard !transaction.commands.isEmpty || watched != nil else {
            return client.respond(&output) { $0.appendArrayHeader(0) }
        }
        if let (key, operations) = step(of: transaction),
            watched.map({ $0.keys == [key] }) ?? true
        {
            let condition = watched.map { Operation.Condition.isStill($0.versions[0]) }
            let operation = Operation(together: operations, if: condition ?? .always)
            let id = client.reserveReply(.transaction, size: transaction.bytes)
            return node.handle(.request(.operate(key, operation), id, deadline: nil), at: node.now)
        }
        if watched != nil || hasOneSlot(transaction) {
            let commands = transaction.commands.map { withText($0, node.scripts) }
            var program = Program(.commands(commands))
            program.database = client.state.database
            for (key, version) in zip(watched?.keys ?? [], watched?.versions ?? []) {
                // The key was watched twice and changed in between.
                guard program.watched[key] ?? version == version else {
                    return client.respond(&output) { $0.appendNullArray(client.state.version) }
                }
                program.watched[key] = version
            }
            return client.submit(
                Asking(.program(program), .transaction, parts: 1, standsAlone: true), arguments,
                node: &node, output: output)
        }
        client.respond(&output) { $0.appendArrayHeader(transaction.commands.count) }
        var commands = IOBuffer(capacity: transaction.bytes)
        for command in transaction.commands { commands.appendCommand(withoutWaiting(command)) }
        let count = transaction.commands.count
        client.replay(
            commands.bytes, count: count, isInOrder: count <= mostInOrder,
            prefixed: client.state.database > 0 ? keyed(transaction) : nil)
    }

    /// A non-atomic transaction with more commands is treated as a bulk load and pipelined, because
    /// waiting for each reply would be slow.
    private static let mostInOrder = 32

    /// Rewrites EVALSHA as EVAL if the script is cached. Returns other commands unchanged.
    private static func withText(_ command: [[UInt8]], _ scripts: ScriptCache) -> [[UInt8]] {
        guard command.count > 2,
            String(decoding: command[0], as: UTF8.self).lowercased() == "evalsha",
            let text = scripts[String(decoding: command[1], as: UTF8.self)]
        else { return command }
        return [Array("eval".utf8), text] + command[2...]
    }

    /// Gives a blocking command a timeout of 1 ms, because commands must not block inside a
    /// transaction.
    private static func withoutWaiting(_ command: [[UInt8]]) -> [[UInt8]] {
        let name = String(decoding: command[0], as: UTF8.self).lowercased()
        guard let known = Workspace.commands.first(where: { $0.name == name }) else {
            return command
        }
        var command = command
        switch known.waits {
        case .never: break
        case .firstWord: command[1] = Array("0.001".utf8)
        case .lastWord: command[command.count - 1] = Array("0.001".utf8)
        case .blockOption(let start):
            let place = command.indices.dropFirst(start).first {
                ["BLOCK", "STREAMS"].contains(
                    String(decoding: command[$0], as: UTF8.self).uppercased())
            }
            if let place, command[place].count == 5, place + 1 < command.count {
                command[place + 1] = Array("1".utf8)
            }
        }
        return command
    }

    /// Returns the number of queued commands that have keys, and therefore carry the database
    /// prefix.
    private static func keyed(_ transaction: Transaction) -> Int {
        transaction.commands.count { command in
            let spec = command[0].withUnsafeBytes { RESPCommandSpec.named($0) }
            return spec.map { !$0.prefixedPositions(in: command).isEmpty } ?? false
        }
    }

    /// Returns true if all keys hash to one slot, as Redis Cluster requires, and every command can
    /// run in an atomic transaction.
    private static func hasOneSlot(_ transaction: Transaction) -> Bool {
        var slot: Slot?
        for command in transaction.commands {
            let name = String(decoding: command[0], as: UTF8.self).lowercased()
            guard Workspace.knows(name),
                let spec = command[0].withUnsafeBytes({ RESPCommandSpec.named($0) })
            else { return false }
            for place in spec.keys.all(in: command.count, { command[$0] }) {
                let other = command[place].withUnsafeBytes { Slot(of: $0.bytes) }
                guard slot == nil || slot == other else { return false }
                slot = other
            }
        }
        return slot != nil
    }

    /// Returns the key and the atomic commands if all queued commands operate on the same single
    /// key, otherwise nil.
    private static func step(of transaction: Transaction) -> (Key, [Operation])? {
        var key: [UInt8]?
        var operations: [Operation] = []
        for command in transaction.commands {
            let name = String(decoding: command[0], as: UTF8.self).lowercased()
            guard Operation.isKnown(name), command.count > 1, command[1] == key ?? command[1],
                name != "del" && name != "unlink" && name != "exists" || command.count == 2
            else { return nil }
            key = command[1]
            operations.append(Operation([Array(name.utf8)] + command[2...]))
        }
        return key.map { (Key($0), operations) }
    }
}
