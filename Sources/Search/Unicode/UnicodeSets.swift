/// The character classes `\w`, `\d`, `\s`, `\p{…}` and `[[:alpha:]]`, as ripgrep defines them: the
/// escapes are Unicode-aware and the POSIX classes are ASCII.
enum UnicodeSets {
    /// Word characters as defined by UTS #18: alphabetic, mark, decimal number, connector
    /// punctuation and join control.
    static let word = ScalarSet(
        ["alpha", "m", "nd", "pc", "joinc"].flatMap { builtIn($0).ranges })
    static let notWord = word.inverted
    /// All non-word characters except the line feed.
    static let notWordInLine = word.union(.lineFeed).inverted
    static let digit = builtIn("nd")
    static let space = ScalarSet([
        0x9...0xd, 0x20...0x20, 0x85...0x85, 0xa0...0xa0, 0x1680...0x1680, 0x2000...0x200a,
        0x2028...0x2029, 0x202f...0x202f, 0x205f...0x205f, 0x3000...0x3000,
    ])

    /// Returns the POSIX class `[[:name:]]`, or nil if the name is unknown.
    static func posix(_ name: String) -> ScalarSet? {
        switch name {
        case "alnum": ascii("09", "AZ", "az")
        case "alpha": ascii("AZ", "az")
        case "ascii": ScalarSet([0...0x7f])
        case "blank": ascii("\t\t", "  ")
        case "cntrl": ScalarSet([0...0x1f, 0x7f...0x7f])
        case "digit": ascii("09")
        case "graph": ascii("!~")
        case "lower": ascii("az")
        case "print": ascii(" ~")
        case "punct": ascii("!/", ":@", "[`", "{~")
        case "space": ScalarSet([9...13, 32...32])
        case "upper": ascii("AZ")
        case "word": ascii("09", "AZ", "az", "__")
        case "xdigit": ascii("09", "AF", "af")
        default: nil
        }
    }

    /// Returns the set for `\p{name}`: a general category, binary property or script, optionally
    /// written as `gc=…` or `sc=…`. Case, spaces, hyphens and underscores are ignored.
    static func named(_ name: String) -> ScalarSet? {
        let normalized = String(name.lowercased().filter { $0 != "_" && $0 != " " && $0 != "-" })
        let parts = normalized.split(
            omittingEmptySubsequences: false, whereSeparator: { $0 == "=" || $0 == ":" })
        if parts.count == 2 { return named(String(parts[1]), of: parts[0]) }
        switch normalized {
        case "any": return .all
        case "assigned": return builtIn("cn").inverted
        case "ascii": return ScalarSet([0...0x7f])
        case "whitespace", "space": return space
        default: return properties[normalized] ?? categories[normalized] ?? scripts[normalized]
        }
    }

    private static func named(_ value: String, of kind: Substring) -> ScalarSet? {
        switch kind {
        case "gc", "generalcategory": categories[value]
        case "sc", "script": scripts[value]
        default: nil
        }
    }

    /// The sets by their long and short names, in lower case without underscores.
    private static let properties = UnicodeTable.sets(in: UnicodeClassTable.properties)
    private static let categories = UnicodeTable.sets(in: UnicodeClassTable.categories)
    private static let scripts = UnicodeTable.sets(in: UnicodeScriptTable.text)

    private static func builtIn(_ name: String) -> ScalarSet {
        guard let set = categories[name] ?? properties[name] else {
            preconditionFailure("the Unicode tables lack the class \(name)")
        }
        return set
    }

    private static func ascii(_ pairs: String...) -> ScalarSet {
        ScalarSet(
            pairs.map { pair in
                let bytes = Array(pair.utf8)
                return UInt32(bytes[0])...UInt32(bytes[1])
            })
    }
}
