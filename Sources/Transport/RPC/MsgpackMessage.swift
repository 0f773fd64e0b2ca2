/// A value with a hand-written encoding, which other releases must be able to read: a handshake, or
/// a format that data directories hold.
package protocol MsgpackMessage {
    func write(to writer: inout MsgpackWriter)
    static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self
}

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
