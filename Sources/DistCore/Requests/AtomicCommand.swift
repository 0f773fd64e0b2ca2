/// An atomic read-modify-write command on one key: a pure function from the current value to a new
/// value and a reply. The owners agree on each command by Paxos, so no write can intervene between
/// its read and its write (rule C1).
///
/// A Redis command is represented without its key: `INCRBY hits 5` is `incrby 5` on `hits`.
package struct AtomicCommand: Hashable, Sendable {
    /// The name of the Redis command or the tag of the operation, followed by its arguments.
    package let arguments: ArgumentVector
    package let operation: KeyOperation

    /// Decodes a command. A malformed batch or script is an unknown Redis command.
    package init(_ arguments: ArgumentVector) {
        self.arguments = arguments
        operation =
            switch KeyOperation(of: arguments) {
            case .batch where !Self.holdsParts(arguments): .redis
            case .script where arguments.count < 2: .redis
            case let operation: operation
            }
    }

    package init(_ operation: KeyOperation, operands: [[UInt8]]) {
        invariant(operation != .redis, "a Redis command has a name of its own")
        self.init([operation.tag] + operands)
    }

    package init(_ operation: KeyOperation, _ first: String, _ others: String...) {
        self.init(operation, operands: ([first] + others).map { Array($0.utf8) })
    }

    package init(_ arguments: [[UInt8]]) { self.init(ArgumentVector(arguments)) }

    package init(_ arguments: String...) { self.init(arguments.map { Array($0.utf8) }) }

    /// A command that rewrites the key unchanged and replies with its value. No write with an
    /// earlier version can take effect afterwards, so the key's earlier promises end.
    package static let noOp = AtomicCommand([])

    /// A `noOp` that replies with null, and writes only if the key's version is below a limit.
    package static func fence(below limit: GrepvineVersion? = nil) -> AtomicCommand {
        AtomicCommand(.fence, operands: [limit?.wireBytes ?? []])
    }

    /// The limit of a `fence`, if it has one.
    package var fenceLimit: GrepvineVersion? {
        operation == .fence ? arguments.last.flatMap(Self.version) : nil
    }

    private static func version(_ bytes: ArraySlice<UInt8>) -> GrepvineVersion? {
        // The span does not outlive the call.
        unsafe bytes.withUnsafeBytes { unsafe GrepvineVersion(wireBytes: $0.bytes) }
    }

    package var id: CommandID { arguments.id }

    /// The name in lower case; empty for `noOp`.
    package var name: String { arguments.name }

    package var isBatch: Bool { operation == .batch }

    /// The total size of the name and arguments in bytes.
    package var size: Int { arguments.size }

    /// The number of arguments, including those of the commands in a batch.
    package var argumentCount: Int {
        isBatch ? parts.reduce(arguments.count) { $0 + $1.arguments.count } : arguments.count
    }
}

/// A batch is its tag, its condition, and one argument with the encoding of each command. The
/// condition is empty, `-` for `isAbsent`, `=` and 16 bytes of a version, or a
/// `VersionPrecondition`.
extension AtomicCommand {
    /// A precondition on the key for executing a batch of commands.
    package enum Condition {
        case always
        /// The key has no value.
        case isAbsent
        /// The key still has this version: it has been neither written nor deleted since. `.zero`
        /// stands for a key with no record.
        case hasVersion(GrepvineVersion)
        /// The key meets the precondition. The version in the response is then that of the value
        /// which the batch left, because the batch is the last command of its Paxos round.
        case meets(VersionPrecondition)
    }

    /// Creates a batch of commands on the same key that execute in order as one atomic step. As
    /// with MULTI/EXEC, each has its own reply, and a failure does not roll back the others.
    ///
    /// - Parameter condition: If it does not hold, nothing is executed and the reply is null.
    package init(batching commands: [AtomicCommand], if condition: Condition = .always) {
        let encoded: [UInt8] =
            switch condition {
            case .always: []
            case .isAbsent: [UInt8(ascii: "-")]
            case .hasVersion(let version): [UInt8(ascii: "=")] + version.wireBytes
            case .meets(let precondition): Array(precondition.text.utf8)
            }
        let size = commands.reduce(Self.batchTag.count + encoded.count) {
            $0 + 4 * ($1.arguments.count + 1) + $1.size
        }
        var buffer = CommandBuffer(count: 2 + commands.count, size: size)
        buffer.append(Self.batchTag)
        buffer.append(encoded[...])
        for command in commands { buffer.append(nesting: command.arguments) }
        self.init(buffer.last)
    }

