import GrepvineDistCore

/// The commands that move elements between lists, and the blocking pops.
extension Workspace {
    static let listCommands: [ProgramCommand] = [
        ProgramCommand(
            "rpoplpush", 3, (1, 2, 1), "list", "Moves the last element of a list to the head of another list."
        ) {
            (space, words) throws(OperationError) in
            try shift(&space, from: words[1], "rpop", to: words[2], "lpush")
        },
        ProgramCommand(
            "lmove", 5, (1, 2, 1), "list", "Pops an element from one end of a list and pushes it onto another list."
        ) { (space, words) throws(OperationError) in try shift(&space, words) },
        ProgramCommand(
            "brpoplpush", 4, (1, 2, 1), "list", "Like RPOPLPUSH, but blocks until an element is available.",
            waits: .lastWord
        ) {
            (space, words) throws(OperationError) in
            try shift(&space, from: words[1], "rpop", to: words[2], "lpush")
        },
        ProgramCommand(
            "blmove", 6, (1, 2, 1), "list", "Like LMOVE, but blocks until an element is available.",
            waits: .lastWord
        ) { (space, words) throws(OperationError) in try shift(&space, words) },
        first("blpop", "lpop", "list", "Pops the first element of the first non-empty list, blocking until there is one."),
        first("brpop", "rpop", "list", "Pops the last element of the first non-empty list, blocking until there is one."),
        first("bzpopmin", "zpopmin", "sortedset", "Pops the member with the lowest score, blocking until there is one."),
        first("bzpopmax", "zpopmax", "sortedset", "Pops the member with the highest score, blocking until there is one."),
    ]

    /// Defines a blocking command that pops from the first non-empty key and replies with the key's
    /// name and the popped element.
    private static func first(
        _ name: String, _ operation: String, _ group: String, _ summary: String
    ) -> ProgramCommand {
        ProgramCommand(name, -3, (1, -2, 1), group, summary, waits: .lastWord) {
            (space, words) throws(OperationError) in
            for key in words.rest(1).dropLast() {
                let reply = space.perform([Array(operation.utf8), key])
                if space.need != nil { return reply }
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

    private static func shift(
        _ space: inout Workspace, _ words: Arguments
    ) throws(OperationError) -> OperationReply {
        let sides = [try words.option(3), try words.option(4)]
        guard sides.allSatisfy({ $0 == "LEFT" || $0 == "RIGHT" }) else { throw .syntax }
        return try shift(
            &space, from: words[1], sides[0] == "LEFT" ? "lpop" : "rpop", to: words[2],
            sides[1] == "LEFT" ? "lpush" : "rpush")
    }

    private static func shift(
        _ space: inout Workspace, from source: [UInt8], _ pop: String, to target: [UInt8],
        _ push: String
    ) throws(OperationError) -> OperationReply {
        // Check that both keys are lists before modifying either.
        guard let kind = try space.kind(of: source) else { return .null }
        let lists = [kind, try space.kind(of: target) ?? kind]
        guard lists.allSatisfy({ $0 == ContentType.list.kind }) else { throw .wrongType }
        let reply = space.perform([Array(pop.utf8), source])
        guard case .bytes(let element) = reply else { return reply }
        _ = space.perform([Array(push.utf8), target, element])
        return reply
    }
}
