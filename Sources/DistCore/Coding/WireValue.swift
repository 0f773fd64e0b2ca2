/// A value in a message between nodes, or in a stored record (docs/internals/protocol.md). The
/// encoding has no names and no padding: the fields follow each other in the order of a
/// `WireLayout`.
///
/// A peer's bytes are untrusted. Decoding reads from a `RawSpan`, which checks all bounds, and
/// shortens the span by what it has read.
package protocol WireValue {
    func write(to body: inout ByteWriter)
    static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self
    /// Whether the value is within the bounds that its users rely on. `RawSpan.read` checks it at
    /// every depth.
    var isValid: Bool { get }
}

extension WireValue {
    package var isValid: Bool { true }

    package var wireBytes: [UInt8] {
        var body = ByteWriter()
        write(to: &body)
        return body.bytes
    }

    /// Decodes a value that occupies all of the bytes; nil if it is malformed.
    package init?(wireBytes: RawSpan) {
        var rest = wireBytes
        guard let value = try? rest.read(Self.self), rest.isEmpty else { return nil }
        self = value
    }
}

/// The error for bytes that are not a valid message.
package struct MalformedMessage: Error {
    package init() {}
}

/// A struct that is encoded as the list of its fields.
package protocol WireStruct: WireValue {
    static var layout: WireLayout<Self> { get }
}

extension WireStruct {
    package func write(to body: inout ByteWriter) { Self.layout.write(self, &body) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try layout.read(&body)
    }
}

/// The fields of a struct, in the order of its initializer's parameters. With the memberwise
/// initializer, a field that is missing from the list is a compile error. `isValid` sees the result
/// of the initializer, so that must neither trap nor correct its arguments.
///
/// A field costs tens of nanoseconds, so the items of bulk messages implement `WireValue`
/// directly. The type is `Sendable` because its closures capture only immutable values.
package struct WireLayout<Value>: @unchecked Sendable {
    fileprivate let write: (Value, inout ByteWriter) -> Void
    fileprivate let read: (inout RawSpan) throws(MalformedMessage) -> Value

    package init<each Field: WireValue>(
        _ make: @escaping (repeat each Field) -> Value, _ fields: repeat KeyPath<Value, each Field>
    ) {
        // A closure over the pack itself would look up the type of each key path in every call.
        var writers: [FieldWriter] = []
        repeat writers.append(FieldWriter(each fields))
        write = { [writers] value, body in
            unsafe withUnsafePointer(to: value) {
                for writer in writers { unsafe writer.write($0, &body) }
            }
        }
        read = { (body) throws(MalformedMessage) in make(repeat try body.read((each Field).self)) }
    }
}

/// Writes one field of the struct at an address, which must have the type of the key path's root.
/// A stored field is read at its offset, because applying a key path takes several times as long.
@safe private struct FieldWriter {
    let write: (UnsafeRawPointer, inout ByteWriter) -> Void

    init<Value, Field: WireValue>(_ field: KeyPath<Value, Field>) {
        if let offset = MemoryLayout<Value>.offset(of: field) {
            unsafe write = { address, body in
                unsafe (address + offset).assumingMemoryBound(to: Field.self).pointee.write(
                    to: &body)
            }
        } else {
            unsafe write = { address, body in
                unsafe address.load(as: Value.self)[keyPath: field].write(to: &body)
            }
        }
    }
}

extension ByteWriter {
    /// Writes values one after another. Like a `WireLayout`, it is too slow for bulk messages.
    package mutating func write<each Field: WireValue>(fields: repeat each Field) {
        repeat (each fields).write(to: &self)
    }

    /// Writes a case of an enum: its number in one byte, followed by its associated values.
    package mutating func write<each Field: WireValue>(case tag: UInt8, _ fields: repeat each Field)
    {
        write(tag)
        repeat (each fields).write(to: &self)
    }
}

extension RawSpan {
    /// Removes a value from the front of the span, and checks it.
    package mutating func read<Value: WireValue>(_: Value.Type = Value.self)
        throws(MalformedMessage) -> Value
    {
        let value = try Value.read(from: &self)
        guard value.isValid else { throw MalformedMessage() }
        return value
    }

    /// Removes a value of another type, and converts it. `convert` returns nil if it is invalid.
    package mutating func read<Form: WireValue, Value>(
        _: Form.Type, _ convert: (Form) -> Value?
    ) throws(MalformedMessage) -> Value {
        guard let value = convert(try read()) else { throw MalformedMessage() }
        return value
    }