    private static let batchTag = KeyOperation.batch.tag[...]

    /// Returns whether the arguments after the condition are commands other than batches.
    private static func holdsParts(_ arguments: ArgumentVector) -> Bool {
        arguments.count > 1
            && (2..<arguments.count).allSatisfy {
                guard arguments.holdsCommand(at: $0) else { return false }
                let part = arguments.command(at: $0)
                return !part.isEmpty && KeyOperation(of: part) != .batch
            }
    }

    /// The condition of a batch; nil if it is malformed, and for any other command.
    package var condition: Condition? {
        guard isBatch else { return nil }
        let bytes = arguments[1]
        return switch bytes.first {
        case nil: .always
        case UInt8(ascii: "-") where bytes.count == 1: .isAbsent
        case UInt8(ascii: "="): Self.version(bytes.dropFirst()).map { .hasVersion($0) }
        default: VersionPrecondition(String(decoding: bytes, as: UTF8.self)).map { .meets($0) }
        }
    }

    /// The commands of a batch, or else the command itself.
    package var parts: Parts { Parts(whole: self) }

    /// A view of `parts`, which shares the buffer of the batch.
    package struct Parts: RandomAccessCollection {
        let whole: AtomicCommand

        package var startIndex: Int { 0 }

        package var endIndex: Int { whole.isBatch ? whole.arguments.count - 2 : 1 }

        package subscript(index: Int) -> AtomicCommand {
            whole.isBatch ? AtomicCommand(whole.arguments.command(at: index + 2)) : whole
        }
    }

    /// Creates a SET command. If the type is nil or SET cannot name it, the old string's is kept.
    package init(
        setting value: [UInt8], _ type: GrepvineContentType?, _ expiration: GrepvineExpiration,
        stamp: UInt64 = 0
    ) {
        var options = ["KEEPTYPE"]
        if let type, [GrepvineContentType.bytes, .text, .json].contains(type) {
            options = ["CONTENTTYPE", "\(type.rawValue)"]
        }
        if stamp != 0 { options += ["STAMP", "\(Int64(bitPattern: stamp))"] }
        // SET rejects times that are not positive, whereas a plain write stores an expired value.
        switch expiration {
        case .never: break
        case .keep: options += ["KEEPTTL"]
        case .at(let time): options += ["PXAT", "\(max(1, time.milliseconds))"]
        case .after(let time) where time.wholeMilliseconds < 1: options += ["PXAT", "1"]
        case .after(let time): options += ["PX", "\(min(time.wholeMilliseconds, .max / 2))"]
        }
        self.init([Array("set".utf8), value] + options.map { Array($0.utf8) })
    }

    /// Returns a batch that increments a counter, and sets an expiry only if it creates the key.
    /// The increment cannot fail on a new counter, so a failed increment changes nothing. Both
    /// arguments are decimal numbers.
    package static func increment(
        by amount: [UInt8], creatingWithMilliseconds ttl: [UInt8]
    ) -> AtomicCommand {
        let create = AtomicCommand(["set", "0", "NX", "PX"].map { Array($0.utf8) } + [ttl])
        return AtomicCommand(batching: [create, AtomicCommand([Array("incrby".utf8), amount])])
    }

    /// Whether this is a batch made by `increment(by:creatingWithMilliseconds:)`.
    package var isIncrementWithExpiry: Bool {
        guard parts.count == 2, let ttl = parts[0].arguments.last,
            let amount = parts[1].arguments.last
        else { return false }
        return self == .increment(by: Array(amount), creatingWithMilliseconds: Array(ttl))
    }

    /// Whether this is a batch with the condition `meets`.
    package var hasPrecondition: Bool {
        isBatch && arguments[1].first == VersionPrecondition.marker
    }

    /// Whether this is a batch that executes only if the key still has a given version.
    package var hasVersionCondition: Bool {
        isBatch && !arguments[1].isEmpty && arguments[1].first != UInt8(ascii: "-")
    }
}
