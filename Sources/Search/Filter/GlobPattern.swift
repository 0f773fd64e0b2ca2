/// A glob with the syntax of ripgrep's `-g`, matched against a file path separated by `/`. A
/// glob without a slash matches a name at any depth; a glob with a slash is anchored at the start.
///
/// `*` and `?` do not match a slash, `**` between slashes matches any number of path components,
/// `[a-z]` and `[!a-z]` match one scalar, and `{a,b}` matches either alternative. Matching takes
/// one step per scalar and token, so it is linear in the path for any glob.
package struct GlobPattern: Sendable {
    private enum Token: Hashable, Sendable {
        case scalar(UInt32)
        /// `?`: any scalar except a slash.
        case anyScalar
        /// `*`: any number of scalars except slashes.
        case star
        /// `**/`: the empty string, or any text that ends with a slash.
        case directories
        /// A trailing `**`: any text.
        case anySuffix
        case set(ScalarSet)
    }

    /// Whether the glob starts with `!`, so that matching paths are excluded.
    package let isNegated: Bool
    /// Whether the glob ends with a slash, so that it matches only directories.
    private let onlyDirectories: Bool
    /// One token list for each brace expansion of the glob.
    private let branches: [[Token]]

    private static let maxBranches = 64
    private static let slash = UInt32(47)

    package init(_ text: String) throws(PatternError) {
        var scalars = Array(text.unicodeScalars)[...]
        isNegated = scalars.first == "!"
        if isNegated { scalars.removeFirst() }
        onlyDirectories = scalars.last == "/"
        if onlyDirectories { scalars.removeLast() }
        let isAnchored = scalars.contains("/")
        if scalars.first == "/" { scalars.removeFirst() }
        var branches: [[Token]] = []
        for branch in try Self.alternatives(of: Array(scalars)) {
            let tokens = try Self.tokens(of: branch)
            branches.append(isAnchored ? tokens : [.directories] + tokens)
        }
        self.branches = branches
    }

    /// Returns whether the glob matches `path`, given as Unicode scalars. A directory's path has no
    /// trailing slash.
    func matches(_ path: ArraySlice<UInt32>, isDirectory: Bool) -> Bool {
        guard isDirectory || !onlyDirectories else { return false }
        return branches.contains { Self.matches(path, $0) }
    }

    private static func matches(_ path: ArraySlice<UInt32>, _ tokens: [Token]) -> Bool {
        var current = Array(repeating: false, count: tokens.count + 1)
        enter(0, tokens, &current)
        for scalar in path {
            var next = Array(repeating: false, count: tokens.count + 1)
            for (index, token) in tokens.enumerated() where current[index] {
                step(over: scalar, index, token, tokens, &next)
            }
            guard next.contains(true) else { return false }
            current = next
        }
        return current[tokens.count]
    }

    private static func step(
        over scalar: UInt32, _ index: Int, _ token: Token, _ tokens: [Token], _ next: inout [Bool]
    ) {
        switch token {
        case .scalar(let wanted): if scalar == wanted { enter(index + 1, tokens, &next) }
        case .anyScalar: if scalar != slash { enter(index + 1, tokens, &next) }
        case .set(let set): if set.contains(scalar) { enter(index + 1, tokens, &next) }
        case .star: if scalar != slash { enter(index, tokens, &next) }
        case .anySuffix: enter(index, tokens, &next)
        case .directories:
            next[index] = true
            if scalar == slash { enter(index + 1, tokens, &next) }
        }
    }

    /// Activates the state at a token, and the following state if the token can match the empty
    /// string.
    private static func enter(_ index: Int, _ tokens: [Token], _ states: inout [Bool]) {
        states[index] = true
        guard index < tokens.count else { return }
        switch tokens[index] {
        case .star, .directories, .anySuffix: enter(index + 1, tokens, &states)
        default: break
        }
    }
}

