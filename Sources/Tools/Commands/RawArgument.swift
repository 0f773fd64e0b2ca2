import Glibc

/// A command-line argument or environment value as raw bytes (any except NUL). Keys, values and
/// file names need not be UTF-8, so the bytes are preserved exactly.
package struct RawArgument: Hashable, Sendable {
    package let bytes: [UInt8]

    package init(_ bytes: [UInt8]) { self.bytes = bytes }

    package init(_ text: some StringProtocol) { bytes = Array(text.utf8) }

    /// Copies a NUL-terminated C string.
    init(pointer: UnsafePointer<CChar>) {
        bytes = Array(UnsafeRawBufferPointer(start: pointer, count: strlen(pointer)))
    }

    /// The argument as a string; nil if it is not valid UTF-8.
    package var text: String? { String(validating: bytes, as: UTF8.self) }

    package var isEmpty: Bool { bytes.isEmpty }

    package func hasPrefix(_ text: String) -> Bool { bytes.starts(with: text.utf8) }

    package func dropFirst(_ count: Int) -> RawArgument {
        RawArgument(Array(bytes.dropFirst(count)))
    }
}

extension RawArgument: ExpressibleByStringInterpolation, CustomStringConvertible {
    package init(stringLiteral text: String) { self.init(text) }

    /// The argument for use in messages, with invalid UTF-8 replaced by U+FFFD.
    package var description: String { String(decoding: bytes, as: UTF8.self) }
}

extension [RawArgument] {
    /// The arguments of this process, without the executable's name. `CommandLine.arguments` is
    /// avoided because it repairs invalid UTF-8, which would silently change a binary key.
    package static var ofProcess: [RawArgument] {
        (0..<Int(CommandLine.argc)).dropFirst().compactMap { index in
            CommandLine.unsafeArgv[index].map { RawArgument(pointer: $0) }
        }
    }
}
