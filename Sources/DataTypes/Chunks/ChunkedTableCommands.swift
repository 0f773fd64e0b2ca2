import GrepvineDistCore

/// Commands on chunked hashes, sets and sorted sets (docs/design/data-types.md). Most commands
/// access only a few elements. Such a command runs on a temporary unchunked collection that holds
/// those elements, and the result is written back to the chunks.
extension AtomicCommand {
    /// Applies the command to a chunked hash, set or sorted set. If it needs chunks that are not
    /// loaded, they are listed in `StoredValue.missingChunks` and the reply must be ignored.
    func apply(toTable value: inout StoredValue?, _ access: ElementAccess, _ context: Context)
        -> CommandReply
    {
        value?.parse()
        guard var table = value.flatMap({ ChunkedTable(of: $0) }) else {
            return .error("ERR the value is corrupt: its chunk index is invalid")
        }
        var loadedChunks = LoadedChunks(value?.availableChunks ?? AvailableChunks())
        guard let reply = apply(to: &table, &loadedChunks, access, context) else {
            return apply(toEntire: &value, size: table.byName.bytes, context)
        }
        if loadedChunks.missing.isEmpty, table.hasStagedChunks {
            table.commit(to: &value, &loadedChunks)
        }
        guard loadedChunks.missing.isEmpty else {
            value?.missingChunks = loadedChunks.missing
            return .null
        }
        return reply
    }

    /// Applies the command to the chunks that it accesses. Returns nil if it needs all elements.
    private func apply(
        to table: inout ChunkedTable, _ loadedChunks: inout LoadedChunks, _ access: ElementAccess,
        _ context: Context
    ) -> CommandReply? {
        switch access {
        case .count: return .count(table.byName.elements)
        case .scan: return scan(table, &loadedChunks, context)
        case .random: return pick(from: &table, &loadedChunks, context)
        default: break
        }
        if table.type == .sortedSet {
            return apply(toSortedSet: &table, &loadedChunks, access, context)
        }
        guard let names = accessedElements(access) else { return nil }
        return apply(toElements: names, of: &table, &loadedChunks, context)
    }

    /// The fields or members that the command accesses, or nil if it accesses the entire
    /// collection.
    private func accessedElements(_ access: ElementAccess) -> [[UInt8]]? {
        switch access {
        case .one: return Array(arguments.dropFirst().prefix(1))
        case .each, .several, .values: return Array(arguments.dropFirst())
        case .pairs: return stride(from: 1, to: arguments.count, by: 2).map { arguments[$0] }
        case .fields(let step):
            let position = arguments.firstIndex {
                String(decoding: $0.prefix(16), as: UTF8.self).uppercasedKeyword == "FIELDS"
            }
            guard let position else { return [] }
            return stride(from: position + 2, to: arguments.count, by: step).map { arguments[$0] }
        default: return nil
        }
    }

    /// Runs the command on a collection that holds only the given elements, and writes the result
    /// back. If they all belong to one chunk, it runs on that chunk, which also removes the expired
    /// fields there.
    private func apply(
        toElements names: [[UInt8]], of table: inout ChunkedTable,
        _ loadedChunks: inout LoadedChunks,
        _ context: Context
    ) -> CommandReply {
        let groups = table.namesByChunk(names)
        if groups.count == 1 {
            let text = table.byName.text(groups[0].index, &loadedChunks)
            guard loadedChunks.missing.isEmpty else { return .null }
            let (reply, new) = apply(toText: text, of: table.type, context)
            if let new { table.byName.stage(groups[0].index, to: new) }
            return reply
        }
        let texts = groups.map { table.byName.text($0.index, &loadedChunks) }
        guard loadedChunks.missing.isEmpty else { return .null }
        let parts = zip(groups, texts).map { CollectionTextCodec.partition($1, byNames: $0.items) }
        let named = parts.reduce(into: [UInt8]()) { $0 += $1.named }
        let (reply, new) = apply(toText: named, of: table.type, context)
        guard let new else { return reply }
        let lines = table.byName.linesByChunk(new)
        // Update in reverse order, because removing an empty chunk shifts the later indexes.
        for (group, part) in zip(groups, parts).reversed() {
            let new = lines[group.index] ?? []
            if new != part.named { table.byName.stage(group.index, to: part.others + new) }
        }
        return reply
    }

