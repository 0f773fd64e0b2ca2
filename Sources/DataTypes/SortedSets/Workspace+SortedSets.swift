import GrepvineDistCore

/// The multi-key sorted set commands, along with SINTERCARD, LMPOP and BLMPOP, which share their
/// implementations.
extension Workspace {
    static let sortedSetCommands: [ProgramCommand] =
        [
            ("zunion", "Computes the union of sorted sets."),
            ("zinter", "Computes the intersection of sorted sets."),
            ("zdiff", "Computes the difference between the first sorted set and the others."),
        ].flatMap { name, summary in
            [
                ProgramCommand(
                    name, -3, (0, 0, 0), "sortedset", summary, further: .counted(1), write: false
                ) {
                    (space, words) throws(OperationError) in
                    let combination = try Combination(words, countAt: 1)
                    let members = try combine(&space, name, combination)
                    return combination.withScores
                        ? .pairs(members.flatMap { [.bytes($0.member), .double($0.score)] })
                        : .array(members.map { .bytes($0.member) })
                },
                ProgramCommand(
                    name + "store", -4, (1, 1, 1), "sortedset", summary + " Stores the result in a key.",
                    further: .counted(2)
                ) {
                    (space, words) throws(OperationError) in
                    let combination = try Combination(words, countAt: 2)
                    guard !combination.withScores else { throw .syntax }
                    let members = try combine(&space, name, combination)
                    var value: StoredValue?
                    Operation.store(members, in: &value)
                    try space.set(try words[1], to: value)
                    return .count(members.count)
                },
            ]
        } + [
            cardinality("zintercard", "sortedset"), cardinality("sintercard", "set"),
            ProgramCommand(
                "zrangestore", -5, (1, 2, 1), "sortedset", "Stores a range of members of a sorted set in a key."
            ) {
                (space, words) throws(OperationError) in
                let command = [Array("zrange".utf8)] + words.rest(2) + [Array("withscores".utf8)]
                let reply = space.perform(command)
                guard case .pairs(let replies) = reply else { return reply }
                var members: [Scored] = []
                for index in stride(from: 0, to: replies.count, by: 2) {
                    guard case .bytes(let member) = replies[index],
                        case .double(let score) = replies[index + 1]
                    else { continue }
                    members.append(Scored(member: member, score: score))
                }
                var value: StoredValue?
                Operation.store(members, in: &value)
                try space.set(try words[1], to: value)
                return .count(members.count)
            },
            several("lmpop", "list", at: 1, "Pops elements from the first non-empty list."),
            several(
                "blmpop", "list", at: 2, "Like LMPOP, but blocks until an element is available.",
                waits: .firstWord),
            several(
                "zmpop", "sortedset", at: 1, "Pops the lowest- or highest-scoring members of the first non-empty"
                    + " sorted set."),
            several(
                "bzmpop", "sortedset", at: 2, "Like ZMPOP, but blocks until a member is available.",
                waits: .firstWord),
        ]

    /// The arguments of ZUNION, ZINTER and ZDIFF: `NUMKEYS KEY… [WEIGHTS WEIGHT…] [AGGREGATE SUM |
    /// MIN | MAX] [WITHSCORES]`.
    private struct Combination {
        let keys: [[UInt8]]
        var weights: [Double]
        var aggregate = "SUM"
        var withScores = false

        init(_ words: Arguments, countAt place: Int) throws(OperationError) {
            keys = try Workspace.keys(words, countAt: place)
            weights = keys.map { _ in 1 }
            var index = place + 1 + keys.count
            while index < words.count {
                switch try words.option(index) {
                case "WEIGHTS":
                    for key in keys.indices {
                        guard let weight = Operation.number(try words[index + 1 + key]) else {
                            throw OperationError(text: "ERR weight value is not a float")
                        }
                        weights[key] = weight
                    }
                    index += keys.count
                case "AGGREGATE":
                    index += 1
                    aggregate = try words.option(index)
                    guard ["SUM", "MIN", "MAX"].contains(aggregate) else { throw .syntax }
                case "WITHSCORES": withScores = true
                default: throw .syntax
                }
                index += 1
            }
        }

        func join(_ left: Double, _ right: Double) -> Double {
            switch aggregate {
            case "MIN": return min(left, right)
            case "MAX": return max(left, right)
            default:
                let sum = left + right
                return sum.isNaN ? 0 : sum
            }
        }
    }

    /// Returns the keys that follow the `numkeys` argument.
    private static func keys(
        _ words: Arguments, countAt place: Int
    ) throws(OperationError) -> [[UInt8]] {
        let count = try words.count(place)
        guard count > 0 else {
            throw OperationError(
                text: "ERR at least 1 input key is needed for '\(words.name)' command")
        }
        guard count < words.count - place else { throw .syntax }
        return try words.slice(place + 1, count: count)
    }

