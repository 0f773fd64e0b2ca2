import GrepvineDistCore

/// The multi-key set commands.
extension TransactionContext {
    static let setCommands: [MultiKeyCommand] = setMoves + setOperations

    private static let setMoves: [MultiKeyCommand] =
        [
            MultiKeyCommand("smove", 4, (1, 2, 1), "set", "Moves a member from one set to another.")
            {
                (transaction, arguments) throws(CommandFailure) in
                let member = try arguments[3]
                guard try transaction.kind(of: try arguments[1]) != nil else { return .integer(0) }
                let kind = try transaction.kind(of: try arguments[2])
                guard kind == nil || kind == ContentType.set.kind else { throw .wrongType }
                let reply = transaction.perform([Array("srem".utf8), try arguments[1], member])
                guard reply == .integer(1) else { return reply }
                try transaction.add(moved: member, to: try arguments[2], with: "sadd")
                return reply
            }
        ]

    private static let setOperations: [MultiKeyCommand] =
        [
            ("sinter", "Computes the intersection of sets."),
            ("sunion", "Computes the union of sets."),
            ("sdiff", "Computes the difference between the first set and the others."),
        ].flatMap { (name: String, summary: String) -> [MultiKeyCommand] in
            [
                MultiKeyCommand(name, -2, (1, -1, 1), "set", summary, write: false) {
                    (transaction, arguments) throws(CommandFailure) in
                    .set(try combine(&transaction, name, arguments.rest(1)).map { .bytes($0) })
                },
                MultiKeyCommand(
                    name + "store", -3, (1, -1, 1), "set", summary + " Stores the result in a key."
                ) {
                    (transaction, arguments) throws(CommandFailure) in
                    let members = try combine(&transaction, name, arguments.rest(2))
                    var value: StoredValue?
                    AtomicCommand.store(members.map { CollectionElement($0) }, .set, in: &value)
                    try transaction.set(try arguments[1], to: value)
                    return .count(members.count)
                },
            ]
        }

    /// Returns the intersection, difference or union of sets, with the members in order of first
    /// occurrence.
    private static func combine(
        _ transaction: inout TransactionContext, _ name: String, _ keys: ArraySlice<[UInt8]>
    ) throws(CommandFailure) -> [[UInt8]] {
        try transaction.prepare(inputs: Array(keys))
        var members: [Key] = []
        var others: Set<Key> = []
        for (number, key) in keys.enumerated() {
            let elements = try AtomicCommand.elements(try transaction.value(of: key), .set)
            // A `Key` is hashed faster than an array.
            let names: [Key] = elements.map { Key($0.name) }
            switch name {
            case "sunion": members += names.filter { others.insert($0).inserted }
            case _ where number == 0: members = names
            case "sdiff": others.formUnion(names)
            default:
                others = Set(names)
                members.removeAll { !others.contains($0) }
            }
        }
        if name == "sdiff" { members.removeAll { others.contains($0) } }
        return members.map { $0.bytes }
    }
}
