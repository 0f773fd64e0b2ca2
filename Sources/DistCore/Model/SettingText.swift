/// Finds the leftovers of editors and environment files in a name, a path or a secret. With them,
/// a zone would be another zone that looks the same, and a data directory a new, empty one.
package enum SettingText {
    /// Returns why `text` cannot be meant, as a clause that begins with "it"; nil if it can be.
    package static func problem(in text: String) -> String? {
        if let problem = invisibleCharacter(in: text) { return problem }
        let scalars = text.unicodeScalars
        guard let first = scalars.first, let last = scalars.last else { return nil }
        if first.properties.isWhitespace { return "it begins with white space" }
        if last.properties.isWhitespace { return "it ends with white space" }
        if first == last, first == "\"" || first == "'" {
            return "it is in quotation marks, which would be part of the value"
        }
        return text.utf8.starts(with: "~/".utf8) ? "it begins with ~, which is not expanded" : nil
    }

    /// The part of `problem` that also applies to a password, in which any visible text is valid.
    package static func invisibleCharacter(in text: String) -> String? {
        // The zero-width space, the word joiner and the byte order mark.
        let zeroWidth: [Unicode.Scalar] = ["\u{200b}", "\u{2060}", "\u{feff}"]
        let found = text.unicodeScalars.first {
            TerminalText.controlsTerminal($0) || zeroWidth.contains($0)
        }
        guard let found else { return nil }
        if found == "\r" { return "it has a carriage return, as from a file with CRLF line ends" }
        if found == "\n" { return "it has a line feed" }
        let code = [UInt8(found.value >> 8), UInt8(found.value & 0xff)].hexadecimal.uppercased()
        return "it has the invisible character U+\(code)"
    }
}
