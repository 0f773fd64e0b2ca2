/// Escapes for text from keys, values, files and peers, so that it cannot control a terminal.
package enum TerminalText {
    package enum Layout: Sendable {
        /// Lines, whose tabs and line ends stay. Valid JSON stays valid.
        case lines
        /// A part of one line, such as a key.
        case line
        /// A part of one line from which a program can restore the bytes: `\` is escaped too.
        case field
    }

    /// Returns `text` as a part of one line.
    package static func line(_ text: String) -> String {
        var bytes: [UInt8] = []
        append(Array(text.utf8)[...], as: .line, to: &bytes)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Appends `text` with escapes for invalid UTF-8, control characters, line separators and
    /// changes of the writing direction.
    package static func append(
        _ text: ArraySlice<UInt8>, as layout: Layout, to bytes: inout [UInt8]
    ) {
        var rest = text
        while let first = rest.first {
            var decoder = UTF8()
            var input = rest.makeIterator()
            guard case .scalarValue(let scalar) = decoder.decode(&input) else {
                bytes += "\\x\([first].hexadecimal)".utf8
                rest = rest.dropFirst()
                continue
            }
            let character = rest.prefix(UTF8.width(scalar))
            rest = rest.dropFirst(character.count)
            switch scalar {
            case "\\" where layout == .field: bytes += #"\\"#.utf8
            case _ where !controlsTerminal(scalar): bytes += character
            case "\t": bytes += (layout == .lines ? "\t" : #"\t"#).utf8
            case "\n": bytes += (layout == .lines ? "\n" : #"\n"#).utf8
            case "\r":
                let endsLine = layout == .lines && rest.first == UInt8(ascii: "\n")
                bytes += (endsLine ? "\r" : #"\r"#).utf8
            case _ where layout == .lines && scalar.value >= 0x7f:
                let unit = [UInt8(scalar.value >> 8), UInt8(scalar.value & 0xff)]
                bytes += "\\u\(unit.hexadecimal)".utf8
            default:
                for byte in character { bytes += "\\x\([byte].hexadecimal)".utf8 }
            }
        }
    }

    static func controlsTerminal(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case 0..<0x20, 0x7f...0x9f, 0x61c, 0x200e, 0x200f, 0x2028...0x202e, 0x2066...0x2069: true
        default: false
        }
    }
}
