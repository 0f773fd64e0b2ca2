import GrepvineDistCore

/// One pass over a document that normalises it and checks it against a schema.
///
/// Changes replace ranges of the original in ascending order, so all other bytes stay as they are,
/// and an unchanged document needs no output. A value is read again only if several alternatives
/// of `anyOf` allow its type.
struct SchemaValidator {
    /// The limit on the bytes that defaults add to one document.
    static let maxGrowth = 1 << 20

    private let nodes: [SchemaNode.Shared]
    private var reader: JSONReader
    /// The changed document up to the position `copied` of the original.
    private var output: [UInt8] = []
    private var copied: Int
    private var growth = 0
    /// The bytes of objects and arrays that alternatives may still read in vain. Without a limit,
    /// nested alternatives would take exponential time.
    private var retryBudget: Int

    /// Returns the changed form of the document in `range`; nil if it is valid as it is.
    static func apply(
        _ schema: Int, of nodes: [SchemaNode.Shared], to bytes: [UInt8], in range: Range<Int>
    ) throws(SchemaViolation) -> [UInt8]? {
        let reader = try JSONReader(
            document: bytes, in: range, maxDepth: DocumentSchema.maxDocumentDepth)
        var validator = Self(
            nodes: nodes, reader: reader, copied: range.lowerBound,
            retryBudget: 16 * range.count + (256 << 10))
        try validator.checkValue(schema)
        guard validator.copied > range.lowerBound else { return nil }
        return validator.output + bytes[validator.copied..<range.upperBound]
    }

    private mutating func checkValue(_ position: Int?) throws(SchemaViolation) {
        guard let position else {
            reader.skipValue()
            return
        }
        let schema = nodes[position]
        let token = reader.nextValue()
        guard allows(token, schema.node.types) else {
            throw Self.wrongType(of: token, schema.node.types)
        }
        if schema.node.alternatives.isEmpty {
            try check(token, schema.node)
        } else {
            try check(token, againstAnyOf: schema.node.alternatives)
        }
    }

    private mutating func check(_ token: JSONReader.Token, againstAnyOf alternatives: [Int])
        throws(SchemaViolation)
    {
        let candidates = alternatives.filter { allows(token, nodes[$0].node.types) }
        if candidates.count == 1 {
            let schema = nodes[candidates[0]]
            return try check(token, schema.node)
        }
        let start = (reader: reader, output: output.count, copied: copied, growth: growth)
        for candidate in candidates {
            let schema = nodes[candidate]
            do { return try check(token, schema.node) } catch {
                if token == .object || token == .array {
                    // A failed attempt has a cost even if it has read nothing.
                    retryBudget -= reader.offset - start.reader.offset + 8
                }
                guard retryBudget >= 0 else {
                    throw Self.violation("too many alternatives would have to be tried (anyOf)")
                }
                reader = start.reader
                output.removeLast(output.count - start.output)
                copied = start.copied
                growth = start.growth
            }
        }
        throw Self.violation("the value satisfies none of the alternatives (anyOf)")
    }

    /// Checks the value that begins with `token`, whose type the schema allows.
    private mutating func check(_ token: JSONReader.Token, _ schema: SchemaNode)
        throws(SchemaViolation)
    {
        if let constants = schema.constants, token != .string {
            var lookahead = reader
            guard constants.contains(try SchemaConstant(token, from: &lookahead)) else {
                // The budget for alternatives counts what has been read.
                reader = lookahead
                throw Self.notListed
            }
        }
        switch token {
        case .object: try checkObject(schema)
        case .array: try checkArray(schema)
        case .string: try checkString(schema)
        case .number: try checkNumber(schema)
        case .bool, .null: break
        }
    }

    private func allows(_ token: JSONReader.Token, _ types: SchemaNode.Types) -> Bool {
        types.contains(Self.kind(of: token))
            || token == .number && types.contains(.integer) && JSONNumber(reader.token).isInteger
    }

    private static func kind(of token: JSONReader.Token) -> SchemaNode.Types {
        switch token {
        case .object: .object
        case .array: .array
        case .string: .string
        case .number: .number
        case .bool: .boolean
        case .null: .null
        }
    }

    private static func wrongType(of token: JSONReader.Token, _ types: SchemaNode.Types)
        -> SchemaViolation
    {
        guard !types.isEmpty else { return violation("the schema allows no value here") }
        let found = Self.kind(of: token)
        return violation("expected \(types.description), found \(found.description) (type)")
    }

    private mutating func checkObject(_ schema: SchemaNode) throws(SchemaViolation) {
        var seen = 0 as UInt128
        var end = reader.offset
        var hasKept = false
        var hasDropped = false
        while reader.nextMember() {
            let index = position(ofMemberIn: schema)
            if index == nil, schema.dropsUnknown {
                reader.skipValue()
                replace(end..<reader.offset)
                hasDropped = true
            } else {
                // The first member that stays loses the comma before it.
                if hasDropped, !hasKept { replace(end..<reader.range.lowerBound) }
                hasKept = true
                if let index {
                    guard seen >> index & 1 == 0 else { throw .duplicate(reader.string) }
                    seen |= 1 << index
                }
                try checkMember(
                    index.flatMap { schema.properties[$0].schema } ?? schema.additionalProperties)
            }
            end = reader.offset
        }
        for index in schema.properties.indices where seen >> index & 1 == 0 {
            try add(absent: schema.properties[index], at: end, hasMembers: &hasKept)
        }
    }

