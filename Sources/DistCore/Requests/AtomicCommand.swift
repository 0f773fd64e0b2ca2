/// An atomic read-modify-write command on one key: a pure function from the current value to a new
/// value and a reply. The owners agree on each command by Paxos, so no write can intervene between
/// its read and its write (rule C1).
///
/// It is represented as a Redis command without its key: `INCRBY hits 5` is `incrby 5` on `hits`.
package struct AtomicCommand: Hashable, Sendable {
    /// The lowercase command name, followed by its arguments.
    package let arguments: [[UInt8]]
    /// The first argument as text; empty for `noOp`.
    package let name: String

    package init(_ arguments: [[UInt8]]) {
        self.arguments = arguments
        name = arguments.isEmpty ? "" : String(decoding: arguments[0], as: UTF8.self)
    }

    package init(_ arguments: String...) { self.init(arguments.map { Array($0.utf8) }) }

    /// A command that rewrites the key unchanged and replies with its value. No write with an
    /// earlier version can take effect afterwards, so the key's earlier promises end.
    package static let noOp = AtomicCommand([])

    /// A `noOp` that replies with null, and writes only if the key's version is below a limit.
    package static func fence(below limit: GrepvineVersion? = nil) -> AtomicCommand {
        AtomicCommand("", limit?.description ?? "")
    }

    package var isNoOp: Bool { name.isEmpty }

    /// The limit of a `fence`, if it has one.
    package var fenceLimit: GrepvineVersion? {
        isNoOp
            ? arguments.last.flatMap { GrepvineVersion(String(decoding: $0, as: UTF8.self)) } : nil
    }

    /// The tags of a batch and of a script, which take the place of a command name.
    package static let batchName = "together"
    package static let scriptName = "eval"

    /// Whether the command was made by `init(batching:if:)`.
    package var isBatch: Bool { name == Self.batchName }

    /// Whether the command is a Lua script, which needs an interpreter: `eval TEXT ARGUMENT…`.
    package var isScript: Bool { arguments.count > 1 && name == Self.scriptName }

    /// The total size of the name and arguments in bytes.
    package var size: Int { arguments.reduce(0) { $0 + $1.count } }
}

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
        let text =
            switch condition {
            case .always: ""
            case .isAbsent: "-"
            case .hasVersion(let version): version.description
            case .meets(let precondition): precondition.text
            }
        var arguments = [Array(Self.batchName.utf8), Array(text.utf8)]
        arguments.reserveCapacity(commands.reduce(2) { $0 + 1 + $1.arguments.count })
        var count = (number: -1, text: [UInt8]())
        for command in commands {
            let number = command.arguments.count
            if number != count.number { count = (number, Array(String(number).utf8)) }
            arguments.append(count.text)
            arguments += command.arguments
        }
        self.init(arguments)
    }

    /// Creates a SET command. If the type is nil or SET cannot name it, the old string's is kept.
    package init(
        setting value: [UInt8], _ type: GrepvineContentType?, _ expiration: GrepvineExpiration
    ) {
        var options = ["KEEPTYPE"]
        if let type, [GrepvineContentType.bytes, .text, .json].contains(type) {
            options = ["CONTENTTYPE", "\(type.rawValue)"]
        }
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
        let create = AtomicCommand(AtomicCommand("set", "0", "NX", "PX").arguments + [ttl])
        return AtomicCommand(batching: [create, AtomicCommand([Array("incrby".utf8), amount])])
    }

    /// Whether this is a batch made by `increment(by:creatingWithMilliseconds:)`.
    package var isIncrementWithExpiry: Bool {
        arguments.count == 11
            && self == .increment(by: arguments[10], creatingWithMilliseconds: arguments[7])
    }

    /// Whether this is a batch with the condition `meets`.
    package var hasPrecondition: Bool {
        arguments.count > 1 && arguments[1].first == VersionPrecondition.marker
            && isBatch
    }

    /// Whether this is a batch that executes only if the key still has a given version.
    package var hasVersionCondition: Bool {
        isBatch && arguments.count > 1 && !arguments[1].isEmpty
            && arguments[1] != [UInt8(ascii: "-")]
    }
}