    /// Runs the command on a collection with the given lines. Also returns its new lines, or nil if
    /// they are unchanged.
    private func apply(
        toText text: [UInt8], of type: ContentType, _ context: Context
    ) -> (reply: CommandReply, new: [UInt8]?) {
        var subset = text.isEmpty ? nil : StoredValue(text, type)
        let reply = apply(to: &subset, context)
        let new = subset?.bytes ?? []
        return (reply, new.hasSameBytes(as: text) ? nil : new)
    }

    /// Implements HSCAN, SSCAN and ZSCAN, returning a few chunks per call. The cursor is the name
    /// hash at which to resume, so every element that exists throughout the scan is returned.
    private func scan(
        _ table: ChunkedTable, _ loadedChunks: inout LoadedChunks, _ context: Context
    ) -> CommandReply {
        let start = NameHashSortKey(cursor: arguments.count > 1 ? arguments[1] : [])
        let chunks = table.byName.chunks
        var (lines, count, index) = ([UInt8](), 0, start.map(table.byName.index(of:)) ?? 0)
        while index < chunks.count, count < 1 || count < scanCount {
            var text = table.byName.text(index, &loadedChunks)
            if let start, table.byName.lowerBound(index) < start {
                let rest = CollectionTextCodec.decode(text).filter { NameHashSortKey($0) >= start }
                text = CollectionTextCodec.encode(rest)
            }
            lines += text
            count += chunks[index].elements
            index += 1
        }
        var subset = lines.isEmpty ? nil : StoredValue(lines, table.type)
        let reply = applyToAllElements(of: &subset, context)
        guard case .array(let parts) = reply, parts.count == 2, index < chunks.count else {
            return reply
        }
        return .array([.bytes(table.byName.lowerBound(index).encoded), parts[1]])
    }

    /// The value of the COUNT option, 10 by default.
    private var scanCount: Int {
        let position = arguments.firstIndex {
            String(decoding: $0.prefix(16), as: UTF8.self).uppercasedKeyword == "COUNT"
        }
        guard let position, position + 1 < arguments.count,
            let count = Int64(decimal: arguments[position + 1])
        else { return 10 }
        return Int(clamping: count)
    }

    /// The largest count for which random elements are picked chunk by chunk. A larger count loads
    /// the entire collection.
    private static let maxRandomCount = 10_000

    /// Implements SPOP and the random-element commands by running them on a random sample of the
    /// requested size.
    private func pick(
        from table: inout ChunkedTable, _ loadedChunks: inout LoadedChunks, _ context: Context
    ) -> CommandReply? {
        let count = arguments.count > 1 ? Int64(decimal: arguments[1]) ?? 0 : 1
        guard count.magnitude <= Self.maxRandomCount else { return nil }
        let positions = Self.randomIndexes(Int(count.magnitude), of: table.byName.elements, context)
            .sorted()
        var picked: [UInt8] = []
        var remainders: [(index: Int, text: [UInt8])] = []
        var (start, next) = (0, positions[...])
        for (index, chunk) in table.byName.chunks.enumerated() {
            defer { start += chunk.elements }
            let inChunk = next.prefix { $0 < start + chunk.elements }
            guard !inChunk.isEmpty else { continue }
            next = next.dropFirst(inChunk.count)
            var text = table.byName.text(index, &loadedChunks)
            guard loadedChunks.missing.isEmpty else { continue }
            for position in inChunk.reversed() {
                let line = CollectionTextCodec.lines(
                    at: position - start..<position - start + 1, in: text)
                picked += text[line]
                text.removeSubrange(line)
            }
            remainders.append((index, text))
        }
        guard loadedChunks.missing.isEmpty else { return .null }
        var subset = picked.isEmpty ? nil : StoredValue(picked, table.type)
        let reply = applyToAllElements(of: &subset, context)
        if mayWrite, subset == nil {
            for (index, text) in remainders.reversed() { table.byName.stage(index, to: text) }
        }
        return reply
    }

    /// Loads all chunks and runs the command on the reassembled collection. This is the fallback
    /// for all other commands.
    func apply(toEntire value: inout StoredValue?, size: Int, _ context: Context) -> CommandReply {
        guard size <= ChunkedList.maxLoadSize else { return Self.loadLimitError(size) }
        guard let before = value?.reassembled() else { return .null }
        var all: StoredValue? = before
        let reply = apply(to: &all, context)
        if all != before { value = all }
        return reply
    }
}
