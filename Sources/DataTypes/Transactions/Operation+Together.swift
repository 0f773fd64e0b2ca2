import GrepvineDistCore

extension Operation {
    /// Runs several commands on one key atomically. The first argument is a precondition: empty for
    /// none, `-` if the key must not exist, or the expected version. Each command follows, preceded
    /// by its argument count. The reply is null if the precondition fails.
    static let together: Function = {
        (value, words, context) throws(OperationError) in
        let condition = String(decoding: try words[1], as: UTF8.self)
        if condition == "-" {
            guard value == nil else { return .null }
        } else if !condition.isEmpty {
            guard let version = Version(condition) else { throw .syntax }
            guard context.version == version else { return .null }
        }
        var wants = StoredValue.Wants(value)
        value?.prepare(forOperations: words.count / 3)
        var replies: [OperationReply] = []
        var context = context
        var index = 2
        while index < words.count {
            let count = try words.integer(index)
            guard count > 0, Int(clamping: count) < words.count - index else { throw .syntax }
            let operation = Operation(try words.slice(index + 1, count: Int(count)))
            guard operation.name != "together" else { throw .syntax }
            replies.append(operation.apply(amongOthersTo: &value, context))
            wants.take(from: &value)
            // Advance the time so that each command gets a different random seed.
            context.microseconds += 1
            index += 1 + Int(count)
        }
        return wants.undo(&value) ? .null : .array(replies)
    }
}
