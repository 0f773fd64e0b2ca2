package import GrepvineDistCore

/// Translation of commands and replies between a database's key names and the stored keys.
extension Database {
    /// The key of the same name in another database; nil when there is no such database.
    static func key(_ key: [UInt8], movedTo number: Int64?) -> [UInt8]? {
        guard let number, let target = Int(exactly: number), (0..<count).contains(target),
            let name = name(of: key, in: self.number(of: key))
        else { return nil }
        return prefix(target) + name
    }

    /// The command with the prefix before the words at these places.
    package static func translated(
        _ command: [[UInt8]], at places: [Int], to number: Int
    ) -> [[UInt8]] {
        guard number > 0 else { return command }
        var command = command
        for place in places { command[place] = prefix(number) + command[place] }
        return command
    }

    /// BLPOP, XREAD and their kin answer the names of keys.
    package static func translated(_ reply: OperationReply, from number: Int) -> OperationReply {
        guard number > 0 else { return reply }
        switch reply {
        case .array(var replies):
            if !replies.isEmpty { replies[0] = named(replies[0], in: number) }
            return .array(replies)
        case .streams(var replies):
            for index in stride(from: 0, to: replies.count, by: 2) {
                replies[index] = named(replies[index], in: number)
            }
            return .streams(replies)
        default: return reply
        }
    }

    private static func named(_ reply: OperationReply, in number: Int) -> OperationReply {
        guard case .bytes(let key) = reply, let name = name(of: key, in: number) else {
            return reply
        }
        return .bytes(name)
    }
}
