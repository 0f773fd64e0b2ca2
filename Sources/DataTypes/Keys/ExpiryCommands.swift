import GrepvineDistCore

/// Converts the EX, PX, EXAT and PXAT arguments of a command to an expiry time.
enum ExpiryArgument {
    /// Returns the expiry time for a number of seconds or milliseconds. Throws if the number is not
    /// positive or the time overflows.
    static func time(
        _ unit: String, _ number: Int64, _ now: GrepvineTime, command: String
    ) throws(CommandFailure) -> GrepvineTime {
        guard number > 0, let time = time(unit, number, now) else {
            throw CommandFailure(text: "ERR invalid expire time in '\(command)' command")
        }
        return time
    }

    /// Returns the expiry time, or nil if it overflows.
    static func time(_ unit: String, _ number: Int64, _ now: GrepvineTime) -> GrepvineTime? {
        let isSeconds = unit == "EX" || unit == "EXAT"
        let (span, overflow) = number.multipliedReportingOverflow(by: isSeconds ? 1000 : 1)
        guard !overflow else { return nil }
        if unit == "EXAT" || unit == "PXAT" { return GrepvineTime(milliseconds: max(1, span)) }
        let (time, carried) = now.milliseconds.addingReportingOverflow(span)
        return carried ? nil : GrepvineTime(milliseconds: max(1, time))
    }
}

extension AtomicCommand {
    /// The commands that read or change the expiry of a key.
    static let expiryCommands: [CommandDefinition] = [
        expire("expire", "EX", "Sets a key's time to live in seconds."),
        expire("pexpire", "PX", "Sets a key's time to live in milliseconds."),
        expire("expireat", "EXAT", "Sets a key's expiry as a Unix time in seconds."),
        expire("pexpireat", "PXAT", "Sets a key's expiry as a Unix time in milliseconds."),
        .writes(
            "persist", 2, "generic", "Removes the expiry of a key.", traits: [.fast, .removes],
            access: .write
        ) {
            (value, _, _) throws(CommandFailure) in
            guard value?.expiry != nil else { return .flag(false) }
            value?.expiry = nil
            return .flag(true)
        },
        .reads(
            "ttl", 2, "generic", "Returns a key's time to live in seconds.", traits: .fast,
            route: .ttl(milliseconds: false)
        ) {
            (value, _, context) throws(CommandFailure) in
            timeToLive(of: value, context.now) { $0.roundedToSeconds }
        },
        .reads(
            "pttl", 2, "generic", "Returns a key's time to live in milliseconds.", traits: .fast,
            route: .ttl(milliseconds: true)
        ) {
            (value, _, context) throws(CommandFailure) in timeToLive(of: value, context.now) { $0 }
        },
        .reads(
            "expiretime", 2, "generic", "Returns a key's expiry as a Unix time in seconds.",
            traits: .fast, route: .expiryTime(milliseconds: false)
        ) {
            (value, _, _) throws(CommandFailure) in
            timeToLive(of: value, GrepvineTime(milliseconds: 0)) { $0.roundedToSeconds }
        },
        .reads(
            "pexpiretime", 2, "generic", "Returns a key's expiry as a Unix time in milliseconds.",
            traits: .fast, route: .expiryTime(milliseconds: true)
        ) {
            (value, _, _) throws(CommandFailure) in
            timeToLive(of: value, GrepvineTime(milliseconds: 0)) { $0 }
        },
        .writes(
            "getex", -2, "string",
            "Returns the string value of a key and optionally sets or removes its expiry.",
            traits: [.fast, .removes, .returnsValue, .readsBack], getAndExpire),
    ]

    /// Returns the time from `now` until the key expires, −2 if the key does not exist, or −1 if it
    /// has no expiry.
    private static func timeToLive(
        of value: StoredValue?, _ now: GrepvineTime, in unit: (Int64) -> Int64
    ) -> CommandReply {
        guard let value else { return .integer(-2) }
        guard let expiry = value.expiry else { return .integer(-1) }
        return .integer(unit(max(0, (expiry - now).wholeMilliseconds)))
    }

    private static func expire(_ name: String, _ unit: String, _ summary: String)
        -> CommandDefinition
    {
        .writes(name, -3, "generic", summary, traits: [.fast, .removes], access: .write) {
            (value, arguments, context) throws(CommandFailure) in
            try expire(&value, arguments, unit, context)
        }
    }

    /// Implements `EXPIRE key TIME [NX | XX | GT | LT]` and its variants.
    private static func expire(
        _ value: inout StoredValue?, _ arguments: CommandArguments, _ unit: String,
        _ context: Context
    ) throws(CommandFailure) -> CommandReply {
        let number = try arguments.integer(1)
        guard let time = ExpiryArgument.time(unit, number, context.now) else {
            throw CommandFailure(text: "ERR invalid expire time in '\(arguments.name)' command")
        }
        var options: Set<String> = []
        for index in 2..<max(2, arguments.count) {
            let option = try arguments.option(index)
            guard ["NX", "XX", "GT", "LT"].contains(option) else {
                throw CommandFailure(text: "ERR Unsupported option \(option)")
            }
            options.insert(option)
        }
        if options.contains("NX"), options.count > 1 {
            throw CommandFailure(
                text: "ERR NX and XX, GT or LT options at the same time are not compatible")
        }
        if options.contains("GT"), options.contains("LT") {
            throw CommandFailure(text: "ERR GT and LT options at the same time are not compatible")
        }
        guard let stored = value else { return .flag(false) }
        // For GT and LT, a key without an expiry has an infinite time to live.
        let isConditionMet = options.allSatisfy { option in
            switch option {
            case "NX": stored.expiry == nil
            case "XX": stored.expiry != nil
            case "GT": stored.expiry.map { time > $0 } ?? false
            default: stored.expiry.map { time < $0 } ?? true
            }
        }
        guard isConditionMet else { return .flag(false) }
        if time <= context.now { value = nil } else { value?.expiry = time }
        return .flag(true)
    }

    /// Implements `GETEX key [PERSIST | (EX | PX | EXAT | PXAT) TIME]`.
    private static let getAndExpire: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let stored = try stringValue(value)
        guard arguments.count > 1 else { return reply(stored) }
        let option = try arguments.option(1)
        switch option {
        case "PERSIST" where arguments.count == 2: value?.expiry = nil
        case "EX", "PX", "EXAT", "PXAT":
            guard arguments.count == 3 else { throw .syntax }
            let time = try ExpiryArgument.time(
                option, try arguments.integer(2), context.now, command: "getex")
            if time <= context.now { value = nil } else { value?.expiry = time }
        default: throw .syntax
        }
        return reply(stored)
    }
}

extension Int64 {
    /// A non-negative number of milliseconds, rounded to the nearest second without overflow.
    package var roundedToSeconds: Int64 { self / 1000 + self % 1000 / 500 }
}
