import GrepvineDistCore

/// The fast path for common commands on a large sorted set that is stored in one record. The record
/// is text with one member per line in score order, so a score is found by binary search.
extension AtomicCommand {
    func applyToSortedSet(
        _ value: inout StoredValue?, _ text: [UInt8], _ access: ElementAccess, _ context: Context
    ) -> CommandReply? {
        switch access {
        case .count: return .count(CollectionTextCodec.count(text))
        case .one where arguments.count == 2, .each where arguments.count == 2:
            guard let line = CollectionTextCodec.line(of: arguments[1], in: text) else {
                return access == .each ? .count(0) : .null
            }
            return apply(to: line, of: text, in: &value, context)
        case .rank(let isReversed) where arguments.count == 2:
            guard let line = CollectionTextCodec.line(of: arguments[1], in: text) else {
                return .null
            }
            let others = isReversed ? text[line.upperBound...] : text[..<line.lowerBound]
            return .count(CollectionTextCodec.count(Array(others)))
        case .scores(let isIncrement):
            return updateScoresInPlace(in: &value, text, isIncrement: isIncrement, context)
        case .pop(let atHead): return pop(atHead: atHead, from: &value, text, context)
        case .range, .ranks: return mayWrite ? nil : range(in: &value, text, access, context)
        case .scoreRange, .scoreCount:
            let isReversed = access == .scoreRange(isReversed: true)
            guard var lines = linesInScoreRange(in: text, isReversed: isReversed) else {
                return nil
            }
            if arguments.count > 3 { lines = limited(lines, of: text, isReversed: isReversed) }
            return apply(to: lines, of: text, in: &value, context)
        default: return nil
        }
    }

    private func range(
        in value: inout StoredValue?, _ text: [UInt8], _ access: ElementAccess, _ context: Context
    ) -> CommandReply? {
        let options = arguments.dropFirst(3).map {
            String(decoding: $0.prefix(16), as: UTF8.self).uppercasedKeyword
        }
        let isReversed = access == .ranks(isReversed: true) || options.contains("REV")
        if access == .range, options.contains("BYSCORE") {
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
        guard let maxCount = limitEnd else { return lines }
        let part = Array(text[lines])
        return isReversed
            ? lines.lowerBound
                + CollectionTextCodec.start(ofLast: maxCount, in: part)..<lines.upperBound
            : lines.lowerBound..<lines.lowerBound
                + CollectionTextCodec.end(ofFirst: maxCount, in: part)
    }

    /// Applies ZADD or ZINCRBY with at most 16 members directly to the text.
    private func updateScoresInPlace(
        in value: inout StoredValue?, _ text: [UInt8], isIncrement: Bool, _ context: Context
    ) -> CommandReply? {
        guard let change = try? ZAddArguments(arguments, isIncrement: isIncrement),
            change.pairs.count <= 16
        else {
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
