import GrepvineDistCore

extension Operation {
    /// The string commands, and the generic commands EXISTS, TYPE, DEL and UNLINK.
    static let strings: [OperationCommand] = [
        .reads("get", 2, "string", "Returns the string value of a key.") {
            (value, _, _) throws(OperationError) in reply(try text(value))
        },
        .reads("strlen", 2, "string", "Returns the length of a string in bytes.") {
            (value, _, _) throws(OperationError) in .count(try text(value)?.bytes.count ?? 0)
        },
        .reads("getrange", 4, "string", "Returns a substring of a string value.", range),
        .reads("substr", 4, "string", "An alias of GETRANGE.", range),
        .reads("exists", -2, "generic", "Returns how many of the given keys exist.", keys: .several) {
            (value, _, _) throws(OperationError) in .flag(value != nil)
        },
        .reads("type", 2, "generic", "Returns the type of a key: string, hash, list, set, zset, stream or none.") {
            (value, _, _) throws(OperationError) in
            .status(value?.contentType.redisName ?? "none")
        },
        .writes(
            "set", -3, "string",
            "Sets the string value of a key, optionally with a condition and an expiry.", set),
        .writes("setnx", 3, "string", "Sets the string value of a key only if the key does not exist.") {
            (value, words, _) throws(OperationError) in
            guard value == nil else { return .flag(false) }
            value = StoredValue(try words[1])
            return .flag(true)
        },
        .writes("setex", 4, "string", "Sets the string value of a key with a time to live in seconds.") {
            (value, words, context) throws(OperationError) in
            try set(&value, words, unit: "EX", context)
        },
        .writes("psetex", 4, "string", "Sets the string value of a key with a time to live in milliseconds.") {
            (value, words, context) throws(OperationError) in
            try set(&value, words, unit: "PX", context)
        },
        .writes("getset", 3, "string", "Sets the string value of a key and returns the previous value.") {
            (value, words, _) throws(OperationError) in
            let old = reply(try text(value))
            value = StoredValue(try words[1])
            return old
        },
        .writes("getdel", 2, "string", "Deletes a key and returns its string value.") {
            (value, _, _) throws(OperationError) in
            let old = reply(try text(value))
            value = nil
            return old
        },
        .writes("del", -2, "generic", "Deletes keys. Each key is deleted independently.", keys: .several, delete),
        .writes("unlink", -2, "generic", "An alias of DEL.", keys: .several, delete),
        .writes("delifeq", 3, "string", "Deletes a key only if it holds the given string.") {
            (value, words, _) throws(OperationError) in
            guard let stored = try text(value), stored.bytes == (try words[1]) else {
                return .flag(false)
            }
            value = nil
            return .flag(true)
        },
        .writes("incr", 2, "string", "Increments the integer value of a key by one.") {
            (value, _, _) throws(OperationError) in try add(1, to: &value)
        },
        .writes("decr", 2, "string", "Decrements the integer value of a key by one.") {
            (value, _, _) throws(OperationError) in try add(-1, to: &value)
        },
        .writes("incrby", 3, "string", "Increments the integer value of a key by a number.") {
            (value, words, _) throws(OperationError) in
            try add(try words.integer(1), to: &value)
        },
        .writes("decrby", 3, "string", "Decrements the integer value of a key by a number.") {
            (value, words, _) throws(OperationError) in
            let number = try words.integer(1)
            guard number != .min else {
                throw OperationError(text: "ERR decrement would overflow")
            }
            return try add(-number, to: &value)
        },
        .writes("incrbyfloat", 3, "string", "Increments the value of a key by a floating-point number.", addFloat),
        .writes("append", 3, "string", "Appends to a string value and returns the new length.") {
            (value, words, _) throws(OperationError) in
            var stored = try text(value) ?? StoredValue([])
            stored.bytes += try words[1]
            value = stored
            return .count(stored.bytes.count)
        },
        .writes("setrange", 4, "string", "Overwrites part of a string value, starting at an offset.", setRange),
    ]

    /// Returns the value if it is a string or nil. Throws WRONGTYPE for a collection.
    static func text(_ value: StoredValue?) throws(OperationError) -> StoredValue? {
        guard value?.contentType.isCollection != true else { throw .wrongType }
        return value
    }

    static func reply(_ value: StoredValue?) -> OperationReply {
        value.map { .bytes($0.bytes) } ?? .null
    }

    private static let delete: Function = { (value, _, _) throws(OperationError) in
        defer { value = nil }
        return .flag(value != nil)
    }

