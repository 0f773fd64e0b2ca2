// The encodings of the core types that several messages have.

extension HybridTimestamp: WireValue {}
extension GrepvineContentType: WireValue {}

extension GrepvineVersion: WireValue {
    package func write(to body: inout ByteWriter) { body.write(self) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try Self(clock: body.read(), origin: body.read())
    }
}

/// A key has a 16-bit length, and is never empty.
extension GrepvineKey: WireValue {
    package func write(to body: inout ByteWriter) { body.write(uint16Prefixed: bytes) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let length = Int(try body.read(UInt16.self))
        return try body.read(count: length) { $0.isEmpty ? nil : GrepvineKey([UInt8](copying: $0)) }
    }
}

extension Partition: WireValue {
    package func write(to body: inout ByteWriter) { body.write(number) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(UInt16.self) { $0 < count ? Partition(number: $0) : nil }
    }
}

extension NodeID: WireValue {
    package func write(to body: inout ByteWriter) { body.write(self) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try Self(high: body.read(), low: body.read())
    }
}

extension GrepvineTime: WireStruct {
    package static let layout = WireLayout(Self.init(milliseconds:), \.milliseconds)
}

extension Instant: WireStruct {
    package static let layout = WireLayout(Self.init(nanoseconds:), \.nanoseconds)
}

extension PartitionDigest: WireStruct {
    package static let layout = WireLayout(Self.init(count:low:high:), \.count, \.low, \.high)
}

extension DatabaseSet: WireValue {}

extension KeyPattern: WireStruct {
    package static let layout = WireLayout(Self.init(_:), \.glob)
}

extension KeyScope.Entry: WireStruct {
    package static let layout = WireLayout(Self.init, \.pattern, \.databases)
}

extension KeyScope: WireStruct {
    package static let layout = WireLayout(Self.init(_:), \.entries)
}
