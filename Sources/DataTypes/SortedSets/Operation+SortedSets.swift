import GrepvineDistCore

/// A member of a sorted set with its score.
struct Scored: Hashable, Sendable {
    let member: [UInt8]
    var score: Double

    /// The member as an element of the stored text.
    var element: Element { Element(member, Array(score.shortest.utf8)) }

    init(member: [UInt8], score: Double) {
        self.member = member
        self.score = score
    }

    init(_ element: Element) {
        self.init(member: element.name, score: Operation.number(element.value ?? []) ?? 0)
    }

    /// Orders by score, then lexicographically by member.
    static func < (left: Self, right: Self) -> Bool {
        left.score != right.score
            ? left.score < right.score : left.member.lexicographicallyPrecedes(right.member)
    }
}

/// The inclusive or exclusive bound of a range.
struct RangeEnd<Value> {
    let value: Value
    let isIncluded: Bool
}

extension Operation {
    /// The single-key sorted set commands. Members are stored in score order.
    static let sortedSets: [OperationCommand] = sortedSetWrites + sortedSetReads

    private static let sortedSetWrites: [OperationCommand] = [
        .writes(
            "zadd", -4, "sortedset", "Adds members to a sorted set, or updates their scores."
        ) {
            (value, words, _) throws(OperationError) in
            try changeScores(&value, words)
        },
        .writes("zincrby", 4, "sortedset", "Increments the score of a sorted set member.") {
            (value, words, _) throws(OperationError) in
            try changeScores(&value, words)
        },
        .writes("zrem", -3, "sortedset", "Removes members from a sorted set.") {
            (value, words, _) throws(OperationError) in
            let names = Set(words.rest(1))
            return try remove(from: &value) { _, member in names.contains(member.member) }
        },
        .writes("zremrangebyscore", 4, "sortedset", "Removes the members of a sorted set in a range of scores.") {
            (value, words, _) throws(OperationError) in
            let range = try scores(words[1], words[2])
            return try remove(from: &value) { _, member in range(member) }
        },
        .writes("zremrangebyrank", 4, "sortedset", "Removes the members of a sorted set in a range of ranks.") {
            (value, words, _) throws(OperationError) in
            let count = try members(value).count
            let places = places(try words.integer(1), try words.integer(2), of: count)
            return try remove(from: &value) { place, _ in places.contains(place) }
        },
        .writes("zremrangebylex", 4, "sortedset", "Removes the members of a sorted set in a lexicographical range.") {
            (value, words, _) throws(OperationError) in
            let range = try texts(words[1], words[2])
            return try remove(from: &value) { _, member in range(member) }
        },
        .writes("zpopmin", -2, "sortedset", "Removes and returns the members with the lowest scores.") {
            (value, words, _) throws(OperationError) in
            try pop(&value, words, highest: false)
        },
        .writes("zpopmax", -2, "sortedset", "Removes and returns the members with the highest scores.") {
            (value, words, _) throws(OperationError) in
            try pop(&value, words, highest: true)
        },
    ]

    private static let sortedSetReads: [OperationCommand] = [
        .reads("zscore", 3, "sortedset", "Returns the score of a sorted set member.") {
            (value, words, _) throws(OperationError) in
            let name = try words[1]
            return try members(value).first { $0.member == name }.map { .double($0.score) }
                ?? .null
        },
        .reads("zmscore", -3, "sortedset", "Returns the scores of several sorted set members.") {
            (value, words, _) throws(OperationError) in
            let scores = Dictionary(
                uniqueKeysWithValues: try members(value).map { ($0.member, $0.score) })
            return .array(words.rest(1).map { scores[$0].map { .double($0) } ?? .null })
        },
        .reads("zcard", 2, "sortedset", "Returns the number of members in a sorted set.") {
            (value, _, _) throws(OperationError) in .count(try members(value).count)
        },
        .reads("zcount", 4, "sortedset", "Counts the members of a sorted set in a range of scores.") {
            (value, words, _) throws(OperationError) in
            .count(try members(value).count(where: try scores(words[1], words[2])))
        },
        .reads("zlexcount", 4, "sortedset", "Counts the members of a sorted set in a lexicographical range.") {
            (value, words, _) throws(OperationError) in
            .count(try members(value).count(where: try texts(words[1], words[2])))
        },
        .reads("zrank", -3, "sortedset", "Returns the rank of a member, counting from the lowest score.") {
            (value, words, _) throws(OperationError) in try rank(value, words, reversed: false)
        },
        .reads("zrevrank", -3, "sortedset", "Returns the rank of a member, counting from the highest score.") {
            (value, words, _) throws(OperationError) in try rank(value, words, reversed: true)
        },
        .reads(
            "zrange", -4, "sortedset", "Returns a range of sorted set members by rank, score or lexicographical order."
        ) {
            (value, words, _) throws(OperationError) in try range(value, words)
        },
        .reads("zrevrange", -4, "sortedset", "Returns the members in a range of ranks, highest score first.") {
            (value, words, _) throws(OperationError) in try range(value, words, "REV")
        },
        .reads("zrangebyscore", -4, "sortedset", "Returns the members in a range of scores, lowest score first.") {
            (value, words, _) throws(OperationError) in try range(value, words, "BYSCORE")
        },
        .reads("zrevrangebyscore", -4, "sortedset", "Returns the members in a range of scores, highest score first.") {
            (value, words, _) throws(OperationError) in try range(value, words, "BYSCORE", "REV")
        },
        .reads("zrangebylex", -4, "sortedset", "Returns the members in a lexicographical range.") {
            (value, words, _) throws(OperationError) in try range(value, words, "BYLEX")
        },
        .reads("zrevrangebylex", -4, "sortedset", "Returns the members in a lexicographical range, in reverse order.") {
            (value, words, _) throws(OperationError) in try range(value, words, "BYLEX", "REV")
        },
        .reads("zrandmember", -2, "sortedset", "Returns random members of a sorted set.") {
            (value, words, context) throws(OperationError) in
            try random(try elements(value, .sortedSet), words, context) { element in
                .double(number(element.value ?? []) ?? 0)
            }
        },
        .reads("zscan", -3, "sortedset", "Iterates over the members and scores of a sorted set.") {
            (value, words, _) throws(OperationError) in
            try scan(try elements(value, .sortedSet), words) {
                [.bytes($0.name), .bytes($0.value ?? [])]
            }
        },
    ]

