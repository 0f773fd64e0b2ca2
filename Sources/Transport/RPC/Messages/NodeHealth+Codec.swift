package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ condition: NodeHealth) {
        writeArray(count: condition.activity == nil ? 7 : 14)
        if let complaint = condition.problem { write(complaint) } else { writeNil() }
        write(count: condition.keys)
        write(count: condition.memory)
        write(optional: condition.memoryLimit)
        write(condition.evicts)
        write(count: condition.evictions)
        write(count: condition.evictableBytes)
        guard let activity = condition.activity else { return }
        write(count: activity.uptimeMilliseconds)
        write(count: activity.reads)
        write(count: activity.writes)
        write(count: activity.greps)
        writeArray(count: condition.memoryUses.count)
        for use in condition.memoryUses {
            writeArray(count: 2)
            write(use.name)
            write(count: use.bytes)
        }
        write(count: condition.storedBytes)
        write(count: condition.originalBytes)
    }
}

extension MsgpackReader {
    package mutating func readNodeCondition() throws(MsgpackError) -> NodeHealth {
        let count = try readArrayCount(upTo: 14)
        guard count == 7 || count == 14 else { throw .invalid("an array of 7 or 14 elements") }
        var condition = NodeHealth()
        if try !readNilIfPresent() { condition.problem = try readString() }
        condition.keys = try readCount()
        condition.memory = try readCount()
        condition.memoryLimit = try readOptionalCount()
        condition.evicts = try readBool()
        condition.evictions = try readCount()
        condition.evictableBytes = try readCount()
        guard count >= 11 else { return condition }
        var activity = NodeActivity()
        activity.uptimeMilliseconds = try readCount()
        activity.reads = try readCount()
        activity.writes = try readCount()
        activity.greps = try readCount()
        condition.activity = activity
        condition.memoryUses = try readList { (reader) throws(MsgpackError) in
            try reader.enterArray(2)
            return MemoryUse(try reader.readString(), try reader.readCount())
        }
        condition.storedBytes = try readCount()
        condition.originalBytes = try readCount()
        return condition
    }
}
