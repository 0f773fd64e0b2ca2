import Glibc

/// One word of a command line: any bytes but NUL. Most words are text; keys, values and names of
/// files need not be, and stay what they are.
struct Word: Hashable, Sendable {
    let bytes: [UInt8]

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    init(_ text: some StringProtocol) { bytes = Array(text.utf8) }

    /// Copies a NUL-terminated C string.
    init(pointer: UnsafePointer<CChar>) {
        bytes = Array(UnsafeRawBufferPointer(start: pointer, count: strlen(pointer)))
    }

    /// Nil when it is not UTF-8.
    var text: String? { String(validating: bytes, as: UTF8.self) }

    var isEmpty: Bool { bytes.isEmpty }

    func hasPrefix(_ text: String) -> Bool { bytes.starts(with: text.utf8) }

    func dropFirst(_ count: Int) -> Word { Word(Array(bytes.dropFirst(count))) }
}

extension Word: ExpressibleByStringInterpolation, CustomStringConvertible {
    init(stringLiteral text: String) { self.init(text) }

    /// For messages: with a replacement character for what is not UTF-8.
    var description: String { String(decoding: bytes, as: UTF8.self) }
}

extension [Word] {
    /// The words that this process was called with, but for its own name. Swift's own list of them
    /// repairs what is not UTF-8, and then another key is written than the one that was named.
    static var ofProcess: [Word] {
        var words: [Word] = []
        var index = 1
        while index < Int(CommandLine.argc), let word = CommandLine.unsafeArgv[index] {
            words.append(Word(pointer: word))
            index += 1
        }
        return words
    }
}
