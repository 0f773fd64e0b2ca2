/// Maps Redis's numbered databases (SELECT) to key prefixes. Database 0 has no prefix and database
/// 1 uses `@db1/`, so replication treats all keys alike. The prefix does not affect a key's slot.
package enum DatabaseKeyPrefix {
    package static let count = 16

    private static let marker = Array("@db".utf8)

    package static func prefix(_ number: Int) -> [UInt8] {
        number == 0 ? [] : marker + Array("\(number)/".utf8)
    }

    /// Returns the key without its database prefix, or nil if it belongs to another database.
    package static func name(of key: [UInt8], in number: Int) -> [UInt8]? {
        guard number == 0 else {
            let prefix = prefix(number)
            return key.starts(with: prefix) ? Array(key.dropFirst(prefix.count)) : nil
        }
        return Self.number(of: key) > 0 ? nil : key
    }

    /// Returns whether `bytes` are `@db`, or a database's prefix without its slash.
    package static func isUnfinished(_ bytes: [UInt8]) -> Bool {
        let finished: [UInt8] = bytes + [UInt8(ascii: "/")]
        return bytes == marker || (1..<count).contains(where: { Self.prefix($0) == finished })
    }

    /// Returns the number of a key's database, and the offset at which its name starts.
    package static func split(_ key: RawSpan) -> (database: Int, nameStart: Int) {
        guard key.byteCount > 4, key[0] == UInt8(ascii: "@"), key[1] == UInt8(ascii: "d"),
            key[2] == UInt8(ascii: "b")
        else { return (0, 0) }
        var number = 0
        var offset = 3
        while offset < key.byteCount {
            let byte: UInt8 = key[offset]
            offset += 1
            if byte == UInt8(ascii: "/"), number > 0 { return (number, offset) }
            guard (48...57).contains(byte) else { break }
            number = number * 10 + Int(byte - 48)
            guard (1..<count).contains(number) else { break }
        }
        return (0, 0)
    }

    package static func number(of key: [UInt8]) -> Int { key.withRawSpan { split($0).database } }
}
