import GrepvineDistCore

/// Evaluates a `JSONPath` against a document in one pass, without building a tree.
///
/// Stored documents are arbitrary, so duplicate names, invalid UTF-8 and lone surrogates are
/// accepted. In `open`, bit `n` is set if the first `n` steps of the path lead to the value.
struct JSONPathMatcher {
    static let maxDepth = 256

    private let path: JSONPath
    private var tokenizer: JSONTokenizer
    private var isFound = false

    init(_ bytes: [UInt8], _ path: JSONPath) {
        self.path = path
        tokenizer = JSONTokenizer(bytes, maxDepth: Self.maxDepth, options: .loneSurrogates)
    }

    /// Reads the entire document, because one that is not valid JSON never matches.
    mutating func matches() -> Bool {
        do {
            try visitValue(open: 1)
            try tokenizer.finish()
            return isFound
        } catch {
            return false
        }
    }

    private mutating func visitValue(open: UInt64) throws(JSONError) {
        let token = try tokenizer.nextValue()
        let isSelected = open >> UInt64(path.steps.count) & 1 == 1
        if isSelected, path.accepts(scalar(token)) { isFound = true }
        switch token {
        case .object: try visitMembers(open: open)
        case .array: try visitElements(open: open)
        default: break
        }
    }

    private mutating func visitMembers(open: UInt64) throws(JSONError) {
        while try tokenizer.nextMember() {
            try visitValue(
                open: open == 0 ? 0 : path.following(open, name: tokenizer.string, index: 0))
        }
    }

    private mutating func visitElements(open: UInt64) throws(JSONError) {
        var index = 0
        while try tokenizer.nextElement() {
            try visitValue(open: open == 0 ? 0 : path.following(open, name: nil, index: index))
            index += 1
        }
    }

    private func scalar(_ token: JSONTokenizer.Token) -> JSONScalar? {
        switch token {
        case .object, .array: nil
        case .string: .text(tokenizer.string)
        case .number: .number(tokenizer.number)
        case .bool(let value): .bool(value)
        case .null: .null
        }
    }
}
