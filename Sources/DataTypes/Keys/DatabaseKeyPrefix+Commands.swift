package import GrepvineDistCore

/// Translates keys in commands and replies between the names that clients use in a numbered
/// database (SELECT) and the stored keys, which carry a database prefix.
extension DatabaseKeyPrefix {
    /// Returns the stored key with the same name in another database, or nil if that database does
    /// not exist.
    static func key(_ key: [UInt8], movedTo number: Int64?) -> [UInt8]? {
        guard let number, let target = Int(exactly: number), (0..<count).contains(target),
            let name = name(of: key, in: self.number(of: key))
        else { return nil }
        return prefix(target) + name
    }

    /// Returns the command with the database's prefix added to the arguments at the given
    /// positions.
    package static func translated(
        _ command: [[UInt8]], at positions: [Int], to number: Int
    ) -> [[UInt8]] {
        guard number > 0 else { return command }
        var command = command
        for position in positions { command[position] = prefix(number) + command[position] }
        return command
    }

    /// Returns the error for a name in database 0 under which another database stores its keys; nil
    /// for any other name.
    package static func error(forNameInDatabaseZero name: RawSpan) -> String? {
        let database = split(name).database
        guard database > 0 else { return nil }
        return "ERR in database 0, names that begin with '@db\(database)/' are reserved for the"
            + " keys of database \(database); use SELECT \(database)"
    }

    /// Removes the database's prefix from the reply to a command with the trait `namesKeys`.
    package static func translated(_ reply: CommandReply, from number: Int) -> CommandReply {
        guard number > 0 else { return reply }
        switch reply {
        case .array(var replies):
            if !replies.isEmpty { replies[0] = removingPrefix(replies[0], in: number) }
            return .array(replies)
        case .streams(var replies):
            for index in stride(from: 0, to: replies.count, by: 2) {
                replies[index] = removingPrefix(replies[index], in: number)
            }
            return .streams(replies)
        default: return reply
        }
    }

    private static func removingPrefix(_ reply: CommandReply, in number: Int) -> CommandReply {
        guard case .bytes(let key) = reply, let name = name(of: key, in: number) else {
            return reply
        }
        return .bytes(name)
    }
}

extension ArgumentVector {
    /// The error for a command in database 0 that names a key of another database, if it does.
    var foreignKeyError: String? {
        guard contains(where: { $0.first == UInt8(ascii: "@") }),
            definition?.accepts(arguments: count) == true
        else { return nil }
        for position in keyPositions {
            let text = Array(self[position]).withRawSpan {
                DatabaseKeyPrefix.error(forNameInDatabaseZero: $0)
            }
            if let text { return text }
        }
        return nil
    }
}
