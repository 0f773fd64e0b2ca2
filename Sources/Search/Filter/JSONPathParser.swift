import GrepvineDocuments

/// Parses JSON paths and logical expressions of them, and checks that they are well-typed. Section
/// numbers refer to RFC 9535.
struct JSONPathParser: ScalarParser {
    let scalars: [Unicode.Scalar]
    var next = 0
    private var depth = 0
    private var positions = 0
    /// The memory of the regular expressions so far, in bytes.
    private(set) var regexBytes = 0
    /// The number of paths outside filter selectors.
    private var pathCount = 0
    private var isInFilter = false
    /// Whether a name outside a filter may begin with a digit and have symbols, as in RedisJSON.
    var acceptsRedisNames = false

    private static let maxNesting = 32
    private static let maxInteger = 1 << 53 - 1

    init(_ text: String) throws(PatternError) {
        guard text.utf8.count <= PatternLimits.maxLength else {
            throw PatternError(
                "JSON path is \(text.utf8.count) bytes, the limit is \(PatternLimits.maxLength)",
                at: 0)
        }
        scalars = Array(text.unicodeScalars)
    }

    mutating func parseCondition() throws(PatternError) -> JSONExpression {
        let expression = try disjunction()
        guard peek == nil else { throw failure("expected &&, || or the end of the filter") }
        return expression
    }

    mutating func parseQuery() throws(PatternError) -> JSONQuery {
        let parsed = try query()
        guard peek == nil else { throw failure("expected only a path, without a comparison") }
        return parsed
    }

    private mutating func disjunction() throws(PatternError) -> JSONExpression {
        var left = try term()
        while skip(token: "&&") { left = .and(left, try term()) }
        return skip(token: "||") ? .or(left, try disjunction()) : left
    }

    private mutating func term() throws(PatternError) -> JSONExpression {
        let isNegated = skip(token: "!")
        let expression: JSONExpression
        if try open("(") {
            expression = try disjunction()
            try close(")", expected: "&&, || or )")
        } else if try open("match(") {
            expression = try regexCall(isWhole: true)
        } else if try open("search(") {
            expression = try regexCall(isWhole: false)
        } else {
            expression = try predicate(isNegated: isNegated)
        }
        return isNegated ? .not(expression) : expression
    }

    /// Parses a comparison or a test of existence.
    private mutating func predicate(isNegated: Bool) throws(PatternError) -> JSONExpression {
        let left = try operand()
        guard let comparison = try comparison() else {
            guard case .query(let query) = left else {
                throw failure("a literal, length(), count() or value() must be compared")
            }
            return .exists(query)
        }
        if isNegated { throw failure("a negated comparison needs parentheses: !($.a == 1)") }
        let right = try operand()
        if isInFilter { try requireSingular(left, right) }
        guard comparison == .notEqual, left.isSingular, right.isSingular else {
            return .comparison(left, comparison, right)
        }
        return .not(.comparison(left, .equal, right))
    }

    /// Parses an operator. Returns nil at the end of a term.
    private mutating func comparison() throws(PatternError) -> JSONPath.Comparison? {
        for text in ["==", "!=", "<=", ">=", "<", ">"] where skip(token: text) {
            return JSONPath.Comparison(rawValue: text)
        }
        guard let scalar = peek, !"&|)],".unicodeScalars.contains(scalar) else { return nil }
        if skip(token: "=~") { throw failure("=~ is not supported: use search($.name, 'regex')") }
        let found = String(String.UnicodeScalarView(scalars[next...].prefix { $0 > " " }))
        throw failure("expected ==, !=, <, <=, > or >=; \(found) is not supported")
    }

    /// Parses the arguments of `match` or `search`.
    private mutating func regexCall(isWhole: Bool) throws(PatternError) -> JSONExpression {
        let subject = try operand()
        if isInFilter { try requireSingular(subject) }
        guard skip(token: ",") else { throw failure("expected a comma and a regular expression") }
        let call: JSONExpression
        if isAtQuote {
            call = .regex(subject, try regex(isWhole: isWhole))
        } else {
            let pattern = try operand()
            try requireSingular(pattern)
            call = .computedRegex(subject, pattern: pattern, isWhole: isWhole)
        }
        try close(")", expected: ") after two arguments")
        guard try comparison() == nil else { throw logicalResultAsValue }
        return call
    }

