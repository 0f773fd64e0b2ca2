import GrepvineDistCore

/// The commands that move elements between lists, and the blocking pops.
extension TransactionContext {
    static let listCommands: [CommandDefinition] = [
        .multiKey(
            "rpoplpush", 3, (1, 2, 1), "list",
            "Moves the last element of a list to the head of another list.",
            access: (.readWrite, .write)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            try moveElement(&transaction, from: arguments[1], "rpop", to: arguments[2], "lpush")
        },
        .multiKey(
            "lmove", 5, (1, 2, 1), "list",
            "Pops an element from one end of a list and pushes it onto another list.",
            access: (.readWrite, .write)
        ) { (transaction, arguments) throws(CommandFailure) in
            try moveElement(&transaction, arguments)
        },
        .multiKey(
            "brpoplpush", 4, (1, 2, 1), "list",
            "Like RPOPLPUSH, but blocks until an element is available.", blocking: .lastArgument,
            traits: .waitsForFirstKey, access: (.readWrite, .write)
        ) {
            (transaction, arguments) throws(CommandFailure) in
            try moveElement(&transaction, from: arguments[1], "rpop", to: arguments[2], "lpush")
        },
        .multiKey(
            "blmove", 6, (1, 2, 1), "list", "Like LMOVE, but blocks until an element is available.",
            blocking: .lastArgument, traits: .waitsForFirstKey, access: (.readWrite, .write)
        ) { (transaction, arguments) throws(CommandFailure) in
            try moveElement(&transaction, arguments)
        },
        blockingPop(
            "blpop", "lpop", "list",
            "Pops the first element of the first non-empty list, blocking until there is one."),
        blockingPop(
            "brpop", "rpop", "list",
            "Pops the last element of the first non-empty list, blocking until there is one."),
        blockingPop(
            "bzpopmin", "zpopmin", "sortedset",
            "Pops the member with the lowest score, blocking until there is one.", traits: .fast),
        blockingPop(
            "bzpopmax", "zpopmax", "sortedset",
            "Pops the member with the highest score, blocking until there is one.", traits: .fast),
    ]

    /// Defines a blocking command that pops from the first non-empty key and replies with the key's
    /// name and the popped element.
    private static func blockingPop(
        _ name: String, _ popCommand: String, _ group: String, _ summary: String,
        traits: CommandTraits = []
    ) -> CommandDefinition {
        .multiKey(
            name, -3, (1, -2, 1), group, summary, blocking: .lastArgument,
            traits: traits.union(.removes)
        ) { (transaction, arguments) throws(CommandFailure) in
            for key in arguments.rest(1).dropLast() {
                let reply = transaction.perform([Array(popCommand.utf8), key])
                switch reply {
                case .null, .array([]): continue
                case .array(let replies): return .array([.bytes(key)] + replies)
                case .error: return reply
                default: return .array([.bytes(key), reply])
                }
            }
            return .null
        }
    }

    private static func moveElement(
        _ transaction: inout TransactionContext, _ arguments: CommandArguments
    ) throws(CommandFailure) -> CommandReply {
        let sides = [try arguments.option(3), try arguments.option(4)]
        guard sides.allSatisfy({ $0 == "LEFT" || $0 == "RIGHT" }) else { throw .syntax }
        return try moveElement(
            &transaction, from: arguments[1], sides[0] == "LEFT" ? "lpop" : "rpop",
            to: arguments[2],
            sides[1] == "LEFT" ? "lpush" : "rpush")
    }

    private static func moveElement(
        _ transaction: inout TransactionContext, from source: [UInt8], _ pop: String,
        to target: [UInt8],
        _ push: String
    ) throws(CommandFailure) -> CommandReply {
        // Check that both keys are lists before modifying either.
        guard let kind = try transaction.kind(of: source) else { return .null }
        let lists = [kind, try transaction.kind(of: target) ?? kind]
        guard lists.allSatisfy({ $0 == GrepvineContentType.list.kind }) else { throw .wrongType }
        let reply = transaction.perform([Array(pop.utf8), source])
        guard case .bytes(let element) = reply else { return reply }
        try transaction.add(moved: element, to: target, with: push)
        return reply
    }
}
