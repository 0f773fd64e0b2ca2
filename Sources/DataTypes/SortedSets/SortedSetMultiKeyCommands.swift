import GrepvineDistCore

/// The multi-key sorted set commands, along with SINTERCARD, LMPOP and BLMPOP, which share their
/// implementations.
extension TransactionContext {
    static let sortedSetCommands: [CommandDefinition] = sortedSetOperations + otherSortedSetCommands

    private static let sortedSetOperations: [CommandDefinition] =
        [
            ("zunion", .union, "Computes the union of sorted sets."),
            ("zinter", .intersection, "Computes the intersection of sorted sets."),
            (
                "zdiff", .difference,
                "Computes the difference between the first sorted set and the others."
            ),
        ].flatMap {
            (name: String, operation: SetOperation, summary: String) -> [CommandDefinition] in
            [
                .multiKey(
                    name, -3, (0, 0, 0), "sortedset", summary, movable: .afterNumKeys(1),
                    write: false, traits: .returnsSelection
                ) {
                    (transaction, arguments) throws(CommandFailure) in
                    let options = try SetOperationOptions(arguments, countAt: 1)
                    let members = try combine(&transaction, operation, options)
                    return options.withScores
                        ? .pairs(members.flatMap { [.bytes($0.member), .double($0.score)] })
                        : .array(members.map { .bytes($0.member) })
                },
                .multiKey(
                    name + "store", -4, (1, 1, 1), "sortedset",
                    summary + " Stores the result in a key.",
                    movable: .afterNumKeys(2), access: (.write, .read)
                ) {
                    (transaction, arguments) throws(CommandFailure) in
                    let options = try SetOperationOptions(arguments, countAt: 2)
                    guard !options.withScores else { throw .syntax }
                    let members = try combine(&transaction, operation, options)
                    var value: StoredValue?
                    AtomicCommand.store(ordered: members, in: &value)
                    try transaction.set(try arguments[1], to: value)
                    return .count(members.count)
                },
            ]
        }

    private static let otherSortedSetCommands: [CommandDefinition] =
        [
            intersectionCardinality("zintercard", "sortedset"),
            intersectionCardinality("sintercard", "set"),
            .multiKey(
                "zrangestore", -5, (1, 2, 1), "sortedset",
                "Stores a range of members of a sorted set in a key.", access: (.write, .read)
            ) {
                (transaction, arguments) throws(CommandFailure) in
                let command =
                    [Array("zrange".utf8)] + arguments.rest(2) + [Array("withscores".utf8)]
                let reply = transaction.perform(command)
                if case .error = reply { return reply }
                let replies = reply.elements
                var members: [ScoredMember] = []
                for index in stride(from: 0, to: replies.count, by: 2) {
                    guard case .bytes(let member) = replies[index],
                        case .double(let score) = replies[index + 1]
                    else { continue }
                    members.append(ScoredMember(member: member, score: score))
                }
                var value: StoredValue?
                AtomicCommand.store(members, in: &value)
                try transaction.set(try arguments[1], to: value)
                return .count(members.count)
            },
            multiPop("lmpop", "list", at: 1, "Pops elements from the first non-empty list."),
            multiPop(
                "blmpop", "list", at: 2, "Like LMPOP, but blocks until an element is available.",
                blocking: .firstArgument),
            multiPop(
                "zmpop", "sortedset", at: 1,
                "Pops the lowest- or highest-scoring members of the first non-empty"
                    + " sorted set."),
            multiPop(
                "bzmpop", "sortedset", at: 2, "Like ZMPOP, but blocks until a member is available.",
                blocking: .firstArgument),
        ]

    /// The arguments of ZUNION, ZINTER and ZDIFF: `NUMKEYS KEY… [WEIGHTS WEIGHT…] [AGGREGATE SUM |
    /// MIN | MAX] [WITHSCORES]`.
    private struct SetOperationOptions {
        let keys: [[UInt8]]
        var weights: [Double]
        var aggregate = "SUM"
        var withScores = false

