import GrepvineDistCore

/// Commands that move elements between lists, and blocking pops.
extension Workspace {
    static let listCommands: [ProgramCommand] = [
        ProgramCommand(
            "rpoplpush", 3, (1, 2, 1), "list", "Moves the last element to the head of a list."
        ) {
            (space, words) throws(OperationError) in
            try shift(&space, from: words[1], "rpop", to: words[2], "lpush")
        },
        ProgramCommand(
            "lmove", 5, (1, 2, 1), "list", "Moves an element: LEFT or RIGHT, to LEFT or RIGHT."
        ) { (space, words) throws(OperationError) in try shift(&space, words) },
        ProgramCommand(
            "brpoplpush", 4, (1, 2, 1), "list", "The same as RPOPLPUSH, and waits for an element.",
            waits: .lastWord
        ) {
            (space, words) throws(OperationError) in
            try shift(&space, from: words[1], "rpop", to: words[2], "lpush")
        },
        ProgramCommand(
            "blmove", 6, (1, 2, 1), "list", "The same as LMOVE, and waits for an element.",
            waits: .lastWord
        ) { (space, words) throws(OperationError) in try shift(&space, words) },
        first("blpop", "lpop", "list", "Takes the head of the first list that has one; waits."),
        first("brpop", "rpop", "list", "Takes the end of the first list that has one; waits."),
        first("bzpopmin", "zpopmin", "sortedset", "Takes the lowest member; waits for one."),
        first("bzpopmax", "zpopmax", "sortedset", "Takes the highest member; waits for one."),
    ]

    /// What an operation takes from the first key that has something, behind the key's name.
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
        // Both must be lists before one of them is changed.
        guard let kind = try space.kind(of: source) else { return .null }
        let lists = [kind, try space.kind(of: target) ?? kind]
        guard lists.allSatisfy({ $0 == ContentType.list.kind }) else { throw .wrongType }
        let reply = space.perform([Array(pop.utf8), source])
        guard case .bytes(let element) = reply else { return reply }
        _ = space.perform([Array(push.utf8), target, element])
        return reply
    }
}
