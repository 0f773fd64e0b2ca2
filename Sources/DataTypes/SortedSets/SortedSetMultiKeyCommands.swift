import GrepvineDistCore

/// The multi-key sorted set commands, along with SINTERCARD, LMPOP and BLMPOP, which share their
/// implementations.
extension TransactionContext {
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
                    let members = try transaction.combine(operation, options)
                    return .members(members.sorted(by: <), withScores: options.withScores)
                },
                .multiKey(
                    name + "store", -4, (1, 1, 1), "sortedset",
                    summary + " Stores the result in a key.",
                    movable: .afterNumKeys(2), access: (.write, .read)
                ) {
                    (transaction, arguments) throws(CommandFailure) in
                    let options = try SetOperationOptions(arguments, countAt: 2)
                    guard !options.withScores else { throw .syntax }
                    let members = try transaction.combine(operation, options)
                    try transaction.set(try arguments.copy(1), to: StoredValue(members: members))
                    return .count(members.count)
                },
            ]
        }

    static let sortedSetCommands: [CommandDefinition] =
        sortedSetOperations + [
            intersectionCardinality("zintercard", "sortedset"),
            intersectionCardinality("sintercard", "set"),
            .multiKey(
                "zrangestore", -5, (1, 2, 1), "sortedset",
                "Stores a range of members of a sorted set in a key.", access: (.write, .read)
            ) {
                (transaction, arguments) throws(CommandFailure) in
                let query = try RangeQuery(
                    CommandArguments(arguments.all.droppingKey().droppingKey()))
                let set = try transaction.table(arguments.copy(2), .sortedSet)
                let ranks = try query.ranks(in: set)
                try transaction.countInputs(ranks.count)
                let members = try set.elements(ranks)
                try transaction.set(
                    try arguments.copy(1), to: StoredValue(elements: members, .sortedSet))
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

    /// Returns the keys that follow the `numkeys` argument.
    static func keys(
        _ arguments: CommandArguments, countAt position: Int
    ) throws(CommandFailure) -> [[UInt8]] {
        let count = try arguments.count(position)
        guard count > 0 else {
            throw .error("ERR at least 1 input key is needed for '\(arguments.name)' command")
        }
        guard count < arguments.count - position else { throw .syntax }
        return arguments.rest(position + 1).prefix(count).map { Array($0) }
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
            var reader = OptionReader(arguments, from: keys.count + 2)
            while let option = try reader.next() {
                guard option == "LIMIT", !reader.isAtEnd else { throw .syntax }
                limit = try reader.count()
                guard limit >= 0 else { throw .error("ERR LIMIT can't be negative") }
            }
            let options = SetOperationOptions(keys, onlySets: group == "set")
            let count = try transaction.combine(.intersection, options).count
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
            blocking: blocking, traits: [.removes, .namesKeys]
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
                else { throw .syntax }
                count = try arguments.copy(index + 2)
                guard Int64(decimal: count) ?? 0 > 0 else {
                    throw .error("ERR count should be greater than 0")
                }
            }
            try transaction.prepare(keys.map { GrepvineKey($0) })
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
