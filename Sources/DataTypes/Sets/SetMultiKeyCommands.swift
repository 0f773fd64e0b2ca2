import GrepvineDistCore

/// A way to combine sets or sorted sets.
enum SetOperation { case union, intersection, difference }

/// The multi-key set commands.
extension TransactionContext {
    static let setCommands: [CommandDefinition] = setMoves + setOperations

    private static let setMoves: [CommandDefinition] =
        [
            .multiKey(
                "smove", 4, (1, 2, 1), "set", "Moves a member from one set to another.",
                traits: .fast, access: (.readWrite, .write)
            ) {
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
                    .set(try combine(&transaction, operation, arguments.rest(1)).map { .bytes($0) })
                },
                .multiKey(
                    name + "store", -3, (1, -1, 1), "set", summary + " Stores the result in a key.",
                    access: (.write, .read)
                ) {
                    (transaction, arguments) throws(CommandFailure) in
                    let members = try combine(&transaction, operation, arguments.rest(2))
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
        _ transaction: inout TransactionContext, _ operation: SetOperation,
        _ keys: ArraySlice<[UInt8]>
    ) throws(CommandFailure) -> [[UInt8]] {
        try transaction.prepare(inputs: Array(keys))
        var members: [Key] = []
        var others: Set<Key> = []
        for (number, key) in keys.enumerated() {
            let elements = try AtomicCommand.elements(try transaction.value(of: key), .set)
            // A `Key` is hashed faster than an array.
            let names: [Key] = elements.map { Key($0.name) }
            switch operation {
            case .union: members += names.filter { others.insert($0).inserted }
            case _ where number == 0: members = names
            case .difference: others.formUnion(names)
            case .intersection:
                others = Set(names)
                members.removeAll { !others.contains($0) }
            }
        }
        if operation == .difference { members.removeAll { others.contains($0) } }
        return members.map { $0.bytes }
    }
}
