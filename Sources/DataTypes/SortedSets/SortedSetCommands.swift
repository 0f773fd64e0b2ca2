import GrepvineDistCore

/// A member of a sorted set with its score.
struct ScoredMember: Equatable, Sendable {
    let member: [UInt8]
    var score: Double

    var element: CollectionElement {
        let integer = score > 0 && score < 0x1p53 ? Int64(exactly: score) : nil
        return CollectionElement(member, integer?.decimal ?? Array(score.shortestText.utf8))
    }
}

extension ScoredMember {
    /// The member of a set, which has no score, gets 1.
    init(_ element: CollectionElement) {
        let score = element.value.map { AtomicCommand.parseDouble($0) ?? 0 }
        self.init(member: element.name, score: score ?? 1)
    }

    /// Returns the score on a member's line, which has no line feed, without decoding the member.
    static func score(ofLine line: ArraySlice<UInt8>) -> Double {
        guard let tab = line.lastIndex(of: CollectionTextCodec.tab) else { return 1 }
        let text = line[(tab + 1)...]
        return AtomicCommand.parseDouble(text) ?? 0
    }

    /// Returns whether this member comes after the one on a line, which has no line feed.
    func follows(_ line: ArraySlice<UInt8>) -> Bool {
        let other = Self.score(ofLine: line)
        guard other == score else { return other < score }
        return CollectionTextCodec.element(line).name.lexicographicallyPrecedes(member)
    }

    /// Orders by score, then lexicographically by member.
    static func < (left: Self, right: Self) -> Bool {
        left.score != right.score
            ? left.score < right.score : left.member.lexicographicallyPrecedes(right.member)
    }
}

/// The members of a sorted set between two ranks, two scores or two names.
enum MemberRange {
    /// Whether a line lies before a bound of the range.
    typealias Bound = (ArraySlice<UInt8>) -> Bool

    enum Kind { case rank, score, name }

    case ranks(Int64, Int64)
    case between(Bound, Bound)

    /// Parses the bounds in the first two arguments: ranks, scores such as `5`, `(5` and `+inf`, or
    /// names such as `[a`, `(b`, `-` and `+`.
    ///
    /// - Parameter isReversed: Whether the arguments count from the highest member.
    init(_ arguments: CommandArguments, by kind: Kind, isReversed: Bool = false)
        throws(CommandFailure)
    {
        let (low, high) = isReversed ? (2, 1) : (1, 2)
        switch kind {
        case .rank:
            let start = try arguments.integer(low)
            let stop = try arguments.integer(high)
            self = isReversed ? .ranks(~start, ~stop) : .ranks(start, stop)
        case .score:
            self = try .between(
                Self.bound(score: arguments[low], isUpper: false),
                Self.bound(score: arguments[high], isUpper: true))
        case .name:
            self = try .between(
                Self.bound(name: arguments.copy(low), isUpper: false),
                Self.bound(name: arguments.copy(high), isUpper: true))
        }
    }

    private static func bound(score text: ArraySlice<UInt8>, isUpper: Bool) throws(CommandFailure)
        -> Bound
    {
        let isOpen = text.first == UInt8(ascii: "(")
        guard let limit = AtomicCommand.parseDouble(isOpen ? text.dropFirst() : text) else {
            throw .error("ERR min or max is not a float")
        }
        return { line in
            let score = ScoredMember.score(ofLine: line)
            return score == limit ? isUpper != isOpen : score < limit
        }
    }

    /// As in Redis, a range of names is defined only if all members have the same score.
    private static func bound(name text: [UInt8], isUpper: Bool) throws(CommandFailure) -> Bound {
        switch (text.first, text.count) {
        case (UInt8(ascii: "-"), 1): return { _ in false }
        case (UInt8(ascii: "+"), 1): return { _ in true }
        case (UInt8(ascii: "["), _), (UInt8(ascii: "("), _):
            let limit = Array(text.dropFirst())
            let isOpen = text[0] == UInt8(ascii: "(")
            return { line in
                let name = CollectionTextCodec.element(line).name
                return name == limit ? isUpper != isOpen : name.lexicographicallyPrecedes(limit)
            }
        default: throw .error("ERR min or max not valid string range item")
        }
    }

    func ranks(in set: TableValue) throws(CommandFailure) -> Range<Int> {
        switch self {
        case .ranks(let start, let stop):
            return AtomicCommand.clampedRange(start, stop, of: set.count)
        case .between(let low, let high):
            let start = try set.rank(after: low)
            return start..<max(start, try set.rank(after: high))
        }
    }
}

