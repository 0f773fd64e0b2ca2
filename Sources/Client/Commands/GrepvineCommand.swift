public import GrepvineDistCore

/// A Redis command with its name, keys and arguments, as `redis-cli` takes it.
///
///     let command: GrepvineCommand = ["HINCRBY", "stock", "lamps", "\(amount)"]
public struct GrepvineCommand: Hashable, Sendable, ExpressibleByArrayLiteral {
    /// The name of the command, followed by its keys and arguments.
    public var arguments: [[UInt8]]

    /// Creates a command from strings or bytes.
    public init(_ arguments: [any GrepvineValueConvertible]) {
        self.arguments = arguments.map(\.grepvineBytes)
    }

    /// Creates a command from an array literal of strings or bytes.
    public init(arrayLiteral arguments: any GrepvineValueConvertible...) { self.init(arguments) }

    /// The argument that is the first key in nearly all commands. Any node can serve the others.
    fileprivate var routingKey: GrepvineKey? {
        let name = String(decoding: arguments.first?.prefix(4) ?? [], as: UTF8.self)
        return arguments.dropFirst(name.lowercasedKeyword == "eval" ? 3 : 1).first.map {
            GrepvineKey($0)
        }
    }
}

/// The reply to a Redis command.
public enum GrepvineReply: Hashable, Sendable {
    /// No value, or a condition was not met.
    case null
    /// A count, a flag or another integer.
    case integer(Int64)
    /// A floating-point number, such as a score.
    case double(Double)
    /// A value, or a status such as `OK`.
    case string([UInt8])
    /// Several replies. The fields and values of a map alternate, as do members and their scores.
    case array([GrepvineReply])
    /// The failure of one command of a transaction, or an error that a script has put in an array.
    case failure(GrepvineFailure)

    /// The string decoded as UTF-8; nil for any other reply, and for invalid UTF-8.
    public var text: String? {
        if case .string(let bytes) = self { String(validating: bytes, as: UTF8.self) } else { nil }
    }

    /// The integer; nil for any other reply.
    public var integer: Int64? { if case .integer(let number) = self { number } else { nil } }

    /// The floating-point number; nil for any other reply.
    public var double: Double? { if case .double(let number) = self { number } else { nil } }

    /// The elements of an array; nil for any other reply.
    public var elements: [GrepvineReply]? { if case .array(let all) = self { all } else { nil } }

    fileprivate init(_ reply: CommandReply) {
        self =
            switch reply {
            case .ok: .string(Array("OK".utf8))
            case .status(let text): .string(Array(text.utf8))
            case .null: .null
            case .integer(let number): .integer(number)
            case .double(let number): .double(number)
            case .bytes(let bytes): .string(bytes)
            case .array, .map, .pairs, .streams, .set: .array(reply.elements.map(Self.init))
            case .byProtocol(let resp2, _): Self(resp2)
            case .error(let text, let code): .failure(GrepvineFailure(reply: text, code))
            }
    }
}

/// Redis commands and transactions.
extension GrepvineClient {
    /// Runs a Redis command or a script at an owner of its first key.
    ///
    ///     let length = try await client.execute(["RPUSH", "jobs", "resize:7"]).integer
    ///
    /// The command is atomic, and needs a majority of the owners of its keys. Commands that block,
    /// list or flush keys, or concern a connection or a server, are refused. See <doc:Commands>.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The reply, which is not a `failure`.
    /// - Throws: A `GrepvineFailure`: `wrongType`, `tooLarge` or `badRequest` for an error reply,
    ///   or the failure of a write. If `isDefinite` is false, the command may have been applied.
    @discardableResult
    public func execute(_ command: GrepvineCommand, timeout: Duration? = nil) async throws
        -> GrepvineReply
    {
        try await observe(.execute) { try await run([command], timeout: timeout) }
    }

    /// Runs Redis commands as one atomic and isolated transaction, like `MULTI` and `EXEC`.
    ///
    /// The keys may have any owners. As in Redis, a command that fails does not undo the others.
    /// For a write that depends on a read, run a script with `EVAL`.
    ///
    /// - Parameters:
    ///   - commands: The commands, in order.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: One reply for each command, which is a `failure` if that command has failed.
    /// - Throws: `badRequest`, with nothing written, if a command is unknown or refused, or the
    ///   failure of a write.
    @discardableResult
    public func execute(transaction commands: [GrepvineCommand], timeout: Duration? = nil)
        async throws -> [GrepvineReply]
    {
        guard !commands.isEmpty else { return [] }
        return try await observe(.execute, batchSize: commands.count) {
            let replies = try await run(commands, isTransaction: true, timeout: timeout).elements
            guard let replies else { throw GrepvineFailure.unexpectedResponse.indefinite }
            return replies
        }
    }

    /// - Parameter isReadOnly: Whether the call may be repeated at another node.
    func run(
        _ commands: [GrepvineCommand], isTransaction: Bool = false, isReadOnly: Bool = false,
        timeout: Duration?
    ) async throws -> GrepvineReply {
        let request = TypedRequest(
            .commands(commands.map(\.arguments), isTransaction: isTransaction)
        ) {
            if case .atomic(let reply, _) = $0 { GrepvineReply(reply) } else { nil }
        }
        let target = commands[0].routingKey.map { PendingCall.Target.owner(Partition(of: $0)) }
        let typedCall = makeCall(request, to: target ?? .anyNode(first: nil), timeout: timeout)
        typedCall.call.isReadOnlyCommand = isReadOnly
        let reply = try await perform(typedCall)
        if case .failure(let failure) = reply { throw failure }
        return reply
    }
}