    private mutating func regex(isWhole: Bool) throws(PatternError) -> IRegexp {
        let start = next + 1
        let source = IRegexp.Source(pattern: try quoted(isPattern: true), isWhole: isWhole)
        do throws(PatternError) {
            let regex = try IRegexp(source, otherPositions: positions)
            positions += regex.positionCount
            regexBytes += regex.footprint
            return regex
        } catch {
            throw PatternError(error.message, at: start + error.position)
        }
    }

    private mutating func operand() throws(PatternError) -> JSONExpression.Operand {
        if isAtQuote { return .literal(.text(try quoted())) }
        if peek == "$" || peek == "@" { return .query(try query()) }
        if peek == "[" || peek == "{" {
            throw failure("array and object literals are not supported")
        }
        let word = take { Self.isInName($0) || $0 == "." || $0 == "+" }
        if try open("(") { return try call(of: word) }
        if word == "null" { return .literal(.null) }
        if let value = Bool(word) { return .literal(.bool(value)) }
        if let number = JSONNumber(validating: Array(word.utf8)) {
            return .literal(.number(number))
        }
        throw PatternError(
            "expected a path such as $.status, a quoted string, a number, true, false or null",
            at: next - word.unicodeScalars.count)
    }

    /// Parses the argument of a function that returns a value (section 2.4).
    private mutating func call(of name: String) throws(PatternError) -> JSONExpression.Operand {
        if name == "match" || name == "search" { throw logicalResultAsValue }
        guard ["length", "count", "value"].contains(name) else {
            throw failure("\(name)() is not supported: use length, count, value, match or search")
        }
        let argument = try operand()
        try close(")", expected: ") after the argument of \(name)()")
        if name == "length" {
            try requireSingular(argument)
            return .length(argument)
        }
        guard case .query(let query) = argument else { throw failure("\(name)() takes a path") }
        return name == "count" ? .count(query) : .value(query)
    }

    private var logicalResultAsValue: PatternError {
        failure("match() and search() are conditions and cannot be used as values")
    }

    private func requireSingular(_ operands: JSONExpression.Operand...) throws(PatternError) {
        guard operands.allSatisfy(\.isSingular) else {
            throw failure("expected a singular path, which has only names and indexes")
        }
    }

    private mutating func query() throws(PatternError) -> JSONQuery {
        let position = next
        let isRelative = isInFilter && skip("@")
        if peek == "@", !isInFilter { throw failure("@ is allowed only in a filter: $.a[?@.b]") }
        guard isRelative || skip("$") else {
            throw failure("a JSON path begins with $, as in $.status")
        }
        if !isInFilter { pathCount += 1 }
        guard pathCount <= JSONFilter.maxPaths else {
            throw failure("too many JSON paths, the limit is \(JSONFilter.maxPaths)")
        }
        var segments: [JSONQuery.Segment] = []
        while let segment = try segment() { segments.append(segment) }
        guard segments.count <= JSONPath.maxSteps else {
            throw failure("JSON path has too many steps, the limit is \(JSONPath.maxSteps)")
        }
        return JSONQuery(segments: segments, isRelative: isRelative, position: position)
    }

    private mutating func segment() throws(PatternError) -> JSONQuery.Segment? {
        let start = next
        skipSpaces()
        let hasDot = skip(".")
        let isDescendant = hasDot && skip(".")
        var selectors: [JSONQuery.Selector] = []
        if isDescendant || !hasDot, try open("[") {
            repeat { selectors.append(try selector()) } while skip(token: ",")
            try close("]", expected: "a comma or ]")
        } else if hasDot {
            selectors = [skip("*") ? .wildcard : .name(try name())]
        } else {
            next = start
            return nil
        }
        return JSONQuery.Segment(selectors: selectors, isDescendant: isDescendant)
    }

    private mutating func selector() throws(PatternError) -> JSONQuery.Selector {
        if isAtQuote { return .name(try quoted()) }
        if skip("*") { return .wildcard }
        if skip("?") {
            let wasInFilter = isInFilter
            isInFilter = true
            defer { isInFilter = wasInFilter }
            return .filter(try disjunction())
        }
        if peek == "(" { throw failure("script expressions are not supported: use [-1] or [?…]") }
        let start = try integer()
        if skip(token: ":") {
            let end = try integer()
            let step = skip(token: ":") ? try integer() : nil
            return .slice(JSONQuery.Slice(start: start, end: end, step: step ?? 1))
        }
        guard let start else { throw failure("expected an index, a slice, a quoted name, * or ?") }
        return .index(start)
    }

