import GrepvineDistCore

extension Operation {
    /// Operations on hashes. Fields keep the order in which they were first set.
    static let hashes: [OperationCommand] = [
        .writes("hset", -4, "hash", "Sets fields.") {
            (value, words, context) throws(OperationError) in
            .count(try setFields(&value, words, context))
        },
        .writes("hmset", -4, "hash", "Sets fields, and answers OK.") {
            (value, words, context) throws(OperationError) in
            _ = try setFields(&value, words, context)
            return .ok
        },
        .writes("hsetnx", 4, "hash", "Sets a field that is not there.") {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            let name = try words[1]
            guard !fields.contains(where: { $0.name == name }) else { return .flag(false) }
            fields.append(Element(name, try words[2]))
            store(fields, .hash, in: &value)
            return .flag(true)
        },
        .reads("hget", 3, "hash", "The value of a field.") {
            (value, words, context) throws(OperationError) in
            let name = try words[1]
            return reply(try fields(value, context).first { $0.name == name })
        },
        .reads("hmget", -3, "hash", "The values of fields.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            let places = Places(fields, forQuestions: words.count)
            return .array(
                words.rest(1).map { name in
                    reply(places.place(of: name, in: fields).map { fields[$0] })
                })
        },
        .reads("hgetall", 2, "hash", "All fields and their values.") {
            (value, _, context) throws(OperationError) in
            .map(
                try fields(value, context).flatMap { [.bytes($0.name), .bytes($0.value ?? [])] })
        },
        .reads("hkeys", 2, "hash", "The names of all fields.") {
            (value, _, context) throws(OperationError) in
            .array(try fields(value, context).map { .bytes($0.name) })
        },
        .reads("hvals", 2, "hash", "The values of all fields.") {
            (value, _, context) throws(OperationError) in
            .array(try fields(value, context).map { .bytes($0.value ?? []) })
        },
        .reads("hlen", 2, "hash", "How many fields there are.") {
            (value, _, context) throws(OperationError) in .count(try fields(value, context).count)
        },
        .reads("hexists", 3, "hash", "Whether a field is there.") {
            (value, words, context) throws(OperationError) in
            let name = try words[1]
            return .flag(try fields(value, context).contains { $0.name == name })
        },
        .reads("hstrlen", 3, "hash", "The length of a field's value.") {
            (value, words, context) throws(OperationError) in
            let name = try words[1]
            return .count(
                try fields(value, context).first { $0.name == name }?.value?.count ?? 0)
        },
        .reads("hscan", -3, "hash", "All fields and values that match.") {
            (value, words, context) throws(OperationError) in
            try scan(try fields(value, context), words) {
                [.bytes($0.name), .bytes($0.value ?? [])]
            }
        },
        .reads("hrandfield", -2, "hash", "Fields at random: WITHVALUES.") {
            (value, words, context) throws(OperationError) in
            try random(try fields(value, context), words, context) { .bytes($0.value ?? []) }
        },
        .writes("hdel", -3, "hash", "Deletes fields.") {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            let names = Set(words.rest(1))
            let before = fields.count
            fields.removeAll { names.contains($0.name) }
            guard fields.count < before else { return .count(0) }
            store(fields, .hash, in: &value)
            return .count(before - fields.count)
        },
        .writes("hincrby", 4, "hash", "Adds a number to a field.") {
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
        .writes("hincrbyfloat", 4, "hash", "Adds a decimal number to a field.") {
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
        .writes("hpersist", -5, "hash", "Lets fields stay.") {
            (value, words, context) throws(OperationError) in
            var fields = try fields(value, context)
            let replies = try eachField(words, from: 1, in: fields) { place in
                defer { fields[place].expiry = nil }
                return fields[place].expiry == nil ? -1 : 1
            }
            if !fields.isEmpty { store(fields, .hash, in: &value) }
            return replies
        },
        .reads("httl", -5, "hash", "Seconds until fields expire.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            return try eachField(words, from: 1, in: fields) { place in
                fields[place].expiry.map { (($0 - context.now).wholeMilliseconds + 500) / 1000 }
                    ?? -1
            }
        },
        .reads("hexpiretime", -5, "hash", "When fields expire, in seconds.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            return try eachField(words, from: 1, in: fields) { place in
                fields[place].expiry.map { $0.milliseconds / 1000 } ?? -1
            }
        },
        .reads("hpexpiretime", -5, "hash", "When fields expire, in milliseconds.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            return try eachField(words, from: 1, in: fields) { place in
                fields[place].expiry?.milliseconds ?? -1
            }
        },
        .reads("hpttl", -5, "hash", "Milliseconds until fields expire.") {
            (value, words, context) throws(OperationError) in
            let fields = try fields(value, context)
            return try eachField(words, from: 1, in: fields) { place in
                fields[place].expiry.map { ($0 - context.now).wholeMilliseconds } ?? -1
            }
        },
    ]

    static let hashExpiries: [OperationCommand] = [
        ("hexpire", "EX", "in seconds"), ("hpexpire", "PX", "in milliseconds"),
        ("hexpireat", "EXAT", "at a time in seconds"),
        ("hpexpireat", "PXAT", "at a time in milliseconds"),
    ].map { name, unit, time in
        .writes(name, -6, "hash", "Lets fields expire \(time).") {
            (value, words, context) throws(OperationError) in
            try expireFields(&value, words, unit, context)
        }
    }

    /// The fields that have not expired.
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

    /// `hset FIELD VALUE…`: how many of them are new.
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

    /// `FIELDS NUMBER FIELD…` from a place on: an answer for each, −2 for one that is not there.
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

    /// `hexpire NUMBER [NX | XX | GT | LT] FIELDS NUMBER FIELD…`.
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
