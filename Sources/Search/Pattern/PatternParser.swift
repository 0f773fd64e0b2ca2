import GrepvineDistCore

/// Parses a regular expression in ripgrep's syntax. Every error has a message and a position.
///
/// `\w`, `\d`, `\s`, `\b` and `.` are Unicode-aware, as in ripgrep; `[[:alpha:]]` is ASCII.
/// Matching is line-oriented, so the line feed is removed from every class, `\A` means `^` and `\z`
/// means `$`. Capture groups are treated as non-capturing.
struct PatternParser: ScalarParser {
    let scalars: [Unicode.Scalar]
    var next = 0
    private(set) var depth = 0
    var flags: Flags
    /// The number of scalar ranges used to build character classes so far.
    private var classRangeCount = 0
    /// The sets of the Unicode properties that the pattern has used, with negation and case folding
    /// applied.
    private var propertyCache: [String: ScalarSet] = [:]

    /// The matching flags. `(?…)` can change all but the last two.
    struct Flags {
        var ignoresCase = false
        /// `(?U)`: `*` is lazy and `*?` is greedy.
        var swapsGreed = false
        /// `(?x)`: white space and comments in the pattern are ignored.
        var isVerbose = false
        /// Whether a carriage return before a line feed is part of the line terminator.
        var endsLinesWithCRLF = false
        /// I-Regexp (RFC 9485): the subject may have line feeds, and classes have no operators.
        var isIRegexp = false
    }

    init(_ pattern: String, ignoringCase: Bool) {
        scalars = Array(pattern.unicodeScalars)
        flags = Flags(ignoresCase: ignoringCase)
    }

    /// Parses a query's pattern and applies the query's options to the syntax tree.
    static func syntax(of query: GrepQuery) throws(PatternError) -> RegexAST {
        let options = query.options
        guard !query.hasLongPattern else {
            throw PatternError(
                "pattern is \(query.pattern.utf8.count) bytes, the limit is "
                    + "\(PatternLimits.maxLength), or \(PatternLimits.maxListLength) for a list of"
                    + " fixed strings of which none is empty", at: 0)
        }
        var parser = PatternParser(query.pattern, ignoringCase: options.ignoresCase)
        parser.flags.endsLinesWithCRLF = options.endsLinesWithCRLF
        let syntax = options.isLiteral ? try parser.literal() : try parser.pattern()
        let needsNoPattern = query.filter.examinesContent || query.grouping != nil
        guard options.wholeWords, !(needsNoPattern && query.pattern.isEmpty) else { return syntax }
        let (start, end) = query.wordAssertions
        return .concatenation([.look(start), syntax, .look(end)])
    }

    /// The syntax tree of `$`, which in CRLF mode includes an optional carriage return.
    var lineEnd: RegexAST {
        guard flags.endsLinesWithCRLF else { return .look(.lineEnd) }
        let carriageReturn = RegexAST.repetition(
            .scalars(.carriageReturn), minCount: 0, maxCount: 1, isLazy: true)
        return .concatenation([carriageReturn, .look(.lineEnd)])
    }

    private mutating func literal() throws(PatternError) -> RegexAST {
        var items: [RegexAST] = []
        while let scalar = take() { items.append(try character(scalar)) }
        return .concatenation(items)
    }

    mutating func pattern() throws(PatternError) -> RegexAST {
        let syntax = try alternation()
        guard next == scalars.count else { throw failure("unopened group: unmatched )") }
        return syntax
    }

    private mutating func alternation() throws(PatternError) -> RegexAST {
        var branches = [try concatenation()]
        while skip("|") { branches.append(try concatenation()) }
        return branches.count == 1 ? branches[0] : .alternation(branches)
    }

    private mutating func concatenation() throws(PatternError) -> RegexAST {
        var items: [RegexAST] = []
        while true {
            skipVerboseSpace()
            guard let scalar = peek, scalar != "|", scalar != ")" else { break }
            // A repetition operator after `\Q…\E` applies only to the last character, as in Perl.
            if let quoted = try quotation() {
                items += quoted.dropLast()
                if let last = quoted.last { items.append(try repetitions(of: last)) }
            } else if let item = try atom() {
                items.append(try repetitions(of: item))
            }
        }
        return items.count == 1 ? items[0] : .concatenation(items)
    }

