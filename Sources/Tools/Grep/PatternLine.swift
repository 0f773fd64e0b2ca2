/// The check of a line of `grep -f`. Lists are pasted from spreadsheets and mail, and a character
/// that the user cannot see would make the pattern miss without any notice.
enum PatternLine {
    /// Returns the rest of a message that begins with the line's number; nil for a good line.
    static func problem(in line: String) -> String? {
        let scalars = Array(line.unicodeScalars)
        for (index, scalar) in scalars.enumerated() where !("!"..."~").contains(scalar) {
            let before = index > 0 ? scalars[index - 1] : nil
            let after = index + 1 < scalars.count ? scalars[index + 1] : nil
            guard isStray(scalar, between: before, and: after) else { continue }
            let place = before == nil ? "begins with" : after == nil ? "ends with" : "contains"
            let digits = String(scalar.value, radix: 16, uppercase: true)
            let code = String(repeating: "0", count: max(0, 4 - digits.count)) + digits
            let name = scalar.properties.name ?? scalar.properties.nameAlias
            return "\(place) the invisible character U+\(code)\(name.map { " (\($0))" } ?? "");"
                + " remove it, or give the pattern with -e if it is meant"
        }
        return nil
    }

    /// The blank pattern of Braille, which is a symbol by its category.
    private static let brailleBlank: Unicode.Scalar = "\u{2800}"

    private static func isStray(
        _ scalar: Unicode.Scalar, between before: Unicode.Scalar?, and after: Unicode.Scalar?
    ) -> Bool {
        let properties = scalar.properties
        if properties.generalCategory == .control, scalar != "\t" { return true }
        // It selects the shape of an emoji or ideograph, and so is part of what the user sees.
        if properties.isVariationSelector, before?.isASCII == false { return false }
        let hasNoWidth =
            properties.generalCategory == .format || properties.isDefaultIgnorableCodePoint
        guard let before, let after else {
            return hasNoWidth || properties.isWhitespace || scalar == brailleBlank
        }
        // Other scripts need joiners and marks of direction within their words.
        return hasNoWidth && before.isASCII && after.isASCII
    }
}
