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
        return Response.failure(GrepvineFailure(.tooLarge, cause: text, outcome: .unknown))
            .encoded()
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard let response = try? Response(decoding: body) else { return nil }
        self.response = response
    }
}

/// `prepareRejected`: the replica rejects a Paxos prepare, because it has promised the key to
/// another command.
package struct PrepareRejectedMessage: EmptyMessage {

    package init() {}
    package static let kind = PeerMessageKind.prepareRejected
}

/// `promiseRelease`: releases a promise on a replica, because the proposer will not write under its
/// ballot. The body holds the ballot (16 bytes), `willRetry` (1), and the key with a 2-byte length.
package struct PromiseReleaseMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.promiseRelease

    var ballot: GrepvineVersion
    var key: GrepvineKey
    var willRetry = false

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 19 + key.bytes.count)
        body.write(ballot)
        body.write(UInt8(willRetry ? 1 : 0))
        body.write(uint16Prefixed: key.bytes)
        return body.bytes
    }
}

extension PromiseReleaseMessage {
    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = BatchItemReader(body)
        guard let ballot = reader.version(), let flag = reader.byte(), flag <= 1,
            let key = reader.key(), reader.remaining == 0
        else { return nil }
        self.init(ballot: ballot, key: GrepvineKey(Array(key)), willRetry: flag == 1)
    }
}