    /// Removes `count` bytes, and parses them in place. `parse` returns nil if they are invalid.
    package mutating func read<Value>(count: Int, _ parse: (RawSpan) -> Value?)
        throws(MalformedMessage) -> Value
    {
        guard count <= byteCount, let value = parse(extracting(first: count)) else {
            throw MalformedMessage()
        }
        self = extracting(droppingFirst: count)
        return value
    }
}

extension WireValue where Self: FixedWidthInteger & BitwiseCopyable {
    package func write(to body: inout ByteWriter) {
        unsafe withUnsafeBytes(of: littleEndian) { unsafe body.write(raw: $0) }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(count: bitWidth / 8) {
            Self(littleEndian: unsafe $0.unsafeLoadUnaligned(as: Self.self))
        }
    }
}

extension UInt8: WireValue {}
extension UInt16: WireValue {}
extension UInt32: WireValue {}
extension UInt64: WireValue {}
extension Int64: WireValue {}

/// A count or a size. It saturates at `ByteReader.maxCount`, so that sums cannot overflow.
extension Int: WireValue {
    package func write(to body: inout ByteWriter) {
        body.write(UInt64(clamping: Swift.min(self, ByteReader.maxCount)))
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(UInt64.self) { $0 <= ByteReader.maxCount ? Int($0) : nil }
    }
}

/// A duration saturates at 2⁵² nanoseconds, or 52 days, so that adding it to a time cannot overflow.
extension Duration: WireValue {
    private static let maxNanoseconds: UInt64 = 1 << 52

    package func write(to body: inout ByteWriter) {
        body.write(UInt64(clamping: min(self, .nanoseconds(Self.maxNanoseconds)).wholeNanoseconds))
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(UInt64.self) { $0 <= maxNanoseconds ? .nanoseconds($0) : nil }
    }
}

extension Bool: WireValue {
    package func write(to body: inout ByteWriter) { body.write(UInt8(self ? 1 : 0)) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(UInt8.self) { $0 <= 1 ? $0 == 1 : nil }
    }
}

extension String: WireValue {
    package func write(to body: inout ByteWriter) { Array(utf8).write(to: &body) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        String(decoding: try body.read([UInt8].self), as: UTF8.self)
    }
}

extension WireValue where Self: RawRepresentable, RawValue: WireValue {
    package func write(to body: inout ByteWriter) { rawValue.write(to: &body) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(RawValue.self, Self.init(rawValue:))
    }
}

extension Optional: WireValue where Wrapped: WireValue {
    package func write(to body: inout ByteWriter) {
        (self != nil).write(to: &body)
        self?.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(Bool.self) ? body.read(Wrapped.self) : nil
    }
}

/// A 32-bit count, followed by the elements. A list grows as it is read, so a false count causes
/// no allocation.
extension Array: WireValue where Element: WireValue {
    package func write(to body: inout ByteWriter) {
        body.write(UInt32(count))
        if Element.self == UInt8.self {
            return unsafe withUnsafeBytes { unsafe body.write(raw: $0) }
        }
        for element in self { element.write(to: &body) }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let count = Int(try body.read(UInt32.self))
        if Element.self == UInt8.self {
            return try body.read(count: count) { [UInt8](copying: $0) as? Self }
        }
        var list: Self = []
        while list.count < count { list.append(try body.read()) }
        return list
    }
}

/// A list of keys and values, sorted by their encoding so that equal dictionaries have equal bytes.
extension Dictionary: WireValue where Key: WireValue, Value: WireValue {
    package func write(to body: inout ByteWriter) {
        body.write(UInt32(count))
        var entries = ByteWriter()
        var ranges = [Range<Int>]()
        for (key, value) in self {
            let start = entries.bytes.count
            key.write(to: &entries)
            value.write(to: &entries)
            ranges.append(start..<entries.bytes.count)
        }
        let bytes = entries.bytes
        ranges.sort { one, other in one.lexicographicallyPrecedes(other) { bytes[$0] < bytes[$1] } }
        for range in ranges { body.write(raw: bytes[range]) }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var entries: Self = [:]
        for _ in 0..<(try body.read(UInt32.self)) {
            let key = try body.read(Key.self)
            entries[key] = try body.read(Value.self)
        }
        return entries
    }
}