        init(_ arguments: CommandArguments, countAt position: Int) throws(CommandFailure) {
            keys = try TransactionContext.keys(arguments, countAt: position)
            weights = keys.map { _ in 1 }
            var index = position + 1 + keys.count
            while index < arguments.count {
                switch try arguments.option(index) {
                case "WEIGHTS":
                    for key in keys.indices {
                        guard let weight = AtomicCommand.parseDouble(try arguments[index + 1 + key])
                        else {
                            throw CommandFailure(text: "ERR weight value is not a float")
                        }
                        weights[key] = weight
                    }
                    index += keys.count
                case "AGGREGATE":
                    index += 1
                    aggregate = try arguments.option(index)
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
        _ arguments: CommandArguments, countAt position: Int
    ) throws(CommandFailure) -> [[UInt8]] {
        let count = try arguments.count(position)
        guard count > 0 else {
            throw CommandFailure(
                text: "ERR at least 1 input key is needed for '\(arguments.name)' command")
        }
        guard count < arguments.count - position else { throw .syntax }
        return try arguments.slice(position + 1, count: count)
    }

    /// Returns the scored members of each key. Members of a plain set get the score 1.
    private static func scores(
        _ transaction: inout TransactionContext, _ keys: [[UInt8]]
    ) throws(CommandFailure) -> [[ScoredMember]] {
        try transaction.prepare(inputs: keys)
        var sets: [[ScoredMember]] = []
        for key in keys {
            let value = try transaction.value(of: key)
            if value?.contentType == .set {
                sets.append(
                    try AtomicCommand.elements(value, .set).map {
                        ScoredMember(member: $0.name, score: 1)
                    })
            } else {
                sets.append(try AtomicCommand.members(value))
            }
        }
        return sets
    }

    private static func combine(
        _ transaction: inout TransactionContext, _ operation: SetOperation,
        _ options: SetOperationOptions
    ) throws(CommandFailure) -> [ScoredMember] {
        let sets = try scores(&transaction, options.keys)
        // The members stay in the order of their sets, whose sorted runs make the sort cheap.
        var joined: [ScoredMember] = []
        var counts: [Int] = []
        var positions = [Key: Int](minimumCapacity: sets.count > 1 ? sets[0].count : 0)
        let (isUnion, isDifference) = (operation == .union, operation == .difference)
        for (number, set) in sets.enumerated() {
            for member in set {
                let product = isDifference ? member.score : member.score * options.weights[number]
                let score = product.isNaN ? 0 : product
                if number > 0, let index = positions[Key(member.member)] {
                    joined[index].score = options.join(joined[index].score, score)
                    counts[index] += 1
                } else if number == 0 || isUnion {
                    if number + 1 < sets.count { positions[Key(member.member)] = joined.count }
                    joined.append(ScoredMember(member: member.member, score: score))
                    counts.append(1)
                }
            }
        }
        let required = isDifference ? 1 : sets.count
        if !isUnion { joined = zip(joined, counts).filter { $0.1 == required }.map { $0.0 } }
        joined.sort(by: <)
        return joined
    }

    /// Defines ZINTERCARD or SINTERCARD, which take `NUMKEYS KEY… [LIMIT N]`.
    private static func intersectionCardinality(_ name: String, _ group: String)
        -> CommandDefinition
    {
        .multiKey(
            name, -3, (0, 0, 0), group,
            "Returns the number of members in the intersection of the given keys.",
            movable: .afterNumKeys(1), write: false
        ) {
            (transaction, arguments) throws(CommandFailure) in
            let keys = try keys(arguments, countAt: 1)
            var limit = 0
            if arguments.count > keys.count + 2 {
                guard arguments.count == keys.count + 4,
                    try arguments.option(keys.count + 2) == "LIMIT"
                else { throw .syntax }
                limit = try arguments.count(keys.count + 3)
                guard limit >= 0 else {
                    throw CommandFailure(text: "ERR LIMIT can't be negative")
                }
            }
            let sets = try scores(&transaction, keys)
            for key in keys where group == "set" {
                let kind = try transaction.kind(of: key)
                guard kind == nil || kind == ContentType.set.kind else { throw .wrongType }
            }
            let others = sets.dropFirst().map { members in Set(members.map { Key($0.member) }) }
            let count = sets[0].count { member in
                others.allSatisfy { $0.contains(Key(member.member)) }
            }
            return .count(limit == 0 ? count : min(limit, count))
        }
    }

    /// Defines LMPOP, ZMPOP or a blocking variant. They take `[TIMEOUT] NUMKEYS KEY… (LEFT | RIGHT
    /// | MIN | MAX) [COUNT N]`.
    private static func multiPop(
        _ name: String, _ group: String, at position: Int, _ summary: String,
        blocking: CommandDefinition.BlockingTimeout = .never
    ) -> CommandDefinition {
        .multiKey(
            name, -3 - position, (0, 0, 0), group, summary, movable: .afterNumKeys(position),
            blocking: blocking
        ) {
            (transaction, arguments) throws(CommandFailure) in
            let keys = try keys(arguments, countAt: position)
            let index = position + 1 + keys.count
            let sides =
                group == "list"
                ? ["LEFT": "lpop", "RIGHT": "rpop"]
                : ["MIN": "zpopmin", "MAX": "zpopmax"]
            guard let popCommand = sides[try arguments.option(index)] else { throw .syntax }
            var count = Array("1".utf8)
            if arguments.count > index + 1 {
                guard arguments.count == index + 3, try arguments.option(index + 1) == "COUNT"
                else {
                    throw .syntax
                }
                count = try arguments[index + 2]
                guard Int64(decimal: count) ?? 0 > 0 else {
                    throw CommandFailure(text: "ERR count should be greater than 0")
                }
            }
            try transaction.prepare(keys.map { Key($0) })
            for key in keys {
                switch transaction.perform([Array(popCommand.utf8), key, count]) {
                case .null, .array([]), .pairs([]): continue
                case .array(let elements): return .array([.bytes(key), .array(elements)])
                case .pairs(let replies):
                    let members = stride(from: 0, to: replies.count, by: 2).map {
                        CommandReply.array([replies[$0], replies[$0 + 1]])
                    }
                    return .array([.bytes(key), .array(members)])
                case let reply: return reply
                }
            }
            return .null
        }
    }
}
