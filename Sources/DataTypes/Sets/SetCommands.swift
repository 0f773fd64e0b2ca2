import GrepvineDistCore

extension AtomicCommand {
    /// The single-key set commands.
    static let setCommands: [CommandDefinition] = [
        .writes(
            "sadd", -3, "set", "Adds members to a set.", traits: [.fast, .keyspaceEvent],
            access: .write, elements: .each
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var members = try elements(value, .set)
            let before = members.count
            var positions = ElementNameIndex(members, expectedLookups: arguments.count)
            for name in arguments.rest(1) where positions.position(of: name, in: members) == nil {
                positions.insert(name, at: members.count)
                members.append(CollectionElement(name))
            }
            if members.count > before { store(members, .set, in: &value) }
            return .count(members.count - before)
        },
        .writes(
            "srem", -3, "set", "Removes members from a set.", traits: [.fast, .removes],
            access: .write, elements: .each
        ) {
            (value, arguments, _) throws(CommandFailure) in
            var members = try elements(value, .set)
            let names = Set(arguments.rest(1))
            let before = members.count
            members.removeAll { names.contains($0.name) }
            if members.count < before { store(members, .set, in: &value) }
            return .count(before - members.count)
        },
        .reads("smembers", 2, "set", "Returns all members of a set.", elements: .listing(.members))
        {
            (value, _, _) throws(CommandFailure) in
            .set(try elements(value, .set).map { .bytes($0.name) })
        },
        .reads(
            "scard", 2, "set", "Returns the number of members in a set.", traits: .fast, access: [],
            elements: .count
        ) {
            (value, _, _) throws(CommandFailure) in .count(try elements(value, .set).count)
        },
        .reads(
            "sismember", 3, "set", "Checks whether a value is a member of a set.", traits: .fast,
            access: [], elements: .one
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let name = try arguments[1]
            return .flag(try elements(value, .set).contains { $0.name == name })
        },
        .reads(
            "smismember", -3, "set", "Checks whether each of several values is a member of a set.",
            traits: .fast, elements: .several
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let members = try elements(value, .set)
            let positions = ElementNameIndex(members, expectedLookups: arguments.count)
            return .array(
                arguments.rest(1).map { .flag(positions.position(of: $0, in: members) != nil) })
        },
        .writes(
            "spop", -2, "set", "Removes and returns random members of a set.",
            traits: [.fast, .removes], elements: .random
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let count = arguments.count > 1 ? try arguments.count(1) : 1
            guard count >= 0 else {
                throw .notPositive
            }
            var members = try elements(value, .set)
            let positions = Set(randomIndexes(count, of: members.count, context))
            let taken = members.indices.filter(positions.contains).map {
                CommandReply.bytes(members[$0].name)
            }
            members = members.indices.filter { !positions.contains($0) }.map { members[$0] }
            if !taken.isEmpty { store(members, .set, in: &value) }
            return arguments.count > 1 ? .set(taken) : taken.first ?? .null
        },
        .reads("srandmember", -2, "set", "Returns random members of a set.", elements: .random) {
            (value, arguments, context) throws(CommandFailure) in
            let members = try elements(value, .set)
            let count = arguments.count > 1 ? try randomCount(arguments) : 1
            let picked = randomIndexes(count, of: members.count, context).map {
                CommandReply.bytes(members[$0].name)
            }
            return arguments.count > 1 ? .array(picked) : picked.first ?? .null
        },
        .reads("sscan", -3, "set", "Iterates over the members of a set.", elements: .scan) {
            (value, arguments, _) throws(CommandFailure) in
            try scan(try elements(value, .set), arguments) { [.bytes($0.name)] }
        },
    ]
}
