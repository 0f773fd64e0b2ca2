import GrepvineDistCore

extension AtomicCommand {
    /// The hash commands. Fields keep their insertion order.
    static let hashCommands: [CommandDefinition] = [
        .writes(
            "hset", -4, "hash",
            "Sets the values of hash fields and returns the number of new fields.",
            traits: [.fast, .keyspaceEvent], access: .write, elements: .pairs(countsNew: true)
        ) {
            (value, arguments, context) throws(CommandFailure) in
            .count(try setFields(&value, arguments, context))
        },
        .writes(
            "hmset", -4, "hash", "Sets the values of hash fields and returns OK.", traits: .fast,
            access: .write, elements: .pairs(countsNew: false)
        ) {
            (value, arguments, context) throws(CommandFailure) in
            _ = try setFields(&value, arguments, context)
            return .ok
        },
        .writes(
            "hsetnx", 4, "hash", "Sets a hash field only if it does not exist.", traits: .fast,
            access: .write, elements: .one
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var fields = try fields(value, context)
            let name = try arguments[1]
            guard !fields.contains(where: { $0.name == name }) else { return .flag(false) }
            fields.append(CollectionElement(name, try arguments[2]))
            store(fields, .hash, in: &value)
            return .flag(true)
        },
        .reads(
            "hget", 3, "hash", "Returns the value of a hash field.", traits: .fast, elements: .one
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let name = try arguments[1]
            return reply(try fields(value, context).first { $0.name == name })
        },
        .reads(
            "hmget", -3, "hash", "Returns the values of the given hash fields.", traits: .fast,
            elements: .values
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let fields = try fields(value, context)
            let lookup = ElementNameIndex(fields, expectedLookups: arguments.count)
            return .array(
                arguments.rest(1).map { name in
                    reply(lookup.position(of: name, in: fields).map { fields[$0] })
                })
        },
        .reads(
            "hgetall", 2, "hash", "Returns all fields and values of a hash.",
            elements: .listing(.fieldsAndValues)
        ) {
            (value, _, context) throws(CommandFailure) in
            .map(try fields(value, context).flatMap { [.bytes($0.name), .bytes($0.value ?? [])] })
        },
        .reads(
            "hkeys", 2, "hash", "Returns all field names of a hash.", elements: .listing(.fields)
        ) {
            (value, _, context) throws(CommandFailure) in
            .array(try fields(value, context).map { .bytes($0.name) })
        },
        .reads("hvals", 2, "hash", "Returns all values of a hash.", elements: .listing(.values)) {
            (value, _, context) throws(CommandFailure) in
            .array(try fields(value, context).map { .bytes($0.value ?? []) })
        },
        .reads(
            "hlen", 2, "hash", "Returns the number of fields in a hash.", traits: .fast, access: [],
            elements: .count
        ) {
            (value, _, context) throws(CommandFailure) in .count(try fields(value, context).count)
        },
        .reads(
            "hexists", 3, "hash", "Checks whether a hash field exists.", traits: .fast, access: [],
            elements: .one
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let name = try arguments[1]
            return .flag(try fields(value, context).contains { $0.name == name })
        },
        .reads(
            "hstrlen", 3, "hash", "Returns the length of a hash field's value.", traits: .fast,
            access: [], elements: .one
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let name = try arguments[1]
            return .count(try fields(value, context).first { $0.name == name }?.value?.count ?? 0)
        },
        .reads(
            "hscan", -3, "hash", "Iterates over the fields and values of a hash.", elements: .scan
        ) {
            (value, arguments, context) throws(CommandFailure) in
            try scan(try fields(value, context), arguments) {
                [.bytes($0.name), .bytes($0.value ?? [])]
            }
        },
        .reads("hrandfield", -2, "hash", "Returns random fields of a hash.", elements: .random) {
            (value, arguments, context) throws(CommandFailure) in
            try randomElements(try fields(value, context), arguments, context) {
                .bytes($0.value ?? [])
            }
        },
        .writes(
            "hdel", -3, "hash", "Deletes fields from a hash.", traits: [.fast, .removes],
            access: .write, elements: .each
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var fields = try fields(value, context)
            let names = Set(arguments.rest(1))
            let before = fields.count
            fields.removeAll { names.contains($0.name) }
            guard fields.count < before else { return .count(0) }
            store(fields, .hash, in: &value)
            return .count(before - fields.count)
        },
        .writes(
            "hincrby", 4, "hash", "Increments a hash field by an integer.", traits: .fast,
            elements: .one
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var field: StoredValue?
            let (name, step) = (try arguments[1], try arguments.integer(2))
            var fields = try fields(value, context)
            let position = fields.firstIndex { $0.name == name }
            if let position { field = StoredValue(fields[position].value ?? []) }
            let sum: CommandReply
            do throws(CommandFailure) {
                sum = try add(step, to: &field)
            } catch {
                throw error.code == .notInteger
                    ? CommandFailure(text: "ERR hash value is not an integer") : error
            }
            set(name, to: field?.bytes ?? [], at: position, in: &fields)
            store(fields, .hash, in: &value)
            return sum
        },
        .writes(
            "hincrbyfloat", 4, "hash", "Increments a hash field by a floating-point number.",
            traits: .fast, elements: .one
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let name = try arguments[1]
            var fields = try fields(value, context)
            let position = fields.firstIndex { $0.name == name }
            guard let step = Double(decimal: try arguments[2]) else { throw .notFloat }
            let text = position.flatMap { fields[$0].value } ?? [48]
            guard let old = Double(decimal: text) else {
                throw CommandFailure(text: "ERR hash value is not a float")
            }
            guard (old + step).isFinite else {
                throw CommandFailure(text: "ERR increment would produce NaN or Infinity")
            }
            let sum = FixedPointDecimal.sum(text, try arguments[2], fallback: old + step)
            set(name, to: sum, at: position, in: &fields)
            store(fields, .hash, in: &value)
            return .bytes(sum)
        },
        .writes(
            "hpersist", -5, "hash", "Removes the expiry of hash fields.",
            traits: [.fast, .removes], access: .write, elements: .fields(step: 1)
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var fields = try fields(value, context)
            let replies = try replyPerField(arguments, from: 1, in: fields) { position in
                defer { fields[position].expiry = nil }
                return fields[position].expiry == nil ? -1 : 1
            }
            if !fields.isEmpty { store(fields, .hash, in: &value) }
            return replies
        },
        readExpiry("httl", "Returns the time to live of hash fields in seconds.") {
            expiry, now in (expiry - now).wholeMilliseconds.roundedToSeconds
        },
        readExpiry("hexpiretime", "Returns the expiry of hash fields as a Unix time in seconds.") {
            expiry, _ in expiry.milliseconds / 1000
        },
        readExpiry(
            "hpexpiretime", "Returns the expiry of hash fields as a Unix time in milliseconds."
        ) { expiry, _ in expiry.milliseconds },
        readExpiry("hpttl", "Returns the time to live of hash fields in milliseconds.") {
            expiry, now in (expiry - now).wholeMilliseconds
        },
    ]

