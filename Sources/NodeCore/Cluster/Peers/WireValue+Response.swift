package import GrepvineDistCore
import GrepvineTransport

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