    /// Parses one atom. Returns nil for a construct that produces no node and cannot be repeated,
    /// such as `(?i)`.
    private mutating func atom() throws(PatternError) -> RegexAST? {
        guard let scalar = take() else { return nil }
        switch scalar {
        case "." where flags.isIRegexp: return .scalars(ScalarSet([10...10, 13...13]).inverted)
        case ".": return .scalars(try removingLineTerminators(.all, since: next - 1))
        case "^": return .look(.lineStart)
        case "$": return lineEnd
        case "[": return .scalars(try removingLineTerminators(characterClass(), since: next - 1))
        case "(": return try group()
        case "\\": return try escape()
        case "*", "+", "?", "{":
            throw PatternError("nothing to repeat before \(scalar)", at: next - 1)
        default: return try character(scalar)
        }
    }

    /// Returns the node for one literal scalar, including its case variants if case is ignored.
    private func character(_ scalar: Unicode.Scalar) throws(PatternError) -> RegexAST {
        try .scalars(removingLineTerminators(folded(ScalarSet(scalar.value)), since: next - 1))
    }

    func folded(_ set: ScalarSet) -> ScalarSet {
        flags.ignoresCase ? CaseFolding.closure(of: set) : set
    }

    /// Returns `set` without line terminators. Throws if the set contains only line terminators.
    private func removingLineTerminators(_ set: ScalarSet, since start: Int) throws(PatternError)
        -> ScalarSet
    {
        if flags.isIRegexp { return set }
        var rest = set.contains(10) ? set.subtracting(.lineFeed) : set
        if flags.endsLinesWithCRLF, rest.contains(13) { rest = rest.subtracting(.carriageReturn) }
        guard !rest.isEmpty || set.isEmpty else {
            let end = set.contains(10) ? "\\n" : "\\r"
            throw PatternError("\(end) is not allowed: a match cannot span lines", at: start)
        }
        return rest
    }

    /// Parses a group after its `(`. Returns nil for a flag group such as `(?i)`, which applies
    /// until the enclosing group ends.
    private mutating func group() throws(PatternError) -> RegexAST? {
        let start = next - 1
        let outer = flags
        if skip("?"), try groupPrefix(since: start) { return nil }
        try increaseDepth()
        let syntax = try alternation()
        guard skip(")") else { throw PatternError("unclosed group", at: start) }
        depth -= 1
        flags = outer
        return syntax
    }

    /// Parses the name or flags after `(?`. Returns true if the group consists only of flags and is
    /// already closed.
    private mutating func groupPrefix(since start: Int) throws(PatternError) -> Bool {
        let hasBracket = skip("<")
        if peek == "=" || peek == "!" {
            throw PatternError("look-around is not supported; use --and or --not", at: start)
        }
        if hasBracket || skip("P") {
            guard hasBracket || skip("<") else { throw failure("expected <name> after (?P") }
            try groupName(since: start)
            return false
        }
        return try groupFlags(since: start)
    }

    private mutating func groupName(since start: Int) throws(PatternError) {
        let name = take { $0 == "_" || $0.properties.isAlphabetic || Self.isDigit($0) }
        guard peek == nil || peek == ">" else {
            throw failure("a group name may contain only letters, digits and underscores")
        }
        guard !name.isEmpty, skip(">") else { throw PatternError("unclosed group name", at: start) }
    }

    private mutating func groupFlags(since start: Int) throws(PatternError) -> Bool {
        var isOn = true
        while let scalar = take() {
            switch scalar {
            case ":": return false
            case ")": return true
            case "-": isOn = false
            case "i": flags.ignoresCase = isOn
            case "U": flags.swapsGreed = isOn
            case "x": flags.isVerbose = isOn
            // These flags only affect matches across lines, so they are accepted and ignored.
            case "m" where !flags.isIRegexp, "s" where !flags.isIRegexp: break
            case "u" where isOn: break
            default: throw PatternError("flag \(scalar) is not supported", at: next - 1)
            }
        }
        throw PatternError("unclosed group", at: start)
    }

    /// Parses a character class after its `[`, including nested classes and the operators `&&`,
    /// `--` and `~~`.
    private mutating func characterClass() throws(PatternError) -> ScalarSet {
        let start = next - 1
        try increaseDepth()
        skipVerboseSpace()
        let isInverted = skip("^")
        // Fold case before applying operators, so that `[a-z&&A-Z]` matches all letters when case
        // is ignored.
        var set = folded(try classItems(isFirst: true, since: start))
        while let operation = classOperator {
            next += 2
            let items = try classItems(isFirst: false, since: start)
            set = operation(set, folded(items))
        }
        guard skip("]") else { throw PatternError("unclosed class", at: start) }
        depth -= 1
        return isInverted ? set.inverted : set
    }

    /// The set operation of the class operator `&&`, `--` or `~~`, if one comes next.
    private var classOperator: ((ScalarSet, ScalarSet) -> ScalarSet)? {
        guard next + 1 < scalars.count, scalars[next] == scalars[next + 1] else { return nil }
        switch scalars[next] {
        case "&": return { $0.intersection($1) }
        case "-": return { $0.subtracting($1) }
        case "~": return { $0.union($1).subtracting($0.intersection($1)) }
        default: return nil
        }
    }

