import GrepvineDistCore

/// Commands on chunked sorted sets (decision 0049).
extension Operation {
    /// Applies the command to the chunks that it accesses. Returns nil if it needs all members.
    func apply(
        toSortedSet table: inout LongTable, _ texts: inout PieceTexts, _ context: Context
    ) -> OperationReply? {
        let count = table.byScore.elements
        switch name {
        case "zscore", "zmscore", "zrem":
            return apply(toMembers: Array(words.dropFirst()), of: &table, &texts, context)
        case "zadd", "zincrby":
            let members = (try? ScoreChange(words))?.pairs.map(\.member) ?? []
            return apply(toMembers: members, of: &table, &texts, context)
        case "zrank" where words.count > 1, "zrevrank" where words.count > 1:
            return rank(in: &table, &texts, context)
        case "zpopmin", "zpopmax":
            let number = words.count > 1 ? Int64(decimal: words[1]) ?? 0 : 1
            let most = min(count, max(0, Int(clamping: number)))
            return apply(
                toPlaces: name == "zpopmin" ? 0..<most : count - most..<count, of: &table, &texts,
                context)
        case "zremrangebyrank", "zrange", "zrevrange":
            let options = words.dropFirst(3).map {
                String(decoding: $0.prefix(16), as: UTF8.self).uppercased()
            }
            let isReversed = name == "zrevrange" || options.contains("REV")
            if name == "zrange", options.contains("BYSCORE") {
                return apply(toScoresOf: &table, isReversed: isReversed, &texts, context)
            }
            guard !options.contains("BYLEX"), !options.contains("LIMIT"), words.count > 2,
                let first = Int64(decimal: words[1]), let last = Int64(decimal: words[2])
            else { return nil }
            let places = Self.places(first, last, of: count)
            return apply(
                toPlaces: isReversed
                    ? count - places.upperBound..<count - places.lowerBound : places,
                of: &table, &texts, context,
                as: [words[0]] + Self.everything + words.dropFirst(3))
        case "zrangebyscore", "zrevrangebyscore", "zcount", "zremrangebyscore":
            return apply(
                toScoresOf: &table, isReversed: name == "zrevrangebyscore", &texts, context)
        default: return nil
        }
    }

    /// Runs the command on a sorted set that holds only the given members, and writes the result
    /// back.
    private func apply(
        toMembers names: [[UInt8]], of table: inout LongTable, _ texts: inout PieceTexts,
        _ context: Context
    ) -> OperationReply {
        var old: [Scored] = []
        for name in Set(names) {
            let text = table.byName.text(table.byName.index(of: NamePlace(name)), &texts)
            if let line = CollectionText.line(of: name, in: text) {
                old.append(Scored(CollectionText.element(text[line])))
            }
        }
        guard texts.missing.isEmpty else { return .null }
        old.sort(by: <)
        var part = old.isEmpty ? nil : StoredValue(.members(old), .sortedSet, expiry: nil)
        let reply = applyToAll(of: &part, context)
        table.replace(old, by: (try? Self.members(part)) ?? [], &texts)
        return reply
    }

    private func rank(
        in table: inout LongTable, _ texts: inout PieceTexts, _ context: Context
    ) -> OperationReply {
        let name = words[1]
        let named = table.byName.text(table.byName.index(of: NamePlace(name)), &texts)
        guard texts.missing.isEmpty else { return .null }
        let line = CollectionText.line(of: name, in: named)
        var part = line.map { StoredValue(Array(named[$0]), .sortedSet) }
        let reply = applyToAll(of: &part, context)
        guard let line else { return reply }
        let member = Scored(CollectionText.element(named[line]))
        let index = table.byScore.index(of: member)
        let text = table.byScore.text(index, &texts)
        let start = CollectionText.firstLine(in: text) {
            Scored(CollectionText.element($0)) < member
        }
        let before =
            table.byScore.pieces[..<index].reduce(0) { $0 + $1.elements }
            + CollectionText.count(Array(text[..<start]))
        let isReversed = self.name == "zrevrank"
        let rank = OperationReply.count(
            isReversed ? table.byScore.elements - 1 - before : before)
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
        toPlaces places: Range<Int>, of table: inout LongTable, _ texts: inout PieceTexts,
        _ context: Context, as words: [[UInt8]]? = nil
    ) -> OperationReply {
        let text = table.lines(at: places, &texts)
        guard text.count <= LongList.mostAtOnce else { return Self.tooMany(text.count) }
        guard texts.missing.isEmpty else { return .null }
        return apply(toLines: text, of: &table, &texts, context, as: words ?? self.words)
    }

