package import GrepvineDistCore

extension GrepvineVersion {
    /// The form of a key's version that WATCH and conditional batches compare. An expired value
    /// and the tombstone that replaces it keep the value's version, so the result also depends on
    /// whether the key has a value.
    package func watched(hasValue: Bool) -> GrepvineVersion {
        hasValue || self == .zero ? self : GrepvineVersion(clock: clock, origin: ~origin)
    }

    /// For the watched version of a key without a record, the timestamp up to which purges, flushes
    /// and evictions cannot have removed a value that was written after WATCH (rule C9). Nil for
    /// the version of a value or a tombstone.
    package var removalBound: HybridTimestamp? { origin == 0 ? clock : nil }

    /// Whether a key that now has this version is unchanged since WATCH returned `watched`.
    package func isUnchanged(since watched: GrepvineVersion) -> Bool {
        guard let removed = removalBound, let bound = watched.removalBound else {
            return self == watched
        }
        return removed <= bound
    }
}

extension AtomicCommand {
    /// Whether this is a batch in which a SET has succeeded. Like a plain write, it then gives the
    /// key a new version even if the value stays the same.
    package func overwrites(replying reply: CommandReply) -> Bool {
        zip(batchedCommands ?? [], reply.elements).contains {
            switch $0.definition?.route {
            case .set, .setWithTTL: $1 == .ok
            default: false
            }
        }
    }

    /// Runs several commands on one key atomically. The first argument is a precondition: empty for
    /// none, `-` if the key must not exist, the expected version, or a `VersionPrecondition`. Each
    /// command follows, preceded by its argument count. The reply is null if the condition fails.
    static let batchHandler: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let condition = String(decoding: try arguments[1], as: UTF8.self)
        if condition == "-" {
            guard value == nil else { return .null }
        } else if let precondition = VersionPrecondition(condition) {
            guard precondition.holds(for: context.version, hasValue: value != nil) else {
                return .null
            }
        } else if !condition.isEmpty {
            guard let version = GrepvineVersion(condition) else { throw .syntax }
            guard context.version?.watched(hasValue: value != nil) == version else { return .null }
        }
        var commands: [AtomicCommand] = []
        var index = 2
        while index < arguments.count {
            let count = try arguments.integer(index)
            guard count > 0, Int(clamping: count) < arguments.count - index else { throw .syntax }
            let command = AtomicCommand(try arguments.slice(index + 1, count: Int(count)))
            guard !command.isBatch else { throw .syntax }
            commands.append(command)
            index += 1 + Int(count)
        }
        var context = context
        return .array(
            commands.map { command in
                // Advance the time so that each command gets a different random seed.
                defer { context.microseconds += 1 }
                return command.apply(to: &value, context)
            })
    }
}
