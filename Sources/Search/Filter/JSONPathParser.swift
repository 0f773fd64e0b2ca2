import GrepvineDocuments

/// Parses JSON paths and logical expressions of them (RFC 9535, section 2.3.5).
struct JSONPathParser {
    private let scalars: [Unicode.Scalar]
    private var next = 0
    private var positions = 0
    private(set) var paths: [JSONPath] = []
    /// For each path, its regular expression if it is the argument of `search`.
    private(set) var searches: [JSONFilter.Search?] = []

    private static let maxNesting = 32
    /// The NFA positions of all searches, which bound the work for each byte of a document.
    private static let maxPositions = 256

    init(_ text: String) { scalars = Array(text.unicodeScalars) }

    mutating func parseFilter() throws(PatternError) -> JSONFilter.Expression {
        let expression = try disjunction(depth: 0)
        guard peek == nil else { throw failure("expected &&, || or the end of the filter") }
        return expression
    }

    mutating func parsePath() throws(PatternError) -> JSONPath {
        let parsed = try path()
        guard peek == nil else { throw failure("expected only a path, without a comparison") }
        return parsed
    }

    private mutating func disjunction(depth: Int) throws(PatternError) -> JSONFilter.Expression {
        var left = try operand(depth: depth)
        while skip(token: "&&") { left = .and(left, try operand(depth: depth)) }
        guard skip(token: "||") else { return left }
        return .or(left, try disjunction(depth: depth))
    }

    private mutating func operand(depth: Int) throws(PatternError) -> JSONFilter.Expression {
        let isNegated = skip(token: "!")
        let expression: JSONFilter.Expression
        if skip(token: "(") {
            guard depth < Self.maxNesting else {
                throw failure("nesting depth exceeds the limit of \(Self.maxNesting)")
            }
            expression = try disjunction(depth: depth + 1)
            guard skip(token: ")") else { throw failure("expected &&, || or )") }
        } else if skip(token: "search(") {
            expression = try search()
        } else {
            expression = try predicate(isNegated: isNegated)
        }
        return isNegated ? .not(expression) : expression
    }

    private mutating func predicate(isNegated: Bool) throws(PatternError) -> JSONFilter.Expression {
        let subject = try path()
        guard let scalar = peek, !"&|)".unicodeScalars.contains(scalar) else {
            return try add(subject)
        }
        let comparison = try comparison()
        if isNegated { throw failure("a negated comparison needs parentheses: !($.a == 1)") }
        // A missing value is unequal to every literal.
        let isInverse = comparison == .notEqual && subject.isSingular
        let condition = JSONPath.Condition(
            comparison: isInverse ? .equal : comparison, value: try literal())
        let test = try add(JSONPath(steps: subject.steps, condition: condition))
        return isInverse ? .not(test) : test
    }

    private mutating func search() throws(PatternError) -> JSONFilter.Expression {
        let subject = try path()
        guard skip(token: ","), peek == "'" || peek == "\"" else {
            throw failure("expected a comma and a quoted regular expression")
        }
        let start = next + 1
        let pattern = String(decoding: try quoted(isPattern: true), as: UTF8.self)
        var parser = PatternParser(pattern, ignoringCase: false)
        parser.flags.isIRegexp = true
        let syntax: RegexAST
        do throws(PatternError) { syntax = try parser.pattern() } catch {
            throw PatternError(error.message, at: start + error.position)
        }
        let automaton = try GlushkovNFA(syntax)
        positions += automaton.positionCount
        guard positions <= Self.maxPositions else {
            throw failure("search() needs \(positions) states, the limit is \(Self.maxPositions)")
        }
        guard skip(token: ")") else { throw failure("expected )") }
        return try add(subject, JSONFilter.Search(syntax: syntax, nfa: BitParallelNFA(automaton)))
    }

    private mutating func add(_ path: JSONPath, _ search: JSONFilter.Search? = nil)
        throws(PatternError) -> JSONFilter.Expression
    {
        guard paths.count < JSONFilter.maxPaths else {
            throw failure("too many JSON paths, the limit is \(JSONFilter.maxPaths)")
        }
        paths.append(path)
        searches.append(search)
        return .path(paths.count - 1)
    }

