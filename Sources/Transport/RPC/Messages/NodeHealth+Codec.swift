package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ condition: NodeHealth) {
        writeArray(count: 5)
        if let complaint = condition.problem { write(complaint) } else { writeNil() }
        write(count: condition.keys)
        write(count: condition.memory)
        write(optional: condition.memoryLimit)
        write(condition.evicts)
    }
}

extension MsgpackReader {
    package mutating func readNodeCondition() throws(MsgpackError) -> NodeHealth {
        try enterArray(5)
        var condition = NodeHealth()
        if try !readNilIfPresent() { condition.problem = try readString() }
        condition.keys = try readCount()
        condition.memory = try readCount()
        condition.memoryLimit = try readOptionalCount()
        condition.evicts = try readBool()
        return condition
    }
}
