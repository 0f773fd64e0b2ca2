/// A value in a client's message (docs/internals/protocol.md). Most structs get both directions
/// from a `MsgpackLayout`.
package protocol MsgpackValue {
    func write(to writer: inout MsgpackWriter)
    static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self
    /// What the error for an invalid value says was expected.
    static var expected: String { get }
}

extension MsgpackValue {
    package static var expected: String { "a valid \(Self.self)" }
}

extension MsgpackWriter {
    package mutating func write(_ value: some MsgpackValue) { value.write(to: &self) }
}

extension MsgpackReader {
    package mutating func read<Value: MsgpackValue>(_: Value.Type = Value.self)
        throws(MsgpackError) -> Value
    {
        try Value.read(from: &self)
    }

    /// Reads a value of another type, and converts it. `convert` returns nil if it is invalid.
    mutating func read<Form: MsgpackValue, Value: MsgpackValue>(
        _: Form.Type, _ convert: (Form) -> Value?
    ) throws(MsgpackError) -> Value {
        guard let value = convert(try read()) else { throw .invalid(Value.expected) }
        return value
    }
}

extension MsgpackValue where Self: UnsignedInteger {
    package func write(to writer: inout MsgpackWriter) { writer.write(UInt64(self)) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        guard let number = Self(exactly: try reader.readUInt()) else { throw .invalid(expected) }
        return number
    }
}

extension UInt8: MsgpackValue { package static let expected = "an 8-bit number" }
extension UInt16: MsgpackValue { package static let expected = "a 16-bit number" }
extension UInt64: MsgpackValue {}

/// A count or a size.
extension Int: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) { writer.write(count: self) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.readCount()
    }
}

extension Bool: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) { writer.write(self) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.readBool()
    }
}

extension String: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) { writer.write(self) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.readString()
    }
}

extension MsgpackValue where Self: RawRepresentable, RawValue: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) { writer.write(rawValue) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.read(RawValue.self, Self.init(rawValue:))
    }
}

extension Optional: MsgpackValue where Wrapped: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        if let self { writer.write(self) } else { writer.writeNil() }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.readNilIfPresent() ? nil : reader.read(Wrapped.self)
    }
}

/// An array, except that bytes are one binary value.
extension Array: MsgpackValue where Element: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        if Element.self == UInt8.self { return withUnsafeBytes { writer.write(binary: $0) } }
        writer.writeArray(count: count)
        for element in self { writer.write(element) }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        // The cast is between equal types.
        if Element.self == UInt8.self { return unsafeBitCast(try reader.readBytes(), to: self) }
        return try reader.readList(Element.read)
    }
}