    /// Defines HTTL or a variant, which returns −1 for a field without an expiry.
    private static func readExpiry(
        _ name: String, _ summary: String,
        _ result: @escaping @Sendable (_ expiry: WallTime, _ now: WallTime) -> Int64
    ) -> CommandDefinition {
        .reads(name, -5, "hash", summary, traits: .fast, elements: .fields(step: 1)) {
            (value, arguments, context) throws(CommandFailure) in
            let fields = try fields(value, context)
            return try replyPerField(arguments, from: 1, in: fields) { position in
                fields[position].expiry.map { result($0, context.now) } ?? -1
            }
        }
    }

    static let hashExpireCommands: [CommandDefinition] = [
        ("hexpire", "EX", "a time to live in seconds"),
        ("hpexpire", "PX", "a time to live in milliseconds"),
        ("hexpireat", "EXAT", "a Unix time in seconds"),
        ("hpexpireat", "PXAT", "a Unix time in milliseconds"),
    ].map { name, unit, time in
        .writes(
            name, -6, "hash", "Sets the expiry of hash fields as \(time).",
            traits: [.fast, .mayRemove], access: .write, elements: .fields(step: 1)
        ) {
            (value, arguments, context) throws(CommandFailure) in
            try expireFields(&value, arguments, unit, context)
        }
    }

