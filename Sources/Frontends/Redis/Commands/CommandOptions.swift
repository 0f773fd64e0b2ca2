import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport

/// An invalid command argument. `text` is the complete error reply.
struct RESPArgumentError: Error {
    let text: String

    static let syntax = RESPArgumentError(text: "ERR syntax error")
    static let notInteger = RESPArgumentError(text: "ERR value is not an integer or out of range")

    static func invalidExpiry(of command: String) -> RESPArgumentError {
        RESPArgumentError(text: "ERR invalid expire time in '\(command)' command")
    }
}

/// The unit and origin of an expiry argument.
enum ExpiryFormat {
    /// A TTL, relative to now.
    case seconds, milliseconds
    /// An absolute Unix time.
    case unixSeconds, unixMilliseconds

    /// Converts an argument to an absolute expiry time. Returns nil if it is not an integer or the
    /// time overflows.
    func time(_ argument: UnsafeRawBufferPointer, now: GrepvineTime) -> GrepvineTime? {
        guard let number = Int64(String(decoding: argument, as: UTF8.self)) else { return nil }
        return time(number, now: now)
    }

    func time(_ number: Int64, now: GrepvineTime) -> GrepvineTime? {
        let isInSeconds = self == .seconds || self == .unixSeconds
        let start = self == .seconds || self == .milliseconds ? now.milliseconds : 0
        let (span, overflow) = number.multipliedReportingOverflow(by: isInSeconds ? 1000 : 1)
        let (time, carried) = start.addingReportingOverflow(span)
        return overflow || carried ? nil : GrepvineTime(milliseconds: max(1, time))
    }
}

/// The options of an unconditional SET, which does not depend on the current value.
struct SetOptions {
    /// Index of the argument that holds the value.
    var valueIndex = 2
    var expiration = GrepvineExpiration.never

    init(valueIndex: Int, expiration: GrepvineExpiration) {
        self.valueIndex = valueIndex
        self.expiration = expiration
    }

    init(_ arguments: RESPArguments, now: GrepvineTime) throws(RESPArgumentError) {
        var index = 3
        while index < arguments.count {
            guard
                let format = Self.expiryFormats[
                    String(argument: arguments[index]).uppercasedKeyword],
                expiration == .never, index + 1 < arguments.count
            else { throw .syntax }
            let argument = String(decoding: arguments[index + 1], as: UTF8.self)
            guard let number = Int64(argument) else { throw .notInteger }
            guard number > 0, let time = format.time(number, now: now) else {
                throw .invalidExpiry(of: "set")
            }
            expiration = .at(time)
            index += 2
        }
    }

    private static let expiryFormats: [String: ExpiryFormat] = [
        "EX": .seconds, "PX": .milliseconds, "EXAT": .unixSeconds, "PXAT": .unixMilliseconds,
    ]

    /// Returns true if an option depends on the key's current state, so that SET must run as an
    /// atomic command.
    static func needsAtomicCommand(_ arguments: RESPArguments) -> Bool {
        guard arguments.count > 3 else { return false }
        return (3..<arguments.count).contains { index in
            atomicOptions.contains(ParsedCommand.packed(arguments[index]))
        }
    }

    private static let atomicOptions = ["nx", "xx", "ifeq", "get", "keepttl"].map {
        Array($0.utf8).withUnsafeBytes(ParsedCommand.packed)
    }
}

/// The options of SCAN.
struct ScanOptions {
    let cursor: UInt64
    var count = 10
    var filter = KeyFilter()

    static func parse(
        _ arguments: RESPArguments
    ) throws(RESPArgumentError) -> ScanOptions {
        guard let cursor = UInt64(String(decoding: arguments[1], as: UTF8.self)) else {
            throw RESPArgumentError(text: "ERR invalid cursor")
        }
        var options = ScanOptions(cursor: cursor)
        guard arguments.count % 2 == 0 else { throw .syntax }
        for index in stride(from: 2, to: arguments.count, by: 2) {
            let value = arguments[index + 1]
            switch String(decoding: arguments[index].prefix(16), as: UTF8.self).uppercasedKeyword {
            case "MATCH": options.filter.pattern = Array(value)
            case "COUNT":
                guard let count = Int(String(decoding: value, as: UTF8.self)), count > 0 else {
                    throw .notInteger
                }
                options.count = min(count, 10_000)
            case "TYPE":
                let name = String(decoding: value, as: UTF8.self).lowercasedKeyword
                options.filter.kind = GrepvineContentType.kind(redisName: name)
            default: throw .syntax
            }
        }
        return options
    }
}

extension String {
    /// The first 256 bytes of an argument, as UTF-8: enough for any option, name or number.
    init(argument: UnsafeRawBufferPointer) {
        self.init(decoding: argument.prefix(256), as: UTF8.self)
    }
}
