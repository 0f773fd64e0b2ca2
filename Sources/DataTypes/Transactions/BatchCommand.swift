package import GrepvineDistCore

extension Version {
    /// The form of a key's version that WATCH and conditional batches compare. An expired value
    /// and the tombstone that replaces it keep the value's version, so the result also depends on
    /// whether the key has a value.
    package func watched(hasValue: Bool) -> Version {
        hasValue || self == .zero ? self : Version(clock: clock, origin: ~origin)
    }
}

extension AtomicCommand {
    /// The command with which WATCH learns a key's version and whether the key has a value.
    package static let watch = AtomicCommand("exists")

    /// Runs several commands on one key atomically. The first argument is a precondition: empty for
    /// none, `-` if the key must not exist, or the expected version. Each command follows, preceded
    /// by its argument count. The reply is null if the precondition fails.
    static let batchHandler: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let condition = String(decoding: try arguments[1], as: UTF8.self)
        if condition == "-" {
            guard value == nil else { return .null }
        } else if !condition.isEmpty {
            guard let version = Version(condition) else { throw .syntax }
            guard context.version?.watched(hasValue: value != nil) == version else { return .null }
        }
        var collector = StoredValue.MissingChunkCollector(value)
        var replies: [CommandReply] = []
        var context = context
        var index = 2
        while index < arguments.count {
            let count = try arguments.integer(index)
            guard count > 0, Int(clamping: count) < arguments.count - index else { throw .syntax }
            let command = AtomicCommand(try arguments.slice(index + 1, count: Int(count)))
            guard command.name != "together" else { throw .syntax }
            value?.prepare(forCommand: replies.count, of: arguments.count / 3)
            replies.append(command.apply(inBatchTo: &value, context))
            collector.collect(from: &value)
            // Advance the time so that each command gets a different random seed.
            context.microseconds += 1
            index += 1 + Int(count)
        }
        return collector.rollBackIfNeeded(&value) ? .null : .array(replies)
    }
}
