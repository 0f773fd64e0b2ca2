package import GrepvineDistCore
import GrepvineTransport

// The encodings of the core types that several messages have.

extension HybridTimestamp: WireValue {}
extension GrepvineContentType: WireValue {}

extension GrepvineVersion: WireValue {
    package func write(to body: inout ByteWriter) { body.write(self) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(count: 16) { $0.version(at: 0) }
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

extension PartitionSet: WireValue {
    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(count: Partition.count / 8) {
            var reader = ByteReader([UInt8](copying: $0))
            return PartitionSet(reading: &reader)
        }
    }
}

extension NodeID: WireStruct {
    package static let layout = WireLayout(Self.init(high:low:), \.high, \.low)
}

extension GrepvineTime: WireStruct {
    package static let layout = WireLayout(Self.init(milliseconds:), \.milliseconds)
}

extension Instant: WireStruct {
    package static let layout = WireLayout(Self.init(nanoseconds:), \.nanoseconds)
}

extension PartitionDigest: WireStruct {
    package static let layout = WireLayout(Self.init, \.count, \.low, \.high)
}

/// A response keeps the encoding that clients get.
extension Response: WireValue {
    package func write(to body: inout ByteWriter) { encoded().write(to: &body) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let length = Int(try body.read(UInt32.self))
        return try body.read(count: length) { $0.withUnsafeBytes { try? Response(decoding: $0) } }
    }
}

extension Topology: WireValue {
    package func write(to body: inout ByteWriter) { Response.topology(self).write(to: &body) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(Response.self) {
            if case .topology(let topology) = $0 { topology } else { nil }
        }
    }
}
