/// A decoded JSON text (RFC 8259).
package enum JSONValue: Hashable, Sendable {
    /// A name and value in a JSON object.
    package struct Member: Hashable, Sendable {
        package let name: String
        package let value: JSONValue

        package init(_ name: String, _ value: JSONValue) {
            self.name = name
            self.value = value
        }
    }

    case null
    case bool(Bool)
    case number(Double)
    case text(String)
    case array([JSONValue])
    /// Members are in document order and have unique names.
    case object([Member])

    /// The type of the value, for error messages.
    package var kind: String {
        switch self {
        case .null: "null"
        case .bool: "a boolean"
        case .number: "a number"
        case .text: "a string"
        case .array: "an array"
        case .object: "an object"
        }
    }
}

extension JSONValue {
    static let maxDepth = 32

    /// Decodes one JSON text. Strings must be valid UTF-8 and numbers finite. Duplicate member
    /// names are rejected, because parsers disagree about which one wins.
    package init(
        decoding bytes: some Sequence<UInt8>, options: JSONTokenizer.Options = []
    ) throws(JSONError) {
        var tokenizer = JSONTokenizer(Array(bytes), maxDepth: Self.maxDepth, options: options)
        self = try tokenizer.decodeValue()
        try tokenizer.finish()
    }
}

extension JSONTokenizer {
    fileprivate mutating func decodeValue() throws(JSONError) -> JSONValue {
        switch try nextValue() {
        case .null: return .null
        case .bool(let value): return .bool(value)
        case .string: return .text(try decodeString())
        case .object: return .object(try decodeMembers())
        case .number:
            let value = number
            guard value.isFinite else { throw invalidToken("number out of range") }
            return .number(value)
        case .array:
            var elements: [JSONValue] = []
            while try nextElement() { elements.append(try decodeValue()) }
            return .array(elements)
        }
    }

    private mutating func decodeMembers() throws(JSONError) -> [JSONValue.Member] {
        var members: [JSONValue.Member] = []
        var names: Set<String> = []
        while try nextMember() {
            let name = try decodeString()
            guard names.insert(name).inserted else {
                throw invalidToken("duplicate member name \(JSONWriter.quoted(name))")
            }
            members.append(JSONValue.Member(name, try decodeValue()))
        }
        return members
    }

    private func decodeString() throws(JSONError) -> String {
        guard let text = String(validating: string, as: UTF8.self) else {
            throw invalidToken("string is not valid UTF-8")
        }
        return text
    }

    private func invalidToken(_ reason: String) -> JSONError {
        JSONError(reason: reason, offset: range.upperBound)
    }
}