    private static func set(
        _ value: inout StoredValue?, _ words: Arguments, unit: String, _ context: Context
    ) throws(OperationError) -> OperationReply {
        let expiry = try ExpiryWords.time(
            unit, try words.integer(1), context.now, command: words.name)
        value = StoredValue(try words[2], expiry: expiry)
        return .ok
    }

    /// Implements `SET key VALUE [NX | XX | IFEQ VALUE] [GET] [KEEPTTL | (EX | PX | EXAT | PXAT)
    /// TIME]`.
    private static let set: Function = { (value, words, context) throws(OperationError) in
        var new = StoredValue(try words[1])
        var condition: String?
        var hasExpiry = false
        var returnsOld = false
        var isMet = true
        var index = 2
        while index < words.count {
            let option = try words.option(index)
            switch option {
            case "GET": returnsOld = true
            case "NX", "XX", "IFEQ":
                guard condition == nil else { throw .syntax }
                condition = option
                switch option {
                case "NX": isMet = value == nil
                case "XX": isMet = value != nil
                default:
                    index += 1
                    guard index < words.count else { throw .syntax }
                    let expected = try words[index]
                    isMet = try text(value)?.bytes == expected
                }
            case "KEEPTTL", "EX", "PX", "EXAT", "PXAT":
                guard !hasExpiry else { throw .syntax }
                hasExpiry = true
                if option == "KEEPTTL" {
                    new.expiry = value?.expiry
                } else {
                    index += 1
                    guard index < words.count else { throw .syntax }
                    new.expiry = try ExpiryWords.time(
                        option, try words.integer(index), context.now, command: "set")
                }
            default: throw .syntax
            }
            index += 1
        }
        let old = returnsOld ? reply(try text(value)) : .null
        if isMet { value = new }
        return returnsOld ? old : isMet ? .ok : .null
    }

    static func add(
        _ number: Int64, to value: inout StoredValue?
    ) throws(OperationError) -> OperationReply {
        var stored = try text(value) ?? StoredValue(Array("0".utf8))
        guard let old = Int64(decimal: stored.bytes) else { throw .notInteger }
        let (sum, overflow) = old.addingReportingOverflow(number)
        guard !overflow else {
            throw OperationError(text: "ERR increment or decrement would overflow")
        }
        stored.bytes = Array(String(sum).utf8)
        value = stored
        return .integer(sum)
    }

    private static let addFloat: Function = { (value, words, _) throws(OperationError) in
        var stored = try text(value) ?? StoredValue(Array("0".utf8))
        guard let old = Double(decimal: stored.bytes), let step = number(try words[1])
        else { throw .notFloat }
        let sum = old + step
        guard sum.isFinite else {
            throw OperationError(text: "ERR increment would produce NaN or Infinity")
        }
        stored.bytes = DecimalDigits.sum(stored.bytes, try words[1], orAbout: sum)
        value = stored
        return .bytes(stored.bytes)
    }

    /// Implements GETRANGE. Both offsets are inclusive, and negative offsets count from the end.
    private static let range: Function = { (value, words, _) throws(OperationError) in
        let bytes = try text(value)?.bytes ?? []
        let (first, last) = (try words.integer(1), try words.integer(2))
        let places = Self.places(first, last, of: bytes.count)
        return .bytes(Array(bytes[places]))
    }

    /// Converts inclusive start and stop indexes, which count from the end if negative, to a range
    /// within `0..<count`.
    static func places(_ first: Int64, _ last: Int64, of count: Int) -> Range<Int> {
        let place = { (number: Int64) -> Int in
            let limited = Int(max(-Int64(count) - 1, min(number, Int64(count))))
            return limited < 0 ? limited + count : limited
        }
        let start = max(0, place(first))
        let end = min(count, place(last) + 1)
        return start < end ? start..<end : 0..<0
    }

    private static let setRange: Function = { (value, words, context) throws(OperationError) in
        let (offset, piece) = (try words.integer(1), try words[2])
        guard offset >= 0 else { throw OperationError(text: "ERR offset is out of range") }
        var stored = try text(value)
        guard !piece.isEmpty else { return .count(stored?.bytes.count ?? 0) }
        // Check the sizes before allocating memory.
        guard offset <= Int64(context.longestValue), piece.count <= context.longestValue else {
            throw OperationError(
                text: "ERR string exceeds maximum allowed size (max-value-size), the limit"
                    + " is \(context.longestValue) bytes")
        }
        stored = stored ?? StoredValue([])
        let end = Int(offset) + piece.count
        let missing = end - (stored?.bytes.count ?? 0)
        if missing > 0 { stored?.bytes += [UInt8](repeating: 0, count: missing) }
        stored?.bytes.replaceSubrange(Int(offset)..<end, with: piece)
        value = stored
        return .count(stored?.bytes.count ?? 0)
    }
}
