import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// A parsed command with the partition and hash of its first argument, which is usually the key.
struct ParsedCommand {
    /// The commands that the parser and the fast route recognise without the command table, whose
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

/// Divides a connection's input into commands. They are parsed in batches, so that the memory of
/// their keys can be prefetched.
///
/// A command is one run of bytes and the ranges of its arguments, whose keys already have the
/// prefix of their database. The bytes stay in the input until the command has been submitted.
struct CommandParser: ~Copyable {
    /// The result of parsing: the number of bytes parsed, and what follows them.
    struct Batch {
        enum Ending {
            /// The input may have further commands.
            case more
            /// The input holds no further complete command.
            case exhausted
            /// A line of an HTTP request.
            case http
            case tooLarge(RESPLimitViolation)
            case invalid(RESPProtocolError)
        }

        fileprivate(set) var length = 0
        fileprivate(set) var ending = Ending.more

        var isExhausted: Bool {
            switch ending {
            case .exhausted, .invalid: true
            case .more, .http, .tooLarge: false
            }
        }

        var isValid: Bool {
            switch ending {
            case .more, .exhausted: true
            case .http, .tooLarge, .invalid: false
            }
        }
    }

    private enum State {
        case idle
        /// `commands` were parsed ahead of time.
        case prepared(Batch)
        /// The connection is executing `commands`.
        case executing
        /// The command at the head of the input has started, and waits to send more requests.
        case holding(RESPCommand)
    }

    static let capacity = 32
    /// The size in bytes up to which the prefixed commands share a batch.
    private static let prefixedSize = 16 << 10
    private static let prefixes = (0..<DatabaseKeyPrefix.count).map(DatabaseKeyPrefix.prefix)
    private static let firstPosition = [1]
    /// The limits on a command before the client has logged in, as in Valkey.
    private static let limitsBeforeLogin = RESPLimits(
        maxArguments: 10, maxBulkLength: 16 << 10, maxCommandLength: 161 << 10,
        maxInlineLength: 16 << 10)

    private(set) var commands: [ParsedCommand] = []
    private var decoder = RESPCommandDecoder()
    /// Hashes of the first keys of `commands`.
    private var hashes: [RecordStore.Prefetch] = []
    /// The arguments of the commands whose keys have got a database prefix. It does not grow while
    /// it holds any, because the commands point into it.
    private var prefixed = IOBuffer()
    /// The bytes that `prefixed` has reserved for this batch.
    private var prefixedLimit = 0
    private var state = State.idle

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

    /// The memory for the positions of arguments and for a prefixed command, in bytes.
    var footprint: Int { 8 * decoder.tableCapacity + prefixed.count }

    mutating func shrink() {
        guard case .idle = state else { return }
        decoder.shrink()
        prefixed.shrink()
    }

    /// Parses the input of an authenticated client ahead of time. Returns false if it cannot.
    mutating func prepare(
        _ input: borrowing IOBuffer, database: Int, readLevel: GrepvineConsistency?, _ node: Node,
        into prefetches: inout [RecordStore.Prefetch]
    ) -> Bool {
        guard case .idle = state, !decoder.isSkipping else { return false }
        state = .prepared(parse(input.readable, isAuthenticated: true, database, readLevel, node))
        // For several commands, `parse` has already issued the prefetches.
        if commands.count == 1, accessesStoreImmediately(readLevel, node), let hash = hashes.first {
            prefetches.append(hash)
        }
        return true
    }

    /// Forgets a prepared batch that was not executed, because the input may now change.
    mutating func discardPrepared() { if case .prepared = state { rewind() } }

    /// Fills `commands`, after discarding the rest of an oversized command. The caller ends the
    /// batch with `finish`, `stop` or `hold`.
    mutating func nextBatch(
        _ input: inout IOBuffer, isAuthenticated: Bool, database: Int,
        readLevel: GrepvineConsistency?, _ node: Node
    ) -> Batch {
        defer { state = .executing }
        switch state {
        case .idle: break
        case .prepared(let batch): return batch
        case .executing, .holding: invariantFailure("a batch begins before the last one has ended")
        }
        if decoder.isSkipping {
            do throws(RESPProtocolError) {
                input.consume(try decoder.skip(over: input.readable))
            } catch {
                return Batch(ending: .invalid(error))
            }
            if decoder.isSkipping { return Batch(ending: .exhausted) }
        }
        return parse(input.readable, isAuthenticated: isAuthenticated, database, readLevel, node)
    }

    /// Consumes the whole batch, but keeps the progress on an incomplete command that follows it.
    mutating func finish(_ batch: Batch, _ input: inout IOBuffer) {
        input.consume(batch.length)
        removeCommands()
    }

    /// Consumes the first `count` commands. The others stay in the input and are parsed again.
    mutating func stop(after count: Int, _ input: inout IOBuffer) {
        if count > 0 { input.consume(commands[count - 1].end) }
        rewind()
    }

    /// Consumes all that precedes a command, and keeps its arguments until `release`.
    mutating func hold(_ position: Int, _ input: inout IOBuffer) {
        input.consume(commands[position].end - commands[position].command.length)
        state = .holding(commands[position].command)
    }

    /// Returns the arguments of the command that is held. The input may have moved since.
    func heldArguments(in input: borrowing IOBuffer) -> RESPArguments {
        guard case .holding(var command) = state, input.count >= command.length,
            let start = input.readable.baseAddress
        else { invariantFailure("a waiting command is not at the head of the input") }
        if !command.isCopy { command.base = start.assumingMemoryBound(to: UInt8.self) }
        return decoder.arguments(of: command)
    }

