import GrepvineDistCore

/// A parsed `ZADD key [NX | XX] [GT | LT] [CH] [INCR] SCORE MEMBER…` or `ZINCRBY key INCREMENT
/// MEMBER` command.
struct ZAddArguments {
    private var options: Set<String> = []
    private let isIncrement: Bool
    private(set) var pairs: [ScoredMember] = []

    /// The running totals from which the reply is built.
    struct Tally {
        var added = 0
        var changed = 0
        /// The score that was assigned last.
        var lastScore: Double?
    }

    /// - Parameter isIncrement: Whether the command is ZINCRBY, which has no options.
    init(_ arguments: ArgumentVector, isIncrement: Bool = false) throws(CommandFailure) {
        let parser = CommandArguments(arguments)
        var index = 1
        while !isIncrement, index < arguments.count, Double(digits: arguments[index]) == nil {
            let option = try parser.option(index)
            guard ["NX", "XX", "GT", "LT", "CH", "INCR"].contains(option) else { break }
            options.insert(option)
            index += 1
        }
        self.isIncrement = isIncrement || options.contains("INCR")
        guard index < arguments.count, (arguments.count - index) % 2 == 0 else { throw .syntax }
        if options.contains("NX"), options.contains("XX") {
            throw .error("ERR XX and NX options at the same time are not compatible")
        }
        if options.count > 1, options.intersection(["NX", "GT", "LT"]).count > 1 {
            throw .error("ERR GT, LT, and/or NX options at the same time are not compatible")
        }
        if options.contains("INCR"), arguments.count - index != 2 {
            throw .error("ERR INCR option supports a single increment-element pair")
        }
        for index in stride(from: index, to: arguments.count, by: 2) {
            guard let score = AtomicCommand.parseDouble(arguments[index]) else { throw .notFloat }
            pairs.append(ScoredMember(member: Array(arguments[index + 1]), score: score))
        }
    }

    /// Returns a member's new score, or nil if NX, XX, GT or LT prevents the update.
    ///
    /// - Parameter old: The current score, or nil if the member does not exist.
    func score(
        of pair: ScoredMember, after old: Double?, _ tally: inout Tally
    ) throws(CommandFailure) -> Double? {
        let score = isIncrement ? pair.score + (old ?? 0) : pair.score
        guard !score.isNaN else { throw .error("ERR resulting score is not a number (NaN)") }
        if old == nil ? options.contains("XX") : options.contains("NX") { return nil }
        if let old,
            options.contains("GT") && score <= old || options.contains("LT") && score >= old
        {
            return nil
        }
        tally.lastScore = score
        if old == nil { tally.added += 1 } else if old != score { tally.changed += 1 }
        return score
    }

    func reply(_ tally: Tally) -> CommandReply {
        if isIncrement { return tally.lastScore.map { .double($0) } ?? .null }
        return .count(options.contains("CH") ? tally.added + tally.changed : tally.added)
    }
}
