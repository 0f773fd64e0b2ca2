import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// The commands of the data types (hashes, lists, sets, streams and so on). They are declared and
/// implemented with their types; these handlers only submit them to the node.
enum DataCommands {
    static let specs: [RESPCommandSpec] =
        AtomicCommand.commands.map { RESPCommandSpec($0, handler(of: $0)) }
        + TransactionContext.commands.map { RESPCommandSpec($0, multiKeyHandler(of: $0)) }

    /// Returns the handler of a single-key command. A route uses an ordinary read or write where
    /// possible, to avoid a Paxos round.
    private static func handler(of command: CommandDefinition) -> RESPCommandSpec.Handler {
        switch command.route {
        case .value: reading(.get)
        case .length: reading(.length, as: AtomicCommand(command.name))
        case .existence: readingKeys(.existingCount, as: AtomicCommand(command.name))
        case .type: reading(.type, as: AtomicCommand(command.name))
        case .expiry(let format): reading(.expiry(format), as: AtomicCommand(command.name))
        case .set: StringCommands.set
        case .setWithTTL(let milliseconds):
            StringCommands.setWithTTL(unit: milliseconds ? "PX" : "EX", command: command.name)
        case .delete:
            submitting {
                let deletes = PendingCommand(.delete, .existingCount, requestCount: $1.count - 1)
                // Any key of a cache may vanish, so no client can rely on their going together.
                let isCache = $2.limits.eviction == .s3fifo && !$2.isSoleOwner
                return isCache ? deletes : writeKeys($0, deletes, $1, $2)
            }
        case .bitField: submitting { client, arguments, _ in bitField(client, arguments) }
        case .script, .select, nil: defaultHandler(of: command)
        }
    }

    /// Returns the handler of a command that reads one key.
    ///
    /// - Parameter command: The command for the key, unless its reply is the value.
    private static func reading(
        _ format: @autoclosure @escaping @Sendable () -> ReplyFormat,
        as command: AtomicCommand? = nil
    ) -> RESPCommandSpec.Handler {
        submitting { _, _, _ in PendingCommand(reading: command, format()) }
    }

    /// Returns the handler of MGET or EXISTS, which see all writes of a transaction or none. The
    /// keys are unrelated reads at a level below QUORUM, and beyond the limits of a transaction.
    static func readingKeys(
        _ format: @autoclosure @escaping @Sendable () -> ReplyFormat,
        as command: AtomicCommand? = nil
    ) -> RESPCommandSpec.Handler {
        submitting { client, arguments, node in
            let count = arguments.count - 1
            var reads = PendingCommand(reading: command, format(), requestCount: count)
            let level = client.state.readLevel ?? node.configuration.readConsistency
            guard count > 1, count <= node.limits.maxTransactionKeys,
                level == .quorum || level == .all
            else { return reads }
            var size = 0
            if count > SnapshotRead.maxKeys || node.hasLargeRecords {
                for name in arguments.dropFirst() {
                    let key = GrepvineKey(Array(name))
                    size += node.valueLength(of: key)
                }
            }
            guard size <= node.limits.maxReplySize / 2 else { return reads }
            guard count <= SnapshotRead.maxKeys, size <= client.queue.maxBytes,
                node.isSoleOwner
                    || arguments.dropFirst().allSatisfy({
                        node.isOwner(of: Slot(of: $0.bytes).partition)
                    })
            else { return PendingCommand(Transaction(.command(ArgumentVector(arguments)))) }
            reads.isSnapshot = true
            return reads
        }
    }

    /// Returns the handler if there is no route. A write, or a read of a collection that may be
    /// split into separately stored chunks, runs as an atomic command (with Paxos). Any other read
    /// fetches the value and evaluates the command locally.
    private static func defaultHandler(of definition: CommandDefinition) -> RESPCommandSpec.Handler
    {
        guard !definition.isWrite else {
            return submitting { client, arguments, _ in write(client, arguments) }
        }
        let withoutArguments = AtomicCommand(definition.name)
        let readsElements = definition.readsElements
        let isRandom = definition.elements == .random
        let mayRepeat = isRandom || definition.elements == .values
        return submitting { client, arguments, node in
            if !definition.isAtomic(arguments: arguments.count)
                || mayRepeat && hasInflatedReply(arguments, isRandom: isRandom, node: node)
            {
                return PendingCommand(Transaction(.command(ArgumentVector(arguments))))
            }
            let command =
                arguments.count == 2
                ? withoutArguments : AtomicCommand(droppingKeyOf: arguments)
            // Only a round gives a complex path its own time slice.
            // A tracked read fetches the root first, and is repeated if it needs chunks.
            let needsPaxos =
                command.hasComplexPath
                || readsElements && !client.state.cachesReply
                    && node.mayBeChunked(arguments[1], readBy: client.id)
            let format = ReplyFormat.readCommand(command, of: GrepvineKey(Array(arguments[1])))
            guard needsPaxos else { return PendingCommand(reading: command, format) }
            return PendingCommand(.atomic(command), format)
        }
    }