extension AtomicCommand {
    /// The single-key sorted set commands. Members are stored in score order.
    static let sortedSetCommands: [CommandDefinition] = [
        .writes(
            "zadd", -4, "sortedset", "Adds members to a sorted set, or updates their scores.",
            traits: [.fast, .wakesClients], access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            try setScores(ZAddArguments(arguments.all), in: &value, context)
        },
        .writes(
            "zincrby", 4, "sortedset", "Increments the score of a sorted set member.",
            traits: [.fast, .wakesClients]
        ) {
            (value, arguments, context) throws(CommandFailure) in
            try setScores(ZAddArguments(arguments.all, isIncrement: true), in: &value, context)
        },
        .writes(
            "zrem", -3, "sortedset", "Removes members from a sorted set.",
            traits: [.fast, .removes], access: .write, removeElements(.sortedSet)),
        removeRange("zremrangebyscore", "a range of scores", by: .score),
        removeRange("zremrangebyrank", "a range of ranks", by: .rank),
        removeRange("zremrangebylex", "a lexicographical range", by: .name),
        pop("zpopmin", "Removes and returns the members with the lowest scores.", highest: false),
        pop("zpopmax", "Removes and returns the members with the highest scores.", highest: true),
        .reads(
            "zscore", 3, "sortedset", "Returns the score of a sorted set member.", traits: .fast
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let set = try TableValue(value, .sortedSet, context)
            return try set.score(of: arguments.copy(1)).map { .double($0) } ?? .null
        },
        .reads(
            "zmscore", -3, "sortedset", "Returns the scores of several sorted set members.",
            traits: .fast
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let found = try TableValue(value, .sortedSet, context).elements(
                named: arguments.copies(from: 1))
            return .array(found.map { $0.map { .double(ScoredMember($0).score) } ?? .null })
        },
        .reads(
            "zcard", 2, "sortedset", "Returns the number of members in a sorted set.",
            traits: .fast, access: [], elements: .count, countElements(.sortedSet)),
        countRange("zcount", "a range of scores", by: .score),
        countRange("zlexcount", "a lexicographical range", by: .name),
        rank(
            "zrank", "Returns the rank of a member, counting from the lowest score.",
            reversed: false),
        rank(
            "zrevrank", "Returns the rank of a member, counting from the highest score.",
            reversed: true),
        range(
            "zrange",
            "Returns a range of sorted set members by rank, score or lexicographical order.",
            by: .rank),
        range(
            "zrevrange", "Returns the members in a range of ranks, highest score first.",
            by: .rank, isReversed: true),
        range(
            "zrangebyscore", "Returns the members in a range of scores, lowest score first.",
            by: .score),
        range(
            "zrevrangebyscore", "Returns the members in a range of scores, highest score first.",
            by: .score, isReversed: true),
        range(
            "zrangebylex", "Returns the members in a lexicographical range.", by: .name),
        range(
            "zrevrangebylex", "Returns the members in a lexicographical range, in reverse order.",
            by: .name, isReversed: true),
        .reads(
            "zrandmember", -2, "sortedset", "Returns random members of a sorted set.",
            elements: .random, randomElements(.sortedSet)),
        .reads(
            "zscan", -3, "sortedset", "Iterates over the members and scores of a sorted set.",
            elements: .scan, scan(.sortedSet)),
    ]

    static func parseDouble(_ text: ArraySlice<UInt8>) -> Double? {
        if let number = Double(decimal: text) { return number }
        return switch String(decoding: text, as: UTF8.self).lowercasedKeyword {
        case "inf", "+inf", "infinity", "+infinity": .infinity
        case "-inf", "-infinity": -.infinity
        default: nil
        }
    }

    static func parseDouble(_ text: [UInt8]) -> Double? { parseDouble(text[...]) }

    /// Implements ZADD, ZINCRBY and GEOADD.
    static func setScores(
        _ command: ZAddArguments, in value: inout StoredValue?, _ context: Context
    ) throws(CommandFailure) -> CommandReply {
        var set = try TableValue(taking: &value, .sortedSet, context)
        defer { set.store(in: &value) }
        let found: FoundLines = try set.lines(named: command.pairs.lazy.map { $0.member[...] })
        let old: [Double?] = found.map { $0.map { ScoredMember.score(ofLine: $0.dropLast()) } }
        var scores: [Double?] = old
        var tally = ZAddArguments.Tally()
        for (pair, position) in zip(command.pairs, found.firstPositions) {
            let current: Double? = scores[position]
            scores[position] = try command.score(of: pair, after: current, &tally) ?? current
        }
        let changes: [(new: ScoredMember, old: Double?)] = scores.indices.compactMap { position in
            guard let score = scores[position], score != old[position] else { return nil }
            return (
                ScoredMember(member: command.pairs[position].member, score: score), old[position]
            )
        }
        try set.setScores(changes)
        return command.reply(tally)
    }