    private func apply(
        toLines text: [UInt8], of table: inout LongTable, _ texts: inout PieceTexts,
        _ context: Context, as words: [[UInt8]]
    ) -> OperationReply {
        var part = text.isEmpty ? nil : StoredValue(text, .sortedSet)
        let reply = Operation(words).apply(to: &part, context)
        if part?.bytes ?? [] != text {
            let old = CollectionText.decode(text).map { Scored($0) }
            table.replace(old, by: (try? Self.members(part)) ?? [], &texts)
        }
        return reply
    }

    /// Runs the command on the chunks that overlap its score range.
    private func apply(
        toScoresOf table: inout LongTable, isReversed: Bool, _ texts: inout PieceTexts,
        _ context: Context
    ) -> OperationReply? {
        guard words.count > 2, let first = Self.scoreEnd(words[isReversed ? 2 : 1]),
            let last = Self.scoreEnd(words[isReversed ? 1 : 2])
        else { return nil }
        let row = table.byScore
        let all = row.pieces
        let start = table.byScore.index(of: Scored(member: [], score: first.value))
        let end = (start..<all.count).first { row.first($0).score > last.value } ?? all.count
        var pieces = start..<max(start + 1, end)
        if name == "zcount" {
            // Chunks entirely inside the range are counted from the index without being loaded.
            let whole = pieces.filter { index in
                index > 0 && index + 1 < all.count && first.admits(row.first(index).score, <)
                    && last.admits(row.first(index + 1).score, >)
            }
            let text = pieces.filter { !whole.contains($0) }.map { row.text($0, &texts) }
            guard texts.missing.isEmpty else { return .null }
            let reply = apply(
                toLines: Array(text.joined()), of: &table, &texts, context, as: words)
            guard case .integer(let number) = reply else { return reply }
            return .integer(whole.reduce(number) { $0 + Int64(all[$1].elements) })
        }
        if let most = mostWithLimit {
            // The first chunk is not counted, because it may have no member in the range.
            var found = 0
            let order = isReversed ? Array(pieces.reversed()) : Array(pieces)
            let needed = order.prefix { index in
                defer { if index != order[0] { found += all[index].elements } }
                return found < most
            }
            if let one = needed.first, let other = needed.last {
                pieces = min(one, other)..<max(one, other) + 1
            }
        }
        let bytes = all[pieces].reduce(0) { $0 + $1.bytes }
        guard bytes <= LongList.mostAtOnce else { return Self.tooMany(bytes) }
        let text = pieces.map { row.text($0, &texts) }
        guard texts.missing.isEmpty else { return .null }
        return apply(toLines: Array(text.joined()), of: &table, &texts, context, as: words)
    }

    /// The sum of LIMIT's offset and count, which bounds the members to read. Nil if there is no
    /// limit.
    private var mostWithLimit: Int? {
        let place = words.firstIndex { String(decoding: $0, as: UTF8.self).uppercased() == "LIMIT" }
        guard let place, place + 2 < words.count, let offset = Int64(decimal: words[place + 1]),
            let count = Int64(decimal: words[place + 2]), offset >= 0, count >= 0
        else { return nil }
        let (most, overflows) = offset.addingReportingOverflow(count)
        return overflows ? nil : Int(clamping: most)
    }
}

extension RangeEnd<Double> {
    /// Returns whether a score is on the inner side of this bound.
    fileprivate func admits(_ score: Double, _ isInside: (Double, Double) -> Bool) -> Bool {
        isInside(value, score) || isIncluded && value == score
    }
}
