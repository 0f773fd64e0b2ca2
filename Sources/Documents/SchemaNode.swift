/// One schema or subschema in compiled form.
struct SchemaNode: Sendable {
    /// A set of the names that `type` accepts.
    struct Types: OptionSet, Sendable {
        let rawValue: UInt8

        static let null = Types(rawValue: 1)
        static let boolean = Types(rawValue: 2)
        static let object = Types(rawValue: 4)
        static let array = Types(rawValue: 8)
        static let string = Types(rawValue: 16)
        static let number = Types(rawValue: 32)
        static let integer = Types(rawValue: 64)
        static let all = Types(rawValue: 127)

        /// The names in the order of their bits.
        static let names = ["null", "boolean", "object", "array", "string", "number", "integer"]

        var description: String {
            Self.names.indices.filter { rawValue >> $0 & 1 == 1 }.map { Self.names[$0] }
                .joined(separator: " or ")
        }
    }

    /// An immutable reference to a subschema, which is cheaper to pass than its fields.
    final class Child: Sendable {
        let node: SchemaNode

        init(_ node: SchemaNode) { self.node = node }
    }

    /// A member that `properties` or `required` names.
    struct Property: Sendable {
        let name: [UInt8]
        /// Nil if only `required` names the member, so that `additionalProperties` applies.
        var schema: Child?
        var isRequired = false
        /// The text `"name":value` that is added if the member is absent.
        var defaultMember: [UInt8]?
    }

    /// A value of `minimum` or `maximum`, with its text for error messages.
    struct Bound: Sendable {
        let value: JSONNumber
        let text: String
    }

    /// The limit on named members of one object, which are tracked in a `UInt128`.
    private static let maxProperties = 128
    /// The limit on the defaults of one object in bytes, which bounds the growth of a document.
    private static let maxDefaultsSize = 1024

    /// Empty for the schema `false`.
    var types: Types
    var properties: [Property] = []
    var additionalProperties: Child?
    var items: Child?
    /// The values that `enum` and `const` allow; nil without these keywords.
    var constants: [SchemaConstant]?
    var minLength = 0
    var maxLength = Int.max
    var minItems = 0
    var maxItems = Int.max
    var minimum: Bound?
    var maximum: Bound?
    /// The JSON text of `default`.
    private var defaultValue: [UInt8]?
    private(set) var trims = false
    private(set) var truncates = false
    private(set) var dropsUnknown = false

    /// Creates the schema `true` or `false`.
    init(acceptsAll: Bool) { types = acceptsAll ? .all : [] }

    /// Whether the schema can change the content of an object or an array.
    private var changesContainers: Bool {
        dropsUnknown || properties.contains { $0.defaultMember != nil }
            || (properties.map(\.schema) + [additionalProperties, items]).contains {
                guard let node = $0?.node else { return false }
                return node.trims || node.truncates || node.changesContainers
            }
    }
}

/// Compiles the text of a schema. A keyword is either supported with its standard meaning or
/// refused, so that a schema never accepts more than its author expects.
extension SchemaNode {
    private typealias Reader = JSONReader

    /// The keywords that do not affect validation.
    private static let annotations: Set = [
        "$id", "$comment", "title", "description", "examples", "deprecated", "readOnly",
        "writeOnly",
    ]
    private static let dialect = "https://json-schema.org/draft/2020-12/schema"

    /// Reads the next value as a schema.
    init(from reader: inout JSONReader) throws(SchemaViolation) {
        switch reader.nextValue() {
        case .bool(let value): self.init(acceptsAll: value)
        case .object:
            self.init(acceptsAll: true)
            var seen: Set<[UInt8]> = []
            while reader.nextMember() {
                let keyword = reader.string
                guard seen.insert(keyword).inserted else { throw .duplicate(keyword) }
                do {
                    try read(String(decoding: keyword, as: UTF8.self), &reader)
                } catch {
                    throw error.inside(keyword)
                }
            }
            try checkCombinations()
        default: throw Self.expected("a schema, which is an object, true or false")
        }
    }

    private mutating func read(_ keyword: String, _ reader: inout Reader) throws(SchemaViolation) {
        switch keyword {
        case "type": types = try Self.types(&reader)
        case "properties": try readProperties(&reader)
        case "required": try readRequired(&reader)
        case "additionalProperties": additionalProperties = Child(try SchemaNode(from: &reader))
        case "items": items = Child(try SchemaNode(from: &reader))
        case "const": allow([try Self.constant(&reader)])
        case "enum":
            guard case .array(let values) = try Self.constant(&reader) else {
                throw Self.expected("an array")
            }
            allow(values)
        case "minLength": minLength = try Self.count(&reader)
        case "maxLength": maxLength = try Self.count(&reader)
        case "minItems": minItems = try Self.count(&reader)
        case "maxItems": maxItems = try Self.count(&reader)
        case "minimum": minimum = try Self.bound(&reader)
        case "maximum": maximum = try Self.bound(&reader)
        case "default":
            let start = reader.offset
            _ = try Self.constant(&reader)
            defaultValue = reader.compacted(start..<reader.offset)
        case "x-trim": trims = try Self.flag(&reader)
        case "x-truncate": truncates = try Self.flag(&reader)
        case "x-drop-unknown": dropsUnknown = try Self.flag(&reader)
        case "$schema":
            let names = [Self.dialect, Self.dialect + "#"].map { Array($0.utf8) }
            guard reader.nextValue() == .string, names.contains(reader.string) else {
                throw Self.expected(Self.dialect)
            }
        case _ where Self.annotations.contains(keyword): reader.skipValue()
        default:
            throw SchemaViolation(.schema, "the keyword \"\(keyword.prefix(64))\" is not supported")
        }
    }

