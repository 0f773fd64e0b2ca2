import GrepvineDistCore

extension AtomicCommand {
    /// The hash commands. Fields keep their insertion order.
    static let hashCommands: [CommandDefinition] = [
        .writes(
            "hset", -4, "hash",
            "Sets the values of hash fields and returns the number of new fields.",
            traits: .fast, access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            .count(try setFields(&value, arguments, context))
        },
        .writes(
            "hmset", -4, "hash", "Sets the values of hash fields and returns OK.", traits: .fast,
            access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            _ = try setFields(&value, arguments, context)
            return .ok
        },
        .writes(
            "hsetnx", 4, "hash", "Sets a hash field only if it does not exist.", traits: .fast,
            access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            var hash = try TableValue(taking: &value, .hash, context)
            defer { hash.store(in: &value) }
            let name = try arguments.copy(1)
            guard try hash.element(name) == nil else { return .flag(false) }
            try hash.set([CollectionElement(name, arguments.copy(2))])
            return .flag(true)
        },
        .reads("hget", 3, "hash", "Returns the value of a hash field.", traits: .fast) {
            (value, arguments, context) throws(CommandFailure) in
            reply(try TableValue(value, .hash, context).element(arguments.copy(1)))
        },
        .reads(
            "hmget", -3, "hash", "Returns the values of the given hash fields.", traits: .fast,
            elements: .values
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let hash = try TableValue(value, .hash, context)
            return .array(
                try hash.lines(named: arguments.rest(1)).map { line in
                    line.map { .bytes(CollectionTextCodec.value(on: $0)) } ?? .null
                })
        },
        listing("hgetall", "Returns all fields and values of a hash.", .fieldsAndValues),
        listing("hkeys", "Returns all field names of a hash.", .names),
        listing("hvals", "Returns all values of a hash.", .values),
        .reads(
            "hlen", 2, "hash", "Returns the number of fields in a hash.", traits: .fast, access: [],
            elements: .count, countElements(.hash)),
        .reads(
            "hexists", 3, "hash", "Checks whether a hash field exists.", traits: .fast, access: []
        ) {
            (value, arguments, context) throws(CommandFailure) in
            .flag(try TableValue(value, .hash, context).element(arguments.copy(1)) != nil)
        },
        .reads(
            "hstrlen", 3, "hash", "Returns the length of a hash field's value.", traits: .fast,
            access: []
        ) {
            (value, arguments, context) throws(CommandFailure) in
            .count(
                try TableValue(value, .hash, context).element(arguments.copy(1))?.value?.count ?? 0)
        },
        .reads(
            "hscan", -3, "hash", "Iterates over the fields and values of a hash.", elements: .scan,
            scan(.hash)),
        .reads(
            "hrandfield", -2, "hash", "Returns random fields of a hash.", elements: .random,
            randomElements(.hash)),
        .writes(
            "hdel", -3, "hash", "Deletes fields from a hash.", traits: [.fast, .removes],
            access: .write, removeElements(.hash)),
        .writes("hincrby", 4, "hash", "Increments a hash field by an integer.", traits: .fast) {
            (value, arguments, context) throws(CommandFailure) in
            let name = try arguments.copy(1)
            let step = try arguments.integer(2)
            var hash = try TableValue(taking: &value, .hash, context)
            defer { hash.store(in: &value) }
            let old = try hash.element(name)
            var field = old.map { StoredValue($0.value ?? []) }
            let sum: CommandReply
            do throws(CommandFailure) {
                sum = try add(step, to: &field)
            } catch {
                throw error.code == .notInteger
                    ? CommandFailure.error("ERR hash value is not an integer") : error
            }
            try hash.set([CollectionElement(name, field?.bytes ?? [], expiry: old?.expiry)])
            return sum
        },
        .writes(
            "hincrbyfloat", 4, "hash", "Increments a hash field by a floating-point number.",
            traits: .fast
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let name = try arguments.copy(1)
            var hash = try TableValue(taking: &value, .hash, context)
            defer { hash.store(in: &value) }
            let field = try hash.element(name)
            guard let step = Double(decimal: try arguments[2]) else { throw .notFloat }
            let text = field?.value ?? [48]
            guard let old = Double(decimal: text) else {
                throw .error("ERR hash value is not a float")
            }
            guard (old + step).isFinite else {
                throw .error("ERR increment would produce NaN or Infinity")
            }
            let sum = FixedPointDecimal.sum(text, try arguments.copy(2), fallback: old + step)
            try hash.set([CollectionElement(name, sum, expiry: field?.expiry)])
            return .bytes(sum)
        },
        .writes(
            "hpersist", -5, "hash", "Removes the expiry of hash fields.",
            traits: [.fast, .removes], access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            try changeExpiry(of: fieldArguments(arguments, 1), in: &value, context) { expiry in
                expiry.take() == nil ? -1 : 1
            }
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
        _ result: @escaping @Sendable (_ expiry: GrepvineTime, _ now: GrepvineTime) -> Int64
    ) -> CommandDefinition {
        .reads(name, -5, "hash", summary, traits: .fast) {
            (value, arguments, context) throws(CommandFailure) in
            let hash = try TableValue(value, .hash, context)
            return .array(
                try hash.lines(named: fieldArguments(arguments, 1)).map { line in
                    guard let line else { return .integer(-2) }
                    let expiry: GrepvineTime? = CollectionTextCodec.expiry(on: line)
                    return .integer(expiry.map { result($0, context.now) } ?? -1)
                })
        }
    }

    /// `HEXPIRE key TIME [NX | XX | GT | LT] FIELDS NUMFIELDS FIELD…` and its variants.
    static let hashExpireCommands: [CommandDefinition] = [
        ("hexpire", "EX", "a time to live in seconds"),
        ("hpexpire", "PX", "a time to live in milliseconds"),
        ("hexpireat", "EXAT", "a Unix time in seconds"),
        ("hpexpireat", "PXAT", "a Unix time in milliseconds"),
    ].map { name, unit, meaning in
        .writes(
            name, -6, "hash", "Sets the expiry of hash fields as \(meaning).",
            traits: [.fast, .mayRemove], access: .write
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let time = try fieldExpiry(unit, arguments, at: 1, context)
            var options: Set<String> = []
            var reader = OptionReader(arguments, from: 2)
            while ExpiryConditions.names.contains(try arguments.option(reader.index)) {
                options.insert(try reader.keyword())
            }
            let conditions = try ExpiryConditions(options)
            let names = try fieldArguments(arguments, reader.index)
            return try changeExpiry(of: names, in: &value, context) { expiry in
                guard conditions.allow(time, replacing: expiry) else { return 0 }
                expiry = time
                return time <= context.now ? 2 : 1
            }
        }
    }

    static func reply(_ field: CollectionElement?) -> CommandReply {
        field.map { .bytes($0.value ?? []) } ?? .null
    }

    /// Implements `HSET key FIELD VALUE…` and returns the number of new fields.
    private static func setFields(
        _ value: inout StoredValue?, _ arguments: CommandArguments, _ context: Context
    ) throws(CommandFailure) -> Int {
        try arguments.requirePairs()
        var hash = try TableValue(taking: &value, .hash, context)
        defer { hash.store(in: &value) }
        var lines: [UInt8] = []
        lines.reserveCapacity(arguments.all.size + arguments.count)
        for (index, column) in arguments.rest(1).enumerated() {
            let end: UInt8 = index % 2 == 0 ? CollectionTextCodec.tab : CollectionTextCodec.lineFeed
            CollectionTextCodec.append(column, endingWith: end, to: &lines)
        }
        return try hash.set(lines: lines)
    }

    /// Calls `change` with the expiry of each named field, and returns its results. That of a field
    /// that does not exist is −2. A field is deleted if its new expiry has passed.
    private static func changeExpiry(
        of names: Slice<ArgumentVector>, in value: inout StoredValue?, _ context: Context,
        _ change: (inout GrepvineTime?) -> Int64
    ) throws(CommandFailure) -> CommandReply {
        var hash = try TableValue(taking: &value, .hash, context)
        defer { hash.store(in: &value) }
        let found: FoundLines = try hash.lines(named: names)
        var expiries: [GrepvineTime?] = found.map { $0.flatMap(CollectionTextCodec.expiry) }
        func hasExpired(_ expiry: GrepvineTime?) -> Bool {
            expiry.map { $0 <= context.now } ?? false
        }
        let replies: [CommandReply] = found.firstPositions.map { position in
            // An earlier argument may have deleted the field.
            guard found[position] != nil, !hasExpired(expiries[position]) else {
                return .integer(-2)
            }
            return .integer(change(&expiries[position]))
        }
        var lines: [UInt8] = []
        for (position, expiry) in expiries.enumerated() {
            guard let line = found[position] else { continue }
            CollectionTextCodec.append(line, expiringAt: expiry, to: &lines)
        }
        if lines.isEmpty {
            try hash.removeExpiredFields(near: names.lazy.map { Array($0) })
        } else {
            try hash.set(lines: lines, mayHaveExpired: expiries.contains(where: hasExpired))
        }
        return .array(replies)
    }
}
