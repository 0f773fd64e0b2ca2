/// One schema or subschema in compiled form. It refers to others by their positions in the table of
/// its `DocumentSchema`, because references can form cycles.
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
    final class Shared: Sendable {
        let node: SchemaNode

        init(_ node: SchemaNode) { self.node = node }
    }

    /// A member that `properties` or `required` names.
    struct Property: Sendable {
        let name: [UInt8]
        /// Nil if only `required` names the member, so that `additionalProperties` applies.
        var schema: Int?
        var isRequired = false
        /// The text `"name":value` that is added if the member is absent.
        var defaultMember: [UInt8]?
    }

    /// A limit on a number, with its text for error messages.
    struct Bound: Sendable {
        let value: JSONNumber
        let text: String
    }

    /// Empty for the schema `false`.
    var types: Types
    /// The subschemas of `$ref` or `anyOf`, of which the first to accept a value normalises it.
    /// They have no alternatives of their own, and this schema checks nothing else.
    var alternatives: [Int] = []
    var properties: [Property] = []
    var additionalProperties: Int?
    var items: Int?
    /// The values that `enum` and `const` allow; nil without these keywords.
    var constants: [SchemaConstant]?
    var minLength = 0
    var maxLength = Int.max
    var minItems = 0
    var maxItems = Int.max
    var minimum: Bound?
    var maximum: Bound?
    var exclusiveMinimum: Bound?
    var exclusiveMaximum: Bound?
    var trims = false
    var truncates = false
    var dropsUnknown = false

    /// Creates the schema `true` or `false`.
    init(acceptsAll: Bool) { types = acceptsAll ? .all : [] }

    var subschemas: [Int] {
        alternatives + properties.compactMap(\.schema)
            + [additionalProperties, items].compactMap { $0 }
    }

    /// Whether the schema can add or remove members of an object.
    var changesMembers: Bool { dropsUnknown || properties.contains { $0.defaultMember != nil } }

    var hasBounds: Bool {
        minimum != nil || maximum != nil || exclusiveMinimum != nil || exclusiveMaximum != nil
    }

    mutating func allow(_ values: [SchemaConstant]) {
        constants = constants?.filter(values.contains) ?? values
    }
}