    private mutating func allow(_ values: [SchemaConstant]) {
        constants = constants?.filter(values.contains) ?? values
    }

    private mutating func readProperties(_ reader: inout Reader) throws(SchemaViolation) {
        guard reader.nextValue() == .object else { throw Self.expected("an object") }
        while reader.nextMember() {
            let name = reader.string
            let quoted = Array(reader.token)
            let index = try indexOfProperty(name)
            guard properties[index].schema == nil else { throw .duplicate(name) }
            do {
                let node = try SchemaNode(from: &reader)
                properties[index].schema = Child(node)
                properties[index].defaultMember = try node.normalizedDefault().map {
                    quoted + [UInt8(ascii: ":")] + $0
                }
            } catch {
                throw error.inside(name)
            }
        }
    }

    private mutating func readRequired(_ reader: inout Reader) throws(SchemaViolation) {
        let invalid = Self.expected("an array of distinct strings")
        guard reader.nextValue() == .array else { throw invalid }
        while reader.nextElement() {
            guard reader.nextValue() == .string else { throw invalid }
            let index = try indexOfProperty(reader.string)
            guard !properties[index].isRequired else { throw invalid }
            properties[index].isRequired = true
        }
    }

    /// Returns the position of a named member, and adds the member if it is new.
    private mutating func indexOfProperty(_ name: [UInt8]) throws(SchemaViolation) -> Int {
        if let index = properties.firstIndex(where: { $0.name == name }) { return index }
        guard properties.count < Self.maxProperties else {
            throw SchemaViolation(.schema, "an object has at most \(Self.maxProperties) properties")
        }
        properties.append(Property(name: name))
        return properties.count - 1
    }

    /// Returns the default as it is stored. The default must satisfy its own schema.
    private func normalizedDefault() throws(SchemaViolation) -> [UInt8]? {
        guard let defaultValue else { return nil }
        do {
            return try SchemaValidator.apply(self, to: defaultValue, in: defaultValue.indices)
                ?? defaultValue
        } catch {
            throw error.inside("default".utf8)
        }
    }

    private func checkCombinations() throws(SchemaViolation) {
        if truncates, maxLength == .max {
            throw SchemaViolation(.schema, "the keyword needs maxLength").inside("x-truncate".utf8)
        }
        if constants != nil, changesContainers {
            throw SchemaViolation(
                .schema, "enum and const cannot apply to a value whose members are normalised")
        }
        let size = properties.reduce(0) { $0 + ($1.defaultMember?.count ?? 0) }
        guard size <= Self.maxDefaultsSize else {
            throw SchemaViolation(
                .schema, "the defaults are \(size) bytes, the limit is \(Self.maxDefaultsSize)"
            ).inside("properties".utf8)
        }
    }

    private static func types(_ reader: inout Reader) throws(SchemaViolation) -> Types {
        let value = try constant(&reader)
        let names = if case .array(let names) = value { names } else { [value] }
        let bits = names.compactMap { name in
            Types.names.firstIndex { name == .string(Array($0.utf8)) }
        }
        guard !names.isEmpty, Set(bits).count == names.count else {
            throw expected("\(Types.all.description), or an array of distinct names")
        }
        return Types(rawValue: bits.reduce(0) { $0 | 1 << $1 })
    }

    private static func constant(_ reader: inout Reader) throws(SchemaViolation) -> SchemaConstant {
        try SchemaConstant(reader.nextValue(), from: &reader)
    }

    private static func count(_ reader: inout Reader) throws(SchemaViolation) -> Int {
        guard reader.nextValue() == .number, let count = JSONNumber(reader.token).count else {
            throw expected("an integer that is not negative")
        }
        return count
    }

    private static func bound(_ reader: inout Reader) throws(SchemaViolation) -> Bound {
        guard reader.nextValue() == .number else { throw expected("a number") }
        return Bound(
            value: JSONNumber(reader.token), text: String(decoding: reader.token, as: UTF8.self))
    }

    private static func flag(_ reader: inout Reader) throws(SchemaViolation) -> Bool {
        guard case .bool(let flag) = reader.nextValue() else { throw expected("true or false") }
        return flag
    }

    private static func expected(_ value: String) -> SchemaViolation {
        SchemaViolation(.schema, "expected \(value)")
    }
}
