import GrepvineDistCore

/// A member of a sorted set with its score.
struct ScoredMember: Hashable, Sendable {
    let member: [UInt8]
    var score: Double

    /// The member as an element of the stored text.
    var element: CollectionElement { CollectionElement(member, Array(score.shortestText.utf8)) }

    init(member: [UInt8], score: Double) {
        self.member = member
        self.score = score
    }

    init(_ element: CollectionElement) {
        self.init(member: element.name, score: AtomicCommand.parseDouble(element.value ?? []) ?? 0)
    }

    /// Returns the score on a member's line, which has no line feed, without decoding the member.
    static func score(ofLine line: ArraySlice<UInt8>) -> Double {
        guard let tab = line.firstIndex(of: CollectionTextCodec.tab) else { return 0 }
        let text = line[(tab + 1)...]
        return Double(digits: text) ?? AtomicCommand.parseDouble(Array(text)) ?? 0
    }

    /// Orders by score, then lexicographically by member.
    static func < (left: Self, right: Self) -> Bool {
        left.score != right.score
            ? left.score < right.score : left.member.lexicographicallyPrecedes(right.member)
    }
}

/// The inclusive or exclusive bound of a range.
struct RangeBound<Value> {
    let value: Value
    let isInclusive: Bool
}

extension AtomicCommand {
    /// The single-key sorted set commands. Members are stored in score order.
    static let sortedSetCommands: [CommandDefinition] = sortedSetWrites + sortedSetReads

    private static let sortedSetWrites: [CommandDefinition] = [
        .writes(
            "zadd", -4, "sortedset", "Adds members to a sorted set, or updates their scores.",
            traits: [.fast, .keyspaceEvent], access: .write, elements: .scores(isIncrement: false)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            try updateScores(&value, arguments, isIncrement: false)
        },
        .writes(
            "zincrby", 4, "sortedset", "Increments the score of a sorted set member.",
            traits: .fast, elements: .scores(isIncrement: true)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            try updateScores(&value, arguments, isIncrement: true)
        },
        .writes(
            "zrem", -3, "sortedset", "Removes members from a sorted set.",
            traits: [.fast, .removes], access: .write, elements: .each
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let names = Set(arguments.rest(1))
            return try remove(from: &value) { _, member in names.contains(member.member) }
        },
        .writes(
            "zremrangebyscore", 4, "sortedset",
            "Removes the members of a sorted set in a range of scores.", traits: .removes,
            access: .write, elements: .scoreRange(isReversed: false)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let range = try scoreFilter(arguments[1], arguments[2])
            return try remove(from: &value) { _, member in range(member) }
        },
        .writes(
            "zremrangebyrank", 4, "sortedset",
            "Removes the members of a sorted set in a range of ranks.", traits: .removes,
            access: .write, elements: .ranks(isReversed: false)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let count = try members(value).count
            let positions = clampedRange(
                try arguments.integer(1), try arguments.integer(2), of: count)
            return try remove(from: &value) { position, _ in positions.contains(position) }
        },
        .writes(
            "zremrangebylex", 4, "sortedset",
            "Removes the members of a sorted set in a lexicographical range.", traits: .removes,
            access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let range = try lexFilter(arguments[1], arguments[2])
            return try remove(from: &value) { _, member in range(member) }
        },
        pop("zpopmin", "Removes and returns the members with the lowest scores.", highest: false),
        pop("zpopmax", "Removes and returns the members with the highest scores.", highest: true),
    ]

