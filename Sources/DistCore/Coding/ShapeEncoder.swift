/// An `Encoder` that splits a value into its immediate parts, in the order of their declaration.
/// The msgpack and JSON writers handle the scalar types, and use this encoder for all others.
package final class ShapeEncoder: Encoder {
    package enum Shape { case single, list, fields }

    package private(set) var shape = Shape.single
    /// The parts of the value. Only `fields` have names, and `single` has one part.
    package private(set) var parts: [(name: String, value: (any Encodable)?)] = []

    package var codingPath: [any CodingKey] { [] }
    package var userInfo: [CodingUserInfoKey: Any] { [:] }

    /// Splits a value, whose `encode(to:)` must not throw.
    package static func split(_ value: any Encodable) -> ShapeEncoder {
        let encoder = ShapeEncoder()
        do {
            try value.encode(to: encoder)
        } catch {
            preconditionFailure("cannot encode \(type(of: value)): \(error)")
        }
        if let collection = value as? any Unordered { encoder.sort(runsOf: collection.entryLength) }
        return encoder
    }

    /// Orders the entries of a set or dictionary by the text of their keys.
    private func sort(runsOf entryLength: Int) {
        guard shape == .list else { return parts.sort { $0.name < $1.name } }
        let keys = stride(from: 0, to: parts.count, by: entryLength)
            .map { (text: String(describing: parts[$0].value), index: $0) }
        parts = keys.sorted { $0.text < $1.text }.flatMap { parts[$0.index...].prefix(entryLength) }
    }

    package func container<Name: CodingKey>(keyedBy: Name.Type) -> KeyedEncodingContainer<Name> {
        shape = .fields
        return KeyedEncodingContainer(Fields(encoder: self))
    }

    package func unkeyedContainer() -> any UnkeyedEncodingContainer {
        shape = .list
        return Elements(encoder: self)
    }

    package func singleValueContainer() -> any SingleValueEncodingContainer {
        Elements(encoder: self)
    }

    private func add(_ value: (any Encodable)?, _ key: (any CodingKey)? = nil) {
        parts.append((key?.stringValue ?? "", value))
    }

    private func addNested(_ key: (any CodingKey)? = nil) -> ShapeEncoder {
        let nested = Nested()
        add(nested, key)
        return nested.content
    }

    /// A part that is already split, such as the associated values of an enum's case.
    private struct Nested: Encodable {
        let content = ShapeEncoder()

        func encode(to encoder: any Encoder) {
            guard let encoder = encoder as? ShapeEncoder else { preconditionFailure("\(encoder)") }
            encoder.shape = content.shape
            encoder.parts = content.parts
        }
    }

    private struct Elements: UnkeyedEncodingContainer, SingleValueEncodingContainer {
        let encoder: ShapeEncoder
        var codingPath: [any CodingKey] { [] }
        var count: Int { encoder.parts.count }

        func encodeNil() { encoder.add(nil) }
        func encode(_ value: some Encodable) { encoder.add(value) }
        func encode(_ value: Int128) { encoder.add(value) }
        func encode(_ value: UInt128) { encoder.add(value) }
        func superEncoder() -> any Encoder { encoder.addNested() }

        func nestedContainer<Name>(keyedBy type: Name.Type) -> KeyedEncodingContainer<Name> {
            encoder.addNested().container(keyedBy: type)
        }

        func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer {
            encoder.addNested().unkeyedContainer()
        }
    }

    private struct Fields<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let encoder: ShapeEncoder
        var codingPath: [any CodingKey] { [] }

        func encodeNil(forKey key: Key) { encoder.add(nil, key) }
        func encode(_ value: some Encodable, forKey key: Key) { encoder.add(value, key) }
        // The defaults omit a field that is nil, but JSON output has `null` for it.
        func encodeIfPresent(_ value: (some Encodable)?, forKey key: Key) {
            encoder.add(value, key)
        }
        func encodeIfPresent(_ value: String?, forKey key: Key) { encoder.add(value, key) }
        func encodeIfPresent(_ value: Int?, forKey key: Key) { encoder.add(value, key) }
        func superEncoder() -> any Encoder { encoder }
        func superEncoder(forKey key: Key) -> any Encoder { encoder.addNested(key) }

        func nestedContainer<Name>(keyedBy type: Name.Type, forKey key: Key)
            -> KeyedEncodingContainer<Name>
        {
            encoder.addNested(key).container(keyedBy: type)
        }

        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            encoder.addNested(key).unkeyedContainer()
        }
    }
}

/// A collection whose order differs between processes.
private protocol Unordered {
    /// The number of parts for each entry, if the collection is encoded as a list.
    var entryLength: Int { get }
}

extension Set: Unordered { fileprivate var entryLength: Int { 1 } }
extension Dictionary: Unordered { fileprivate var entryLength: Int { 2 } }
