import GrepvineDistCore

/// Commands on chunked hashes, sets and sorted sets (decision 0049). Most commands access only a
/// few elements. Such a command runs on a temporary unchunked collection that holds those elements,
/// and the result is written back to the chunks.
extension Operation {
    private static let aboutHashes = names(of: hashes + hashFields + hashExpiries)
    private static let aboutSets = names(of: sets)
    private static let aboutSortedSets = names(of: sortedSets)

    /// Returns the names of the commands plus DUMP, which also reads the elements.
    private static func names(of commands: [OperationCommand]) -> Set<String> {
        Set(commands.map(\.name) + ["dump"])
    }

    /// Applies the command to a chunked hash, set or sorted set. If it needs chunks that are not
    /// loaded, they are listed in `StoredValue.missingChunks` and the reply must be ignored.
    func apply(toTable value: inout StoredValue?, _ context: Context) -> OperationReply? {
        guard let stored = value else { return nil }
        let known =
            switch stored.contentType {
            case .longHash: Self.aboutHashes
            case .longSet: Self.aboutSets
            default: Self.aboutSortedSets
            }
        guard known.contains(name) else { return nil }
        guard let table = LongTable(of: stored) else {
            return .error("ERR the value is corrupt: its chunk index is invalid")
        }
        var (changed, texts) = (table, PieceTexts(stored.texts))
        guard let reply = apply(to: &changed, &texts, context) else {
            return apply(toWhole: table, in: &value, context)
        }
        var result = value
        if changed != table { result = stored.keeping(changed, &texts) }
        guard texts.missing.isEmpty else {
            value?.wanted = texts.missing
            return .null
        }
        result?.texts = stored.texts
        value = result
        return reply
    }

    /// Applies the command to the chunks that it accesses. Returns nil if it needs all elements.
    private func apply(
        to table: inout LongTable, _ texts: inout PieceTexts, _ context: Context
    ) -> OperationReply? {
        switch name {
        case "hlen" where words.count == 1, "scard" where words.count == 1,
            "zcard" where words.count == 1:
            return .count(table.byName.elements)
        case "hscan", "sscan", "zscan": return scan(table, &texts, context)
        case "spop", "srandmember", "hrandfield", "zrandmember":
            return pick(from: &table, &texts, context)
        default: break
        }
        if table.type == .sortedSet { return apply(toSortedSet: &table, &texts, context) }
        guard let names = namesOfElements else { return nil }
        return apply(toElements: names, of: &table, &texts, context)
    }

    /// The fields or members that the command accesses, or nil if it accesses the entire
    /// collection.
    private var namesOfElements: [[UInt8]]? {
        switch name {
        case "hget", "hexists", "hstrlen", "hsetnx", "hincrby", "hincrbyfloat":
            return Array(words.dropFirst().prefix(1))
        case "hmget", "hdel", "sadd", "srem", "sismember", "smismember":
            return Array(words.dropFirst())
        case "hset", "hmset": return stride(from: 1, to: words.count, by: 2).map { words[$0] }
        case "hgetall", "hkeys", "hvals", "smembers", "dump": return nil
        default:
            // The remaining hash commands take `FIELDS NUMFIELDS FIELD…`.
            let place = words.firstIndex {
                String(decoding: $0.prefix(16), as: UTF8.self).uppercased() == "FIELDS"
            }
            guard let place else { return [] }
            let step = name == "hsetex" ? 2 : 1
            return stride(from: place + 2, to: words.count, by: step).map { words[$0] }
        }
    }

    /// Runs the command on only the chunks that can contain the given elements.
    private func apply(
        toElements names: [[UInt8]], of table: inout LongTable, _ texts: inout PieceTexts,
        _ context: Context
    ) -> OperationReply {
        let places = Set(names.map { table.byName.index(of: NamePlace($0)) }).sorted()
        let old = places.map { table.byName.text($0, &texts) }
        guard texts.missing.isEmpty else { return .null }
        let text = Array(old.joined())
        var part = text.isEmpty ? nil : StoredValue(text, table.type)
        let reply = apply(to: &part, context)
        let new = part?.bytes ?? []
        guard new != text else { return reply }
        if let place = places.first, places.count == 1 {
            table.byName.set(place, to: new)
            return reply
        }
        let elements = Dictionary(grouping: CollectionText.decode(new)) {
            table.byName.index(of: NamePlace($0))
        }
        // Update in reverse order, because removing an empty chunk shifts the later indexes.
        for (place, old) in zip(places, old).reversed() {
            let new = CollectionText.encode(elements[place] ?? [])
            if new != old { table.byName.set(place, to: new) }
        }
        return reply
    }

