package import GrepvineTransport

/// Encodes a frame as a byte array.
package enum FrameEncoder {
    package static func encode(_ header: FrameHeader, body: [UInt8]) -> [UInt8] {
        var buffer = IOBuffer(capacity: FrameHeader.size + body.count)
        buffer.appendFrame(header, body: body)
        return buffer.bytes
    }
}
