package import GrepvineDistCore

/// A value with a fixed order of fields, which other releases must be able to read: a handshake, or
/// a format that data directories hold.
package protocol MsgpackMessage: MsgpackValue {}

extension MsgpackMessage {
    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        write(to: &writer)
        return writer.bytes
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes, Self.read)
    }
}

/// A wire value, which is one binary value in msgpack.
package protocol WireMessage: MsgpackMessage, WireValue {}

extension WireMessage {
    package func write(to writer: inout MsgpackWriter) { writer.write(binary: wireBytes) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        let bytes = try reader.readSlice()
        guard let value = Self(wireBytes: bytes.bytes) else { throw .invalid(expected) }
        return value
    }
}