    /// Implements HSCAN, SSCAN and ZSCAN, returning a few chunks per call. The cursor is the name
    /// hash at which to resume, so every element that exists throughout the scan is returned.
    private func scan(
        _ table: LongTable, _ texts: inout PieceTexts, _ context: Context
    ) -> OperationReply {
        let start = NamePlace(cursor: words.count > 1 ? words[1] : [])
        let pieces = table.byName.pieces
        var (lines, count, index) = ([UInt8](), 0, start.map(table.byName.index(of:)) ?? 0)
        while index < pieces.count, count < 1 || count < leastScanned {
            var text = table.byName.text(index, &texts)
            if let start, table.byName.first(index) < start {
                let rest = CollectionText.decode(text).filter { NamePlace($0) >= start }
                text = CollectionText.encode(rest)
            }
            lines += text
            count += pieces[index].elements
            index += 1
        }
        var part = lines.isEmpty ? nil : StoredValue(lines, table.type)
        let reply = applyToAll(of: &part, context)
        guard case .array(let parts) = reply, parts.count == 2, index < pieces.count else {
            return reply
        }
        return .array([.bytes(table.byName.first(index).written), parts[1]])
    }

    /// The value of the COUNT option, 10 by default.
    private var leastScanned: Int {
        let place = words.firstIndex {
            String(decoding: $0.prefix(16), as: UTF8.self).uppercased() == "COUNT"
        }
        guard let place, place + 1 < words.count, let count = Int64(decimal: words[place + 1])
        else { return 10 }
        return Int(clamping: count)
    }

    /// The largest count for which random elements are picked chunk by chunk. A larger count loads
    /// the entire collection.
    private static let mostPicked = 10_000

    /// Implements SPOP and the random-element commands by running them on a random sample of the
    /// requested size.
    private func pick(
        from table: inout LongTable, _ texts: inout PieceTexts, _ context: Context
    ) -> OperationReply? {
        let count = words.count > 1 ? Int64(decimal: words[1]) ?? 0 : 1
        guard count.magnitude <= Self.mostPicked else { return nil }
        let places = Self.pick(Int(count.magnitude), of: table.byName.elements, context).sorted()
        var picked: [UInt8] = []
        var left: [(index: Int, text: [UInt8])] = []
        var (start, next) = (0, places[...])
        for (index, piece) in table.byName.pieces.enumerated() {
            defer { start += piece.elements }
            let here = next.prefix { $0 < start + piece.elements }
            guard !here.isEmpty else { continue }
            next = next.dropFirst(here.count)
            var text = table.byName.text(index, &texts)
            guard texts.missing.isEmpty else { continue }
            for place in here.reversed() {
                let line = CollectionText.lines(at: place - start..<place - start + 1, in: text)
                picked += text[line]
                text.removeSubrange(line)
            }
            left.append((index, text))
        }
        guard texts.missing.isEmpty else { return .null }
        var part = picked.isEmpty ? nil : StoredValue(picked, table.type)
        let reply = applyToAll(of: &part, context)
        if name == "spop", part == nil {
            for (index, text) in left.reversed() { table.byName.set(index, to: text) }
        }
        return reply
    }

    /// Loads all chunks and runs the command on the reassembled collection. This is the fallback
    /// for all other commands.
    private func apply(
        toWhole table: LongTable, in value: inout StoredValue?, _ context: Context
    ) -> OperationReply {
        guard table.byName.bytes <= LongList.mostAtOnce else {
            return Self.tooMany(table.byName.bytes)
        }
        guard let before = value?.joined() else { return .null }
        var all: StoredValue? = before
        var context = context
        context.longestValue = max(context.longestValue, LongList.mostAtOnce)
        let reply = apply(to: &all, context)
        if all != before { value = all }
        return reply
    }
}
