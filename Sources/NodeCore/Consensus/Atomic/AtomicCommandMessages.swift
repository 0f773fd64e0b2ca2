package import GrepvineDistCore
import GrepvineTransport

/// `forwardReply`: the proposer's response to a forwarded command, to be relayed to the client.
package struct ForwardCommandReplyMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.forwardReply

    package var response: Response

    init(_ response: Response) { self.response = response }

    /// Encodes the response, or a `tooLarge` failure if the response does not fit in a frame.
    package func encoded() -> [UInt8] {
        let limit = FrameHeader.maxFrameSize - FrameHeader.size
        var size = response.valueBytes
        if size <= limit {
            let body = response.encoded()
            guard body.count > limit else { return body }
            size = body.count
        }
        let text = "reply is \(size) bytes, which exceeds the frame size limit"
        return Response.failure(GrepvineError(.tooLarge, cause: text, outcome: .unknown))
            .encoded()
    }

    package init?(decoding body: RawSpan) {
        guard let response = body.withUnsafeBytes({ try? Response(decoding: $0) }) else {
            return nil
        }
        self.response = response
    }
}

/// An item of `promiseRelease`, after its 8-byte ID: releases a promise on a replica, because the
/// proposer will not write under its ballot.
package struct PromiseReleaseMessage: DecodablePeerMessage, WireValue {
    package static let kind = PeerMessageKind.promiseRelease

    var ballot: GrepvineVersion
    var key: GrepvineKey
    var willRetry = false

    package func write(to body: inout ByteWriter) {
        ballot.write(to: &body)
        key.write(to: &body)
        willRetry.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try Self(ballot: body.read(), key: body.read(), willRetry: body.read())
    }
}
