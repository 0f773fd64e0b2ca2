/// A set of stored keys, described by glob patterns and database numbers.
package struct KeyScope: Hashable, Sendable {
    /// The keys that match one pattern in some databases.
    package struct Entry: Hashable, Sendable {
        package let pattern: KeyPattern
        package let databases: DatabaseSet

        package init(pattern: KeyPattern, databases: DatabaseSet) {
            self.pattern = pattern
            self.databases = databases
        }
    }

    package let entries: [Entry]

    /// The literal prefix of the first pattern, if that has one and applies to database 0. Most
    /// scopes have no other pattern, and comparing it inline needs no reference counting.
    private var firstPrefix = SIMD32<UInt8>()
    private var firstPrefixLength = Int.max

    package init(_ entries: [Entry]) {
        self.entries = entries
        guard let first = entries.first, first.databases.contains(database: 0),
            let length = first.pattern.prefixLength, length <= firstPrefix.scalarCount
        else { return }
        firstPrefixLength = length
        for index in 0..<length { firstPrefix[index] = first.pattern.glob[index] }
    }

    /// Returns whether the scope has a stored key, which includes its database prefix.
    @inline(__always)
    package func contains(_ key: RawSpan) -> Bool {
        // Only a key that starts with `@` can be in another database than 0.
        guard key.byteCount >= max(1, firstPrefixLength), key[0] != UInt8(ascii: "@") else {
            return anyEntryMatches(key)
        }
        var index = 0
        while index < firstPrefixLength, key[index] == firstPrefix[index] { index += 1 }
        return index == firstPrefixLength || anyEntryMatches(key)
    }

    private func anyEntryMatches(_ key: RawSpan) -> Bool {
        let (database, start) = DatabaseKeyPrefix.split(key)
        let name = key.extracting(start..<key.byteCount)
        for entry in entries where entry.databases.contains(database: database) {
            if entry.pattern.matches(name) { return true }
        }
        return false
    }

    package func contains(_ key: [UInt8]) -> Bool { key.withRawSpan { contains($0) } }

    /// Returns whether the scope certainly has no key with this prefix, in any database.
    package func excludes(prefix: [UInt8]) -> Bool {
        guard let first = prefix.first, first != UInt8(ascii: "@") else { return false }
        return entries.allSatisfy { entry in
            let literal = entry.pattern.glob.prefix { !KeyPattern.special.contains($0) }
            return zip(literal, prefix).contains { $0 != $1 }
        }
    }

    package func covers(_ databases: DatabaseSet) -> Bool {
        let whole = entries.filter(\.pattern.matchesEverything).map(\.databases)
        return DatabaseSet(whole).isSuperset(of: databases)
    }
}

/// A Redis glob. The usual form, a literal prefix and a star, is matched without backtracking.
package struct KeyPattern: Hashable, Sendable {
    package let glob: [UInt8]
    /// The length of the literal prefix if the glob has the usual form, otherwise nil.
    fileprivate let prefixLength: Int?

    fileprivate static let special = Array("*?[]\\".utf8)

    package init(_ glob: [UInt8]) {
        self.glob = glob
        let isPrefix =
            glob.last == UInt8(ascii: "*")
            && !glob.dropLast().contains(where: Self.special.contains)
        prefixLength = isPrefix ? glob.count - 1 : nil
    }

    /// Creates the pattern of all names that start with the prefix, taken literally.
    package init(prefix: [UInt8]) {
        let escaped = prefix.flatMap {
            Self.special.contains($0) ? [UInt8(ascii: "\\"), $0] : [$0]
        }
        self.init(escaped + [UInt8(ascii: "*")])
    }

    package var matchesEverything: Bool { prefixLength == 0 }

    package var text: String { String(decoding: glob, as: UTF8.self) }

    package func matches(_ name: [UInt8]) -> Bool { RedisGlob.matches(glob[...], name[...]) }

    package func matches(_ name: RawSpan) -> Bool {
        guard let prefixLength else { return matches([UInt8](copying: name)) }
        guard name.byteCount >= prefixLength else { return false }
        for index in 0..<prefixLength where name[index] != glob[index] { return false }
        return true
    }
}

/// A set of Redis database numbers.
package struct DatabaseSet: OptionSet, Hashable, Sendable {
    package let rawValue: UInt16

    package init(rawValue: UInt16) { self.rawValue = rawValue }

    /// Creates the set of one database. It is empty if there is no such database.
    package init(database: Int) { rawValue = database >= 0 ? 1 << database : 0 }

    package static let all = DatabaseSet(rawValue: .max)

    package func contains(database: Int) -> Bool {
        rawValue & Self(database: database).rawValue != 0
    }

    package var numbers: [Int] { (0..<DatabaseKeyPrefix.count).filter(contains(database:)) }
}
