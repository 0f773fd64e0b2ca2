/// A type that data directories hold. Renaming a property must not change such a format, so
/// `GrepvineTransport` encodes it without names, and embeds those bytes in a `Codable` message.
package protocol StoredFormat: Codable {}

extension StoredFormat {
    package init(from decoder: any Decoder) throws { throw DecodingError.invalid(Self.self) }

    package func encode(to encoder: any Encoder) throws {
        throw EncodingError.invalidValue(
            self, .init(codingPath: [], debugDescription: "only msgpack has a stored format"))
    }
}

extension Topology: StoredFormat {}
extension Job: StoredFormat {}
extension JobSpecification: StoredFormat {}