    /// Consumes the command that is held.
    mutating func release(_ input: inout IOBuffer) {
        guard case .holding(let command) = state else { invariantFailure("no command is held") }
        input.consume(command.length)
        rewind()
    }

    private mutating func rewind() {
        decoder.reset()
        removeCommands()
    }

    private mutating func removeCommands() {
        commands.removeAll(keepingCapacity: true)
        hashes.removeAll(keepingCapacity: true)
        state = .idle
        guard !prefixed.isEmpty else { return }
        prefixed.removeAll()
        prefixed.shrink(keeping: Connection.readSize)
    }

    /// Parses up to `capacity` commands and prefetches their keys. An inline command forms its own
    /// batch, because parsing modifies its bytes and cannot be repeated.
    private mutating func parse(
        _ bytes: UnsafeMutableRawBufferPointer, isAuthenticated: Bool, _ database: Int,
        _ readLevel: GrepvineConsistency?, _ node: Node
    ) -> Batch {
        // The limit on values is a cluster setting, and can change. The decoder lets oversized keys
        // through, because the node rejects them with a more specific error.
        let maxBulkLength = max(node.limits.maxValueSize, GrepvineKey.maxLength + 1)
        // A login lifts the limits for the next command, so that is not parsed ahead.
        decoder.limits =
            isAuthenticated
            ? RESPLimits(
                maxBulkLength: maxBulkLength, maxCommandLength: node.limits.maxCommandSize)
            : Self.limitsBeforeLogin
        var batch = Batch()
        parsing: while case .more = batch.ending,
            commands.count < (isAuthenticated ? Self.capacity : 1)
        {
            let rest = UnsafeMutableRawBufferPointer(rebasing: bytes[batch.length...])
            let isInline = rest.first.map { $0 != UInt8(ascii: "*") } ?? false
            if isInline, !commands.isEmpty { break }
            switch decoder.next(rest, keepingEarlier: !commands.isEmpty) {
            case .needMore: batch.ending = .exhausted
            case .tooLarge(let violation): batch.ending = .tooLarge(violation)
            case .invalid(let error): batch.ending = .invalid(error)
            case .command(let command) where isInline && isHTTP(command):
                batch.length += command.length
                batch.ending = .http
            case .command(let command) where command.count == 0: batch.length += command.length
            case .command(var command):
                guard database == 0 || addPrefix(of: database, to: &command, in: &batch, rest.count)
                else { break parsing }
                batch.length += command.length
                commands.append(parse(command, batch.length, node))
                if isInline { return batch }
            }
        }
        if commands.count > 1, accessesStoreImmediately(readLevel, node) {
            node.prefetch(hashes)
        }
        return batch
    }

    /// Copies a command to `prefixed`, with the database's prefix before each of its keys. Returns
    /// false if the batch ends here: the copy must wait for the next one, or exceeds a limit.
    @inline(never)
    private mutating func addPrefix(
        of database: Int, to command: inout RESPCommand, in batch: inout Batch, _ unparsed: Int
    ) -> Bool {
        let arguments = decoder.arguments(of: command)
        let keys = Self.keyPositions(in: arguments)
        guard !keys.isEmpty else { return true }
        let prefix = Self.prefixes[database]
        let size = command.length + keys.count * prefix.count
        let longest = keys.reduce(0) { max($0, prefix.count + arguments[$1].count) }
        let limits = decoder.limits
        let isTooLarge = size > limits.maxCommandLength || longest > limits.maxBulkLength
        guard !isTooLarge, prefixed.isEmpty || prefixed.count + size <= prefixedLimit else {
            guard commands.isEmpty else { return false }
            batch.length += command.length
            batch.ending = .tooLarge(
                longest > limits.maxBulkLength
                    ? .argument(longest) : .command(limit: limits.maxCommandLength))
            decoder.reset()
            return false
        }
        if prefixed.isEmpty {
            prefixedLimit = max(size, min(2 * unparsed, Self.prefixedSize))
            prefixed.reserve(prefixedLimit)
        }
        let copy = prefixed.writer(reserving: size)
        prefixed.commit(size)
        decoder.move(&command, to: copy, prefixing: keys, with: prefix)
        return true
    }

    /// Returns the positions of the arguments that get a database's prefix, in ascending order.
    private static func keyPositions(in arguments: RESPArguments) -> [Int] {
        switch ParsedCommand.Kind(packed: ParsedCommand.packed(arguments[0])) {
        case .get, .set, .setex: return arguments.count > 1 ? firstPosition : []
        case .script, .other:
            guard let spec = RESPCommandSpec.named(arguments[0]),
                spec.accepts(arguments: arguments.count)
            else { return [] }
            return spec.definition.prefixedPositions(in: arguments.count) { Array(arguments[$0]) }
                .sorted()
        }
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
                let hash = node.hash(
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
    private mutating func parse(_ command: RESPCommand, _ end: Int, _ node: Node) -> ParsedCommand {
        let name = ParsedCommand.packed(decoder[command, 0])
        let kind = ParsedCommand.Kind(packed: name)
        guard command.count > 1, kind != .script else {
            return ParsedCommand(
                command: command, end: end, name: name, kind: kind, partition: Partition(number: 0),
                hash: KeyHash(bits: 0))
        }
        let key = decoder[command, 1]
        let partition = Slot(of: key.bytes).partition
        let hash = node.hash(of: key, partition: partition)
        let replaces = kind == .set || kind == .setex
        hashes.append(RecordStore.Prefetch(hash, for: replaces ? .write : .value))
        return ParsedCommand(
            command: command, end: end, name: name, kind: kind, partition: partition, hash: hash)
    }
}
