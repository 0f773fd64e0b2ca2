import GrepvineDistCore

/// A way to combine sets or sorted sets.
enum SetOperation { case union, intersection, difference }

/// The arguments of ZUNION, ZINTER and ZDIFF: `NUMKEYS KEY… [WEIGHTS WEIGHT…] [AGGREGATE SUM |
/// MIN | MAX] [WITHSCORES]`.
struct SetOperationOptions {
    let keys: [[UInt8]]
    var weights: [Double]
    var aggregate = "SUM"
    var withScores = false
    /// Whether a sorted set is of the wrong type, as for SUNION.
    var onlySets = false

    init(_ keys: some Sequence<[UInt8]>, onlySets: Bool) {
        self.keys = Array(keys)
        self.onlySets = onlySets
        weights = self.keys.map { _ in 1 }
    }

    init(_ arguments: CommandArguments, countAt position: Int) throws(CommandFailure) {
        self.init(try TransactionContext.keys(arguments, countAt: position), onlySets: false)
        var reader = OptionReader(arguments, from: position + 1 + keys.count)
        while let option = try reader.next() {
            switch option {
            case "WEIGHTS":
                for key in keys.indices {
                    guard let weight = AtomicCommand.parseDouble(try reader.bytes()) else {
                        throw .error("ERR weight value is not a float")
                    }
                    weights[key] = weight
                }
            case "AGGREGATE":
                aggregate = try reader.keyword()
                guard ["SUM", "MIN", "MAX"].contains(aggregate) else { throw .syntax }
            case "WITHSCORES": withScores = true
            default: throw .syntax
            }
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

extension TransactionContext {
    static let setCommands: [CommandDefinition] =
        [
            .multiKey(
                "smove", 4, (1, 2, 1), "set", "Moves a member from one set to another.",
                traits: .fast, access: (.readWrite, .write)
            ) {
                (transaction, arguments) throws(CommandFailure) in
                let member = try arguments.copy(3)
                guard try transaction.kind(of: try arguments.copy(1)) != nil else {
                    return .integer(0)
                }
                let kind = try transaction.kind(of: try arguments.copy(2))
                guard kind == nil || kind == GrepvineContentType.set.kind else { throw .wrongType }
                let source = try arguments.copy(1)
                if try source == arguments.copy(2) {
                    return transaction.perform([Array("sismember".utf8), source, member])
                }
                let reply = transaction.perform([Array("srem".utf8), source, member])
                guard reply == .integer(1) else { return reply }
                try transaction.add(moved: member, to: try arguments.copy(2), with: "sadd")
                transaction.noteMove(from: try arguments.copy(1), to: try arguments.copy(2))
                return reply
            }
        ] + setOperations

    private static let setOperations: [CommandDefinition] =
        [
            ("sinter", .intersection, "Computes the intersection of sets."),
            ("sunion", .union, "Computes the union of sets."),
            ("sdiff", .difference, "Computes the difference between the first set and the others."),
        ].flatMap {
            (name: String, operation: SetOperation, summary: String) -> [CommandDefinition] in
            [
                .multiKey(
                    name, -2, (1, -1, 1), "set", summary, write: false, traits: .returnsSelection
                ) {
                    (transaction, arguments) throws(CommandFailure) in
                    let options = SetOperationOptions(arguments.copies(from: 1), onlySets: true)
                    return .set(
                        try transaction.combine(operation, options).map { .bytes($0.member) })
                },
                .multiKey(
                    name + "store", -3, (1, -1, 1), "set", summary + " Stores the result in a key.",
                    access: (.write, .read)
                ) {
                    (transaction, arguments) throws(CommandFailure) in
                    let options = SetOperationOptions(arguments.copies(from: 2), onlySets: true)
                    let members = try transaction.combine(operation, options).map {
                        CollectionElement($0.member)
                    }
                    try transaction.set(
                        try arguments.copy(1), to: StoredValue(elements: members, .set))
                    return .count(members.count)
                },
            ]
        }

    /// Returns the union, intersection or difference of sets and sorted sets, in no defined order.
    /// An intersection reads only its smallest input in full, and a difference only its first.
    mutating func combine(
        _ operation: SetOperation, _ options: SetOperationOptions
    ) throws(CommandFailure) -> [ScoredMember] {
        try prepare(options.keys.map { GrepvineKey($0) })
        var sets: [TableValue] = []
        for key in options.keys {
            let isSet = try kind(of: key) == GrepvineContentType.set.kind || options.onlySets
            sets.append(try table(key, isSet ? .set : .sortedSet))
        }
        func weighted(_ score: Double, _ input: Int) -> Double {
            let product = score * options.weights[input]
            return product.isNaN ? 0 : product
        }
        guard operation != .union else {
            for set in sets { try countInputs(max(1, set.count, set.bytes / 64)) }
            var members = [ScoredMember]()
            var positions = [GrepvineKey: Int]()
            for (input, set) in sets.enumerated() {
                for var member in try set.members(0..<set.count) {
                    member.score = weighted(member.score, input)
                    if input > 0, let index = positions[GrepvineKey(member.member)] {
                        members[index].score = options.join(members[index].score, member.score)
                    } else {
                        if input + 1 < sets.count {
                            positions[GrepvineKey(member.member)] = members.count
                        }
                        members.append(member)
                    }
                }
            }
            return members
        }
        let smallest = sets.indices.min { sets[$0].count < sets[$1].count } ?? 0
        let first = operation == .intersection ? smallest : 0
        try countInputs(max(1, sets[first].count, sets[first].bytes / 64) * sets.count)
        var members = try sets[first].members(0..<sets[first].count)
        if operation == .intersection {
            for index in members.indices {
                members[index].score = weighted(members[index].score, first)
            }
        }
        for (input, set) in sets.enumerated() where input != first {
            let found = try set.elements(named: members.map { $0.member })
            members = zip(members, found).compactMap { member, other in
                guard operation == .intersection else { return other == nil ? member : nil }
                guard let other else { return nil }
                let score = options.join(member.score, weighted(ScoredMember(other).score, input))
                return ScoredMember(member: member.member, score: score)
            }
        }
        return members
    }
}
