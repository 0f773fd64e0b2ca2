/// A value of `enum` or `const`. As in JSON Schema, equality ignores escapes, the notation of
/// numbers and the order of members.
enum SchemaConstant: Hashable, Sendable {
    case null
    case bool(Bool)
    case number(JSONNumber)
    case string([UInt8])
    case array([SchemaConstant])
    case object([[UInt8]: SchemaConstant])

    /// Reads the value that begins with `token`. An object must not repeat a name.
    init(_ token: JSONReader.Token, from reader: inout JSONReader) throws(SchemaViolation) {
        var budget = DocumentSchema.maxSize
        try self.init(token, from: &reader, &budget)
    }

    /// - Parameter budget: The number of values that may still be read. A document can have
    ///   millions, which no constant of a schema equals.
    private init(_ token: JSONReader.Token, from reader: inout JSONReader, _ budget: inout Int)
        throws(SchemaViolation)
    {
        budget -= 1
        guard budget >= 0 else {
            throw SchemaViolation(.schema, "the value is larger than those allowed (enum, const)")
        }
        switch token {
        case .null: self = .null
        case .bool(let value): self = .bool(value)
        case .number: self = .number(JSONNumber(reader.token))
        case .string: self = .string(reader.string)
        case .array:
            var elements: [SchemaConstant] = []
            while reader.nextElement() {
                elements.append(try SchemaConstant(reader.nextValue(), from: &reader, &budget))
            }
            self = .array(elements)
        case .object:
            var members: [[UInt8]: SchemaConstant] = [:]
            while reader.nextMember() {
                let name = reader.string
                guard members[name] == nil else { throw .duplicate(name) }
                members[name] = try SchemaConstant(reader.nextValue(), from: &reader, &budget)
            }
            self = .object(members)
        }
    }
}
