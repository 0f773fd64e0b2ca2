import GrepvineDistCore

/// When a key expires, as the commands say it.
enum ExpiryWords {
    /// The time that a number of seconds or milliseconds means; it must lie in the future of the
    /// beginning of 1970.
    static func time(
        _ unit: String, _ number: Int64, _ now: WallTime, command: String
    ) throws(OperationError) -> WallTime {
        guard number > 0, let time = time(unit, number, now) else {
            throw OperationError(text: "ERR invalid expire time in '\(command)' command")
        }
        return time
    }

    /// Nil for what lies outside of time.
    static func time(_ unit: String, _ number: Int64, _ now: WallTime) -> WallTime? {
        let isSeconds = unit.hasPrefix("EX")
        let (span, overflow) = number.multipliedReportingOverflow(by: isSeconds ? 1000 : 1)
        guard !overflow else { return nil }
        if unit.hasSuffix("AT") { return WallTime(milliseconds: max(1, span)) }
        let (time, carried) = now.milliseconds.addingReportingOverflow(span)
        return carried ? nil : WallTime(milliseconds: max(1, time))
    }
}

extension Operation {
    /// Operations on the lifetime of a key, whatever it holds.
    static let expiries: [OperationCommand] = [
        .writes("expire", -3, "generic", "Lets a key expire in seconds: NX, XX, GT or LT.") {
            (value, words, context) throws(OperationError) in
            try expire(&value, words, "EX", context)
        },
        .writes("pexpire", -3, "generic", "Lets it expire in milliseconds.") {
            (value, words, context) throws(OperationError) in
            try expire(&value, words, "PX", context)
        },
        .writes("expireat", -3, "generic", "Lets it expire at a time in seconds.") {
            (value, words, context) throws(OperationError) in
            try expire(&value, words, "EXAT", context)
        },
        .writes("pexpireat", -3, "generic", "Lets it expire at a time in milliseconds.") {
            (value, words, context) throws(OperationError) in
            try expire(&value, words, "PXAT", context)
        },
        .writes("persist", 2, "generic", "Lets a key stay.") {
            (value, _, _) throws(OperationError) in
            guard value?.expiry != nil else { return .flag(false) }
            value?.expiry = nil
            return .flag(true)
        },
        .reads("ttl", 2, "generic", "Seconds until a key expires.") {
            (value, _, context) throws(OperationError) in
            left(of: value, context.now) { ($0 + 500) / 1000 }
        },
        .reads("pttl", 2, "generic", "Milliseconds until it expires.") {
            (value, _, context) throws(OperationError) in left(of: value, context.now) { $0 }
        },
        .reads("expiretime", 2, "generic", "When a key expires, in seconds since 1970.") {
            (value, _, _) throws(OperationError) in
            left(of: value, WallTime(milliseconds: 0)) { ($0 + 500) / 1000 }
        },
        .reads("pexpiretime", 2, "generic", "When it expires, in milliseconds since 1970.") {
            (value, _, _) throws(OperationError) in
            left(of: value, WallTime(milliseconds: 0)) { $0 }
        },
        .writes(
            "getex", -2, "string", "The value of a key, which then expires or stays.",
            getAndExpire),
    ]

    /// −2 without a value, −1 without an expiry.
    private static func left(
        of value: StoredValue?, _ now: WallTime, in unit: (Int64) -> Int64
    ) -> OperationReply {
        guard let value else { return .integer(-2) }
        guard let expiry = value.expiry else { return .integer(-1) }
        return .integer(unit(max(0, (expiry - now).wholeMilliseconds)))
    }

    /// `expire NUMBER [NX | XX | GT | LT]`.
    private static func expire(
        _ value: inout StoredValue?, _ words: Arguments, _ unit: String, _ context: Context
    ) throws(OperationError) -> OperationReply {
        let number = try words.integer(1)
        guard let time = ExpiryWords.time(unit, number, context.now) else {
            throw OperationError(text: "ERR invalid expire time in '\(words.name)' command")
        }
        var options: Set<String> = []
        for index in 2..<max(2, words.count) {
            let option = try words.option(index)
            guard ["NX", "XX", "GT", "LT"].contains(option) else {
                throw OperationError(text: "ERR Unsupported option \(option)")
            }
            options.insert(option)
        }
        if options.contains("NX"), options.count > 1 {
            throw OperationError(
                text: "ERR NX and XX, GT or LT options at the same time are not compatible")
        }
        if options.isSuperset(of: ["GT", "LT"]) {
            throw OperationError(
                text: "ERR GT and LT options at the same time are not compatible")
        }
        guard let stored = value else { return .flag(false) }
        // What never expires does so later than anything.
        let isMet = options.allSatisfy { option in
            switch option {
            case "NX": stored.expiry == nil
            case "XX": stored.expiry != nil
            case "GT": stored.expiry.map { time > $0 } ?? false
            default: stored.expiry.map { time < $0 } ?? true
            }
        }
        guard isMet else { return .flag(false) }
        if time <= context.now { value = nil } else { value?.expiry = time }
        return .flag(true)
    }

    /// `getex [PERSIST | EX | PX | EXAT | PXAT NUMBER]`.
    private static let getAndExpire: Function = {
        (value, words, context) throws(OperationError) in
        let stored = try text(value)
        guard words.count > 1 else { return reply(stored) }
        let option = try words.option(1)
        switch option {
        case "PERSIST" where words.count == 2: value?.expiry = nil
        case "EX", "PX", "EXAT", "PXAT":
            guard words.count == 3 else { throw .syntax }
            let time = try ExpiryWords.time(
                option, try words.integer(2), context.now, command: "getex")
            if time <= context.now { value = nil } else { value?.expiry = time }
        default: throw .syntax
        }
        return reply(stored)
    }
}