    /// Returns the members of a sorted set in score order.
    static func members(_ value: StoredValue?) throws(OperationError) -> [Scored] {
        if case .members(let members)? = value?.parts { return members }
        return try elements(value, .sortedSet).map { Scored($0) }
    }

    static func store(_ members: [Scored], in value: inout StoredValue?) {
        store(ordered: members.sorted(by: <), in: &value)
    }

    /// Stores members that are already in order as a sorted set.
    private static func store(ordered members: [Scored], in value: inout StoredValue?) {
        value =
            members.isEmpty
            ? nil : StoredValue(.members(members), .sortedSet, expiry: value?.expiry)
    }

    /// Inserts a member at the position for its new score, removing it from its old position if it
    /// has one.
    private static func move(
        _ name: [UInt8], from old: Double?, to new: Double, in set: inout [Scored]
    ) {
        func place(of score: Double) -> Int {
            let member = Scored(member: name, score: score)
            var (low, high) = (0, set.count)
            while low < high {
                let middle = (low + high) / 2
                if set[middle] < member { low = middle + 1 } else { high = middle }
            }
            return low
        }
        if let old {
            let place = place(of: old)
            if place < set.count, set[place].member == name {
                set.remove(at: place)
            } else {
                // The stored text was not written by these commands and is out of order.
                set.removeAll { $0.member == name }
            }
        }
        set.insert(Scored(member: name, score: new), at: place(of: new))
    }

    static func number(_ text: [UInt8]) -> Double? {
        if let number = Double(decimal: text) { return number }
        return switch String(decoding: text, as: UTF8.self).lowercased() {
        case "inf", "+inf", "infinity", "+infinity": .infinity
        case "-inf", "-infinity": -.infinity
        default: nil
        }
    }

    static func score(_ text: [UInt8]) throws(OperationError) -> Double {
        guard let number = number(text) else { throw .notFloat }
        return number
    }

    /// Parses one bound of a score range, such as `5`, `(5` or `+inf`.
    static func scoreEnd(_ text: [UInt8]) -> RangeEnd<Double>? {
        let isOpen = text.first == UInt8(ascii: "(")
        return number(isOpen ? Array(text.dropFirst()) : text).map {
            RangeEnd(value: $0, isIncluded: !isOpen)
        }
    }

    /// Returns a predicate for the score range between two bounds such as `5`, `(5` and `+inf`.
    private static func scores(
        _ first: [UInt8], _ last: [UInt8]
    ) throws(OperationError) -> (Scored) -> Bool {
        let ends = try [first, last].map { (text) throws(OperationError) in
            guard let end = scoreEnd(text) else {
                throw OperationError(text: "ERR min or max is not a float")
            }
            return end
        }
        return { member in
            (ends[0].value < member.score || ends[0].isIncluded && ends[0].value == member.score)
                && (member.score < ends[1].value
                    || ends[1].isIncluded && ends[1].value == member.score)
        }
    }

