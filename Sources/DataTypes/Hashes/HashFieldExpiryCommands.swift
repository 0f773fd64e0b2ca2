import GrepvineDistCore

extension AtomicCommand {
    /// The commands that read or write hash fields and also change their expiry or delete them.
    static let hashFieldCommands: [CommandDefinition] = [
        .writes(
            "hsetex", -6, "hash", "Sets hash fields and, optionally, their expiry.", traits: .fast,
            access: .write, elements: .fields(step: 2)
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var fields = try fields(value, context)
            var (condition, keepsTTL, expiry): (String?, Bool, WallTime?) = (nil, false, nil)
            var index = 1
            while try arguments.option(index) != "FIELDS" {
                let option = try arguments.option(index)
                switch option {
                case "FNX", "FXX": condition = option
                case "KEEPTTL": keepsTTL = true
                case "EX", "PX", "EXAT", "PXAT":
                    index += 1
                    expiry = try fieldExpiry(option, arguments, at: index, context)
                default: throw .syntax
                }
                index += 1
            }
            let pairs = try fieldArguments(arguments, index, argumentsPerField: 2)
            let names = stride(from: 0, to: pairs.count, by: 2).map { pairs[$0] }
            let known = Set(fields.map(\.name))
            let isConditionMet =
                condition.map { condition in
                    names.allSatisfy { known.contains($0) == (condition == "FXX") }
                } ?? true
            guard isConditionMet else { return .flag(false) }
            var lookup = ElementNameIndex(fields, expectedLookups: names.count)
            for (name, text) in zip(
                names, stride(from: 1, to: pairs.count, by: 2).map { pairs[$0] })
            {
                let position = lookup.position(of: name, in: fields)
                let newExpiry = keepsTTL ? position.flatMap { fields[$0].expiry } : expiry
                if let position {
                    fields[position] = CollectionElement(name, text, expiry: newExpiry)
                } else {
                    lookup.insert(name, at: fields.count)
                    fields.append(CollectionElement(name, text, expiry: newExpiry))
                }
            }
            store(unexpired(fields, context), .hash, in: &value)
            return .flag(true)
        },
        .writes(
            "hgetex", -5, "hash",
            "Returns the values of hash fields and optionally sets or removes their expiry.",
            traits: [.fast, .readsBack], elements: .fields(step: 1)
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var fields = try fields(value, context)
            let option = try arguments.option(1)
            var (index, expiry): (Int, WallTime?) = (1, nil)
            switch option {
            case "FIELDS": break
            case "PERSIST": index = 2
            case "EX", "PX", "EXAT", "PXAT":
                index = 3
                expiry = try fieldExpiry(option, arguments, at: 2, context)
            default: throw .syntax
            }
            let names = try fieldArguments(arguments, index)
            let lookup = ElementNameIndex(fields, expectedLookups: names.count)
            let found = names.map { lookup.position(of: $0, in: fields) }
            let replies = found.map { reply($0.map { fields[$0] }) }
            if index > 1, value != nil {
                for position in found.compactMap(\.self) { fields[position].expiry = expiry }
                store(unexpired(fields, context), .hash, in: &value)
            }
            return .array(replies)
        },
        .writes(
            "hgetdel", -5, "hash", "Returns the values of hash fields and deletes the fields.",
            traits: [.fast, .removes], elements: .fields(step: 1)
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var fields = try fields(value, context)
            let names = try fieldArguments(arguments, 1)
            let lookup = ElementNameIndex(fields, expectedLookups: names.count)
            let replies = names.map {
                reply(lookup.position(of: $0, in: fields).map { fields[$0] })
            }
            let deleted = Set(names)
            fields.removeAll { deleted.contains($0.name) }
            if value != nil { store(fields, .hash, in: &value) }
            return .array(replies)
        },
    ]

    /// Parses the time argument of a field's expiry. Unlike a key's, it may be 0, which deletes the
    /// field.
    static func fieldExpiry(
        _ unit: String, _ arguments: CommandArguments, at index: Int, _ context: Context
    ) throws(CommandFailure) -> WallTime {
        let number = try arguments.integer(index)
        guard number >= 0, let time = ExpiryArgument.time(unit, number, context.now) else {
            throw CommandFailure(text: "ERR invalid expire time in '\(arguments.name)' command")
        }
        return time
    }

    /// Returns the arguments after `FIELDS NUMFIELDS` at index `start`, and checks that their
    /// number matches.
    static func fieldArguments(
        _ arguments: CommandArguments, _ start: Int, argumentsPerField: Int = 1
    ) throws(CommandFailure) -> [[UInt8]] {
        guard try arguments.option(start) == "FIELDS" else { throw .syntax }
        let count = try arguments.count(start + 1)
        let rest = Array(arguments.rest(start + 2))
        guard count > 0, count <= rest.count, count * argumentsPerField == rest.count else {
            throw CommandFailure(
                text: "ERR The `numfields` parameter must match the number of arguments")
        }
        return rest
    }
}