    /// Returns the scored members of each key. Members of a plain set get the score 1.
    private static func scores(
        _ space: inout Workspace, _ keys: [[UInt8]]
    ) throws(OperationError) -> [[Scored]] {
        try space.prepare(keys.map { Key($0) })
        var sets: [[Scored]] = []
        for key in keys {
            let value = try space.value(of: key)
            if value?.contentType == .set {
                sets.append(
                    try Operation.elements(value, .set).map { Scored(member: $0.name, score: 1) })
            } else {
                sets.append(try Operation.members(value))
            }
        }
        return sets
    }

    private static func combine(
        _ space: inout Workspace, _ name: String, _ combination: Combination
    ) throws(OperationError) -> [Scored] {
        let sets = try scores(&space, combination.keys)
        var joined: [[UInt8]: (score: Double, count: Int)] = [:]
        for (set, weight) in zip(sets, combination.weights) {
            for member in set {
                let product = member.score * weight
                let score = product.isNaN ? 0 : product
                if let old = joined[member.member] {
                    joined[member.member] = (combination.join(old.score, score), old.count + 1)
                } else {
                    joined[member.member] = (score, 1)
                }
            }
        }
        let wanted: [Scored] =
            switch name {
            case "zinter":
                joined.filter { $0.value.count == sets.count }
                    .map { Scored(member: $0.key, score: $0.value.score) }
            case "zdiff": sets[0].filter { joined[$0.member]?.count == 1 }
            default: joined.map { Scored(member: $0.key, score: $0.value.score) }
            }
        return wanted.sorted(by: <)
    }

    /// Defines ZINTERCARD or SINTERCARD, which take `NUMKEYS KEY… [LIMIT N]`.
    private static func cardinality(_ name: String, _ group: String) -> ProgramCommand {
        ProgramCommand(
            name, -3, (0, 0, 0), group, "Returns the number of members in the intersection of the given keys.",
            further: .counted(1), write: false
        ) {
            (space, words) throws(OperationError) in
            let keys = try keys(words, countAt: 1)
            var limit = 0
            if words.count > keys.count + 2 {
                guard words.count == keys.count + 4, try words.option(keys.count + 2) == "LIMIT"
                else { throw .syntax }
                limit = try words.count(keys.count + 3)
                guard limit >= 0 else {
                    throw OperationError(text: "ERR LIMIT can't be negative")
                }
            }
            let sets = try scores(&space, keys)
            let others = sets.dropFirst().map { Set($0.map(\.member)) }
            let count = sets[0].count { member in
                others.allSatisfy { $0.contains(member.member) }
            }
            return .count(limit == 0 ? count : min(limit, count))
        }
    }

    /// Defines LMPOP, ZMPOP or a blocking variant. They take `[TIMEOUT] NUMKEYS KEY… (LEFT | RIGHT
    /// | MIN | MAX) [COUNT N]`.
    private static func several(
        _ name: String, _ group: String, at place: Int, _ summary: String,
        waits: ProgramCommand.Waiting = .never
    ) -> ProgramCommand {
        ProgramCommand(
            name, -3 - place, (0, 0, 0), group, summary, further: .counted(place), waits: waits
        ) {
            (space, words) throws(OperationError) in
            let keys = try keys(words, countAt: place)
            let index = place + 1 + keys.count
            let sides =
                group == "list"
                ? ["LEFT": "lpop", "RIGHT": "rpop"]
                : ["MIN": "zpopmin", "MAX": "zpopmax"]
            guard let operation = sides[try words.option(index)] else { throw .syntax }
            var count = Array("1".utf8)
            if words.count > index + 1 {
                guard words.count == index + 3, try words.option(index + 1) == "COUNT" else {
                    throw .syntax
                }
                count = try words[index + 2]
                guard Int64(decimal: count) ?? 0 > 0 else {
                    throw OperationError(text: "ERR count should be greater than 0")
                }
            }
            try space.prepare(keys.map { Key($0) })
            for key in keys {
                switch space.perform([Array(operation.utf8), key, count]) {
                case .null, .array([]), .pairs([]): continue
                case .array(let elements): return .array([.bytes(key), .array(elements)])
                case .pairs(let replies):
                    let members = stride(from: 0, to: replies.count, by: 2).map {
                        OperationReply.array([replies[$0], replies[$0 + 1]])
                    }
                    return .array([.bytes(key), .array(members)])
                case let reply: return reply
                }
            }
            return .null
        }
    }
}
