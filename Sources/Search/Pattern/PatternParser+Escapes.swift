extension PatternParser {
    /// Parses an escape sequence after its backslash, outside a character class.
    mutating func escape() throws(PatternError) -> RegexAST {
        let start = next - 1
        if let set = try escapedSet() {
            return .scalars(try removingLineTerminators(set, since: start))
        }
        switch peek {
        case "A": return look(.lineStart)
        case "z":
            next += 1
            return lineEnd
        case "b": return look(.wordBoundary)
        case "B": return look(.notWordBoundary)
        default: return try character(try escapedScalar())
        }
    }

    private mutating func look(_ looks: LookAroundSet) -> RegexAST {
        next += 1
        return .look(looks)
    }

    /// Parses the literal text of `\Q…\E`. Without `\E`, the text extends to the end of the
    /// pattern. Returns one node per character, or nil, consuming nothing, if `\Q` does not follow.
    mutating func quotation() throws(PatternError) -> [RegexAST]? {
        guard scalars[next...].starts(with: ["\\", "Q"]) else { return nil }
        next += 2
        var items: [RegexAST] = []
        while let scalar = take() {
            if scalar == "\\", skip("E") { break }
            items.append(try character(scalar))
        }
        return items
    }

    /// Parses a class escape such as `\w`, `\D` or `\p{…}`. Returns nil, consuming nothing, for any
    /// other escape.
    mutating func escapedSet() throws(PatternError) -> ScalarSet? {
        let set: ScalarSet
        switch peek {
        case "d": set = UnicodeSets.digit
        case "D": set = UnicodeSets.digit.inverted
        case "w": set = UnicodeSets.word
        case "W": set = UnicodeSets.notWord
        case "s": set = UnicodeSets.space
        case "S": set = UnicodeSets.space.inverted
        case "p", "P": return try propertySet()
        default: return nil
        }
        next += 1
        return set
    }

    private mutating func propertySet() throws(PatternError) -> ScalarSet {
        let start = next - 1
        var isInverted = take() == "P"
        var name = ""
        if skip("{") {
            if skip("^") { isInverted.toggle() }
            while let scalar = take(), scalar != "}" { name.unicodeScalars.append(scalar) }
            guard scalars[next - 1] == "}" else {
                throw PatternError("unclosed Unicode property name", at: start)
            }
        } else if let scalar = take() {
            name.unicodeScalars.append(scalar)
        }
        let cacheKey = (isInverted ? "P" : "p") + (flags.ignoresCase ? "i" : "") + "=" + name
        if let known = propertyCache[cacheKey] { return known }
        guard let set = UnicodeSets.named(name) else {
            throw PatternError("unknown Unicode property \(name)", at: start)
        }
        let foldedSet = folded(set)
        propertyCache[cacheKey] = isInverted ? foldedSet.inverted : foldedSet
        return isInverted ? foldedSet.inverted : foldedSet
    }

    /// Parses an escape that denotes a single scalar.
    mutating func escapedScalar() throws(PatternError) -> Unicode.Scalar {
        guard let scalar = take() else { throw failure("pattern ends with a backslash") }
        switch scalar {
        case "n": return "\n"
        case "t": return "\t"
        case "r": return "\r"
        case "f": return "\u{c}"
        case "v": return "\u{b}"
        case "a": return "\u{7}"
        case "x": return try hexadecimal(digits: 2)
        case "u": return try hexadecimal(digits: 4)
        case "U": return try hexadecimal(digits: 8)
        case "0"..."9": throw PatternError("back references are not supported", at: next - 2)
        case "<", ">":
            throw PatternError(
                "\\\(scalar) is not supported: use \\b for a word boundary, or \(scalar)"
                    + " without a backslash", at: next - 2)
        case "!"..."/", ":"..."@", "["..."`", "{"..."~", " ": return scalar
        default: throw PatternError("unknown escape \\\(scalar)", at: next - 2)
        }
    }

    private mutating func hexadecimal(digits: Int) throws(PatternError) -> Unicode.Scalar {
        let start = next
        var text = ""
        if skip("{") {
            while let scalar = take(), scalar != "}" { text.unicodeScalars.append(scalar) }
            guard scalars[next - 1] == "}" else { throw PatternError("unclosed \\x{", at: start) }
        } else {
            for _ in 0..<digits { if let scalar = take() { text.unicodeScalars.append(scalar) } }
            guard text.unicodeScalars.count == digits else {
                throw PatternError("expected \(digits) hexadecimal digits", at: start)
            }
        }
        guard text.first?.isHexDigit == true, let value = UInt32(text, radix: 16),
            let scalar = Unicode.Scalar(value)
        else { throw PatternError("\(text) is not a valid Unicode scalar value", at: start) }
        return scalar
    }
}
