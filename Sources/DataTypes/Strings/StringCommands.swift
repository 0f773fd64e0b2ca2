import GrepvineDistCore

extension AtomicCommand {
    /// The string commands, and the generic commands EXISTS, TOUCH, TYPE, DEL and UNLINK.
    static let stringCommands: [CommandDefinition] = [
        .reads(
            "get", 2, "string", "Returns the string value of a key.",
            traits: [.fast, .returnsValue], route: .value
        ) {
            (value, _, _) throws(CommandFailure) in reply(try stringValue(value))
        },
        .reads(
            "strlen", 2, "string", "Returns the length of a string in bytes.",
            traits: [.fast, .inspects],
            access: [], route: .length
        ) {
            (value, _, _) throws(CommandFailure) in
            .count(try stringLength(value))
        },
        .readsPart("getrange", 4, "string", "Returns a substring of a string value.", range),
        .readsPart("substr", 4, "string", "An alias of GETRANGE.", range),
        .reads(
            "exists", -2, "generic", "Returns how many of the given keys exist.", perKey: true,
            traits: [.fast, .inspects], access: [], route: .existence, exists),
        .reads(
            "touch", -2, "generic", "Returns how many of the given keys exist.", perKey: true,
            traits: [.fast, .headerOnly], access: [], route: .existence, exists),
        .reads(
            "type", 2, "generic",
            "Returns the type of a key: string, hash, list, set, zset, stream or none.",
            traits: [.fast, .inspects], access: [], route: .type
        ) {
            (value, _, _) throws(CommandFailure) in
            .status(value?.contentType.redisName ?? "none")
        },
        .writes(
            "set", -3, "string",
            "Sets the string value of a key, optionally with a condition and an expiry.",
            traits: [.clientRequest, .conditionalRequest],
            access: .write,
            reach: .readsWith(options: ["get", "ifeq"]), route: .set, set),
        .writes(
            "setnx", 3, "string", "Sets the string value of a key only if the key does not exist.",
            traits: .fast, access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            guard value == nil else { return .flag(false) }
            value = StoredValue(try arguments.copy(1))
            return .flag(true)
        },
        .writes(
            "setex", 4, "string", "Sets the string value of a key with a time to live in seconds.",
            access: .write, route: .setWithTTL(milliseconds: false),
            set(unit: "EX")),
        .writes(
            "psetex", 4, "string",
            "Sets the string value of a key with a time to live in milliseconds.",
            access: .write,
            route: .setWithTTL(milliseconds: true), set(unit: "PX")),
        .writes(
            "getset", 3, "string", "Sets the string value of a key and returns the previous value.",
            traits: [.fast, .returnsValue, .readsBack]
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let old = reply(try stringValue(value))
            value = StoredValue(try arguments.copy(1))
            return old
        },
        .writes(
            "getdel", 2, "string", "Deletes a key and returns its string value.",
            traits: [.fast, .removes, .deletesKey, .returnsValue]
        ) {
            (value, _, _) throws(CommandFailure) in
            let old = reply(try stringValue(value))
            value = nil
            return old
        },
        .writes(
            "del", -2, "generic", "Deletes keys and returns how many existed.",
            perKey: true,
            traits: [.removes, .deletesKey, .blind, .conditionalRequest],
            access: .write, route: .delete, delete),
        .writes(
            "unlink", -2, "generic", "An alias of DEL.", perKey: true,
            traits: [.fast, .removes, .deletesKey, .blind], access: .write,
            route: .delete, delete),
        .writes(
            "delifeq", 3, "string", "Deletes a key only if it holds the given string.",
            traits: [.fast, .removes], access: .write
        ) {
            (value, arguments, _) throws(CommandFailure) in
            guard let stored = try stringValue(value), stored.bytes[...] == (try arguments[1])
            else {
                return .flag(false)
            }
            value = nil
            return .flag(true)
        },
        .writes("incr", 2, "string", "Increments the integer value of a key by one.", traits: .fast)
        {
            (value, _, _) throws(CommandFailure) in try add(1, to: &value)
        },
        .writes("decr", 2, "string", "Decrements the integer value of a key by one.", traits: .fast)
        {
            (value, _, _) throws(CommandFailure) in try add(-1, to: &value)
        },
        .writes(
            "incrby", 3, "string", "Increments the integer value of a key by a number.",
            traits: [.fast, .clientRequest]
        ) {
            (value, arguments, _) throws(CommandFailure) in
            try add(try arguments.integer(1), to: &value)
        },
        .writes(
            "decrby", 3, "string", "Decrements the integer value of a key by a number.",
            traits: .fast
        ) {
            (value, arguments, _) throws(CommandFailure) in
            let number = try arguments.integer(1)
            guard number != .min else { throw .error("ERR decrement would overflow") }
            return try add(-number, to: &value)
        },
        .writes(
            "incrbyfloat", 3, "string", "Increments the value of a key by a floating-point number.",
            traits: .fast, addFloat),
        .writes(
            "append", 3, "string", "Appends to a string value and returns the new length.",
            traits: [.fast, .editsInPlace], access: .write, work: .rewrite
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let suffix: ArraySlice<UInt8> = try arguments[1]
            let length: Int = try stringLength(value) + suffix.count
            if !suffix.isEmpty { try checkLength(length, context) }
            editString(&value) { $0 += suffix }
            return .count(length)
        },
        .writes(
            "setrange", 4, "string", "Overwrites part of a string value, starting at an offset.",
            traits: .editsInPlace, access: .write, work: .padToRange, setRange),
    ]

