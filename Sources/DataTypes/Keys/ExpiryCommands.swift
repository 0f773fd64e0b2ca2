package import GrepvineDistCore

/// Converts the EX, PX, EXAT and PXAT arguments of a command to an expiry time.
package enum ExpiryArgument {
    /// Returns the expiry time for a number of seconds or milliseconds. Throws if the number is
    /// below `minimum` or the time overflows.
    package static func time(
        _ unit: String, _ number: Int64, _ now: GrepvineTime, command: @autoclosure () -> String,
        minimum: Int64 = 1
    ) throws(CommandFailure) -> GrepvineTime {
        let isSeconds = unit == "EX" || unit == "EXAT"
        let start = unit == "EXAT" || unit == "PXAT" ? 0 : now.milliseconds
        let (span, overflow) = number.multipliedReportingOverflow(by: isSeconds ? 1000 : 1)
        let (time, carried) = start.addingReportingOverflow(span)
        guard number >= minimum, !overflow, !carried else {
            throw .error("ERR invalid expire time in '\(command())' command")
        }
        return GrepvineTime(milliseconds: max(1, time))
    }

}

/// The options NX, XX, GT and LT of EXPIRE, HEXPIRE and their variants.
struct ExpiryConditions {
    static let names = ["NX", "XX", "GT", "LT"]

    private let options: Set<String>

    /// Throws if the options exclude each other.
    init(_ options: Set<String>) throws(CommandFailure) {
        if options.contains("NX"), options.count > 1 {
            throw .error("ERR NX and XX, GT or LT options at the same time are not compatible")
        }
        if options.contains("GT"), options.contains("LT") {
            throw .error("ERR GT and LT options at the same time are not compatible")
        }
        self.options = options
    }

    /// Whether `time` may replace the expiry `old`. For GT and LT, no expiry counts as an infinite
    /// time to live.
    func allow(_ time: GrepvineTime, replacing old: GrepvineTime?) -> Bool {
        options.allSatisfy { option in
            switch option {
            case "NX": old == nil
            case "XX": old != nil
            case "GT": old.map { time > $0 } ?? false
            default: old.map { time < $0 } ?? true
            }
        }
    }
}

/// The form in which TTL or one of its variants returns the expiry of a key.
package enum ExpiryFormat: Sendable {
    case ttl, pttl, expireTime, pexpireTime

    /// Returns the reply for a key that exists, which is −1 if it has no expiry.
    package func number(for expiry: GrepvineTime?, at now: GrepvineTime) -> Int64 {
        guard let expiry else { return -1 }
        let origin = self == .ttl || self == .pttl ? now : GrepvineTime(milliseconds: 0)
        let time = max(0, (expiry - origin).wholeMilliseconds)
        return self == .ttl || self == .expireTime ? time.roundedToSeconds : time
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
        readExpiry("ttl", .ttl, "Returns a key's time to live in seconds."),
        readExpiry("pttl", .pttl, "Returns a key's time to live in milliseconds."),
        readExpiry("expiretime", .expireTime, "Returns a key's expiry as a Unix time in seconds."),
        readExpiry(
            "pexpiretime", .pexpireTime, "Returns a key's expiry as a Unix time in milliseconds."),
        .writes(
            "getex", -2, "string",
            "Returns the string value of a key and optionally sets or removes its expiry.",
            traits: [.fast, .removes, .returnsValue, .readsBack], getAndExpire),
    ]

    /// Defines TTL or one of its variants, which reply −2 if the key does not exist.
    private static func readExpiry(_ name: String, _ format: ExpiryFormat, _ summary: String)
        -> CommandDefinition
    {
        .reads(name, 2, "generic", summary, traits: [.fast, .inspects], route: .expiry(format)) {
            (value, _, context) throws(CommandFailure) in
            .integer(value.map { format.number(for: $0.expiry, at: context.now) } ?? -2)
        }
    }

    /// Defines `EXPIRE key TIME [NX | XX | GT | LT]` or one of its variants.
    private static func expire(_ name: String, _ unit: String, _ summary: String)
        -> CommandDefinition
    {
        .writes(name, -3, "generic", summary, traits: [.fast, .removes], access: .write) {
            (value, arguments, context) throws(CommandFailure) in
            let time = try ExpiryArgument.time(
                unit, arguments.integer(1), context.now, command: arguments.name, minimum: .min)
            var options: Set<String> = []
            for index in 2..<max(2, arguments.count) {
                let option = try arguments.option(index)
                guard ExpiryConditions.names.contains(option) else {
                    throw .error("ERR Unsupported option \(option)")
                }
                options.insert(option)
            }
            let conditions = try ExpiryConditions(options)
            guard let stored = value, conditions.allow(time, replacing: stored.expiry)
            else { return .flag(false) }
            if time <= context.now { value = nil } else { value?.expiry = time }
            return .flag(true)
        }
    }

    /// Implements `GETEX key [PERSIST | (EX | PX | EXAT | PXAT) TIME]`.
    private static let getAndExpire: Handler = {
        (value, arguments, context) throws(CommandFailure) in
        let stored = try stringValue(value)
        guard arguments.count > 1 else { return reply(stored) }
        let option = try arguments.option(1)
        // As in SET, the option may be repeated, and only its last argument is read.
        let count = arguments.count
        let width = option == "PERSIST" ? 1 : 2
        for index in stride(from: 1, to: count, by: width) {
            guard index + width <= count, try arguments.option(index) == option else {
                throw .syntax
            }
        }
        switch option {
        case "PERSIST": value?.expiry = nil
        case "EX", "PX", "EXAT", "PXAT":
            let time = try ExpiryArgument.time(
                option, try arguments.integer(count - 1), context.now, command: "getex")
            if time <= context.now { value = nil } else { value?.expiry = time }
        default: throw .syntax
        }
        return reply(stored)
    }
}

extension Int64 {
    /// A non-negative number of milliseconds, rounded to the nearest second without overflow.
    var roundedToSeconds: Int64 { self / 1000 + self % 1000 / 500 }
}