    /// Parses the items up to the next operator or the closing bracket, and returns their union.
    private mutating func classItems(
        isFirst: Bool, since start: Int
    ) throws(PatternError) -> ScalarSet {
        var ranges: [ClosedRange<UInt32>] = []
        skipVerboseSpace()
        // Leading hyphens and a leading `]` are literals.
        if isFirst {
            while skip("-") {
                ranges.append(45...45)
                skipVerboseSpace()
            }
            if ranges.isEmpty, skip("]") { ranges.append(93...93) }
        }
        while true {
            skipVerboseSpace()
            guard let scalar = peek else { throw PatternError("unclosed class", at: start) }
            if scalar == "]" || classOperator != nil && !flags.isIRegexp { break }
            if scalar == "[" {
                next += 1
                if let set = try posixClass() {
                    ranges += set.ranges
                } else {
                    ranges += try characterClass().ranges
                }
            } else {
                ranges += try classItem(since: start)
            }
        }
        try charge(ranges.count)
        return ScalarSet(ranges)
    }

    /// Adds `ranges` to the number of scalar ranges that the pattern has built, which
    /// `PatternLimits.maxClassRanges` bounds, because even a short pattern can build many large
    /// character classes.
    private mutating func charge(_ ranges: Int) throws(PatternError) {
        classRangeCount += flags.ignoresCase ? 2 * ranges : ranges
        guard classRangeCount <= PatternLimits.maxClassRanges else {
            throw PatternError(
                "pattern is too large: too many or too large character classes", at: next,
                isOverLimit: true)
        }
    }

    /// Parses one class item: a scalar, a range, or a class escape such as `\d`.
    private mutating func classItem(
        since start: Int
    ) throws(PatternError) -> [ClosedRange<UInt32>] {
        let first = next
        guard let low = try rangeEndpoint(since: start) else {
            next = first + 1
            return try escapedSet()?.ranges ?? []
        }
        skipVerboseSpace()
        let hyphen = next
        guard skip("-") else { return [low...low] }
        skipVerboseSpace()
        guard let scalar = peek, scalar != "]", scalar != "-" else {
            next = hyphen
            return [low...low]
        }
        guard let high = try rangeEndpoint(since: start), low <= high else {
            throw PatternError("invalid character class range", at: first)
        }
        return ScalarSet([low...high]).intersection(.all).ranges
    }

    /// Parses one scalar of a class. Returns nil for a set such as `\d`.
    private mutating func rangeEndpoint(since start: Int) throws(PatternError) -> UInt32? {
        guard let scalar = take() else { throw PatternError("unclosed class", at: start) }
        guard scalar == "\\" else { return scalar.value }
        if try escapedSet() != nil { return nil }
        return try escapedScalar().value
    }