    /// Returns the property that the latest name refers to. A name is unescaped at most once.
    private func position(ofMemberIn schema: SchemaNode) -> Int? {
        guard reader.hasEscape else {
            return schema.properties.firstIndex { reader.stringEquals($0.name) }
        }
        let name = reader.string
        return schema.properties.firstIndex { $0.name == name }
    }

    private mutating func checkMember(_ schema: Int?) throws(SchemaViolation) {
        let atName = reader
        do { try checkValue(schema) } catch { throw error.inside(atName.string) }
    }

    /// Adds the default of an absent member, if it has one.
    private mutating func add(
        absent property: SchemaNode.Property, at position: Int, hasMembers: inout Bool
    ) throws(SchemaViolation) {
        guard !property.isRequired else {
            throw Self.violation("the member is missing (required)").inside(property.name)
        }
        guard let member = property.defaultMember else { return }
        growth += member.count + 1
        guard growth <= Self.maxGrowth else {
            throw Self.violation("defaults would add more than \(Self.maxGrowth) bytes")
        }
        replace(position..<position, with: (hasMembers ? [UInt8(ascii: ",")] : []) + member)
        hasMembers = true
    }

    private mutating func checkArray(_ schema: SchemaNode) throws(SchemaViolation) {
        var count = 0
        while reader.nextElement() {
            guard count < schema.maxItems else {
                throw Self.violation(
                    "the array has more than \(schema.maxItems.counted("item")) (maxItems)")
            }
            do { try checkValue(schema.items) } catch { throw error.inside(String(count).utf8) }
            count += 1
        }
        guard count >= schema.minItems else {
            throw Self.violation(
                "the array has fewer than \(schema.minItems.counted("item")) (minItems)")
        }
    }

    private mutating func checkString(_ schema: SchemaNode) throws(SchemaViolation) {
        var text = EscapedText(quoted: reader.token)
        if schema.trims { text.trim() }
        if schema.truncates { text.truncate(to: schema.maxLength) }
        // The cut may leave whitespace at the end, and a second pass must change nothing.
        if schema.trims, schema.truncates { text.trim() }
        if text.bytes.count < reader.range.count - 2 {
            replace(reader.range.lowerBound + 1..<text.bytes.startIndex)
            replace(text.bytes.endIndex..<reader.range.upperBound - 1)
        }
        // A code point has 1 to 12 bytes, so most strings need not be counted.
        if text.bytes.count > schema.maxLength, text.length > schema.maxLength {
            throw Self.violation(
                "the length is \(text.length), the limit is \(schema.maxLength) (maxLength)")
        }
        if (text.bytes.count + 11) / 12 < schema.minLength, text.length < schema.minLength {
            throw Self.violation(
                "the length is \(text.length), the minimum is \(schema.minLength) (minLength)")
        }
        if let constants = schema.constants { try Self.require(text, in: constants) }
    }

    private static func require(_ text: EscapedText, in constants: [SchemaConstant])
        throws(SchemaViolation)
    {
        var content = text.bytes
        if text.hasEscapes {
            let quote = [UInt8(ascii: "\"")]
            var reader = try JSONReader(document: quote + content + quote, maxDepth: 0)
            _ = reader.nextValue()
            content = reader.string[...]
        }
        for case .string(let constant) in constants where constant.elementsEqual(content) { return }
        throw notListed
    }

    private func checkNumber(_ schema: SchemaNode) throws(SchemaViolation) {
        guard schema.hasBounds else { return }
        let number = JSONNumber(reader.token)
        if let minimum = schema.minimum, number < minimum.value {
            throw Self.violation("the number is below \(minimum.text) (minimum)")
        }
        if let maximum = schema.maximum, number > maximum.value {
            throw Self.violation("the number is above \(maximum.text) (maximum)")
        }
        if let bound = schema.exclusiveMinimum, number <= bound.value {
            throw Self.violation("the number is not above \(bound.text) (exclusiveMinimum)")
        }
        if let bound = schema.exclusiveMaximum, number >= bound.value {
            throw Self.violation("the number is not below \(bound.text) (exclusiveMaximum)")
        }
    }

    /// Replaces a range of the original that begins at or after the previous change.
    private mutating func replace(_ range: Range<Int>, with text: [UInt8] = []) {
        output += reader.bytes[copied..<range.lowerBound]
        output += text
        copied = range.upperBound
    }

    private static let notListed = violation("the value is not one of those allowed (enum, const)")

    private static func violation(_ problem: String) -> SchemaViolation {
        SchemaViolation(.schema, problem)
    }
}
