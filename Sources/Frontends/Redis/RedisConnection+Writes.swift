import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineServices
import GrepvineTransport

/// The short route of writes to one key, such as INCR, HSET, SET NX and DEL. It submits the request
/// that the command's handler would, without the command table and without a `PendingCommand`.
/// Reads of single elements take this route too if they run on the key's proposer.
extension RedisConnection {
    /// A write command whose name has at most eight letters.
    private struct WriteCommand {
        enum Kind {
            case atomic
            /// An atomic command if it has a condition.
            case set
            case delete
            /// An atomic command if the collection may be chunked.
            case elementRead
        }

        let kind: Kind
        /// The command's index in `RESPCommandSpec.table`.
        let number: Int
        let arity: Int
        let name: [UInt8]

        init?(_ definition: CommandDefinition) {
            name = definition.nameBytes
            (number, arity) = (RESPCommandSpec.number(of: definition.name), definition.arity)
            let readsElements =
                definition.readsElements && ReadExtent(of: AtomicCommand(definition.name)) == nil
            guard definition.isWrite || readsElements, name.count <= 8,
                name.allSatisfy({ $0 >= 97 && $0 <= 122 }),
                !RESPCommandSpec.table[number].mayNeedAudit
            else { return nil }
            switch definition.route {
            case .set: kind = .set
            case .delete: kind = .delete
            case nil: kind = readsElements ? .elementRead : .atomic
            default: return nil
            }
        }
    }

    /// The write commands by their packed names.
    private static let writeCommands = Dictionary(
        uniqueKeysWithValues: AtomicCommand.commands.compactMap(WriteCommand.init).map {
            ($0.name.withUnsafeBytes(ParsedCommand.packed), $0)
        })

    /// Submits a write of one key. Returns false, without side effects, if the command needs the
    /// general path.
    func submitWrite(_ parsed: ParsedCommand, node: inout Node) -> Bool {
        let count = parsed.command.count
        guard caller.isUnrestricted, let write = Self.writeCommands[parsed.name],
            write.arity >= 0 ? count == write.arity : count >= -write.arity, queue.hasCapacity,
            node.canAcceptRequests, !node.context.redirects(parsed.partition, node.replica)
        else { return false }
        let arguments = batch.arguments(of: parsed.command)
        let id = RequestID(session: self.id, number: queue.nextNumber)
        switch write.kind {
        case .atomic: break
        case .elementRead:
            guard count - 2 <= DataCommands.maxRepeats,
                node.mayBeChunked(arguments[1], readBy: self.id)
            else { return false }
        case .set: guard SetOptions.needsAtomicCommand(arguments) else { return false }
        case .delete:
            guard count == 2 else { return false }
            let size = node.expectedBytes(arguments[1], parsed.hash)
            enqueue(parsed.command, write.number, .existingCount, size: size, node: &node)
            node.submit(.delete(Key(Array(arguments[1])), state.writeLevel), id, isFollowed: false)
            return true
        }
        let command = AtomicCommand(named: write.name, arguments)
        // A command that is queued behind others on its key is batched with them, so the stored
        // value is counted only once.
        let stored =
            node.isKeyIdle(arguments[1], for: self.id)
            ? node.expectedBytes(arguments[1], parsed.hash) : 0
        let key = Key(Array(arguments[1]))
        if node.replica.workSize(of: command, on: key) > TimeSlice.quickSize { return false }
        if node.context.slice.isOver, node.replica.mayBeSlow(command, on: key) { return false }
        let format =
            write.kind == .elementRead ? .readCommand(command, of: key) : command.writeFormat
        enqueue(parsed.command, write.number, format, size: max(command.size, stored), node: &node)
        // `isBatching` is not updated for SET.
        let isFollowed = node.isBatching && parsed.kind != .set
        node.submit(.atomic(key, command), id, isFollowed: isFollowed)
        return true
    }
}

extension AtomicCommand {
    /// Creates the command with a lowercase name and the arguments that follow the key.
    init(named name: [UInt8], _ arguments: RESPArguments) {
        var words: [[UInt8]] = []
        words.reserveCapacity(max(1, arguments.count - 1))
        words.append(name)
        for index in 2..<max(2, arguments.count) { words.append(Array(arguments[index])) }
        self.init(words)
    }

    /// The format of the reply to a write command.
    var writeFormat: ReplyFormat { nullEncoding == .array ? .nullableArray : .commandReply }
}
