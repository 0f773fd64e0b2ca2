public import GrepvineDistCore

/// The reply to a Redis command.
@nonexhaustive public enum GrepvineReply: Hashable, Sendable {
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
    case failure(GrepvineError)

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

    /// - Parameter isScript: Whether an error may have come after writes, which are not undone.
    ///   A node says so itself if only the reply to a command has failed.
    fileprivate init(_ reply: CommandReply, isScript: Bool) {
        self =
            switch reply {
            case .ok: .string(Array("OK".utf8))
            case .status(let text): .string(Array(text.utf8))
            case .null: .null
            case .integer(let number): .integer(number)
            case .double(let number): .double(number)
            case .bytes(let bytes): .string(bytes)
            case .array, .map, .pairs, .streams, .set, .packed:
                .array(reply.elements.map { Self($0, isScript: isScript) })
            case .byProtocol(let resp2, _): Self(resp2, isScript: isScript)
            case .error(let text, let code):
                .failure(
                    GrepvineError(
                        reply: text, code, isDefinite: !isScript && !text.hasSuffix("was executed"))
                )
            }
    }
}

/// Redis commands and transactions.
extension GrepvineClient {
    /// Runs a Redis command or a script at an owner of its first key.
    ///
    ///     let count = try await client.execute(["HINCRBY", "stock", "lamps", 3]).integer
    ///     try await client.execute(["DEL"] + keys)
    ///
    /// The command is atomic, and needs a majority of the owners of its keys. Commands that block,
    /// list or flush keys, or concern a connection or a server, are refused. See <doc:Commands>.
    ///
    /// - Parameters:
    ///   - command: The name of the command, followed by its keys and arguments.
    ///   - isReadOnly: Whether the command changes nothing, so that the client may repeat it at
    ///     another node after a failure. The client has no command table to find that out.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The reply, which is not a `failure`.
    /// - Throws: `wrongType`, `tooLarge` or `badRequest` for an error reply, or the error of a
    ///   write. If `isDefinite` is false, the command may have been applied, or a script in part.
    @discardableResult
    public func execute(
        _ command: [any GrepvineBytesConvertible], isReadOnly: Bool = false,
        timeout: Duration? = nil
    ) async throws -> GrepvineReply {
        try await observe(.execute) {
            try await run([command], isReadOnly: isReadOnly, timeout: timeout)
        }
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
    ///   error of a write.
    @discardableResult
    public func execute(
        transaction commands: [[any GrepvineBytesConvertible]], timeout: Duration? = nil
    ) async throws -> [GrepvineReply] {
        guard !commands.isEmpty else { return [] }
        return try await observe(.execute, batchSize: commands.count) {
            let replies = try await run(commands, isTransaction: true, timeout: timeout).elements
            guard let replies else { throw GrepvineError.unexpectedResponse.indefinite }
            return replies
        }
    }

    func run(
        _ commands: [[any GrepvineBytesConvertible]], isTransaction: Bool = false,
        isReadOnly: Bool = false, timeout: Duration?
    ) async throws -> GrepvineReply {
        let commands = commands.map { ArgumentVector($0.map { $0.grepvineBytes }) }
        let areScripts = commands.map {
            String(decoding: $0.first?.prefix(4) ?? [], as: UTF8.self).lowercasedKeyword == "eval"
        }
        let request = TypedRequest<GrepvineReply>(.commands(commands, isTransaction: isTransaction))
        {
            guard case .atomic(let reply, _) = $0 else { return nil }
            guard isTransaction, case .array(let replies) = reply else {
                return GrepvineReply(reply, isScript: !isTransaction && areScripts[0])
            }
            return .array(zip(replies, areScripts).map(GrepvineReply.init))
        }
        // This argument is the first key in nearly all commands. Any node can serve the others.
        let key = commands[0].dropFirst(areScripts[0] ? 3 : 1).first
        let target = key.map { PendingCall.Target.owner(Partition(of: GrepvineKey(Array($0)))) }
        let typedCall = makeCall(request, to: target ?? .anyNode(first: nil), timeout: timeout)
        typedCall.call.isReadOnlyCommand = isReadOnly
        let reply = try await perform(typedCall)
        if case .failure(let error) = reply { throw error }
        return reply
    }
}
