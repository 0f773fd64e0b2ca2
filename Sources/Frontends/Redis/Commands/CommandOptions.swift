import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport

extension GrepvineTime {
    /// Returns the time at which a TTL that begins now ends. Returns nil if the argument is not an
    /// integer or the time overflows.
    func adding(ttl: UnsafeRawBufferPointer, inSeconds: Bool) -> GrepvineTime? {
        guard let number = Int64(String(decoding: ttl, as: UTF8.self)) else { return nil }
        let (span, overflow) = number.multipliedReportingOverflow(by: inSeconds ? 1000 : 1)
        let (time, carried) = milliseconds.addingReportingOverflow(span)
        return overflow || carried ? nil : GrepvineTime(milliseconds: max(1, time))
    }
}

/// The options of an unconditional SET, which does not depend on the current value.
struct SetOptions {
    /// Index of the argument that holds the value.
    var valueIndex = 2
    var expiration = GrepvineExpiration.never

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

extension String {
    /// The first 256 bytes of an argument, as UTF-8: enough for any option, name or number.
    init(argument: UnsafeRawBufferPointer) {
        self.init(decoding: argument.prefix(256), as: UTF8.self)
    }
}