    private mutating func path() throws(PatternError) -> JSONPath {
        skipSpaces()
        guard skip("$") else { throw failure("a JSON path begins with $, as in $.status") }
        var steps: [JSONPath.Step] = []
        while let step = try step() {
            steps.append(step)
            guard steps.count <= JSONPath.maxSteps else {
                throw failure("JSON path has too many steps, the limit is \(JSONPath.maxSteps)")
            }
        }
        skipSpaces()
        return JSONPath(steps: steps, condition: nil)
    }

    private mutating func step() throws(PatternError) -> JSONPath.Step? {
        if skip(".") {
            if skip(".") { return .descendant(try name()) }
            return skip("*") ? .child : .name(try name())
        }
        guard skip("[") else { return nil }
        let step: JSONPath.Step
        if skip("*") {
            step = .element
        } else if let quote = peek, quote == "'" || quote == "\"" {
            step = .name(try quoted())
        } else {
            step = .index(try index())
        }
        guard skip("]") else { throw failure("expected ]") }
        return step
    }

    private mutating func name() throws(PatternError) -> [UInt8] {
        let start = next
        while let scalar = peek, scalar == "_" || scalar == "-" || isLetter(scalar) { next += 1 }
        guard next > start else { throw failure("expected a name") }
        return utf8(scalars[start..<next])
    }

    private func isLetter(_ scalar: Unicode.Scalar) -> Bool {
        scalar.properties.isAlphabetic || ("0"..."9").contains(scalar)
    }

    private mutating func index() throws(PatternError) -> Int {
        let start = next
        while let scalar = peek, ("0"..."9").contains(scalar) { next += 1 }
        guard let value = Int(String(String.UnicodeScalarView(scalars[start..<next]))) else {
            throw failure("expected an index, a quoted name or *")
        }
        return value
    }

    private mutating func comparison() throws(PatternError) -> JSONPath.Comparison {
        for text in ["==", "!=", "<=", ">=", "<", ">"] {
            if let found = JSONPath.Comparison(rawValue: text), skip(token: text) { return found }
        }
        if skip(token: "=~") { throw failure("=~ is not supported: use search($.name, 'regex')") }
        throw failure("expected ==, !=, <, <=, > or >=")
    }

    private mutating func literal() throws(PatternError) -> JSONScalar {
        if let quote = peek, quote == "'" || quote == "\"" { return .text(try quoted()) }
        let word = scalars[next...].prefix { !" \t\n\r&|)".unicodeScalars.contains($0) }
        let text = String(String.UnicodeScalarView(word))
        next += text.unicodeScalars.count
        switch text {
        case "null": return .null
        case "true": return .bool(true)
        case "false": return .bool(false)
        default:
            let isDecimal = text.utf8.allSatisfy { "0123456789+-.eE".utf8.contains($0) }
            guard isDecimal, Double(text)?.isFinite == true else {
                throw failure("expected a quoted string, a number, true, false or null")
            }
            return .number(JSONNumber(Array(text.utf8)))
        }
    }

    /// Parses a string in single or double quotes (section 2.3.1.1). A pattern keeps the escapes
    /// that JSON does not have, such as `\d`.
    private mutating func quoted(isPattern: Bool = false) throws(PatternError) -> [UInt8] {
        let quote = scalars[next]
        next += 1
        var content: [Unicode.Scalar] = []
        while !skip(quote) {
            guard let scalar = peek else { throw failure("unclosed quote") }
            if scalar != "\\" {
                content.append(scalar)
                next += 1
            } else if let escaped = escape(within: quote) {
                if isPattern, scalars[next - 2..<next] == ["\\", "b"] {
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

    private var peek: Unicode.Scalar? { next < scalars.count ? scalars[next] : nil }

    private mutating func skip(_ scalar: Unicode.Scalar) -> Bool {
        guard peek == scalar else { return false }
        next += 1
        return true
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

    private func failure(_ message: String) -> PatternError { PatternError(message, at: next) }
}
