/// A type with an invariant. Synthesized decoding bypasses initializers, so the msgpack decoder
/// checks each such value, at any depth.
package protocol Validated: Codable {
    var isValid: Bool { get }
}

extension Decoder {
    /// Decodes a value from another form. `convert` returns nil if that is invalid.
    func decode<Form: Decodable, Value>(_ form: Form.Type, _ convert: (Form) -> Value?) throws
        -> Value
    {
        if let value = convert(try singleValueContainer().decode(form)) { return value }
        throw DecodingError.invalid(Value.self)
    }
}

extension DecodingError {
    static func invalid(_ type: Any.Type) -> DecodingError {
        .dataCorrupted(Context(codingPath: [], debugDescription: "invalid \(type)"))
    }
}
