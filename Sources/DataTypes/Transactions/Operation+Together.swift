import GrepvineDistCore

extension Operation {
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
            // What is picked by the time differs from one to the next.
            context.microseconds += 1
            index += 1 + Int(count)
        }
        return wants.undo(&value) ? .null : .array(replies)
    }
}
