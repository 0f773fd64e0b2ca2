import GrepvineDistCore

extension AtomicCommand {
    static let setCommands: [CommandDefinition] = [
        .writes(
            "sadd", -3, "set", "Adds members to a set.", traits: .fast,
            access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var set = try TableValue(taking: &value, .set, context)
            defer { set.store(in: &value) }
            var lines: [UInt8] = []
            lines.reserveCapacity(arguments.all.size + arguments.count)
            for member in arguments.rest(1) {
                CollectionTextCodec.append(
                    member, endingWith: CollectionTextCodec.lineFeed, to: &lines)
            }
            return .count(try set.set(lines: lines))
        },
        .writes(
            "srem", -3, "set", "Removes members from a set.", traits: [.fast, .removes],
            access: .write, removeElements(.set)),
        listing("smembers", "Returns all members of a set.", .members),
        .reads(
            "scard", 2, "set", "Returns the number of members in a set.", traits: .fast, access: [],
            elements: .count, countElements(.set)),
        .reads(
            "sismember", 3, "set", "Checks whether a value is a member of a set.", traits: .fast,
            access: []
        ) {
            (value, arguments, context) throws(CommandFailure) in
            .flag(try TableValue(value, .set, context).element(arguments.copy(1)) != nil)
        },
        .reads(
            "smismember", -3, "set", "Checks whether each of several values is a member of a set.",
            traits: .fast
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let found = try TableValue(value, .set, context).lines(named: arguments.rest(1))
            return .array(found.map { .flag($0 != nil) })
        },
        .writes(
            "spop", -2, "set", "Removes and returns random members of a set.",
            traits: [.fast, .removes], elements: .random
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let count = try arguments.popCount
            var set = try TableValue(taking: &value, .set, context)
            defer { set.store(in: &value) }
            let ranks = randomIndexes(count, of: set.count, context).sorted()
            let names = try set.elements(at: ranks).map { $0.name }
            let taken = names.map { CommandReply.bytes($0) }
            try CommandReply.set(taken).checkSize(context.maxReplySize)
            try set.remove(names.lazy.map { $0[...] })
            return arguments.count > 1 ? .set(taken) : taken.first ?? .null
        },
        .reads(
            "srandmember", -2, "set", "Returns random members of a set.", elements: .random,
            randomElements(.set)),
        .reads(
            "sscan", -3, "set", "Iterates over the members of a set.", elements: .scan, scan(.set)),
    ]

    /// Defines a command that returns all live elements of a hash or set.
    static func listing(_ name: String, _ summary: String, _ kind: CollectionListing)
        -> CommandDefinition
    {
        let type: GrepvineContentType = kind == .members ? .set : .hash
        return .reads(name, 2, type.redisName, summary, elements: .listing(kind)) {
            (value, _, context) throws(CommandFailure) in
            let table = try TableValue(value, type, context)
            return try table.reply(listing: kind, of: 0..<table.count)
        }
    }

    /// Implements HLEN, SCARD and ZCARD.
    static func countElements(_ type: GrepvineContentType) -> Handler {
        { (value, _, context) throws(CommandFailure) in
            .count(try TableValue(value, type, context).count)
        }
    }

    /// Implements HDEL, SREM and ZREM.
    static func removeElements(_ type: GrepvineContentType) -> Handler {
        { (value, arguments, context) throws(CommandFailure) in
            var table = try TableValue(taking: &value, type, context)
            defer { table.store(in: &value) }
            return .count(try table.remove(arguments.rest(1)))
        }
    }
}
