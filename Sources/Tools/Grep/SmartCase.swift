/// Detects uppercase literals in a pattern, which make `--smart-case` match case-sensitively.
enum SmartCase {
    /// Returns whether the pattern has an uppercase literal. Escapes and names, as in `\S`,
    /// `\p{Lu}` and `(?P<Hostname>`, do not count.
    static func hasUppercase(_ pattern: String, _ isLiteral: Bool) -> Bool {
        var rest = pattern[...]
        while let letter = rest.popFirst() {
            if letter == "\\", !isLiteral {
                skipEscape(&rest)
            } else if letter == "(", rest.hasPrefix("?P<"), !isLiteral {
                rest = rest.drop { $0 != ">" }
            } else if letter.isUppercase {
                return true
            }
        }
        return false
    }

    /// Skips the character after a backslash, and any class name or code point that belongs to it.
    private static func skipEscape(_ rest: inout Substring) {
        let lengths: [Character: Int] = ["p": 1, "P": 1, "x": 2, "u": 4, "U": 8]
        guard let length = rest.popFirst().flatMap({ lengths[$0] }) else { return }
        rest = rest.first == "{" ? rest.drop { $0 != "}" } : rest.dropFirst(length)
    }
}