    /// Parses `[:alpha:]` or `[:^alpha:]` after its first bracket. Returns nil, consuming nothing,
    /// for any other nested class.
    private mutating func posixClass() throws(PatternError) -> ScalarSet? {
        let start = next
        guard skip(":") else { return nil }
        let isInverted = skip("^")
        let name = take(while: { ("a"..."z").contains($0) })
        guard skip(":"), skip("]") else {
            next = start
            return nil
        }
        guard let set = UnicodeSets.posix(name) else {
            throw PatternError("unknown class [:\(name):]", at: start)
        }
        return isInverted ? set.inverted : set
    }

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
        case "b": return try wordBoundary()
        case "<": return look([.wordBoundary, .wordStart, .invalidEndsWords])
        case ">": return look([.wordBoundary, .wordEnd, .invalidEndsWords])
        case "B": return look(.notWordBoundary)
        default: return try character(try escapedScalar())
        }
    }

    /// Parses `\b`, or one of its forms such as `\b{start}`, from the `b`.
    private mutating func wordBoundary() throws(PatternError) -> RegexAST {
        let rest = scalars[(next + 1)...]
        let name = rest.dropFirst().prefix { ("a"..."z").contains($0) || $0 == "-" }
        // Anything else in braces is a repetition.
        guard rest.first == "{", !name.isEmpty else { return look(.wordBoundary) }
        let forms: [String: LookAroundSet] = [
            "start": [.wordBoundary, .wordStart, .invalidEndsWords], "start-half": .wordStart,
            "end": [.wordBoundary, .wordEnd, .invalidEndsWords], "end-half": .wordEnd,
        ]
        guard let looks = forms[String(String.UnicodeScalarView(name))],
            rest.dropFirst(1 + name.count).first == "}"
        else {
            throw failure("expected \\b{start}, \\b{end}, \\b{start-half} or \\b{end-half}")
        }
        next += name.count + 2
        return look(looks)
    }

    private mutating func look(_ looks: LookAroundSet) -> RegexAST {
        next += 1
        return .look(looks)
    }

    /// Parses the literal text of `\Q…\E`. Without `\E`, the text extends to the end of the
    /// pattern. Returns one node per character, or nil, consuming nothing, if `\Q` does not follow.
    private mutating func quotation() throws(PatternError) -> [RegexAST]? {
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
    private mutating func escapedSet() throws(PatternError) -> ScalarSet? {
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
            name = take(while: { $0 != "}" })
            guard skip("}") else {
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
        let result = isInverted ? folded(set).inverted : folded(set)
        propertyCache[cacheKey] = result
        return result
    }

    /// Parses an escape that denotes a single scalar.
    private mutating func escapedScalar() throws(PatternError) -> Unicode.Scalar {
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
                "\\\(scalar) is a word boundary, which a class cannot contain", at: next - 2)
        case "!"..."/", ":"..."@", "["..."`", "{"..."~", " ": return scalar
        default: throw PatternError("unknown escape \\\(scalar)", at: next - 2)
        }
    }

    private mutating func hexadecimal(digits: Int) throws(PatternError) -> Unicode.Scalar {
        let start = next
        var text = ""
        if skip("{") {
            text = take(while: { $0 != "}" })
            guard skip("}") else { throw PatternError("unclosed \\x{", at: start) }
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

extension PatternParser {
    private mutating func repetitions(of item: RegexAST) throws(PatternError) -> RegexAST {
        var syntax = item
        let outer = depth
        while let bounds = try repetitionBounds() {
            try increaseDepth()
            let isLazy = skip("?") != flags.swapsGreed
            syntax = .repetition(
                syntax, minCount: bounds.minCount, maxCount: bounds.maxCount, isLazy: isLazy)
        }
        depth = outer
        return syntax
    }

    private mutating func repetitionBounds() throws(PatternError) -> (
        minCount: Int, maxCount: Int?
    )? {
        skipVerboseSpace()
        if skip("*") { return (0, nil) }
        if skip("+") { return (1, nil) }
        if skip("?") { return (0, 1) }
        guard skip("{") else { return nil }
        let start = next - 1
        let minCount = try number()
        var maxCount: Int? = minCount
        if skip(",") { maxCount = peek == "}" ? nil : try number() }
        guard skip("}") else { throw PatternError("unclosed repetition", at: start) }
        if let maxCount, maxCount < minCount {
            throw PatternError(
                "invalid repetition range: minimum \(minCount) is greater than maximum \(maxCount)",
                at: start)
        }
        return (minCount, maxCount)
    }

    private mutating func number() throws(PatternError) -> Int {
        let start = next
        var value = 0
        while let scalar = peek, Self.isDigit(scalar) {
            value = value * 10 + Int(scalar.value - 48)
            next += 1
            guard value <= PatternLimits.maxRepetition else {
                throw PatternError(
                    "repetition count exceeds the limit of \(PatternLimits.maxRepetition)",
                    at: start, isOverLimit: true)
            }
        }
        guard next > start else { throw failure("repetition needs a number") }
        return value
    }

    private mutating func increaseDepth() throws(PatternError) {
        depth += 1
        guard depth <= PatternLimits.maxNesting else {
            throw PatternError(
                "nesting depth exceeds the limit of \(PatternLimits.maxNesting)", at: next,
                isOverLimit: true)
        }
    }

    mutating func take() -> Unicode.Scalar? {
        guard let scalar = peek else { return nil }
        next += 1
        return scalar
    }

    private mutating func skipVerboseSpace() {
        guard flags.isVerbose else { return }
        while let scalar = peek {
            if scalar == "#" {
                while peek != nil, peek != "\n" { next += 1 }
            } else if scalar.properties.isWhitespace {
                next += 1
            } else {
                return
            }
        }
    }

    private static func isDigit(_ scalar: Unicode.Scalar) -> Bool { ("0"..."9").contains(scalar) }
}

extension GrepQuery {
    /// Whether the pattern is too long for a syntax tree, and is valid only as a `LiteralList`.
    var hasLongPattern: Bool { pattern.utf8.count > PatternLimits.maxLength }

    /// The assertions that `-w` puts around the pattern.
    var wordAssertions: (start: LookAroundSet, end: LookAroundSet) {
        // Serialisers put bytes that are not UTF-8 right beside a string.
        let rule: LookAroundSet = target == .rawValues ? [] : .invalidEndsWords
        return ([.wordStart, rule], [.wordEnd, rule])
    }
}
