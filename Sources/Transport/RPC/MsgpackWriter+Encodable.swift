import GrepvineDistCore

extension MsgpackWriter {
    /// Writes an administrative message. This is too slow for messages that are sent per key.
    ///
    /// A struct is a map by coding key, and an enum is a map from its case to the associated
    /// values. An `Int` is a count, which must not be negative, and a `Duration` is microseconds.
    /// Equal values have equal encodings.
    package mutating func encode(_ value: (any Encodable)?) {
        guard let value else { return writeNil() }
        switch value {
        case let text as String: write(text)
        case let count as Int: write(count: count)
        case let flag as Bool: write(flag)
        case let number as Double: write(number)
        case let time as Duration: write(time.wholeMicroseconds)
        case let number as any UnsignedInteger: write(UInt64(number))
        case let number as any SignedInteger: write(Int64(number))
        // The cast alone would succeed for every empty array.
        case let bytes as [UInt8] where type(of: value) == [UInt8].self: write(binary: bytes)
        case let stored as any MsgpackMessage: write(binary: stored.encoded())
        default: encodeParts(of: value)
        }
    }

    private mutating func encodeParts(of value: any Encodable) {
        let encoder = ShapeEncoder.split(value)
        switch encoder.shape {
        case .single: encode(encoder.parts[0].value)
        case .list:
            writeArray(count: encoder.parts.count)
            for part in encoder.parts { encode(part.value) }
        case .fields:
            writeMap(count: encoder.parts.count)
            for part in encoder.parts {
                write(part.name)
                encode(part.value)
            }
        }
    }
}
