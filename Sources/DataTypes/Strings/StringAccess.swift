package import GrepvineDistCore

/// How much of a string a command needs (docs/design/data-types.md).
package enum StringAccess: Comparable, Sendable {
    /// Only the type, the expiry and the length.
    case header
    /// Bytes that the command can read where they are stored.
    case part
    /// A copy of the value. This is the case for every command that may write.
    case value
}

extension AtomicCommand {
    /// Computes a reply from the bytes of a string, and from whether its key exists.
    typealias PartReader =
        @Sendable (RawSpan, _ exists: Bool, CommandArguments, Context) throws(CommandFailure) ->
        CommandReply

    /// For a batch, the most that one of its commands needs.
    package var stringAccess: StringAccess {
        guard isBatch else { return definition?.stringAccess ?? .value }
        guard case .always? = condition else { return .value }
        return parts.reduce(.header) { max($0, $1.stringAccess) }
    }

    /// Whether eviction counts the command as a read of its key.
    package var touchesKey: Bool {
        parts.contains { $0.definition?.traits.contains(.noTouch) != true }
    }

    /// Runs a command whose `stringAccess` is not `value` on a string, without a copy of it.
    ///
    /// - Parameters:
    ///   - header: The string without its bytes.
    ///   - bytes: The string. It may be empty if the command needs only the header.
    ///   - maxSize: The size in bytes of the largest reply that the caller can use.
    /// - Returns: Nil if the reply is larger than `maxSize`.
    package func reply(
        to header: StoredValue, _ bytes: RawSpan, maxSize: Int, _ context: Context
    ) -> CommandReply? {
        var replies: [CommandReply] = []
        var size = 0
        for command in parts {
            let reply = command.reply(to: header, bytes, context)
            size += reply.size
            guard size <= maxSize else { return nil }
            guard isBatch else { return reply }
            replies.append(reply)
        }
        return .array(replies)
    }

    private func reply(to header: StoredValue, _ bytes: RawSpan, _ context: Context) -> CommandReply
    {
        guard let read = definition?.partReader else {
            var value: StoredValue? = header
            return apply(to: &value, context)
        }
        do {
            return try read(bytes, true, CommandArguments(arguments), context)
        } catch {
            return error.reply
        }
    }
}

extension CommandDefinition {
    package var stringAccess: StringAccess {
        if partReader != nil { return .part }
        return !isWrite && traits.contains(.headerOnly) ? .header : .value
    }
}