    private static let sortedSetReads: [CommandDefinition] = [
        .reads(
            "zscore", 3, "sortedset", "Returns the score of a sorted set member.", traits: .fast,
            elements: .one
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let name = try arguments[1]
            return try members(value).first { $0.member == name }.map { .double($0.score) }
                ?? .null
        },
        .reads(
            "zmscore", -3, "sortedset", "Returns the scores of several sorted set members.",
            traits: .fast, elements: .several
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let scoreFilter = Dictionary(
                try members(value).map { ($0.member, $0.score) }, uniquingKeysWith: { $1 })
            return .array(arguments.rest(1).map { scoreFilter[$0].map { .double($0) } ?? .null })
        },
        .reads(
            "zcard", 2, "sortedset", "Returns the number of members in a sorted set.",
            traits: .fast, access: [], elements: .count
        ) {
            (value, _, _) throws(CommandFailure) in .count(try members(value).count)
        },
        .reads(
            "zcount", 4, "sortedset", "Counts the members of a sorted set in a range of scores.",
            traits: .fast, elements: .scoreCount
        ) {
            (value, arguments, _) throws(CommandFailure) in
            .count(try members(value).count(where: try scoreFilter(arguments[1], arguments[2])))
        },
        .reads(
            "zlexcount", 4, "sortedset",
            "Counts the members of a sorted set in a lexicographical range.", traits: .fast
        ) {
            (value, arguments, _) throws(CommandFailure) in
            .count(try members(value).count(where: try lexFilter(arguments[1], arguments[2])))
        },
        rank(
            "zrank", "Returns the rank of a member, counting from the lowest score.",
            reversed: false),
        rank(
            "zrevrank", "Returns the rank of a member, counting from the highest score.",
            reversed: true),
        range(
            "zrange",
            "Returns a range of sorted set members by rank, score or lexicographical order.", .range
        ),
        range(
            "zrevrange", "Returns the members in a range of ranks, highest score first.",
            .ranks(isReversed: true), implying: "REV"),
        range(
            "zrangebyscore", "Returns the members in a range of scores, lowest score first.",
            .scoreRange(isReversed: false), implying: "BYSCORE"),
        range(
            "zrevrangebyscore", "Returns the members in a range of scores, highest score first.",
            .scoreRange(isReversed: true), implying: "BYSCORE", "REV"),
        range(
            "zrangebylex", "Returns the members in a lexicographical range.", .lexRange,
            implying: "BYLEX"),
        range(
            "zrevrangebylex", "Returns the members in a lexicographical range, in reverse order.",
            .lexRange, implying: "BYLEX", "REV"),
        .reads(
            "zrandmember", -2, "sortedset", "Returns random members of a sorted set.",
            elements: .random
        ) {
            (value, arguments, context) throws(CommandFailure) in
            try randomElements(try elements(value, .sortedSet), arguments, context) { element in
                .double(parseDouble(element.value ?? []) ?? 0)
            }
        },
        .reads(
            "zscan", -3, "sortedset", "Iterates over the members and scores of a sorted set.",
            elements: .scan
        ) {
            (value, arguments, _) throws(CommandFailure) in
            try scan(try elements(value, .sortedSet), arguments) {
                [.bytes($0.name), .bytes($0.value ?? [])]
            }
        },
    ]

    /// Returns the members of a sorted set in score order.
    static func members(_ value: StoredValue?) throws(CommandFailure) -> [ScoredMember] {
        if case .members(let members)? = value?.parsed { return members }
        if value?.contentType == .sortedSet, let text = value?.lines {
            return CollectionTextCodec.lineRanges(in: text).map { ScoredMember(line: $0, in: text) }
        }
        return try elements(value, .sortedSet).map { ScoredMember($0) }
    }

    static func store(_ members: [ScoredMember], in value: inout StoredValue?) {
        store(ordered: members.sorted(by: <), in: &value)
    }

    /// Stores members that are already in order as a sorted set.
    static func store(ordered members: [ScoredMember], in value: inout StoredValue?) {
        value =
            members.isEmpty
            ? nil : StoredValue(.members(members), .sortedSet, expiry: value?.expiry)
    }

    /// Inserts a member at the position for its new score, removing it from its old position if it
    /// has one.
    private static func move(
        _ name: [UInt8], from old: Double?, to new: Double, in set: inout [ScoredMember]
    ) {
        func position(of score: Double) -> Int {
            let member = ScoredMember(member: name, score: score)
            return set.indices.partitionPoint { set[$0] < member }
        }
        if let old {
            let position = position(of: old)
            if position < set.count, set[position].member == name {
                set.remove(at: position)
            } else {
                // Binary search missed the member, so the stored set is out of order (the sorted
                // set commands did not write it). Fall back to a linear search.
                set.removeAll { $0.member == name }
            }
        }
        set.insert(ScoredMember(member: name, score: new), at: position(of: new))
    }

