import GrepvineDistCore

/// Commands on chunked sorted sets (docs/design/data-types.md).
extension AtomicCommand {
    /// Applies the command to the chunks that it accesses. Returns nil if it needs all members.
    func apply(
        toSortedSet table: inout ChunkedTable, _ loadedChunks: inout LoadedChunks,
        _ access: ElementAccess, _ context: Context
    ) -> CommandReply? {
        switch access {
        case .one, .several, .each:
            return apply(
                toMembers: Array(arguments.dropFirst()), of: &table, &loadedChunks, context)
        case .scores(let isIncrement):
            let members =
                (try? ZAddArguments(arguments, isIncrement: isIncrement))?.pairs.map(\.member) ?? []
            return apply(toMembers: members, of: &table, &loadedChunks, context)
        case .locations:
            let members = stride(from: arguments.count - 1, to: 2, by: -3).map { arguments[$0] }
            return apply(toMembers: members, of: &table, &loadedChunks, context)
        case .rank(let isReversed) where arguments.count > 1:
            return rank(in: &table, isReversed: isReversed, &loadedChunks, context)
        case .pop(let atHead):
            let count = table.byScore.elements
            let number = arguments.count > 1 ? Int64(decimal: arguments[1]) ?? 0 : 1
            let maxCount = min(count, max(0, Int(clamping: number)))
            return apply(
                toRanks: atHead ? 0..<maxCount : count - maxCount..<count, of: &table,
                &loadedChunks,
                context)
        case .ranks, .range:
            let options = arguments.dropFirst(3).map {
                String(decoding: $0.prefix(16), as: UTF8.self).uppercasedKeyword
            }
            let isReversed = access == .ranks(isReversed: true) || options.contains("REV")
            if access == .range, options.contains("BYSCORE") {
                return apply(toScoresOf: &table, isReversed: isReversed, &loadedChunks, context)
            }
            guard !options.contains("BYLEX"), !options.contains("LIMIT"), arguments.count > 2,
                let first = Int64(decimal: arguments[1]), let last = Int64(decimal: arguments[2])
            else { return nil }
            let count = table.byScore.elements
            let ranks = Self.clampedRange(first, last, of: count)
            return apply(
                toRanks: isReversed
                    ? count - ranks.upperBound..<count - ranks.lowerBound : ranks,
                of: &table, &loadedChunks, context,
                as: [arguments[0]] + Self.fullRange + arguments.dropFirst(3))
        case .scoreRange, .scoreCount:
            let isReversed = access == .scoreRange(isReversed: true)
            return apply(toScoresOf: &table, isReversed: isReversed, &loadedChunks, context)
        default: return nil
        }
    }

    /// Runs the command on a sorted set that holds only the given members, and writes the result
    /// back.
    private func apply(
        toMembers names: [[UInt8]], of table: inout ChunkedTable,
        _ loadedChunks: inout LoadedChunks,
        _ context: Context
    ) -> CommandReply {
        var old: [ScoredMember] = []
        for (index, names) in table.namesByChunk(names) {
            let text = table.byName.text(index, &loadedChunks)
            guard loadedChunks.missing.isEmpty else { continue }
            for line in CollectionTextCodec.lineRanges(of: names, in: text) {
                old.append(ScoredMember(CollectionTextCodec.element(text[line])))
            }
        }
        guard loadedChunks.missing.isEmpty else { return .null }
        old.sort(by: <)
        var subset = old.isEmpty ? nil : StoredValue(.members(old), .sortedSet, expiry: nil)
        let reply = applyToAllElements(of: &subset, context)
        table.replace(old, by: (try? Self.members(subset)) ?? [], &loadedChunks)
        return reply
    }

    private func rank(
        in table: inout ChunkedTable, isReversed: Bool, _ loadedChunks: inout LoadedChunks,
        _ context: Context
    ) -> CommandReply {
        let name = arguments[1]
        let named = table.byName.text(table.byName.index(of: NameHashSortKey(name)), &loadedChunks)
        guard loadedChunks.missing.isEmpty else { return .null }
        let line = CollectionTextCodec.line(of: name, in: named)
        var subset = line.map { StoredValue(Array(named[$0]), .sortedSet) }
        let reply = applyToAllElements(of: &subset, context)
        guard let line else { return reply }
        let member = ScoredMember(CollectionTextCodec.element(named[line]))
        let index = table.byScore.index(of: member)
        let text = table.byScore.text(index, &loadedChunks)
        let start = CollectionTextCodec.firstLine(in: text, notBelow: member)
        let before =
            table.byScore.chunks[..<index].reduce(0) { $0 + $1.elements }
            + CollectionTextCodec.count(Array(text[..<start]))
        let rank = CommandReply.count(isReversed ? table.byScore.elements - 1 - before : before)
        switch reply {
        case .integer: return rank
        case .array(let replies): return .array([rank] + replies.dropFirst())
        default: return reply
        }
    }

