import GrepvineDistCore

/// The commands that move elements between lists, and the blocking pops.
extension TransactionContext {
    static let listCommands: [CommandDefinition] = [
        .multiKey(
            "rpoplpush", 3, (1, 2, 1), "list",
            "Moves the last element of a list to the head of another list.",
            access: (.readWrite, .write), moveElement(takesSides: false)),
        .multiKey(
            "lmove", 5, (1, 2, 1), "list",
            "Pops an element from one end of a list and pushes it onto another list.",
            access: (.readWrite, .write), moveElement(takesSides: true)),
        .multiKey(
            "brpoplpush", 4, (1, 2, 1), "list",
            "Like RPOPLPUSH, but blocks until an element is available.", blocking: .lastArgument,
            traits: .waitsForFirstKey, access: (.readWrite, .write), moveElement(takesSides: false)),
        .multiKey(
            "blmove", 6, (1, 2, 1), "list", "Like LMOVE, but blocks until an element is available.",
            blocking: .lastArgument, traits: .waitsForFirstKey, access: (.readWrite, .write),
            moveElement(takesSides: true)),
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
            for key in arguments.copies(from: 1).dropLast() {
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

    private static func moveElement(takesSides: Bool) -> Handler {
        { (transaction, arguments) throws(CommandFailure) in
            let sides =
                takesSides
                ? [try arguments.option(3), try arguments.option(4)] : ["RIGHT", "LEFT"]
            guard sides.allSatisfy({ $0 == "LEFT" || $0 == "RIGHT" }) else { throw .syntax }
            let source = try arguments.copy(1)
            let target = try arguments.copy(2)
            let pop = sides[0] == "LEFT" ? "lpop" : "rpop"
            let push = sides[1] == "LEFT" ? "lpush" : "rpush"
            // Check that both keys are lists before modifying either.
            guard let kind = try transaction.kind(of: source) else { return .null }
            let lists = [kind, try transaction.kind(of: target) ?? kind]
            guard lists.allSatisfy({ $0 == GrepvineContentType.list.kind }) else {
                throw .wrongType
            }
            // A list that is rotated must not be empty in between, or it would lose its expiry.
            if source == target {
                let index = Array((sides[0] == "LEFT" ? "0" : "-1").utf8)
                let reply = transaction.perform([Array("lindex".utf8), source, index])
                guard case .bytes(let element) = reply else { return reply }
                try transaction.add(moved: element, to: target, with: push)
                return transaction.perform([Array(pop.utf8), source])
            }
            let reply = transaction.perform([Array(pop.utf8), source])
            guard case .bytes(let element) = reply else { return reply }
            try transaction.add(moved: element, to: target, with: push)
            transaction.noteMove(from: source, to: target)
            return reply
        }
    }
}
