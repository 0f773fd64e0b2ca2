import GrepvineDistCore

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

extension Int64 {
    /// Parses an argument without allocating. As in Valkey, a plus sign or leading zero is invalid.
    init?(argument: UnsafeRawBufferPointer) {
        let firstDigit = argument.first { $0 != UInt8(ascii: "-") } ?? 0
        guard firstDigit > UInt8(ascii: "0") || argument.count == 1 else { return nil }
        self.init(String(decoding: argument, as: UTF8.self))
    }
}