    /// Runs the command on a sorted set that holds only the members with the given ranks, and
    /// writes the result back.
    ///
    /// - Parameter arguments: A replacement command, adjusted to those members.
    private func apply(
        toRanks ranks: Range<Int>, of table: inout ChunkedTable, _ loadedChunks: inout LoadedChunks,
        _ context: Context, as arguments: [[UInt8]]? = nil
    ) -> CommandReply {
        let text = table.lines(at: ranks, &loadedChunks)
        guard text.count <= ChunkedList.maxLoadSize else { return Self.loadLimitError(text.count) }
        guard loadedChunks.missing.isEmpty else { return .null }
        return apply(
            toLines: text, of: &table, &loadedChunks, context, as: arguments ?? self.arguments)
    }

    private func apply(
        toLines text: [UInt8], of table: inout ChunkedTable, _ loadedChunks: inout LoadedChunks,
        _ context: Context, as arguments: [[UInt8]]
    ) -> CommandReply {
        var subset = text.isEmpty ? nil : StoredValue(text, .sortedSet)
        let reply = AtomicCommand(arguments).apply(to: &subset, context)
        if subset?.bytes ?? [] != text {
            let old = CollectionTextCodec.decode(text).map { ScoredMember($0) }
            table.replace(old, by: (try? Self.members(subset)) ?? [], &loadedChunks)
        }
        return reply
    }

    /// Runs the command on the chunks that overlap its score range.
    private func apply(
        toScoresOf table: inout ChunkedTable, isReversed: Bool, _ loadedChunks: inout LoadedChunks,
        _ context: Context
    ) -> CommandReply? {
        guard arguments.count > 2, let first = Self.scoreBound(arguments[isReversed ? 2 : 1]),
            let last = Self.scoreBound(arguments[isReversed ? 1 : 2])
        else { return nil }
        let chunkIndex = table.byScore
        let all = chunkIndex.chunks
        let start = table.byScore.index(of: ScoredMember(member: [], score: first.value))
        let end =
            (start..<all.count).first { chunkIndex.lowerBound($0).score > last.value } ?? all.count
        var chunks = start..<min(max(start + 1, end), all.count)
        if definition?.elements == .scoreCount {
            // Chunks entirely inside the range are counted from the index without being loaded.
            let fullyCovered = chunks.filter { index in
                index > 0 && index + 1 < all.count
                    && first.admits(chunkIndex.lowerBound(index).score, <)
                    && last.admits(chunkIndex.lowerBound(index + 1).score, >)
            }
            let text = chunks.filter { !fullyCovered.contains($0) }.map {
                chunkIndex.text($0, &loadedChunks)
            }
            guard loadedChunks.missing.isEmpty else { return .null }
            let reply = apply(
                toLines: Array(text.joined()), of: &table, &loadedChunks, context, as: arguments)
            guard case .integer(let number) = reply else { return reply }
            return .integer(fullyCovered.reduce(number) { $0 + Int64(all[$1].elements) })
        }
        if let maxCount = limitEnd {
            // Count members until there are enough for LIMIT. The first chunk visited is not
            // counted, because it may have no member in the score range.
            var found = 0
            let order = isReversed ? Array(chunks.reversed()) : Array(chunks)
            let needed = order.prefix { index in
                defer { if index != order[0] { found += all[index].elements } }
                return found < maxCount
            }
            if let one = needed.first, let other = needed.last {
                chunks = min(one, other)..<max(one, other) + 1
            }
        }
        let bytes = all[chunks].reduce(0) { $0 + $1.bytes }
        guard bytes <= ChunkedList.maxLoadSize else { return Self.loadLimitError(bytes) }
        let text = chunks.map { chunkIndex.text($0, &loadedChunks) }
        guard loadedChunks.missing.isEmpty else { return .null }
        return apply(
            toLines: Array(text.joined()), of: &table, &loadedChunks, context, as: arguments)
    }

    /// The sum of LIMIT's offset and count, which bounds the members to read. Nil if there is no
    /// limit.
    var limitEnd: Int? {
        let position = arguments.firstIndex {
            String(decoding: $0, as: UTF8.self).uppercasedKeyword == "LIMIT"
        }
        guard let position, position + 2 < arguments.count,
            let offset = Int64(decimal: arguments[position + 1]),
            let count = Int64(decimal: arguments[position + 2]), offset >= 0, count >= 0
        else { return nil }
        let (maxCount, overflows) = offset.addingReportingOverflow(count)
        return overflows ? nil : Int(clamping: maxCount)
    }
}

extension RangeBound<Double> {
    /// Returns whether a score satisfies this bound of a range. `isInside` is `<` for a lower bound
    /// and `>` for an upper bound.
    fileprivate func admits(_ score: Double, _ isInside: (Double, Double) -> Bool) -> Bool {
        isInside(value, score) || isInclusive && value == score
    }
}
