import GrepvineDistCore

extension MsgpackReader {
    /// The limit on the values in a `Codable` message, which bounds the time to decode it. The
    /// status of 4,096 members fits.
    package static var maxDecodedValues: Int { 1 << 18 }
    /// The lower limit for a request, which a node decodes on its event loop before it checks the
    /// sender's permissions. A report with `JobError.maxDecodedCount` errors fits.
    package static var maxRequestValues: Int { 1 << 14 }

    /// Reads what `MsgpackWriter.encode` wrote, and checks every `Validated` value in it.
    package mutating func decode<Message: Decodable>(
        limit: Int = maxDecodedValues, skipsUnknownFields: Bool = true
    ) throws(MsgpackError) -> Message {
        var count = 0
        let decoder = try readDecoder(skipsUnknownFields, limit, &count)
        do {
            return try decoder.decode(Message.self)
        } catch {
            throw error as? MsgpackError ?? .invalid("a valid \(Message.self)")
        }
    }

    /// Reads one value with all its parts. `MsgpackValidator` has bounded the depth.
    private mutating func readDecoder(_ skipsUnknownFields: Bool, _ limit: Int, _ count: inout Int)
        throws(MsgpackError) -> MsgpackDecoder
    {
        guard count < limit else { throw .tooManyValues(limit: limit) }
        count += 1
        var value = MsgpackDecoder.Value.null
        switch try nextKind() {
        case .null, nil: try readNil()
        case .bool: value = .bool(try readBool())
        case .integer:
            value =
                if let number = try? readUInt() { .integer(Int128(number)) } else {
                    .integer(Int128(try readInt()))
                }
        case .double: value = .double(try readDouble())
        case .bytes: value = .bytes(try readBytes())
        case .array:
            value = .list(
                try readList { (reader) throws(MsgpackError) in
                    try reader.readDecoder(skipsUnknownFields, limit, &count)
                })
        case .map:
            var fields: [String: MsgpackDecoder] = [:]
            for _ in 0..<(try readMapCount()) {
                let name = try readString()
                guard fields[name] == nil else { throw .invalid("distinct field names") }
                fields[name] = try readDecoder(skipsUnknownFields, limit, &count)
            }
            value = .fields(fields)
        }
        return MsgpackDecoder(value: value, skipsUnknownFields: skipsUnknownFields)
    }
}

/// The `Decoder` of one msgpack value.
private struct MsgpackDecoder: Decoder, SingleValueDecodingContainer {
    enum Value {
        case null
        case bool(Bool)
        case integer(Int128)
        case double(Double)
        case bytes([UInt8])
        case list([MsgpackDecoder])
        case fields([String: MsgpackDecoder])
    }

    let value: Value
    let skipsUnknownFields: Bool
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func decodeNil() -> Bool { if case .null = value { true } else { false } }

    func decode<Part: Decodable>(_ type: Part.Type) throws -> Part {
        guard let decoded = try decoded(as: type), let part = decoded as? Part,
            (decoded as? any Validated)?.isValid != false
        else { throw MsgpackError.invalid("a valid \(type)") }
        return part
    }

    /// Returns nil if a scalar has another type or is out of range.
    private func decoded(as type: any Decodable.Type) throws -> Any? {
        switch (type, value) {
        case (is String.Type, .bytes(let bytes)): String(decoding: bytes, as: UTF8.self)
        case (is [UInt8].Type, .bytes(let bytes)): bytes
        case (is Bool.Type, .bool(let flag)): flag
        case (is Double.Type, .double(let number)): number
        case (is Int.Type, .integer(let number)):
            (0...Int128(MsgpackReader.maxCount)).contains(number) ? Int(number) : nil
        case (is Duration.Type, .integer(let number)):
            Int64(exactly: number).map { Duration.microseconds($0) }
        case (let type as any BinaryInteger.Type, .integer(let number)): type.init(exactly: number)
        case (let type as any MsgpackMessage.Type, .bytes(let bytes)):
            try bytes.withUnsafeBytes { try type.init(decoding: $0) }
        // The `init(from:)` of a scalar would call `decode` again, without end.
        case (is String.Type, _), (is Bool.Type, _), (is any Numeric.Type, _): nil
        case (is Duration.Type, _): nil
        default: try type.init(from: self)
        }
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        guard case .list(let list) = value else { throw MsgpackError.mismatch(expected: .array) }
        return Elements(list: list)
    }

    func container<Name: CodingKey>(keyedBy: Name.Type) throws -> KeyedDecodingContainer<Name> {
        guard case .fields(let fields) = value else { throw MsgpackError.mismatch(expected: .map) }
        let container = Fields<Name>(decoder: self, fields: fields)
        guard skipsUnknownFields || container.allKeys.count == fields.count else {
            throw MsgpackError.invalid("only known fields")
        }
        return KeyedDecodingContainer(container)
    }

    private struct Elements: UnkeyedDecodingContainer {
        let list: [MsgpackDecoder]
        var currentIndex = 0
        var codingPath: [any CodingKey] { [] }
        var count: Int? { list.count }
        var isAtEnd: Bool { currentIndex == list.count }

        private mutating func next() throws -> MsgpackDecoder {
            guard !isAtEnd else { throw MsgpackError.unexpectedEnd }
            currentIndex += 1
            return list[currentIndex - 1]
        }

        mutating func decodeNil() throws -> Bool {
            if try next().decodeNil() { return true }
            currentIndex -= 1
            return false
        }

        mutating func decode<Part: Decodable>(_ type: Part.Type) throws -> Part {
            try next().decode(type)
        }

        mutating func nestedContainer<Name>(keyedBy type: Name.Type) throws
            -> KeyedDecodingContainer<Name>
        {
            try next().container(keyedBy: type)
        }

        mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
            try next().unkeyedContainer()
        }

        mutating func superDecoder() throws -> any Decoder { try next() }
    }

    private struct Fields<Key: CodingKey>: KeyedDecodingContainerProtocol {
        let decoder: MsgpackDecoder
        let fields: [String: MsgpackDecoder]
        var codingPath: [any CodingKey] { [] }
        var allKeys: [Key] { fields.keys.compactMap(Key.init(stringValue:)) }

        private func field(_ key: Key) throws -> MsgpackDecoder {
            if let field = fields[key.stringValue] { return field }
            throw MsgpackError.invalid("the field \(key.stringValue)")
        }

        func contains(_ key: Key) -> Bool { fields[key.stringValue] != nil }
        func decodeNil(forKey key: Key) throws -> Bool { try field(key).decodeNil() }
        func superDecoder() -> any Decoder { decoder }
        func superDecoder(forKey key: Key) throws -> any Decoder { try field(key) }

        func decode<Part: Decodable>(_ type: Part.Type, forKey key: Key) throws -> Part {
            try field(key).decode(type)
        }

        func nestedContainer<Name>(keyedBy type: Name.Type, forKey key: Key) throws
            -> KeyedDecodingContainer<Name>
        {
            try field(key).container(keyedBy: type)
        }

        func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
            try field(key).unkeyedContainer()
        }
    }
}
