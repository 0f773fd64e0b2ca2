import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineServices
import GrepvineStorage
import GrepvineTransport

/// A parsed command with the partition and hash of its first argument, which is usually the key.
struct ParsedCommand {
    /// The commands that the parser and the fast path recognise without the command table, whose
    /// lookup would add a string and its hash to every GET and SET.
    enum Kind {
        case get, set, setex
        /// EVAL or EVALSHA, whose first argument is not a key.
        case script
        case other

        @inline(__always)
        fileprivate init(packed name: UInt64) {
            switch name {
            case 0x67_65_74: self = .get
            case 0x73_65_74: self = .set
            case 0x73_65_74_65_78: self = .setex
            case 0x65_76_61_6c, 0x65_76_61_6c_73_68_61: self = .script
            default: self = .other
            }
        }
    }

    let command: RESPCommand
    /// Offset in the input at which the command ends.
    let end: Int
    let name: UInt64
    let kind: Kind
    let partition: Partition
    let hash: KeyHash

    /// Packs a name of up to eight letters, in lower case, into one integer. Returns 0 for longer
    /// names.
    @inline(__always)
    static func packed(_ name: UnsafeRawBufferPointer) -> UInt64 {
        guard name.count <= 8 else { return 0 }
        var word: UInt64 = 0
        for byte in name { word = word << 8 | UInt64(byte | 0x20) }
        return word
    }
}

/// The commands of a connection that have been parsed but not yet executed. They are parsed
/// together so that the memory of their keys can be prefetched, and point into the input buffer.
struct CommandBatch: ~Copyable {
    static let capacity = 32
    /// The limits on a command before the client has logged in, as in Valkey.
    private static let limitsBeforeLogin = RESPLimits(
        maxArguments: 10, maxBulkLength: 16 << 10, maxCommandLength: 161 << 10,
        maxInlineLength: 16 << 10)

    private(set) var commands: [ParsedCommand] = []
    private var decoder = RESPCommandDecoder()
    /// Hashes of the first keys of `commands`.
    private var hashes: [RecordStore.Prefetch] = []
    /// The result of `prepare`, until it is taken.
    private var prepared: ParsedBatch?

    init() {
        commands.reserveCapacity(Self.capacity)
        hashes.reserveCapacity(Self.capacity)
    }

    @inline(__always)
    subscript(command: RESPCommand, index: Int) -> UnsafeRawBufferPointer {
        decoder[command, index]
    }

    @inline(__always)
    func arguments(of command: RESPCommand) -> RESPArguments { decoder.arguments(of: command) }

    /// Whether the input continues with the rest of an oversized command.
    var isSkipping: Bool { decoder.isSkipping }

    /// Returns how many of the bytes belong to that command.
    mutating func skip(over bytes: UnsafeMutableRawBufferPointer) throws(RESPProtocolError) -> Int {
        try decoder.skip(over: bytes)
    }

    /// The memory for the positions of arguments, in bytes.
    var footprint: Int { 8 * decoder.tableCapacity }

    mutating func shrink() { decoder.shrink() }

    /// Removes the commands, but keeps the progress on an incomplete one that follows them.
    mutating func finish() { commands.removeAll(keepingCapacity: true) }

    /// Forgets all that was parsed, so that parsing starts again at the head of the input.
    mutating func discard() {
        finish()
        decoder.reset()
    }

    /// Parses the input of an authenticated client ahead of time.
    mutating func prepare(
        _ bytes: UnsafeMutableRawBufferPointer, readLevel: GrepvineConsistency?, _ node: Node,
        into prefetches: inout [RecordStore.Prefetch]
    ) {
        prepared = parse(bytes, isAuthenticated: true, readLevel: readLevel, node)
        // For several commands, `parse` has already issued the prefetches.
        if commands.count == 1, accessesStoreImmediately(readLevel, node), let hash = hashes.first {
            prefetches.append(hash)
        }
    }

    /// Returns the result of `prepare`. If back-pressure now applies, discards the commands.
    mutating func takePrepared(if mayExecute: Bool) -> ParsedBatch? {
        guard let ahead = prepared.take() else { return nil }
        if mayExecute { return ahead }
        discard()
        return nil
    }

    /// The result of `parse`: the number of bytes parsed and the reason for stopping.
    struct ParsedBatch {
        var length = 0
        /// True if the batch is followed by a line of an HTTP request.
        var isHTTP = false
        /// The size limit that the command after the batch exceeded, if any.
        var limitViolation: RESPLimitViolation?
        var error: RESPProtocolError?
        /// True if the input holds no further complete command.
        var isExhausted = false

        var isValid: Bool { !isHTTP && limitViolation == nil && error == nil }
    }