    /// Returns a predicate for the lexicographical range between two bounds such as `[a`, `(b`, `-`
    /// and `+`.
    private static func texts(
        _ first: [UInt8], _ last: [UInt8]
    ) throws(OperationError) -> (Scored) -> Bool {
        let sides = try [first, last].map { (text) throws(OperationError) -> ([UInt8]) -> Int in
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
            default: throw OperationError(text: "ERR min or max not valid string range item")
            }
        }
        return { member in
            (0...1).contains(sides[0](member.member)) && (-1...0).contains(sides[1](member.member))
        }
    }

    /// The general path of ZADD and ZINCRBY. `updateScoresInPlace` is the fast path for a few
    /// members.
    private static func changeScores(
        _ value: inout StoredValue?, _ words: Arguments
    ) throws(OperationError) -> OperationReply {
        let change = try ScoreChange(words.all)
        var set = try members(value)
        let isLong = change.pairs.count > 8
        var scores =
            isLong
            ? Dictionary(set.map { ($0.member, $0.score) }, uniquingKeysWith: { first, _ in first })
            : [:]
        var tally = ScoreChange.Tally()
        for pair in change.pairs {
            let name = pair.member
            let old = isLong ? scores[name] : set.first { $0.member == name }?.score
            guard let score = try change.score(of: pair, after: old, &tally).score else { continue }
            if isLong { scores[name] = score } else { move(name, from: old, to: score, in: &set) }
        }
        if tally.added + tally.changed > 0 {
            if isLong { set = scores.map { Scored(member: $0.key, score: $0.value) } }
            store(set, in: &value)
        }
        return change.reply(tally)
    }

    private static func remove(
        from value: inout StoredValue?, where isGone: (Int, Scored) -> Bool
    ) throws(OperationError) -> OperationReply {
        let set = try members(value)
        let kept = set.enumerated().filter { !isGone($0, $1) }.map(\.element)
        if kept.count < set.count { store(kept, in: &value) }
        return .count(set.count - kept.count)
    }

    private static func pop(
        _ value: inout StoredValue?, _ words: Arguments, highest: Bool
    ) throws(OperationError) -> OperationReply {
        let count = words.count > 1 ? try words.count(1) : 1
        guard count >= 0 else {
            throw .notPositive
        }
        var set = try members(value)
        let taken = highest ? Array(set.suffix(count).reversed()) : Array(set.prefix(count))
        if highest { set.removeLast(taken.count) } else { set.removeFirst(taken.count) }
        if !taken.isEmpty { store(set, in: &value) }
        let replies = taken.flatMap { [OperationReply.bytes($0.member), .double($0.score)] }
        return words.count > 1 ? .pairs(replies) : .array(replies)
    }

    private static func rank(
        _ value: StoredValue?, _ words: Arguments, reversed: Bool
    ) throws(OperationError) -> OperationReply {
        let set = try members(value)
        let name = try words[1]
        let withScore = words.count > 2
        if withScore, try words.option(2) != "WITHSCORE" { throw .syntax }
        guard let place = set.firstIndex(where: { $0.member == name }) else { return .null }
        let rank = OperationReply.count(reversed ? set.count - 1 - place : place)
        return withScore ? .array([rank, .double(set[place].score)]) : rank
    }

    /// Implements `ZRANGE key START STOP [BYSCORE | BYLEX] [REV] [LIMIT OFFSET COUNT]
    /// [WITHSCORES]`. Older commands such as ZREVRANGE pass the options that their name implies in
    /// `implied`.
    private static func range(
        _ value: StoredValue?, _ words: Arguments, _ implied: String...
    ) throws(OperationError) -> OperationReply {
        var options = Set(implied)
        var limit: (offset: Int, count: Int)?
        var index = 3
        while index < words.count {
            let option = try words.option(index)
            switch option {
            case "BYSCORE", "BYLEX", "REV", "WITHSCORES": options.insert(option)
            case "LIMIT":
                limit = (try words.count(index + 1), try words.count(index + 2))
                index += 2
            default: throw .syntax
            }
            index += 1
        }
        var set = try members(value)
        let isReversed = options.contains("REV")
        if options.contains("BYSCORE") || options.contains("BYLEX") {
            let (first, last) = isReversed ? (2, 1) : (1, 2)
            let isWanted =
                options.contains("BYSCORE")
                ? try scores(words[first], words[last]) : try texts(words[first], words[last])
            set = set.filter(isWanted)
            if isReversed { set.reverse() }
            if let limit {
                guard limit.offset >= 0 else { return .array([]) }
                let rest = set.dropFirst(limit.offset)
                set = Array(limit.count < 0 ? rest : rest.prefix(limit.count))
            }
        } else {
            guard limit == nil else {
                throw OperationError(
                    text: "ERR syntax error, LIMIT is only supported in combination with either"
                        + " BYSCORE or BYLEX")
            }
            if isReversed { set.reverse() }
            let places = places(try words.integer(1), try words.integer(2), of: set.count)
            set = Array(set[places])
        }
        guard options.contains("WITHSCORES") else {
            return .array(set.map { .bytes($0.member) })
        }
        return .pairs(set.flatMap { [.bytes($0.member), .double($0.score)] })
    }
}
