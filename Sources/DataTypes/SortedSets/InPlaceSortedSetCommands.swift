import GrepvineDistCore

/// The fast path for common commands on a large sorted set that is stored in one record. The record
/// is text with one member per line in score order, so a score is found by binary search.
extension AtomicCommand {
    func applyToSortedSet(
        _ value: inout StoredValue?, _ text: [UInt8], _ context: Context
    ) -> CommandReply? {
        switch name {
        case "zcard" where arguments.count == 1: return .count(CollectionTextCodec.count(text))
        case "zscore" where arguments.count == 2, "zrem" where arguments.count == 2:
            guard let line = CollectionTextCodec.line(of: arguments[1], in: text) else {
                return name == "zrem" ? .count(0) : .null
            }
            return apply(to: line, of: text, in: &value, context)
        case "zrank" where arguments.count == 2, "zrevrank" where arguments.count == 2:
            guard let line = CollectionTextCodec.line(of: arguments[1], in: text) else {
                return .null
            }
            let isReversed = name == "zrevrank"
            let others = isReversed ? text[line.upperBound...] : text[..<line.lowerBound]
            return .count(CollectionTextCodec.count(Array(others)))
        case "zadd" where arguments.count > 2, "zincrby" where arguments.count == 3:
            return updateScoresInPlace(in: &value, text, context)
        case "zpopmin", "zpopmax":
            return pop(atHead: name == "zpopmin", from: &value, text, context)
        case "zrange" where arguments.count > 2, "zrevrange" where arguments.count > 2:
            return range(in: &value, text, context)
        case "zrangebyscore" where arguments.count > 2,
            "zrevrangebyscore" where arguments.count > 2,
            "zcount" where arguments.count == 3, "zremrangebyscore" where arguments.count == 3:
            let isReversed = name == "zrevrangebyscore"
            guard var lines = linesInScoreRange(in: text, isReversed: isReversed) else {
                return nil
            }
            if arguments.count > 3 { lines = limited(lines, of: text, isReversed: isReversed) }
            return apply(to: lines, of: text, in: &value, context)
        default: return nil
        }
    }

    private func range(
        in value: inout StoredValue?, _ text: [UInt8], _ context: Context
    ) -> CommandReply? {
        let options = arguments.dropFirst(3).map {
            String(decoding: $0.prefix(16), as: UTF8.self).uppercasedKeyword
        }
        let isReversed = name == "zrevrange" || options.contains("REV")
        if name == "zrange", options.contains("BYSCORE") {
            return linesInScoreRange(in: text, isReversed: isReversed).flatMap {
                apply(
                    to: limited($0, of: text, isReversed: isReversed), of: text, in: &value,
                    context)
            }
        }
        guard !options.contains("BYLEX"), !options.contains("LIMIT"),
            let lines = lines(from: 1, of: text, isReversed: isReversed)
        else { return nil }
        return apply(
            to: lines, of: text, in: &value, context,
            as: [arguments[0]] + Self.fullRange + arguments.dropFirst(3))
    }

    /// Returns the byte range of the members whose scores lie between the min and max arguments.
    private func linesInScoreRange(in text: [UInt8], isReversed: Bool) -> Range<Int>? {
        guard let first = Self.scoreBound(arguments[isReversed ? 2 : 1]),
            let last = Self.scoreBound(arguments[isReversed ? 1 : 2])
        else { return nil }
        let start = CollectionTextCodec.firstLine(in: text) { line in
            let score = ScoredMember.score(ofLine: line)
            return score < first.value || !first.isInclusive && score == first.value
        }
        let end = CollectionTextCodec.firstLine(in: text, from: start) { line in
            let score = ScoredMember.score(ofLine: line)
            return score < last.value || last.isInclusive && score == last.value
        }
        return start..<end
    }

    /// Narrows `lines` to the first offset + count members of the command's LIMIT option, or to the
    /// last ones if `isReversed` is set.
    private func limited(
        _ lines: Range<Int>, of text: [UInt8], isReversed: Bool
    ) -> Range<Int> {
        let position = arguments.firstIndex {
            String(decoding: $0, as: UTF8.self).uppercasedKeyword == "LIMIT"
        }
        guard let position, position + 2 < arguments.count,
            let offset = Int64(decimal: arguments[position + 1]),
            let count = Int64(decimal: arguments[position + 2]), offset >= 0, count >= 0
        else { return lines }
        let maxCount = Int(clamping: offset.addingReportingOverflow(count).partialValue)
        guard maxCount >= 0 else { return lines }
        let part = Array(text[lines])
        return isReversed
            ? lines.lowerBound
                + CollectionTextCodec.start(ofLast: maxCount, in: part)..<lines.upperBound
            : lines.lowerBound..<lines.lowerBound
                + CollectionTextCodec.end(ofFirst: maxCount, in: part)
    }

    /// Applies ZADD or ZINCRBY with at most 16 members directly to the text.
    private func updateScoresInPlace(
        in value: inout StoredValue?, _ text: [UInt8], _ context: Context
    ) -> CommandReply? {
        guard let change = try? ZAddArguments(arguments), change.pairs.count <= 16 else {
            return nil
        }
        let added = change.pairs.reduce(0) { $0 + 2 * $1.member.count + 32 }
        guard text.count + added <= context.maxValueSize else { return nil }
        var tally = ZAddArguments.Tally()
        for pair in change.pairs {
            // Returning nil here leaves no partial update: only an increment can fail, and an
            // increment has just one score-member pair.
            guard let lines = value?.lines,
                let old = findMember(of: pair.member, in: lines),
                let new = try? change.score(of: pair, after: old.score, &tally)
            else { return nil }
            guard let score = new.score, score != old.score else { continue }
            let member = ScoredMember(member: pair.member, score: score)
            value?.edit { text in
                if let line = old.line { text.removeSubrange(line) }
                let position = CollectionTextCodec.firstLine(in: text, notBelow: member)
                text.insert(contentsOf: CollectionTextCodec.encode([member.element]), at: position)
            }
        }
        return change.reply(tally)
    }

    private func findMember(
        of member: [UInt8], in text: [UInt8]
    ) -> (line: Range<Int>?, score: Double?)? {
        guard let line = CollectionTextCodec.line(of: member, in: text) else { return (nil, nil) }
        return (line, ScoredMember(CollectionTextCodec.element(text[line])).score)
    }
}
