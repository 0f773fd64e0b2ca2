package import GrepvineJSON

extension JSONValue {
    static let maxDepth = 32

    /// Decodes one JSON text. Strings must be valid UTF-8 and numbers finite. Duplicate member
    /// names are rejected, because parsers disagree about which one wins.
    package init(decoding bytes: some Sequence<UInt8>) throws(JSONError) {
        var reader = try JSONReader(Array(bytes), maxDepth: Self.maxDepth)
        self = try reader.decodeValue()
    }
}

extension JSONReader {
    fileprivate mutating func decodeValue() throws(JSONError) -> JSONValue {
        switch nextValue() {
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
            while nextElement() { elements.append(try decodeValue()) }
            return .array(elements)
        }
    }

    private mutating func decodeMembers() throws(JSONError) -> [JSONValue.Member] {
        var members: [JSONValue.Member] = []
        var names: Set<String> = []
        while nextMember() {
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