    /// Returns the length of a string, or 0 for a missing key. Throws WRONGTYPE for a collection.
    static func stringLength(_ value: StoredValue?) throws(CommandFailure) -> Int {
        try stringValue(value)?.sizeBound ?? 0
    }

    static func checkLength(_ length: Int, _ context: Context) throws(CommandFailure) {
        guard length <= context.maxValueSize else {
            throw .tooLarge("the value", length, limit: context.maxValueSize)
        }
    }

    /// Changes the bytes of a string, or of a new one. They are copied only if they are shared, so
    /// the edits of one script or round copy them once.
    private static func editString(_ value: inout StoredValue?, _ edit: (inout [UInt8]) -> Void) {
        var string: StoredValue = value.take() ?? StoredValue([])
        var bytes: [UInt8] = exchange(&string.bytes, with: [])
        edit(&bytes)
        string.bytes = bytes
        string.dropJSONType()
        value = string
    }

    /// Returns the value if it is a string or nil. Throws WRONGTYPE for a collection.
    static func stringValue(_ value: StoredValue?) throws(CommandFailure) -> StoredValue? {
        guard value?.contentType.isCollection != true else { throw .wrongType }
        return value
    }

    static func reply(_ value: StoredValue?) -> CommandReply {
        value.map { .bytes($0.bytes) } ?? .null
    }

    private static let exists: Handler = { (value, _, _) throws(CommandFailure) in
        .flag(value != nil)
    }

    private static let delete: Handler = { (value, _, _) throws(CommandFailure) in
        defer { value = nil }
        return .flag(value != nil)
    }

    private static func set(unit: String) -> Handler {
        { (value, arguments, context) throws(CommandFailure) in
            let expiry = try ExpiryArgument.time(
                unit, try arguments.integer(1), context.now, command: arguments.name)
            value = StoredValue(try arguments.copy(2), expiry: expiry)
            return .ok
        }
    }

    /// Implements `SET key VALUE [NX | XX | IFEQ VALUE] [GET] [KEEPTTL | (EX | PX | EXAT | PXAT)
    /// TIME]`. The Swift client's `update` adds `KEEPTYPE`, which keeps a string's content type,
    /// and a conditional PUT over HTTP adds `CONTENTTYPE TAG`, which sets it. A keyspace with tags
    /// adds `STAMP NUMBER`, the record's stamp.
    private static let set: Handler = { (value, arguments, context) throws(CommandFailure) in
        var new = StoredValue(try arguments.copy(1))
        var condition: String?
        var expected: ArraySlice<UInt8>?
        var expiry: (option: String, position: Int?)?
        var returnsOld = false
        var stamp: UInt64 = 0
        var reader = OptionReader(arguments, from: 2)
        while let option = try reader.next() {
            switch option {
            case "GET": returnsOld = true
            case "KEEPTYPE":
                guard let type = value?.contentType, !type.isCollection else { break }
                new = StoredValue(new.bytes, type, expiry: new.expiry)
            case "CONTENTTYPE":
                guard !reader.isAtEnd, let tag = UInt8(exactly: try reader.integer()) else {
                    throw .syntax
                }
                let type = GrepvineContentType(rawValue: tag)
                guard [.bytes, .text, .json].contains(type) else { throw .syntax }
                new = StoredValue(new.bytes, type, expiry: new.expiry)
            case "STAMP":
                guard !reader.isAtEnd else { throw .syntax }
                stamp = UInt64(bitPattern: try reader.integer())
            case "NX", "XX", "IFEQ":
                guard condition == nil || condition == option && option != "IFEQ" else {
                    throw .syntax
                }
                condition = option
                guard option == "IFEQ" else { break }
                guard !reader.isAtEnd else { throw .syntax }
                expected = try arguments[reader.advance()]
            case "KEEPTTL", "EX", "PX", "EXAT", "PXAT":
                // As in Valkey, the option may be repeated, and only its last argument is read.
                guard expiry == nil || expiry?.option == option else { throw .syntax }
                guard option == "KEEPTTL" || !reader.isAtEnd else { throw .syntax }
                expiry = (option, option == "KEEPTTL" ? nil : reader.advance())
            default: throw .syntax
            }
        }
        if let expiry, let position = expiry.position {
            new.expiry = try ExpiryArgument.time(
                expiry.option, try arguments.integer(position), context.now, command: "set")
        } else if expiry != nil {
            new.expiry = value?.expiry
        }
        new.stamp = stamp
        let isConditionMet =
            switch condition {
            case "NX": value == nil
            case "XX": value != nil
            case "IFEQ": try stringValue(value)?.bytes[...] == expected
            default: true
            }
        let old = returnsOld ? reply(try stringValue(value)) : .null
        // Later commands of the same round or transaction must not find an expired value.
        if isConditionMet { value = new.unexpired(at: context.now) }
        return returnsOld ? old : isConditionMet ? .ok : .null
    }

