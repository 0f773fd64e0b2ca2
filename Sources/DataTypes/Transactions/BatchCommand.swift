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
        isBatch
            && zip(parts, reply.elements).contains {
                switch $0.definition?.route {
                case .set, .setWithTTL: $1 == .ok
                default: false
                }
            }
    }

    /// Runs several commands on one key atomically. The reply is null if the condition fails.
    static let batchHandler: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let batch = AtomicCommand(arguments.all)
        let hasValue = value != nil
        guard let condition = batch.condition else { throw .syntax }
        let holds =
            switch condition {
            case .always: true
            case .isAbsent: !hasValue
            case .hasVersion(let version): context.version?.watched(hasValue: hasValue) == version
            case .meets(let precondition):
                precondition.holds(for: context.version, hasValue: hasValue)
            }
        guard holds else { return .null }
        var context = context
        return .array(
            batch.parts.map { command in
                // Advance the time so that each command gets a different random seed.
                defer { context.microseconds += 1 }
                return command.apply(to: &value, context)
            })
    }
}
