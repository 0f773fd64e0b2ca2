import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Commands between MULTI and EXEC. They wait in the session, and EXEC puts them before the rest of
/// the input: their replies are the elements of its own.
struct Transaction {
    /// Names and arguments.
    var commands: [[[UInt8]]] = []
    var bytes = 0
    /// Some command was refused, so none of them will be done.
    var isRefused = false
}

/// What WATCH has seen.
struct Watch {
    var keys: [Key] = []
    /// Versions of the watched keys answered so far, in order, including those of tombstones.
    var versions: [Version] = []
}

extension RESPSession {
    /// A command while a transaction is open: it is checked and kept.
    func queue(
        _ spec: RESPCommandSpec?, _ arguments: Arguments, unknown: @autoclosure () -> String,
        node: borrowing Node, output: inout IOBuffer
    ) {
        guard let spec else { return refuseQueued(unknown(), &output) }
        guard spec.accepts(arguments: arguments.count) else {
            return refuseQueued(
                "ERR wrong number of arguments for '\(spec.name)' command", &output)
        }
        if let moved = redirection(spec, arguments, node) { return refuseQueued(moved, &output) }
        guard spec.name != "client" || text(arguments[1]).uppercased() != "REPLY" else {
            return refuseQueued("ERR CLIENT REPLY is not allowed in transactions", &output)
        }
        let words = arguments.map { Array($0) }
        let size = words.reduce(0) { $0 + $1.count + 16 }
        guard (transaction?.bytes ?? 0) + size <= Self.longestInput else {
            return refuseQueued(
                "ERR the transaction is longer than the limit of \(Self.longestInput) bytes",
                &output)
        }
        transaction?.commands.append(words)
        transaction?.bytes += size
        respond(&output) { $0.appendSimpleString("QUEUED") }
    }

    private func refuseQueued(_ text: String, _ output: inout IOBuffer) {
        transaction?.isRefused = true
        respond(&output) { $0.appendError(text) }
    }

    func multi(output: inout IOBuffer) {
        guard transaction == nil else {
            return refuseQueued("ERR MULTI calls can not be nested", &output)
        }
        transaction = Transaction()
        respond(&output) { $0.appendOK() }
    }

    func discard(output: inout IOBuffer) {
        guard transaction != nil else {
            return respond(&output) { $0.appendError("ERR DISCARD without MULTI") }
        }
        (transaction, watched) = (nil, nil)
        respond(&output) { $0.appendOK() }
    }

    func exec(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        guard let transaction else {
            return respond(&output) { $0.appendError("ERR EXEC without MULTI") }
        }
        let watched = watched
        (self.transaction, self.watched) = (nil, nil)
        execute(transaction, watched, arguments, node: &node, output: &output)
    }

    func watch(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        guard transaction == nil else {
            return refuseQueued("ERR WATCH inside MULTI is not allowed", &output)
        }
        var watch = watched ?? Watch()
        watch.keys += arguments.dropFirst().map { Key(Array($0)) }
        watched = watch
        ask(
            Asking(.watch, .watched, parts: arguments.count - 1, standsAlone: true), arguments,
            node: &node, output: output)
    }

    /// What a watched key holds.
    func noteWatched(_ version: Version) { watched?.versions.append(version) }

    /// Commands about one key, or keys of one slot, are one step. So are all that rest on WATCH.
    /// Others are done in their order, and others may see what is between them.
    private func execute(
        _ transaction: Transaction, _ watched: Watch?, _ arguments: Arguments, node: inout Node,
        output: inout IOBuffer
    ) {
        guard !transaction.isRefused else {
            return respond(&output) {
                $0.appendError("EXECABORT Transaction discarded because of previous errors.")
            }
        }
        // Whoever does not wait for the answer to WATCH has watched nothing.
        guard watched.map({ $0.versions.count == $0.keys.count }) ?? true else {
            return respond(&output) { $0.appendNullArray(version) }
        }
        guard !transaction.commands.isEmpty || watched != nil else {
            return respond(&output) { $0.appendArrayHeader(0) }
        }
        if let (key, operations) = Self.step(of: transaction),
            watched.map({ $0.keys == [key] }) ?? true
        {
            let condition = watched.map { Operation.Condition.isStill($0.versions[0]) }
            let operation = Operation(together: operations, if: condition ?? .always)
            let id = RequestID(session: self.id, number: queue.next)
            queue.append(.transaction, self.version, size: transaction.bytes)
            return node.handle(.request(.operate(key, operation), id, deadline: nil), at: node.now)
        }
        if watched != nil || Self.hasOneSlot(transaction) {
            let commands = transaction.commands.map { Self.withText($0, node.scripts) }
            var program = Program(.commands(commands))
            program.database = database
            for (key, version) in zip(watched?.keys ?? [], watched?.versions ?? []) {
                // Watched twice, and written in between.
                guard program.watched[key] ?? version == version else {
                    return respond(&output) { $0.appendNullArray(self.version) }
                }
                program.watched[key] = version
            }
            return ask(
                Asking(.program(program), .transaction, parts: 1, standsAlone: true), arguments,
                node: &node, output: output)
        }
        respond(&output) { $0.appendArrayHeader(transaction.commands.count) }
        var commands = IOBuffer(capacity: transaction.bytes)
        for command in transaction.commands { commands.appendCommand(Self.withoutWaiting(command)) }
        replay = commands.bytes
        let count = transaction.commands.count
        transactionRest = (count, count <= Self.mostInOrder)
        if database > 0 { translations = Self.keyed(transaction) }
    }

    /// A command of a transaction has begun. The next one waits for its answer, so that others see
    /// what both do in this order, unless both are about one key, which keeps the order anyway.
    func noteStep(_ place: Int) {
        transactionRest.count -= 1
        guard transactionRest.isInOrder, transactionRest.count > 0, !queue.isEmpty, asking == nil,
            standingAlone == nil,
            place + 1 >= batch.count || batch[place + 1].hash != batch[place].hash
        else { return }
        standingAlone = queue.next &- 1
    }

    /// Part of what the client has asked for is done, and the rest must follow.
    package var isHalfWay: Bool { asking != nil || transactionRest.count > 0 }

    /// Longer transactions are loads of data, which would take long if each command waited.
    private static let mostInOrder = 32

    /// EVALSHA with the text that the hash stands for, where it is known.
    private static func withText(_ command: [[UInt8]], _ scripts: ScriptCache) -> [[UInt8]] {
        guard command.count > 2,
            String(decoding: command[0], as: UTF8.self).lowercased() == "evalsha",
            let text = scripts[String(decoding: command[1], as: UTF8.self)]
        else { return command }
        return [Array("eval".utf8), text] + command[2...]
    }

    /// Nothing waits in a transaction: a command that would gets the shortest time there is.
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

    /// How many of the commands have keys, and so a prefix before them.
    private static func keyed(_ transaction: Transaction) -> Int {
        transaction.commands.count { command in
            let spec = command[0].withUnsafeBytes { RESPCommandSpec.named($0) }
            return spec.map { !Self.keyPlaces($0, command).isEmpty } ?? false
        }
    }

    /// Whether all keys lie in one slot, as those of Redis Cluster must, and a program may have all
    /// of the commands.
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

    /// The operations of a transaction whose commands are all such on one key.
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
