import GrepvineDistCore

/// The multi-key set commands.
extension Workspace {
    static let setCommands: [ProgramCommand] =
        [
            ProgramCommand("smove", 4, (1, 2, 1), "set", "Moves a member from one set to another.") {
                (space, words) throws(OperationError) in
                let member = try words[3]
                guard try space.value(of: try words[1]) != nil else { return .integer(0) }
                _ = try Operation.elements(try space.value(of: try words[2]), .set)
                let reply = space.perform([Array("srem".utf8), try words[1], member])
                guard reply == .integer(1) else { return reply }
                _ = space.perform([Array("sadd".utf8), try words[2], member])
                return reply
            }
        ]
        + [
            ("sinter", "Computes the intersection of sets."), ("sunion", "Computes the union of sets."),
            ("sdiff", "Computes the difference between the first set and the others."),
        ].flatMap { name, summary in
            [
                ProgramCommand(name, -2, (1, -1, 1), "set", summary, write: false) {
                    (space, words) throws(OperationError) in
                    .set(try combine(&space, name, words.rest(1)).map { .bytes($0) })
                },
                ProgramCommand(name + "store", -3, (1, -1, 1), "set", summary + " Stores the result in a key.") {
                    (space, words) throws(OperationError) in
                    let members = try combine(&space, name, words.rest(2))
                    var value: StoredValue?
                    Operation.store(members.map { Element($0) }, .set, in: &value)
                    try space.set(try words[1], to: value)
                    return .count(members.count)
                },
            ]
        }

    /// Returns the intersection, difference or union of sets, with the members in order of first
    /// occurrence.
    private static func combine(
        _ space: inout Workspace, _ name: String, _ keys: ArraySlice<[UInt8]>
    ) throws(OperationError) -> [[UInt8]] {
        var sets: [[[UInt8]]] = []
        for key in keys {
            sets.append(try Operation.elements(try space.value(of: key), .set).map(\.name))
        }
        guard let first = sets.first else { throw .wrongCount }
        let others = sets.dropFirst().map { Set($0) }
        switch name {
        case "sinter": return first.filter { member in others.allSatisfy { $0.contains(member) } }
        case "sdiff": return first.filter { member in !others.contains { $0.contains(member) } }
        default:
            var seen: Set<[UInt8]> = []
            return sets.joined().filter { seen.insert($0).inserted }
        }
    }
}