extension GlobPattern {
    /// Expands all `{a,b}` alternatives, including nested ones.
    private static func alternatives(
        of text: [Unicode.Scalar]
    ) throws(PatternError) -> [[Unicode.Scalar]] {
        var pending = [text]
        var expanded: [[Unicode.Scalar]] = []
        while let next = pending.popLast() {
            guard let (open, commas, close) = try brace(in: next) else {
                expanded.append(next)
                continue
            }
            var start = open + 1
            var choices: [[Unicode.Scalar]] = []
            for end in commas + [close] {
                choices.append(Array(next[..<open] + next[start..<end] + next[(close + 1)...]))
                start = end + 1
            }
            pending += choices
            guard pending.count + expanded.count <= maxBranches else {
                throw PatternError("glob has more than \(maxBranches) alternatives", at: open)
            }
        }
        return expanded
    }

    /// Finds the first pair of braces and the commas directly inside it.
    private static func brace(
        in text: [Unicode.Scalar]
    ) throws(PatternError) -> (open: Int, commas: [Int], close: Int)? {
        var open: Int?
        var commas: [Int] = []
        var depth = 0
        var index = 0
        while index < text.count {
            switch text[index] {
            case "\\": index += 1
            case "{":
                if depth == 0 { open = index }
                depth += 1
            case ",": if depth == 1 { commas.append(index) }
            case "}":
                guard depth > 0 else { throw PatternError("glob has an unmatched }", at: index) }
                depth -= 1
                if depth == 0, let open { return (open, commas, index) }
            default: break
            }
            index += 1
        }
        guard depth == 0 else { throw PatternError("glob has an unclosed {", at: open ?? 0) }
        return nil
    }

    private static func tokens(of text: [Unicode.Scalar]) throws(PatternError) -> [Token] {
        var tokens: [Token] = []
        var index = 0
        while index < text.count {
            switch text[index] {
            case "*": tokens.append(stars(text, &index))
            case "?": tokens.append(.anyScalar)
            case "[": tokens.append(.set(try set(text, &index)))
            case "\\":
                index += 1
                guard index < text.count else {
                    throw PatternError("glob ends with a backslash", at: index - 1)
                }
                tokens.append(.scalar(text[index].value))
            default: tokens.append(.scalar(text[index].value))
            }
            index += 1
        }
        return tokens
    }

    /// Parses `*`, or `**` if it forms an entire path component. Leaves `index` at the last scalar
    /// consumed.
    private static func stars(_ text: [Unicode.Scalar], _ index: inout Int) -> Token {
        let start = index
        while index + 1 < text.count, text[index + 1] == "*" { index += 1 }
        let startsComponent = start == 0 || text[start - 1] == "/"
        guard index - start == 1, startsComponent else { return .star }
        if index + 1 == text.count { return .anySuffix }
        guard text[index + 1] == "/" else { return .star }
        index += 1
        return .directories
    }

    private static func set(
        _ text: [Unicode.Scalar], _ index: inout Int
    ) throws(PatternError) -> ScalarSet {
        let start = index
        var ranges: [ClosedRange<UInt32>] = []
        index += 1
        let isInverted = index < text.count && (text[index] == "!" || text[index] == "^")
        if isInverted { index += 1 }
        let first = index
        while index < text.count, text[index] != "]" || index == first {
            let low = text[index].value
            if index + 2 < text.count, text[index + 1] == "-", text[index + 2] != "]" {
                guard low <= text[index + 2].value else {
                    throw PatternError(
                        "glob has an invalid range: the start is greater than the end", at: index)
                }
                ranges += ScalarSet.withoutSurrogates(low...text[index + 2].value)
                index += 3
            } else {
                ranges.append(low...low)
                index += 1
            }
        }
        guard index < text.count else { throw PatternError("glob has an unclosed [", at: start) }
        let set = isInverted ? ScalarSet(ranges).inverted : ScalarSet(ranges)
        return set.subtracting(ScalarSet(slash))
    }
}