    static func add(
        _ number: Int64, to value: inout StoredValue?
    ) throws(CommandFailure) -> CommandReply {
        var stored = try stringValue(value) ?? StoredValue(Array("0".utf8))
        guard let old = Int64(decimal: stored.bytes) else { throw .notInteger }
        let (sum, overflow) = old.addingReportingOverflow(number)
        guard !overflow else { throw .error("ERR increment or decrement would overflow") }
        stored.bytes = sum.decimal
        value = stored
        return .integer(sum)
    }

    private static let addFloat: Handler = { (value, arguments, _) throws(CommandFailure) in
        var stored = try stringValue(value) ?? StoredValue(Array("0".utf8))
        guard let old = Double(decimal: stored.bytes), let step = parseDouble(try arguments[1])
        else { throw .notFloat }
        let sum = old + step
        guard sum.isFinite else { throw .error("ERR increment would produce NaN or Infinity") }
        stored.bytes = FixedPointDecimal.sum(stored.bytes, try arguments.copy(1), fallback: sum)
        value = stored
        return .bytes(stored.bytes)
    }

    /// Implements GETRANGE. Both offsets are inclusive, and negative offsets count from the end.
    private static let range: PartReader = { (bytes, _, arguments, _) throws(CommandFailure) in
        let first = try arguments.integer(1)
        let last = try arguments.integer(2)
        let range = stringRange(first, last, of: bytes.byteCount)
        return .bytes([UInt8](copying: bytes.extracting(range)))
    }

    /// Like `clampedRange`, but as in Redis an end before the start of the string counts as 0.
    ///
    /// - Parameter ignoresOrder: Whether that holds even for a negative start that follows the end.
    static func stringRange(
        _ first: Int64, _ last: Int64, of count: Int, ignoresOrder: Bool = false
    )
        -> Range<Int>
    {
        guard ignoresOrder || first >= 0 || first <= last else { return 0..<0 }
        return clampedRange(first, max(last, -Int64(count)), of: count)
    }

    /// Converts inclusive start and stop indexes, which count from the end if negative, to a range
    /// within `0..<count`.
    static func clampedRange(_ first: Int64, _ last: Int64, of count: Int) -> Range<Int> {
        let position = { (number: Int64) -> Int in
            let limited = Int(max(-Int64(count) - 1, min(number, Int64(count))))
            return limited < 0 ? limited + count : limited
        }
        let start = max(0, position(first))
        let end = min(count, position(last) + 1)
        return start < end ? start..<end : 0..<0
    }

    private static let setRange: Handler = { (value, arguments, context) throws(CommandFailure) in
        let offset = try arguments.integer(1)
        let replacement = try arguments[2]
        guard offset >= 0 else { throw .error("ERR offset is out of range") }
        let length: Int = try stringLength(value)
        guard !replacement.isEmpty else { return .count(length) }
        // Check the sizes before allocating memory.
        guard offset <= Int64(context.maxValueSize - replacement.count) else {
            throw .error(
                "ERR string exceeds maximum allowed size (max-value-size), the limit"
                    + " is \(context.maxValueSize) bytes", .tooLarge)
        }
        let end = Int(offset) + replacement.count
        try checkLength(length, context)
        editString(&value) { bytes in
            bytes.pad(to: end)
            bytes.replaceSubrange(Int(offset)..<end, with: replacement)
        }
        return .count(max(length, end))
    }
}