    /// Returns the fields of a hash that have not expired.
    static func fields(
        _ value: StoredValue?, _ context: Context
    ) throws(CommandFailure) -> [CollectionElement] {
        unexpired(try elements(value, .hash), context)
    }

    static func unexpired(_ fields: [CollectionElement], _ context: Context) -> [CollectionElement]
    {
        let isExpired = { (field: CollectionElement) in
            field.expiry.map { $0 <= context.now } ?? false
        }
        return fields.contains(where: isExpired) ? fields.filter { !isExpired($0) } : fields
    }

    static func reply(_ field: CollectionElement?) -> CommandReply {
        field.map { .bytes($0.value ?? []) } ?? .null
    }

    private static func set(
        _ name: [UInt8], to value: [UInt8], at position: Int?, in fields: inout [CollectionElement]
    ) {
        if let position {
            fields[position].value = value
        } else {
            fields.append(CollectionElement(name, value))
        }
    }

    /// Implements `HSET key FIELD VALUE…` and returns the number of new fields.
    private static func setFields(
        _ value: inout StoredValue?, _ arguments: CommandArguments, _ context: Context
    ) throws(CommandFailure) -> Int {
        guard arguments.count >= 3, arguments.count % 2 == 1 else {
            throw CommandFailure(
                text: "ERR wrong number of arguments for '\(arguments.name)' command")
        }
        var fields = try fields(value, context)
        let before = fields.count
        var lookup = ElementNameIndex(fields, expectedLookups: arguments.count / 2)
        for index in stride(from: 1, to: arguments.count, by: 2) {
            let (name, text) = (try arguments[index], try arguments[index + 1])
            if let position = lookup.position(of: name, in: fields) {
                fields[position] = CollectionElement(name, text)
            } else {
                lookup.insert(name, at: fields.count)
                fields.append(CollectionElement(name, text))
            }
        }
        store(fields, .hash, in: &value)
        return fields.count - before
    }

    /// Parses `FIELDS NUMFIELDS FIELD…` at index `start` and returns one integer per field, −2 for
    /// a field that does not exist.
    private static func replyPerField(
        _ arguments: CommandArguments, from start: Int, in fields: [CollectionElement],
        _ result: (Int) -> Int64
    ) throws(CommandFailure) -> CommandReply {
        let names = try fieldArguments(arguments, start)
        let lookup = ElementNameIndex(fields, expectedLookups: names.count)
        return .array(
            names.map { name in
                .integer(lookup.position(of: name, in: fields).map(result) ?? -2)
            })
    }

    /// Implements `HEXPIRE key TIME [NX | XX | GT | LT] FIELDS NUMFIELDS FIELD…` and its variants.
    private static func expireFields(
        _ value: inout StoredValue?, _ arguments: CommandArguments, _ unit: String,
        _ context: Context
    ) throws(CommandFailure) -> CommandReply {
        let time = try fieldExpiry(unit, arguments, at: 1, context)
        let condition = try arguments.option(2)
        let hasCondition = ["NX", "XX", "GT", "LT"].contains(condition)
        var fields = try fields(value, context)
        let replies = try replyPerField(arguments, from: hasCondition ? 3 : 2, in: fields) {
            position in
            let old = fields[position].expiry
            // An earlier argument has deleted the field.
            if let old, old <= context.now { return -2 }
            let isConditionMet =
                switch condition {
                case "NX": old == nil
                case "XX": old != nil
                case "GT": old.map { time > $0 } ?? false
                case "LT": old.map { time < $0 } ?? true
                default: true
                }
            guard isConditionMet else { return 0 }
            fields[position].expiry = time
            return time <= context.now ? 2 : 1
        }
        if value != nil { store(unexpired(fields, context), .hash, in: &value) }
        return replies
    }
}
