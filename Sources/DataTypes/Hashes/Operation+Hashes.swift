import GrepvineDistCore

extension Operation {
    /// The hash commands. Fields keep their insertion order.
    static let hashes: [OperationCommand] = [
        .writes("hset", -4, "hash", "Sets the values of hash fields and returns the number of new fields.") {
            (value, words, context) throws(OperationError) in
            .count(try setFields(&value, words, context))
        },
        .writes("hmset", -4, "hash", "Sets the values of hash fields and returns OK.") {
            (value, words, context) throws(OperationError) in
            _ = try setFields(&value, words, context)
            return .ok
        },
        .writes("hsetnx", 4, "hash", "Sets a hash field only if it does not exist.") {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            let name = try words[1]
            guard !fields.contains(where: { $0.name == name }) else { return .flag(false) }
            fields.append(Element(name, try words[2]))
            store(fields, .hash, in: &value)
            return .flag(true)
        },
        .reads("hget", 3, "hash", "Returns the value of a hash field.") {
            (value, words, context) throws(OperationError) in
            let name = try words[1]
            return reply(try fields(value, context).first { $0.name == name })
        },
        .reads("hmget", -3, "hash", "Returns the values of the given hash fields.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            let places = Places(fields, forQuestions: words.count)
            return .array(
                words.rest(1).map { name in
                    reply(places.place(of: name, in: fields).map { fields[$0] })
                })
        },
        .reads("hgetall", 2, "hash", "Returns all fields and values of a hash.") {
            (value, _, context) throws(OperationError) in
            .map(
                try fields(value, context).flatMap { [.bytes($0.name), .bytes($0.value ?? [])] })
        },
        .reads("hkeys", 2, "hash", "Returns all field names of a hash.") {
            (value, _, context) throws(OperationError) in
            .array(try fields(value, context).map { .bytes($0.name) })
        },
        .reads("hvals", 2, "hash", "Returns all values of a hash.") {
            (value, _, context) throws(OperationError) in
            .array(try fields(value, context).map { .bytes($0.value ?? []) })
        },
        .reads("hlen", 2, "hash", "Returns the number of fields in a hash.") {
            (value, _, context) throws(OperationError) in .count(try fields(value, context).count)
        },
        .reads("hexists", 3, "hash", "Checks whether a hash field exists.") {
            (value, words, context) throws(OperationError) in
            let name = try words[1]
            return .flag(try fields(value, context).contains { $0.name == name })
        },
        .reads("hstrlen", 3, "hash", "Returns the length of a hash field's value.") {
            (value, words, context) throws(OperationError) in
            let name = try words[1]
            return .count(
                try fields(value, context).first { $0.name == name }?.value?.count ?? 0)
        },
        .reads("hscan", -3, "hash", "Iterates over the fields and values of a hash.") {
            (value, words, context) throws(OperationError) in
            try scan(try fields(value, context), words) {
                [.bytes($0.name), .bytes($0.value ?? [])]
            }
        },
        .reads("hrandfield", -2, "hash", "Returns random fields of a hash.") {
            (value, words, context) throws(OperationError) in
            try random(try fields(value, context), words, context) { .bytes($0.value ?? []) }
        },
        .writes("hdel", -3, "hash", "Deletes fields from a hash.") {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            let names = Set(words.rest(1))
            let before = fields.count
            fields.removeAll { names.contains($0.name) }
            guard fields.count < before else { return .count(0) }
            store(fields, .hash, in: &value)
            return .count(before - fields.count)
        },
        .writes("hincrby", 4, "hash", "Increments a hash field by an integer.") {
            (value, words, context) throws(OperationError) in
            var field: StoredValue?
            let (name, step) = (try words[1], try words.integer(2))
            var fields = try fields(value, context)
            let place = fields.firstIndex { $0.name == name }
            if let place { field = StoredValue(fields[place].value ?? []) }
            let sum: OperationReply
            do throws(OperationError) {
                sum = try add(step, to: &field)
            } catch {
                throw error.text == OperationError.notInteger.text
                    ? OperationError(text: "ERR hash value is not an integer") : error
            }
            set(name, to: field?.bytes ?? [], at: place, in: &fields)
            store(fields, .hash, in: &value)
            return sum
        },
        .writes("hincrbyfloat", 4, "hash", "Increments a hash field by a floating-point number.") {
            (value, words, context) throws(OperationError) in
            let name = try words[1]
            var fields = try fields(value, context)
            let place = fields.firstIndex { $0.name == name }
            guard let step = Double(decimal: try words[2]) else { throw .notFloat }
            let text = place.flatMap { fields[$0].value } ?? [48]
            guard let old = Double(decimal: text) else {
                throw OperationError(text: "ERR hash value is not a float")
            }
            guard (old + step).isFinite else {
                throw OperationError(text: "ERR increment would produce NaN or Infinity")
            }
            let sum = DecimalDigits.sum(text, try words[2], orAbout: old + step)
            set(name, to: sum, at: place, in: &fields)
            store(fields, .hash, in: &value)
            return .bytes(sum)
        },
        .writes("hpersist", -5, "hash", "Removes the expiry of hash fields.") {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            let replies = try eachField(words, from: 1, in: fields) { place in
                defer { fields[place].expiry = nil }
                return fields[place].expiry == nil ? -1 : 1
            }
            if !fields.isEmpty { store(fields, .hash, in: &value) }
            return replies
        },
        .reads("httl", -5, "hash", "Returns the time to live of hash fields in seconds.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            return try eachField(words, from: 1, in: fields) { place in
                fields[place].expiry.map { (($0 - context.now).wholeMilliseconds + 500) / 1000 }
                    ?? -1
            }
        },
        .reads("hexpiretime", -5, "hash", "Returns the expiry of hash fields as a Unix time in seconds.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            return try eachField(words, from: 1, in: fields) { place in
                fields[place].expiry.map { $0.milliseconds / 1000 } ?? -1
            }
        },
        .reads("hpexpiretime", -5, "hash", "Returns the expiry of hash fields as a Unix time in milliseconds.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            return try eachField(words, from: 1, in: fields) { place in
                fields[place].expiry?.milliseconds ?? -1
            }
        },
        .reads("hpttl", -5, "hash", "Returns the time to live of hash fields in milliseconds.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            return try eachField(words, from: 1, in: fields) { place in
                fields[place].expiry.map { ($0 - context.now).wholeMilliseconds } ?? -1
            }
        },
    ]

    static let hashExpiries: [OperationCommand] = [
        ("hexpire", "EX", "a time to live in seconds"), ("hpexpire", "PX", "a time to live in milliseconds"),
        ("hexpireat", "EXAT", "a Unix time in seconds"),
        ("hpexpireat", "PXAT", "a Unix time in milliseconds"),
    ].map { name, unit, time in
        .writes(name, -6, "hash", "Sets the expiry of hash fields as \(time).") {
            (value, words, context) throws(OperationError) in
            try expireFields(&value, words, unit, context)
        }
    }

    /// Returns the fields of a hash that have not expired.
    static func fields(
        _ value: StoredValue?, _ context: Context
    ) throws(OperationError) -> [Element] {
        let fields = try elements(value, .hash)
        let isGone = { (field: Element) in field.expiry.map { $0 <= context.now } ?? false }
        return fields.contains(where: isGone) ? fields.filter { !isGone($0) } : fields
    }

    static func reply(_ field: Element?) -> OperationReply {
        field.map { .bytes($0.value ?? []) } ?? .null
    }

    private static func set(
        _ name: [UInt8], to value: [UInt8], at place: Int?, in fields: inout [Element]
    ) {
        if let place { fields[place].value = value } else { fields.append(Element(name, value)) }
    }

    /// Implements `HSET key FIELD VALUE…` and returns the number of new fields.
    private static func setFields(
        _ value: inout StoredValue?, _ words: Arguments, _ context: Context
    ) throws(OperationError) -> Int {
        guard words.count >= 3, words.count % 2 == 1 else {
            throw OperationError(
                text: "ERR wrong number of arguments for '\(words.name)' command")
        }
        var fields = try fields(value, context)
        let before = fields.count
        var places = Places(fields, forQuestions: words.count / 2)
        for index in stride(from: 1, to: words.count, by: 2) {
            let (name, text) = (try words[index], try words[index + 1])
            if let place = places.place(of: name, in: fields) {
                fields[place] = Element(name, text)
            } else {
                places.note(name, at: fields.count)
                fields.append(Element(name, text))
            }
        }
        store(fields, .hash, in: &value)
        return fields.count - before
    }

    /// Parses `FIELDS NUMFIELDS FIELD…` at index `start` and returns one integer per field, −2 for
    /// a field that does not exist.
    private static func eachField(
        _ words: Arguments, from start: Int, in fields: [Element], _ answer: (Int) -> Int64
    ) throws(OperationError) -> OperationReply {
        let names = try behindFields(words, start)
        let places = Places(fields, forQuestions: names.count)
        return .array(
            names.map { name in
                .integer(places.place(of: name, in: fields).map(answer) ?? -2)
            })
    }

    /// Implements `HEXPIRE key TIME [NX | XX | GT | LT] FIELDS NUMFIELDS FIELD…` and its variants.
    private static func expireFields(
        _ value: inout StoredValue?, _ words: Arguments, _ unit: String, _ context: Context
    ) throws(OperationError) -> OperationReply {
        guard let time = ExpiryWords.time(unit, try words.integer(1), context.now) else {
            throw OperationError(text: "ERR invalid expire time in '\(words.name)' command")
        }
        let condition = try words.option(2)
        let hasCondition = ["NX", "XX", "GT", "LT"].contains(condition)
        var fields = try fields(value, context)
        let replies = try eachField(words, from: hasCondition ? 3 : 2, in: fields) { place in
            let old = fields[place].expiry
            let isMet =
                switch condition {
                case "NX": old == nil
                case "XX": old != nil
                case "GT": old.map { time > $0 } ?? false
                case "LT": old.map { time < $0 } ?? true
                default: true
                }
            guard isMet else { return 0 }
            fields[place].expiry = time
            return time <= context.now ? 2 : 1
        }
        fields.removeAll { $0.expiry.map { $0 <= context.now } ?? false }
        if value != nil { store(fields, .hash, in: &value) }
        return replies
    }
}
