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
        if first.value >= 0x2018, first.value <= 0x201f {
            return "it begins with a quotation mark, which would be part of the value"
        }
        // The environment files of systemd and Docker have no comments after a value, and expand
        // no variables. A number, as in `disk #2`, is no comment.
        let all: [Unicode.Scalar] = Array(scalars)
        for index in all.indices.dropLast() {
            let next = all[index + 1]
            if all[index] == "$", index == 0 || next == "{" || next == "(" {
                return "it has a variable, which is not expanded"
            }
            let isNumber = index + 2 < all.count && all[index + 2].properties.numericType != nil
            if all[index].properties.isWhitespace, next == "#", !isNumber {
                return "it has a comment, which would be part of the value"
            }
        }
        let isHome = text == "~" || text.utf8.starts(with: "~/".utf8)
        return isHome ? "it begins with ~, which is not expanded" : nil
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
