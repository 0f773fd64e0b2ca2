package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ condition: NodeHealth) {
        writeArray(count: condition.activity == nil ? 6 : 10)
        if let complaint = condition.problem { write(complaint) } else { writeNil() }
        write(count: condition.keys)
        write(count: condition.memory)
        write(optional: condition.memoryLimit)
        write(condition.evicts)
        write(count: condition.evictableBytes)
        guard let activity = condition.activity else { return }
        write(count: activity.uptimeMilliseconds)
        write(count: activity.reads)
        write(count: activity.writes)
        write(count: activity.greps)
    }
}

extension MsgpackReader {
    package mutating func readNodeCondition() throws(MsgpackError) -> NodeHealth {
        let count = try readArrayCount()
        guard count == 6 || count == 10 else { throw .invalid("an array of 6 or 10 elements") }
        var condition = NodeHealth()
        if try !readNilIfPresent() { condition.problem = try readString() }
        condition.keys = try readCount()
        condition.memory = try readCount()
        condition.memoryLimit = try readOptionalCount()
        condition.evicts = try readBool()
        condition.evictableBytes = try readCount()
        guard count == 10 else { return condition }
        var activity = NodeActivity()
        activity.uptimeMilliseconds = try readCount()
        activity.reads = try readCount()
        activity.writes = try readCount()
        activity.greps = try readCount()
        condition.activity = activity
        return condition
    }
}