    static func parseDouble(_ text: [UInt8]) -> Double? {
        if let number = Double(decimal: text) { return number }
        return switch String(decoding: text, as: UTF8.self).lowercasedKeyword {
        case "inf", "+inf", "infinity", "+infinity": .infinity
        case "-inf", "-infinity": -.infinity
        default: nil
        }
    }

    static func score(_ text: [UInt8]) throws(CommandFailure) -> Double {
        guard let number = parseDouble(text) else { throw .notFloat }
        return number
    }

    /// Parses one bound of a score range, such as `5`, `(5` or `+inf`.
    static func scoreBound(_ text: [UInt8]) -> RangeBound<Double>? {
        let isOpen = text.first == UInt8(ascii: "(")
        return parseDouble(isOpen ? Array(text.dropFirst()) : text).map {
            RangeBound(value: $0, isInclusive: !isOpen)
        }
    }

    /// Returns a predicate for the score range between two bounds such as `5`, `(5` and `+inf`.
    private static func scoreFilter(
        _ first: [UInt8], _ last: [UInt8]
    ) throws(CommandFailure) -> (ScoredMember) -> Bool {
        let bounds = try [first, last].map { (text) throws(CommandFailure) in
            guard let end = scoreBound(text) else {
                throw CommandFailure(text: "ERR min or max is not a float")
            }
            return end
        }
        return { member in
            (bounds[0].value < member.score
                || bounds[0].isInclusive && bounds[0].value == member.score)
                && (member.score < bounds[1].value
                    || bounds[1].isInclusive && bounds[1].value == member.score)
        }
    }

    /// Returns a predicate for the lexicographical range between two bounds such as `[a`, `(b`, `-`
    /// and `+`.
    private static func lexFilter(
        _ first: [UInt8], _ last: [UInt8]
    ) throws(CommandFailure) -> (ScoredMember) -> Bool {
        let sides = try [first, last].map { (text) throws(CommandFailure) -> ([UInt8]) -> Int in
            switch (text.first, text.count) {
            case (UInt8(ascii: "-"), 1): return { _ in 1 }
            case (UInt8(ascii: "+"), 1): return { _ in -1 }
            case (UInt8(ascii: "["), _), (UInt8(ascii: "("), _):
                let end = Array(text.dropFirst())
                let whenEqual = text[0] == UInt8(ascii: "[") ? 0 : 2
                return { member in
                    if member == end { return whenEqual }
                    return end.lexicographicallyPrecedes(member) ? 1 : -1
                }
            default: throw CommandFailure(text: "ERR min or max not valid string range item")
            }
        }
        return { member in
            (0...1).contains(sides[0](member.member)) && (-1...0).contains(sides[1](member.member))
        }
    }

    /// The general path of ZADD and ZINCRBY. `updateScoresInPlace` is the fast path for a few
    /// members.
    private static func updateScores(
        _ value: inout StoredValue?, _ arguments: CommandArguments, isIncrement: Bool
    ) throws(CommandFailure) -> CommandReply {
        let change = try ZAddArguments(arguments.all, isIncrement: isIncrement)
        var set = try members(value)
        let isBulk = change.pairs.count > 8
        var scores =
            isBulk
            ? Dictionary(set.map { ($0.member, $0.score) }, uniquingKeysWith: { first, _ in first })
            : [:]
        var tally = ZAddArguments.Tally()
        for pair in change.pairs {
            let name = pair.member
            let old = isBulk ? scores[name] : set.first { $0.member == name }?.score
            guard let score = try change.score(of: pair, after: old, &tally).score else { continue }
            if isBulk { scores[name] = score } else { move(name, from: old, to: score, in: &set) }
        }
        if tally.added + tally.changed > 0 {
            if isBulk { set = scores.map { ScoredMember(member: $0.key, score: $0.value) } }
            store(set, in: &value)
        }
        return change.reply(tally)
    }

