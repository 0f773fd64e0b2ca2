import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage
import GrepvineTransport

/// The fast path for GET, SETEX and SET with an optional TTL, which make up most cache traffic. It
/// bypasses the command table and does not allocate. Other options and invalid arguments fall back
/// to the general path.
extension RedisConnection {
    /// Option names in the encoding of `ParsedCommand.packed(_:)`.
    private static let ex: UInt64 = 0x65_78
    private static let px: UInt64 = 0x70_78

    private static let getNumber = RESPCommandSpec.number(of: "get")
    private static let setNumber = RESPCommandSpec.number(of: "set")
    private static let setexNumber = RESPCommandSpec.number(of: "setex")

    private struct FastSet {
        /// The command's index in `RESPCommandSpec.table`.
        let number: Int
        let value: UnsafeRawBufferPointer
        var expiry: WallTime?
    }

    /// Executes a command on the fast path. Returns false, without side effects, if it needs the
    /// general path.
    @inline(__always)
    func executeFastPath(_ parsed: ParsedCommand, node: inout Node, output: inout IOBuffer) -> Bool
    {
        if parsed.kind == .get, parsed.command.count == 2 {
            if queue.isEmpty, get(parsed, node: &node, output: &output) { return true }
            return begin(get: parsed, node: &node)
        }
        guard let write = parseFastSet(parsed) else { return submitWrite(parsed, node: &node) }
        if queue.isEmpty, set(write, parsed, node: &node, output: &output) { return true }
        return begin(write, parsed, node: &node)
    }

    @inline(__always)
    private func parseFastSet(_ parsed: ParsedCommand) -> FastSet? {
        let command = parsed.command
        switch (parsed.kind, command.count) {
        case (.set, 3): return FastSet(number: Self.setNumber, value: batch[command, 2])
        case (.set, 5):
            let option = ParsedCommand.packed(batch[command, 3])
            guard option == Self.ex || option == Self.px,
                let end = expiry(batch[command, 4], option == Self.ex ? .seconds : .milliseconds)
            else { return nil }
            return FastSet(number: Self.setNumber, value: batch[command, 2], expiry: end)
        case (.setex, 4):
            guard let end = expiry(batch[command, 2], .seconds) else { return nil }
            return FastSet(number: Self.setexNumber, value: batch[command, 3], expiry: end)
        default: return nil
        }
    }

    /// Converts a TTL argument to an expiry time. Returns nil unless the TTL is a positive integer.
    private func expiry(_ ttl: UnsafeRawBufferPointer, _ format: ExpiryFormat) -> WallTime? {
        format.time(ttl, now: lastInputTime.wall).flatMap { $0 > lastInputTime.wall ? $0 : nil }
    }

    /// Replies to a GET from the local replica. Returns false if the read needs other replicas.
    private func get(_ parsed: ParsedCommand, node: inout Node, output: inout IOBuffer) -> Bool {
        let key = batch[parsed.command, 1]
        guard !node.context.redirects(parsed.partition, node.replica) else { return false }
        switch node.readLocally(key, parsed.partition, parsed.hash, level: state.readLevel) {
        case .needsCoordinator: return false
        case .absent: output.appendNull(state.version)
        case .value(let record) where record.contentType.isCollection:
            reply(&output) { $0.appendError(ErrorReply.wrongType) }
        case .value(let record):
            guard node.context.mayReply(with: record.valueLength, to: id) else { return false }
            output.appendBulk(record.value)
        }
        let number = Self.getNumber
        recordCall(number)
        recordImmediateReply(number)
        return true
    }

    /// Starts a GET that needs other replicas. Returns false if it must take the general path.
    private func begin(get parsed: ParsedCommand, node: inout Node) -> Bool {
        guard queue.hasCapacity, !node.context.redirects(parsed.partition, node.replica),
            let size = beginRead(batch[parsed.command, 1], parsed.hash, node: &node)
        else { return false }
        enqueue(parsed.command, Self.getNumber, .get, size: size, node: &node)
        return true
    }

    /// Applies a SET and replies if this node is the key's only owner. Returns false otherwise.
    @inline(__always)
    private func set(
        _ write: FastSet, _ parsed: ParsedCommand, node: inout Node, output: inout IOBuffer
    ) -> Bool {
        switch node.writeLocally(
            batch[parsed.command, 1], parsed.partition, parsed.hash, value: write.value,
            expiry: write.expiry, level: state.writeLevel)
        {
        case .needsCoordinator: return false
        case .overloaded: reply(&output) { $0.appendError(ErrorReply.outOfMemory(node)) }
        case .written: output.appendOK()
        }
        recordCall(write.number)
        recordImmediateReply(write.number)
        return true
    }

    /// Starts a SET that needs other replicas. Returns false if it must take the general path.
    private func begin(_ write: FastSet, _ parsed: ParsedCommand, node: inout Node) -> Bool {
        guard queue.hasCapacity, !node.context.redirects(parsed.partition, node.replica),
            node.begin(
                setting: batch[parsed.command, 1], parsed.hash, to: write.value,
                expiry: write.expiry, level: state.writeLevel,
                RequestID(session: id, number: queue.nextNumber))
        else { return false }
        enqueue(parsed.command, write.number, .ok, size: write.value.count, node: &node)
        return true
    }

    func enqueue(
        _ command: RESPCommand, _ number: Int, _ format: ReplyFormat, size: Int, node: inout Node
    ) {
        recordCall(number)
        let timed = CommandLatencyTimer(number, batch.arguments(of: command), at: readTime)
        queue.append(format, state.version, size: size, of: timed)
    }
}
