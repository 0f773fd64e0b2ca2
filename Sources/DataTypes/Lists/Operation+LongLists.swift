import GrepvineDistCore

/// Operations on lists in pieces (docs/decisions/0048); those on other collections in pieces are in
/// `Operation+LongTables.swift`. What programs do to queues needs the ends
/// alone, and at times the next piece.
extension Operation {
    /// DUMP writes the elements, too.
    private static let aboutElements = Set(lists.map(\.name) + ["dump"])

    /// Nil for what has nothing to do with elements, and is done as to any value.
    ///
    /// When it needs pieces that the value does not have, they stand in `StoredValue.wanted`,
    /// nothing else has changed, and the reply means nothing.
    func apply(toPiecesOf value: inout StoredValue?, _ context: Context) -> OperationReply? {
        guard let stored = value, stored.contentType.hasPieces else { return nil }
        if stored.contentType.isLongTable { return apply(toTable: &value, context) }
        // Those on streams know of pieces themselves.
        if stored.contentType == .longStream { return nil }
        guard Self.aboutElements.contains(name) else { return nil }
        guard var list = LongList(stored.bytes) else {
            return .error("ERR the list is damaged: its record names no pieces")
        }
        switch (name, words.count) {
        case ("llen", 1): return .count(list.count)
        case ("lpush", 2...), ("lpushx", 2...), ("rpush", 2...), ("rpushx", 2...):
            let isAtHead = words[0][0] == UInt8(ascii: "l")
            let new = words.dropFirst().map { Element($0) }
            let lines = CollectionText.encode(isAtHead ? new.reversed() : new)
            guard list.head.count + list.tail.count + lines.count <= context.longestValue else {
                return .error(
                    "ERR the elements are longer than max-value-size; nothing was written")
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

    /// Drops what is not at these places. Only a piece of which some elements stay is read.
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
            // No piece is left, and the rest is at the other end.
            if left > 0 { list.dropRest(left, atHead: atHead) }
        }
        if list.hasPieces {
            value?.bytes = list.text
        } else {
            value = StoredValue(list.head + list.tail, .list, expiry: value?.expiry)
        }
        return .ok
    }

    /// The elements at these places.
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

    /// What else there is to do with lists is done to all elements at once.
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
            "ERR this needs \(bytes) bytes of the value at once, the limit is"
                + " \(LongList.mostAtOnce); nothing was written")
    }
}
