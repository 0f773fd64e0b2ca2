import GrepvineDistCore

extension AtomicCommand {
    /// The commands that read or write hash fields and also change their expiry or delete them.
    static let hashFieldCommands: [CommandDefinition] = [
        .writes(
            "hsetex", -6, "hash", "Sets hash fields and, optionally, their expiry.", traits: .fast,
            access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var hash = try TableValue(taking: &value, .hash, context)
            defer { hash.store(in: &value) }
            var condition: String? = nil
            var keepsTTL: Bool = false
            var expiry: GrepvineTime? = nil
            var reader = OptionReader(arguments, from: 1)
            while try arguments.option(reader.index) != "FIELDS" {
                let option = try reader.keyword()
                switch option {
                case "FNX", "FXX": condition = option
                case "KEEPTTL": keepsTTL = true
                case "EX", "PX", "EXAT", "PXAT":
                    expiry = try fieldExpiry(option, arguments, at: reader.advance(), context)
                default: throw .syntax
                }
            }
            let pairs: [[UInt8]] = try fieldArguments(arguments, reader.index, argumentsPerField: 2)
                .map { Array($0) }
            let names = stride(from: 0, to: pairs.count, by: 2).map { pairs[$0] }
            let old = try hash.elements(named: names)
            if let condition, old.contains(where: { ($0 != nil) != (condition == "FXX") }) {
                return .flag(false)
            }
            try hash.set(
                names.indices.map {
                    CollectionElement(
                        names[$0], pairs[2 * $0 + 1], expiry: keepsTTL ? old[$0]?.expiry : expiry)
                })
            return .flag(true)
        },
        .writes(
            "hgetex", -5, "hash",
            "Returns the values of hash fields and optionally sets or removes their expiry.",
            traits: [.fast, .readsBack]
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var hash = try TableValue(taking: &value, .hash, context)
            defer { hash.store(in: &value) }
            var change: String?
            var expiry: GrepvineTime?
            var reader = OptionReader(arguments, from: 1)
            while try arguments.option(reader.index) != "FIELDS" {
                let option = try reader.keyword()
                guard change == nil || change == option else { throw .syntax }
                change = option
                switch option {
                case "PERSIST": break
                case "EX", "PX", "EXAT", "PXAT":
                    expiry = try fieldExpiry(option, arguments, at: reader.advance(), context)
                default: throw .syntax
                }
            }
            var found = try hash.lines(named: fieldArguments(arguments, reader.index)).elements
            if let expiry, expiry <= context.now { found = takingOnce(found) }
            let values = CommandReply.array(found.map(reply))
            try values.checkSize(context.maxReplySize)
            guard change != nil else { return values }
            try hash.set(
                found.compactMap { $0.map { CollectionElement($0.name, $0.value, expiry: expiry) } }
            )
            return values
        },
        .writes(
            "hgetdel", -5, "hash", "Returns the values of hash fields and deletes the fields.",
            traits: [.fast, .removes]
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var hash = try TableValue(taking: &value, .hash, context)
            defer { hash.store(in: &value) }
            let names = try fieldArguments(arguments, 1)
            let values = CommandReply.array(
                takingOnce(try hash.lines(named: names).elements).map(reply))
            try values.checkSize(context.maxReplySize)
            try hash.remove(names)
            return values
        },
    ]

    /// Returns the fields as a command sees them that deletes each in turn: a field that is named
    /// again no longer exists.
    private static func takingOnce(_ fields: [CollectionElement?]) -> [CollectionElement?] {
        var taken: Set<GrepvineKey> = []
        return fields.map { field in
            field.flatMap { taken.insert(GrepvineKey($0.name)).inserted ? $0 : nil }
        }
    }

    /// Parses the time argument of a field's expiry. Unlike a key's, it may be 0, which deletes the
    /// field.
    static func fieldExpiry(
        _ unit: String, _ arguments: CommandArguments, at index: Int, _ context: Context
    ) throws(CommandFailure) -> GrepvineTime {
        try ExpiryArgument.time(
            unit, arguments.integer(index), context.now, command: arguments.name, minimum: 0)
    }

    /// Returns the arguments after `FIELDS NUMFIELDS` at index `start`, and checks that their
    /// number matches.
    static func fieldArguments(
        _ arguments: CommandArguments, _ start: Int, argumentsPerField: Int = 1
    ) throws(CommandFailure) -> Slice<ArgumentVector> {
        guard try arguments.option(start) == "FIELDS" else { throw .syntax }
        let count = try arguments.count(start + 1)
        let rest = arguments.rest(start + 2)
        guard count > 0, count <= rest.count, count * argumentsPerField == rest.count else {
            throw .error("ERR The `numfields` parameter must match the number of arguments")
        }
        return rest
    }
}
