import GrepvineDistCore
package import GrepvineReplication
import GrepvineTransport

/// Carries a Pub/Sub message to a peer for delivery to its subscribers.
package struct PublishMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.publish

    var channel: [UInt8]
    var payload: [UInt8]

    /// Encodes the length-prefixed channel, followed by the payload.
    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: channel.count + payload.count + 2)
        body.write(uint16Prefixed: channel)
        body.write(raw: payload)
        return body.bytes
    }

    init(channel: [UInt8], payload: [UInt8]) {
        self.channel = channel
        self.payload = payload
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let channel = reader.readUInt16Prefixed(),
            let payload = reader.read(count: reader.remaining)
        else { return nil }
        self.init(channel: Array(channel), payload: Array(payload))
    }
}

/// Reply to `PublishMessage` with the number of subscribers that received it.
package struct PublishReplyMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.publishReply

    var count: Int
    /// Whether the sender has any subscriber at all.
    var hasSubscribers = true

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 8)
        body.write(UInt64(count))
        body.write(UInt8(hasSubscribers ? 1 : 0))
        return body.bytes
    }

    init(_ count: Int) { self.count = count }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 9, body.word(at: 0) <= ByteReader.maxCount else { return nil }
        (count, hasSubscribers) = (Int(body.word(at: 0)), body[8] != 0)
    }
}