    private static func remove(
        from value: inout StoredValue?, where shouldRemove: (Int, ScoredMember) -> Bool
    ) throws(CommandFailure) -> CommandReply {
        let set = try members(value)
        let retained = set.enumerated().filter { !shouldRemove($0, $1) }.map(\.element)
        if retained.count < set.count { store(retained, in: &value) }
        return .count(set.count - retained.count)
    }

    private static func pop(_ name: String, _ summary: String, highest: Bool) -> CommandDefinition {
        .writes(
            name, -2, "sortedset", summary, traits: [.fast, .removes],
            elements: .pop(atHead: !highest)
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let count = arguments.count > 1 ? try arguments.count(1) : 1
            guard count >= 0 else {
                throw .notPositive
            }
            var set = try members(value)
            let taken = highest ? Array(set.suffix(count).reversed()) : Array(set.prefix(count))
            if highest { set.removeLast(taken.count) } else { set.removeFirst(taken.count) }
            if !taken.isEmpty { store(set, in: &value) }
            let replies = taken.flatMap { [CommandReply.bytes($0.member), .double($0.score)] }
            return arguments.count > 1 ? .pairs(replies) : .array(replies)
        }
    }

    private static func rank(_ name: String, _ summary: String, reversed: Bool) -> CommandDefinition
    {
        .reads(name, -3, "sortedset", summary, traits: .fast, elements: .rank(isReversed: reversed))
        {
            (value, arguments, _) throws(CommandFailure) in
            let set = try members(value)
            let name = try arguments[1]
            let withScore = arguments.count > 2
            if withScore, try arguments.option(2) != "WITHSCORE" { throw .syntax }
            guard let position = set.firstIndex(where: { $0.member == name }) else { return .null }
            let rank = CommandReply.count(reversed ? set.count - 1 - position : position)
            return withScore ? .array([rank, .double(set[position].score)]) : rank
        }
    }

    private static func range(
        _ name: String, _ summary: String, _ elements: ElementAccess, implying options: String...
    ) -> CommandDefinition {
        .reads(name, -4, "sortedset", summary, elements: elements) {
            (value, arguments, _) throws(CommandFailure) in try range(value, arguments, options)
        }
    }

    /// Implements `ZRANGE key START STOP [BYSCORE | BYLEX] [REV] [LIMIT OFFSET COUNT]
    /// [WITHSCORES]`. Older commands such as ZREVRANGE pass the options that their name implies in
    /// `implied`.
    private static func range(
        _ value: StoredValue?, _ arguments: CommandArguments, _ implied: [String]
    ) throws(CommandFailure) -> CommandReply {
        var options = Set(implied)
        var limit: (offset: Int, count: Int)?
        var index = 3
        while index < arguments.count {
            let option = try arguments.option(index)
            switch option {
            case "BYSCORE", "BYLEX", "REV", "WITHSCORES": options.insert(option)
            case "LIMIT":
                limit = (try arguments.count(index + 1), try arguments.count(index + 2))
                index += 2
            default: throw .syntax
            }
            index += 1
        }
        var set = try members(value)
        let isReversed = options.contains("REV")
        if options.contains("BYSCORE") || options.contains("BYLEX") {
            let (first, last) = isReversed ? (2, 1) : (1, 2)
            let isInRange =
                options.contains("BYSCORE")
                ? try scoreFilter(arguments[first], arguments[last])
                : try lexFilter(arguments[first], arguments[last])
            set = set.filter(isInRange)
            if isReversed { set.reverse() }
            if let limit {
                guard limit.offset >= 0 else { return .array([]) }
                let rest = set.dropFirst(limit.offset)
                set = Array(limit.count < 0 ? rest : rest.prefix(limit.count))
            }
        } else {
            guard limit == nil else {
                throw CommandFailure(
                    text: "ERR syntax error, LIMIT is only supported in combination with either"
                        + " BYSCORE or BYLEX")
            }
            if isReversed { set.reverse() }
            let positions = clampedRange(
                try arguments.integer(1), try arguments.integer(2), of: set.count)
            set = Array(set[positions])
        }
        guard options.contains("WITHSCORES") else {
            return .array(set.map { .bytes($0.member) })
        }
        return .pairs(set.flatMap { [.bytes($0.member), .double($0.score)] })
    }
}
