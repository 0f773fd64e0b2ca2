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
    static let maxProperties = 128
    /// The limit on the defaults of one object in bytes, which bounds the growth of a document.
    static let maxDefaultsSize = 1024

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
    var defaultValue: [UInt8]?
    var trims = false
    var truncates = false
    var dropsUnknown = false

    /// Creates the schema `true` or `false`.
    init(acceptsAll: Bool) { types = acceptsAll ? .all : [] }

    /// Whether the schema can change the content of an object or an array.
    var changesContainers: Bool {
        dropsUnknown || properties.contains { $0.defaultMember != nil }
            || (properties.map(\.schema) + [additionalProperties, items]).contains {
                guard let node = $0?.node else { return false }
                return node.trims || node.truncates || node.changesContainers
            }
    }
}
