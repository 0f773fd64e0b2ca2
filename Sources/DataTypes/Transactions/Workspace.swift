package import GrepvineDistCore

/// The working copy of the keys that a transaction accesses. Commands read and modify the values
/// here, and the modified values are written at commit.
package struct Workspace: Sendable {
    /// Data that must be fetched before the transaction can proceed. The transaction then restarts
    /// from the beginning.
    package enum Need: Hashable, Sendable {
        case keys([Key])
        /// The names of all keys that match a pattern.
        case names([UInt8])
    }

    package private(set) var values: [Key: StoredValue?]
    package private(set) var need: Need?
    /// The Pub/Sub messages to publish after the transaction commits.
    package var messages: [(channel: [UInt8], payload: [UInt8])] = []
    /// The command to use for retries of a blocking command, if it differs from the original.
    package var rephrased: [[UInt8]]?
    private let names: [[UInt8]: [Key]]
    /// The database whose keys KEYS and SCAN list.
    private let database: Int
    private let isReadOnly: Bool
    package let context: Operation.Context

    package init(
        _ values: [Key: StoredValue?], names: [[UInt8]: [Key]] = [:], database: Int = 0,
        isReadOnly: Bool = false, _ context: Operation.Context
    ) {
        self.values = values
        self.names = names
        self.database = database
        self.isReadOnly = isReadOnly
        self.context = context
    }

    /// Executes one command. Once `missingInput` is set, later commands are skipped.
    package mutating func perform(_ command: [[UInt8]]) -> OperationReply {
        guard need == nil else { return Self.unfinished }
        var words = command
        words[0] = words[0].map { (65...90).contains($0) ? $0 | 0x20 : $0 }
        let name = String(decoding: words[0], as: UTF8.self)
        do throws(OperationError) {
            guard
                Self.arities[name].map({ $0 < 0 ? words.count >= -$0 : words.count == $0 }) ?? true
            else {
                throw OperationError(text: "ERR wrong number of arguments for '\(name)' command")
            }
            if let function = Self.table[name] { return try function(&self, Arguments(words)) }
            guard Operation.isKnown(name) else {
                throw OperationError(text: "ERR '\(name)' is not allowed in a transaction or script")
            }
            guard words.count > 1 else { throw .wrongCount }
            let key = words.remove(at: 1)
            var value = try stored(key)
            let pieces = texts(of: value, Key(key))
            value?.texts = pieces
            let reply = Operation(words).apply(amongOthersTo: &value, context)
            if let wanted = value?.wanted, !wanted.isEmpty {
                need = .keys(wanted.map { LongList.key(of: $0, in: Key(key)) })
                return Self.unfinished
            }
            replace(Key(key), by: value)
            return reply
        } catch {
            if !error.wanted.isEmpty { need = .keys(keys(ofPieces: error.wanted)) }
            return need == nil ? .error(error.text) : Self.unfinished
        }
    }

    /// Executes a command for a script, translating key names to and from the selected database.
    package mutating func performInScript(_ command: [[UInt8]]) -> OperationReply {
        guard !isReadOnly || !Self.mayWrite(command) else {
            return .error("ERR Write commands are not allowed from read-only scripts.")
        }
        guard database > 0 else { return perform(command) }
        let places = Self.keyPlaces(of: command, withPatterns: true)
        let reply = perform(Database.translated(command, at: places, to: database))
        return Database.translated(reply, from: database)
    }

    private static let unfinished = OperationReply.error("ERR the transaction needs data that is not loaded yet")

    /// Returns the value of a key. A collection is parsed, and reassembled first if it is chunked.
    mutating func value(of key: [UInt8]) throws(OperationError) -> StoredValue? {
        guard var value = try stored(key) else { return nil }
        if value.contentType.hasPieces { return try whole(value, of: Key(key)) }
        if value.parts == nil, value.contentType.isCollection {
            value.unfold()
            values[Key(key)] = .some(value)
        }
        return value
    }

    /// Returns the value of a key for a stream command. A chunked stream stays chunked and carries
    /// the chunks loaded so far.
    mutating func stream(of key: [UInt8]) throws(OperationError) -> StoredValue? {
        guard var value = try stored(key), value.contentType == .longStream else {
            return try self.value(of: key)
        }
        value.texts = texts(of: value, Key(key))
        return value
    }

    /// Returns the keys of the chunks that a stream command needs, given only their names.
    private func keys(ofPieces names: [[UInt8]]) -> [Key] {
        let wanted = Set(names)
        return values.flatMap { key, value in
            (value?.pieceNames ?? []).filter { wanted.contains($0) }.map {
                LongList.key(of: $0, in: key)
            }
        }.sorted()
    }

    /// Returns the value of a key as stored. If the key is not loaded, sets `missingInput` and
    /// throws.
    mutating func stored(_ key: [UInt8]) throws(OperationError) -> StoredValue? {
        guard (1...Key.longest).contains(key.count) else {
            throw OperationError(text: "ERR key is \(key.count) bytes, the limit is 1 to \(Key.longest) bytes")
        }
        if let value = values[Key(key)] { return value }
        need = .keys([Key(key)])
        throw OperationError(text: "")
    }

    /// Returns the key's Redis type as a `ContentType.kind`, or nil if the key does not exist.
    mutating func kind(of key: [UInt8]) throws(OperationError) -> UInt8? {
        try stored(key)?.contentType.kind
    }

    /// Declares keys that the command will use, so that the missing ones are fetched together.
    mutating func prepare(_ keys: some Sequence<Key>) throws(OperationError) {
        let missing = keys.filter { values[$0] == nil }
        guard !missing.isEmpty else { return }
        need = .keys(missing)
        throw OperationError(text: "")
    }

    mutating func set(_ key: [UInt8], to value: StoredValue?) throws(OperationError) {
        guard value?.isLonger(than: context.longestValue) != true else {
            throw OperationError(text: "ERR the value would exceed the limit of \(context.longestValue) bytes"
                + " (max-value-size)")
        }
        _ = try stored(key)
        replace(Key(key), by: value)
    }

    /// Replaces a value. Loaded chunks that it no longer references are deleted in the same
    /// transaction; other orphan chunks are collected later.
    private mutating func replace(_ key: Key, by value: StoredValue?) {
        if values.count > 1, let old = values[key] ?? nil, old.contentType.hasPieces {
            let left = Set(value?.pieceNames ?? [])
            for name in old.pieceNames where !left.contains(name) {
                let piece = LongList.key(of: name, in: key)
                if values[piece] != nil { values[piece] = .some(nil) }
            }
        }
        values[key] = .some(value)
    }

    /// Returns the contents of the collection's loaded chunks, by name.
    private func texts(of value: StoredValue?, _ key: Key) -> [[UInt8]: [UInt8]] {
        var texts: [[UInt8]: [UInt8]] = [:]
        // If the collection is the only loaded key, none of its chunks is loaded.
        guard values.count > 1 else { return texts }
        for name in value?.pieceNames ?? [] {
            guard let piece = values[LongList.key(of: name, in: key)] else { continue }
            texts[name] = piece?.bytes ?? []
        }
        return texts
    }

    /// Returns a chunked collection as one parsed value.
    private mutating func whole(
        _ value: StoredValue, of key: Key
    ) throws(OperationError) -> StoredValue? {
        let bytes = value.bytesInAll
        guard bytes <= LongList.mostAtOnce else {
            throw OperationError(text: "ERR the command would load \(bytes) bytes of the value, the limit is"
                + " \(LongList.mostAtOnce)")
        }
        var value = value
        value.texts = texts(of: value, key)
        guard var whole = value.joined() else {
            guard !value.wanted.isEmpty else { return nil }
            need = .keys(value.wanted.map { LongList.key(of: $0, in: key) })
            throw OperationError(text: "")
        }
        whole.unfold()
        return whole
    }

    /// Returns the keys that match a pattern, taking the transaction's own writes and deletions
    /// into account.
    mutating func keys(matching pattern: [UInt8]) throws(OperationError) -> [Key] {
        guard let found = names[pattern] else {
            need = .names(pattern)
            throw OperationError(text: "")
        }
        let known = Set(found)
        let added = values.filter { key, value in
            guard let value, !value.contentType.isHidden, !known.contains(key),
                let name = Database.name(of: key.bytes, in: database)
            else { return false }
            return RedisGlob.matches(pattern[...], name[...])
        }
        let left = found.filter { key in values[key].map { $0 != nil } ?? true }
        return left + added.keys.sorted()
    }

    /// Returns a key's name as clients see it, without the database prefix.
    func name(of key: Key) -> [UInt8] { Database.name(of: key.bytes, in: database) ?? key.bytes }
}