    private static func removeRange(_ name: String, _ range: String, by kind: MemberRange.Kind)
        -> CommandDefinition
    {
        .writes(
            name, 4, "sortedset", "Removes the members of a sorted set in \(range).",
            traits: .removes, access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let range = try MemberRange(arguments, by: kind)
            var set = try TableValue(taking: &value, .sortedSet, context)
            defer { set.store(in: &value) }
            let ranks = try range.ranks(in: set)
            try set.remove(ranks: ranks)
            return .count(ranks.count)
        }
    }

    private static func countRange(_ name: String, _ range: String, by kind: MemberRange.Kind)
        -> CommandDefinition
    {
        .reads(
            name, 4, "sortedset", "Counts the members of a sorted set in \(range).", traits: .fast
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let set = try TableValue(value, .sortedSet, context)
            return .count(try MemberRange(arguments, by: kind).ranks(in: set).count)
        }
    }

    private static func pop(_ name: String, _ summary: String, highest: Bool) -> CommandDefinition {
        .writes(name, -2, "sortedset", summary, traits: [.fast, .removes], elements: .pop) {
            (value, arguments, context) throws(CommandFailure) in
            let count = try arguments.popCount
            var set = try TableValue(taking: &value, .sortedSet, context)
            defer { set.store(in: &value) }
            let ranks = highest ? (0..<set.count).suffix(count) : (0..<set.count).prefix(count)
            let taken = try set.members(ranks)
            try set.remove(ranks: ranks)
            let reply = CommandReply.members(highest ? taken.reversed() : taken, withScores: true)
            return arguments.count > 1 ? reply : .array(reply.elements)
        }
    }

    private static func rank(_ name: String, _ summary: String, reversed: Bool) -> CommandDefinition
    {
        .reads(name, -3, "sortedset", summary, traits: .fast, elements: .rank) {
            (value, arguments, context) throws(CommandFailure) in
            let set = try TableValue(value, .sortedSet, context)
            let withScore = arguments.count > 2
            if withScore, try arguments.option(2) != "WITHSCORE" { throw .syntax }
            guard let member = try set.element(arguments.copy(1)).map({ ScoredMember($0) }) else {
                return .null
            }
            let position = try set.rank(after: member.follows)
            let rank = CommandReply.count(reversed ? set.count - 1 - position : position)
            return withScore ? .array([rank, .double(member.score)]) : rank
        }
    }

    /// Defines ZRANGE, or an older command whose name implies some of its options.
    private static func range(
        _ name: String, _ summary: String, by kind: MemberRange.Kind, isReversed: Bool = false
    ) -> CommandDefinition {
        .reads(name, -4, "sortedset", summary, elements: kind == .rank ? .ranks : .bounds) {
            (value, arguments, context) throws(CommandFailure) in
            let query = try RangeQuery(arguments, by: kind, isReversed: isReversed)
            let set = try TableValue(value, .sortedSet, context)
            return try set.reply(
                listing: query.withScores ? .membersAndScores : .names, of: query.ranks(in: set),
                isReversed: query.isReversed)
        }
    }
}

/// The arguments of `ZRANGE key START STOP [BYSCORE | BYLEX] [REV] [LIMIT OFFSET COUNT]
/// [WITHSCORES]`.
struct RangeQuery {
    private let range: MemberRange
    private var limit: (offset: Int, count: Int)?
    private(set) var isReversed: Bool
    private(set) var withScores = false

    init(_ arguments: CommandArguments, by kind: MemberRange.Kind = .rank, isReversed: Bool = false)
        throws(CommandFailure)
    {
        self.isReversed = isReversed
        var kind = kind
        var reader = OptionReader(arguments, from: 3)
        while let option = try reader.next() {
            switch option {
            case "BYSCORE": kind = .score
            case "BYLEX": kind = .name
            case "REV": self.isReversed = true
            case "WITHSCORES": withScores = true
            case "LIMIT": limit = (try reader.count(), try reader.count())
            default: throw .syntax
            }
        }
        guard limit == nil || kind != .rank else {
            throw .error(
                "ERR syntax error, LIMIT is only supported in combination with either"
                    + " BYSCORE or BYLEX")
        }
        range = try MemberRange(arguments, by: kind, isReversed: self.isReversed)
    }

    func ranks(in set: TableValue) throws(CommandFailure) -> Range<Int> {
        let all = try range.ranks(in: set)
        guard let (offset, count) = limit else { return all }
        guard offset >= 0 else { return 0..<0 }
        let rest = isReversed ? all.dropLast(offset) : all.dropFirst(offset)
        return count < 0 ? rest : isReversed ? rest.suffix(count) : rest.prefix(count)
    }
}

extension CommandReply {
    static func members(_ members: [ScoredMember], withScores: Bool) -> CommandReply {
        guard withScores else { return .array(members.map { .bytes($0.member) }) }
        var replies: [CommandReply] = []
        replies.reserveCapacity(2 * members.count)
        for member in members {
            replies.append(.bytes(member.member))
            replies.append(.double(member.score))
        }
        return .pairs(replies)
    }
}