    private mutating func name() throws(PatternError) -> [UInt8] {
        let start = next
        let isLenient = acceptsRedisNames && !isInFilter
        let name = take { Self.isInName($0) || isLenient && "#$%+/:^`".unicodeScalars.contains($0) }
        guard let first = name.unicodeScalars.first, isLenient || !Self.isInInteger(first) else {
            throw PatternError(
                "expected a name; write an index as [0] and other names as ['0']", at: start)
        }
        if peek == "(" {
            throw failure("the method .\(name)() is not supported; call functions as length($.a)")
        }
        return Array(name.utf8)
    }

    private mutating func integer() throws(PatternError) -> Int? {
        let text = take(while: Self.isInInteger)
        if text.isEmpty { return nil }
        guard let value = Int(text), String(value) == text, value.magnitude <= Self.maxInteger
        else { throw failure("expected an integer within ±(2^53 - 1), without leading zeros") }
        return value
    }

    private static func isInInteger(_ scalar: Unicode.Scalar) -> Bool {
        scalar == "-" || ("0"..."9").contains(scalar)
    }

    private static func isInName(_ scalar: Unicode.Scalar) -> Bool {
        !scalar.isASCII || scalar == "_" || scalar.properties.isAlphabetic || isInInteger(scalar)
    }

    /// Parses a string in single or double quotes (section 2.3.1.1). A pattern keeps the escapes
    /// that JSON does not have, such as `\d`.
    private mutating func quoted(isPattern: Bool = false) throws(PatternError) -> [UInt8] {
        let quote = scalars[next]
        next += 1
        var content: [Unicode.Scalar] = []
        while !skip(quote) {
            guard let scalar = peek else { throw failure("unclosed quote") }
            guard scalar >= " " else { throw failure("a control character must be escaped") }
            if scalar != "\\" {
                content.append(scalar)
                next += 1
            } else if let escaped = escape(within: quote) {
                if isPattern, !isInFilter, scalars[next - 2..<next] == ["\\", "b"] {
                    throw failure(#"write \\b for a word boundary, or \u0008 for a backspace"#)
                }
                content.append(escaped)
            } else {
                guard isPattern else { throw failure(#"invalid escape: write \\ for a backslash"#) }
                content.append(scalar)
                next += 1
            }
        }
        return utf8(content[...])
    }

    /// Reads an escape sequence or a surrogate pair. Returns nil, consuming nothing, if invalid.
    private mutating func escape(within quote: Unicode.Scalar) -> Unicode.Scalar? {
        let text = utf8(scalars[next...].prefix(12))
        if text.starts(with: #"\'"#.utf8) || text.starts(with: #"\""#.utf8) {
            guard scalars[next + 1] == quote else { return nil }
            next += 2
            return quote
        }
        let escape = unsafe text.withUnsafeBytes { unsafe JSONEscapes.escape(in: $0, at: 0) }
        guard let escape else { return nil }
        next += escape.end
        return Unicode.Scalar(escape.scalar)
    }

    private func utf8(_ scalars: ArraySlice<Unicode.Scalar>) -> [UInt8] {
        Array(String(String.UnicodeScalarView(scalars)).utf8)
    }

    private var isAtQuote: Bool { peek == "'" || peek == "\"" }

    /// Moves past a token that begins a level of nesting, if it follows immediately.
    private mutating func open(_ token: String) throws(PatternError) -> Bool {
        guard peek == token.unicodeScalars.first, skip(token: token) else { return false }
        depth += 1
        guard depth <= Self.maxNesting else {
            throw failure("nesting depth exceeds the limit of \(Self.maxNesting)")
        }
        return true
    }

    private mutating func close(_ bracket: Unicode.Scalar, expected: String) throws(PatternError) {
        skipSpaces()
        guard skip(bracket) else { throw failure("expected \(expected)") }
        depth -= 1
    }

    private mutating func skip(token: String) -> Bool {
        skipSpaces()
        guard scalars[next...].starts(with: token.unicodeScalars) else { return false }
        next += token.unicodeScalars.count
        skipSpaces()
        return true
    }

    private mutating func skipSpaces() {
        while skip(" ") || skip("\t") || skip("\n") || skip("\r") {}
    }
}
