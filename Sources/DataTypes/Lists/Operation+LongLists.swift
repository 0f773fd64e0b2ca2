import GrepvineDistCore

/// Commands on chunked lists (decision 0048). Queue commands need only the ends of the list and
/// occasionally the adjacent chunk. `ChunkedTableCommands.swift` handles hashes, sets and sorted
/// sets.
extension Operation {
    /// The names of the list commands plus DUMP, which also reads the elements.
    private static let aboutElements = Set(lists.map(\.name) + ["dump"])

    /// Applies the command to a chunked collection. Returns nil if the command needs no special
    /// handling for chunks.
    ///
    /// If it needs chunks that are not loaded, they are listed in `StoredValue.missingChunks`,
    /// nothing else changes, and the reply must be ignored.
    func apply(toPiecesOf value: inout StoredValue?, _ context: Context) -> OperationReply? {
        guard let stored = value, stored.contentType.hasPieces else { return nil }
        if stored.contentType.isLongTable { return apply(toTable: &value, context) }
        // Stream commands handle chunks themselves.
        if stored.contentType == .longStream { return nil }
        guard Self.aboutElements.contains(name) else { return nil }
        guard var list = LongList(stored.bytes) else {
            return .error("ERR the list is corrupt: its chunk index is invalid")
        }
        switch (name, words.count) {
        case ("llen", 1): return .count(list.count)
        case ("lpush", 2...), ("lpushx", 2...), ("rpush", 2...), ("rpushx", 2...):
            let isAtHead = words[0][0] == UInt8(ascii: "l")
            let new = words.dropFirst().map { Element($0) }
            let lines = CollectionText.encode(isAtHead ? new.reversed() : new)
            guard list.head.count + list.tail.count + lines.count <= context.longestValue else {
                return .error(
                    "ERR the elements exceed the size limit (max-value-size); nothing was written")
            }
            if isAtHead {
                list.head.insert(contentsOf: lines, at: 0)
            } else {
                list.tail += lines
            }
            value?.bytes = list.text
            return .count(list.count)
        case ("lpop", 1), ("rpop", 1): return pop(1, from: &list, in: &value, context)
        case ("lpop", 2), ("rpop", 2):
            guard let count = Int64(decimal: words[1]), count > 0 else { break }
            return pop(Int(clamping: count), from: &list, in: &value, context)
        case ("lrange", 3):
            guard let first = Int64(decimal: words[1]), let last = Int64(decimal: words[2]) else {
                break
            }
            return range(Self.places(first, last, of: list.count), of: list, &value, context)
        case ("lindex", 2):
            guard let index = Int64(decimal: words[1]) else { break }
            let elements = range(
                Self.places(index, index, of: list.count), of: list, &value, context)
            return elements.elements.first ?? .null
        case ("ltrim", 3):
            guard let first = Int64(decimal: words[1]), let last = Int64(decimal: words[2]) else {
                break
            }
            return trim(&list, to: Self.places(first, last, of: list.count), &value)
        default: break
        }
        return apply(toWhole: list, in: &value, context)
    }

    private func pop(
        _ count: Int, from list: inout LongList, in value: inout StoredValue?, _ context: Context
    ) -> OperationReply {
        let atHead = name == "lpop"
        while CollectionText.count(atHead ? list.head : list.tail) < count,
            let piece = list.piece(atHead: atHead)
        {
            guard let text = value?.texts[piece.name] else {
                value?.wanted = [piece.name]
                return .null
            }
            list.takeIn(atHead: atHead, text)
        }
        guard list.hasPieces else {
            let text = list.head + list.tail
            value = text.isEmpty ? nil : StoredValue(text, .list, expiry: value?.expiry)
            return apply(to: &value, context)
        }
        var end: StoredValue? = StoredValue(atHead ? list.head : list.tail, .list)
        let reply = apply(to: &end, context)
        if atHead { list.head = end?.bytes ?? [] } else { list.tail = end?.bytes ?? [] }
        value?.bytes = list.text
        return reply
    }

    /// Drops the elements outside the range. A chunk is loaded only if the range ends inside it.
    private func trim(
        _ list: inout LongList, to places: Range<Int>, _ value: inout StoredValue?
    ) -> OperationReply {
        guard !places.isEmpty else {
            value = nil
            return .ok
        }
        let count = list.count
        for (atHead, dropped) in [(true, places.lowerBound), (false, count - places.upperBound)] {
            var left = list.dropPieces(dropped, atHead: atHead)
            if left > 0, let piece = list.piece(atHead: atHead) {
                guard let text = value?.texts[piece.name] else {
                    value?.wanted = [piece.name]
                    return .null
                }
                list.takeIn(atHead: atHead, text)
            }
            left = list.dropEnd(left, atHead: atHead)
            // No chunks remain, so the rest is dropped from the opposite end.
            if left > 0 { list.dropRest(left, atHead: atHead) }
        }
        if list.hasPieces {
            value?.bytes = list.text
        } else {
            value = StoredValue(list.head + list.tail, .list, expiry: value?.expiry)
        }
        return .ok
    }

    /// Returns the elements in a range of indexes, loading only the chunks that overlap it.
    private func range(
        _ places: Range<Int>, of list: LongList, _ value: inout StoredValue?, _ context: Context
    ) -> OperationReply {
        guard !places.isEmpty else { return .array([]) }
        var text: [UInt8] = []
        var wanted: [[UInt8]] = []
        var (start, skipped, bytes) = (0, 0, 0)

        func take(_ elements: Int, _ length: Int, _ lines: () -> [UInt8]?) {
            defer { start += elements }
            guard start + elements > places.lowerBound else {
                skipped += elements
                return
            }
            guard start < places.upperBound else { return }
            bytes += length
            text += lines() ?? []
        }

        take(CollectionText.count(list.head), list.head.count) { list.head }
        for piece in list.pieces {
            take(piece.elements, piece.bytes) {
                let lines = value?.texts[piece.name]
                if lines == nil { wanted.append(piece.name) }
                return lines
            }
        }
        take(CollectionText.count(list.tail), list.tail.count) { list.tail }
        guard bytes <= LongList.mostAtOnce else { return Self.tooMany(bytes) }
        guard wanted.isEmpty else {
            value?.wanted = wanted
            return .null
        }
        let (first, last) = (places.lowerBound - skipped, places.upperBound - 1 - skipped)
        var part: StoredValue? = StoredValue(text, .list)
        let words = ["lrange", "\(first)", "\(last)"].map { Array($0.utf8) }
        return Operation(words).apply(to: &part, context)
    }

    /// Loads all chunks and runs the command on the reassembled list. This is the fallback for all
    /// other commands.
    private func apply(
        toWhole list: LongList, in value: inout StoredValue?, _ context: Context
    ) -> OperationReply {
        guard list.bytes <= LongList.mostAtOnce else { return Self.tooMany(list.bytes) }
        guard let text = value?.whole(list) else { return .null }
        var all: StoredValue? = StoredValue(text, .list, expiry: value?.expiry)
        var context = context
        context.longestValue = max(context.longestValue, LongList.mostAtOnce)
        let reply = apply(to: &all, context)
        if all?.bytes != text { value = all }
        return reply
    }

    static func tooMany(_ bytes: Int) -> OperationReply {
        .error(
            "ERR the command would load \(bytes) bytes of the value, the limit is"
                + " \(LongList.mostAtOnce); nothing was written")
    }
}
