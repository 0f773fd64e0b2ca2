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