    /// Parses up to `capacity` commands and prefetches their keys. An inline command forms its own
    /// batch, because parsing modifies its bytes and cannot be repeated.
    mutating func parse(
        _ bytes: UnsafeMutableRawBufferPointer, isAuthenticated: Bool,
        readLevel: GrepvineConsistency?,
        _ node: Node
    ) -> ParsedBatch {
        // The limit on values is a cluster setting, and can change. The decoder lets oversized keys
        // through, because the node rejects them with a more specific error.
        let maxBulkLength = max(node.context.limits.maxValueSize, GrepvineKey.maxLength + 1)
        // A login lifts the limits for the next command, so that is not parsed ahead.
        decoder.limits =
            isAuthenticated
            ? RESPLimits(
                maxBulkLength: maxBulkLength, maxCommandLength: node.context.limits.maxCommandSize)
            : Self.limitsBeforeLogin
        hashes.removeAll(keepingCapacity: true)
        var parsedBatch = ParsedBatch()
        parsing: while commands.count < (isAuthenticated ? Self.capacity : 1) {
            let rest = UnsafeMutableRawBufferPointer(rebasing: bytes[parsedBatch.length...])
            let isInline = rest.first.map { $0 != UInt8(ascii: "*") } ?? false
            if isInline, !commands.isEmpty { break parsing }
            switch decoder.next(rest, keepingEarlier: !commands.isEmpty) {
            case .needMore:
                parsedBatch.isExhausted = true
                break parsing
            case .tooLarge(let reason):
                parsedBatch.limitViolation = reason
                break parsing
            case .invalid(let reason):
                parsedBatch.error = reason
                parsedBatch.isExhausted = true
                break parsing
            case .command(let command):
                parsedBatch.length += command.length
                if isInline, isHTTP(command) {
                    parsedBatch.isHTTP = true
                    break parsing
                }
                if command.count > 0 { commands.append(parse(command, parsedBatch.length, node)) }
                if isInline, !commands.isEmpty { break parsing }
            }
        }
        if commands.count > 1, accessesStoreImmediately(readLevel, node) {
            hashes.withUnsafeBufferPointer { node.replica.store.prefetch($0) }
        }
        return parsedBatch
    }

    /// Whether prefetching pays off for the parsed commands. Unlike GET and SET, most commands look
    /// at the local record before they ask other replicas.
    private func accessesStoreImmediately(_ readLevel: GrepvineConsistency?, _ node: Node) -> Bool {
        node.accessesStoreImmediately(readingAt: readLevel)
            || commands.contains { $0.kind == .script || $0.kind == .other }
    }

    /// Returns the hashes of all keys at fixed positions in the commands.
    func keyHashes(_ node: Node) -> [RecordStore.Prefetch] {
        var hashes = hashes
        for parsed in commands where parsed.command.count > 2 && parsed.kind != .set {
            guard let keys = RESPCommandSpec.named(decoder[parsed.command, 0])?.keys, keys.step > 0
            else { continue }
            for number in keys.fixed(in: parsed.command.count) where number > 1 {
                let key = decoder[parsed.command, number]
                let hash = node.replica.store.hash(
                    of: key, partition: Slot(of: key.bytes).partition)
                hashes.append(RecordStore.Prefetch(hash, for: .value))
            }
        }
        return hashes
    }

    /// Returns true if an inline command looks like a line of an HTTP request. A web page can make
    /// a browser send arbitrary data to this port (cross-protocol scripting), so such a connection
    /// is closed.
    private func isHTTP(_ command: RESPCommand) -> Bool {
        let arguments = decoder.arguments(of: command)
        guard let name = arguments.first, let last = arguments.last else { return false }
        return name.contains(UInt8(ascii: ":")) || last.starts(with: "HTTP/".utf8)
            || name.elementsEqual("POST".utf8)
    }

    @inline(__always)
    private mutating func parse(_ command: RESPCommand, _ end: Int, _ node: Node)
        -> ParsedCommand
    {
        let name = ParsedCommand.packed(decoder[command, 0])
        let kind = ParsedCommand.Kind(packed: name)
        guard command.count > 1, kind != .script else {
            return ParsedCommand(
                command: command, end: end, name: name, kind: kind, partition: Partition(number: 0),
                hash: KeyHash(bits: 0))
        }
        let key = decoder[command, 1]
        let partition = Slot(of: key.bytes).partition
        let hash = node.replica.store.hash(of: key, partition: partition)
        let replaces = kind == .set || kind == .setex
        hashes.append(RecordStore.Prefetch(hash, for: replaces ? .write : .value))
        return ParsedCommand(
            command: command, end: end, name: name, kind: kind, partition: partition, hash: hash)
    }
}