    private static func bitField(_ client: RedisConnection, _ arguments: RESPArguments)
        -> PendingCommand
    {
        let onlyReads = stride(from: 2, to: arguments.count, by: 3).allSatisfy {
            arguments[$0].elementsEqual("get".utf8) { $0 | 0x20 == $1 }
        }
        guard onlyReads else { return write(client, arguments) }
        let operations = arguments.dropFirst(2).map { Array($0) }
        let command = AtomicCommand([Array("bitfield_ro".utf8)] + operations)
        let key = GrepvineKey(Array(arguments[1]))
        return PendingCommand(reading: command, .readCommand(command, of: key))
    }

    /// How often an ordinary read may repeat elements.
    static let maxRepeats = 8

    /// Returns whether a reply may be far larger than the value, for which a read reserves memory.
    /// The command then runs as a transaction, whose reply is measured before it is encoded.
    private static func hasInflatedReply(
        _ arguments: RESPArguments, isRandom: Bool, node: Node
    ) -> Bool {
        var repeats = arguments.count - 2
        if isRandom, repeats > 0 {
            repeats = -Int(max(Int64(decimal: Array(arguments[2])) ?? 0, -(1 << 20)))
        }
        guard repeats > maxRepeats else { return false }
        let key = GrepvineKey(Array(arguments[1]))
        let length = node.valueLength(of: key)
        let size = max(length, node.expectedBytes(arguments[1]))
        guard repeats * (size + 64) > ConnectionBudget.allowance else { return false }
        guard !isRandom else { return true }
        // Names with equal hashes count as repeated, which errs on the safe side.
        let hashes: [UInt64] = arguments.dropFirst(2).map { FastHash.hash($0.bytes, secret: 0) }
        return repeats - Set(hashes).count > maxRepeats
    }

    /// Runs a write of one key as an atomic command.
    static func write(_ client: RedisConnection, _ arguments: RESPArguments) -> PendingCommand {
        let command = AtomicCommand(droppingKeyOf: arguments)
        guard !client.state.needsOwnVersions, !command.arguments.popsMany else {
            let transaction = Transaction(.command(ArgumentVector(arguments)))
            return PendingCommand(transaction, command.writeFormat)
        }
        return PendingCommand(.atomic(command), command.writeFormat)
    }

    /// Maximum size in bytes of a write that runs as a transaction. It leaves room for the
    /// record headers under the limit of a transaction.
    private static let maxAtomicWriteSize = 112 << 20

    /// Runs MSET, DEL or UNLINK as a transaction. Returns `separate`, with one request for each
    /// key, if there is only one, the connection writes at ONE, or the command is too large.
    static func writeKeys(
        _ client: RedisConnection, _ separate: PendingCommand, _ arguments: RESPArguments,
        _ node: Node
    ) -> PendingCommand {
        let level = client.state.writeLevel ?? node.configuration.writeConsistency
        guard separate.requestCount > 1,
            separate.requestCount <= node.limits.maxTransactionKeys,
            level != .one,
            arguments.size <= maxAtomicWriteSize,
            !node.configuration.plantedBugs.contains(.separateWrites)
        else { return separate }
        var transaction = Transaction(.command(ArgumentVector(arguments)))
        transaction.writeLevel = level == .all ? .all : .quorum
        return PendingCommand(transaction)
    }

    /// Returns a handler that runs a multi-key or blocking command as a transaction.
    private static func multiKeyHandler(of command: CommandDefinition) -> RESPCommandSpec.Handler {
        submitting { (_, arguments, _) throws(CommandFailure) in
            let argv = ArgumentVector(arguments)
            var transaction = Transaction(.command(argv))
            transaction.blockTimeout = try blockingTimeout(command.blocking, argv)
            if command.traits.contains(.namesKeys) {
                return PendingCommand(transaction, .keyedReply)
            }
            return PendingCommand(
                transaction, command.usesNullArray ? .nullableArray : .commandReply)
        }
    }

    /// Parses the timeout of a blocking command. Returns nil if the command does not block; a
    /// timeout of 0 blocks indefinitely.
    fileprivate static func blockingTimeout(
        _ blocking: CommandDefinition.BlockingTimeout, _ argv: ArgumentVector
    ) throws(CommandFailure) -> Duration? {
        var text = argv[1]
        var unit = 1000.0
        switch blocking {
        case .never: return nil
        case .firstArgument: break
        case .lastArgument: text = argv[argv.count - 1]
        case .blockOption:
            let options = MovableKeys.streamOptions(in: 1..<argv.count - 1) { Array(argv[$0]) }
            guard let position = options["BLOCK"] else { return nil }
            text = argv[position + 1]
            unit = 1
        }
        guard let timeout = Double(decimal: text), timeout >= 0 else {
            throw .error("ERR timeout is not a float or out of range")
        }
        return timeout == 0 || timeout > 1e9
            ? .seconds(Int64.max) : .milliseconds(Int64(timeout * unit))
    }
}

extension CommandDefinition {
    /// Whether a call asks to wait for data, even with an invalid timeout.
    func blocks(_ command: ArgumentVector) -> Bool {
        guard blocking != .never else { return false }
        do { return try DataCommands.blockingTimeout(blocking, command) != nil } catch {
            return true
        }
    }

    /// Whether the command only reads elements of a collection, which may be in separate chunks.
    var readsElements: Bool { !isWrite && elements != nil && elements != .count }
}
