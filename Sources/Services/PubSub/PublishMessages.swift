import GrepvineDistCore
package import GrepvineReplication
import GrepvineStorage
import GrepvineTransport

/// A position in the stream of messages that a node has published since its process started.
struct PublicationPosition: Equatable {
    var stream: UInt64
    /// The number of messages so far.
    var messages: UInt64 = 0
    /// How often the node has failed to publish keyspace notifications.
    var keyEventLosses: UInt64 = 0

    fileprivate func write(to body: inout ByteWriter) {
        body.write(stream, messages)
        body.write(keyEventLosses)
    }
}

extension ByteReader {
    fileprivate mutating func readPosition() -> PublicationPosition? {
        guard let stream = readUInt64(), let messages = readUInt64(), let losses = readUInt64()
        else { return nil }
        return PublicationPosition(stream: stream, messages: messages, keyEventLosses: losses)
    }
}

/// Carries a Pub/Sub message to a peer for delivery to its subscribers.
package struct PublishMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.publish

    /// The position of the sender's stream, including this message.
    var position: PublicationPosition
    var channel: [UInt8]
    var payload: [UInt8]

    /// Encodes the position and the length-prefixed channel, followed by the payload.
    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: channel.count + payload.count + 26)
        position.write(to: &body)
        body.write(uint16Prefixed: channel)
        body.write(raw: payload)
        return body.bytes
    }
}

extension PublishMessage {
    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let position = reader.readPosition(), let channel = reader.readUInt16Prefixed(),
            let payload = reader.read(count: reader.remaining)
        else { return nil }
        self.init(position: position, channel: Array(channel), payload: Array(payload))
    }
}

/// The end of the sender's stream of messages, and the keyspace events that its subscribers need.
package struct PubSubStatusMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.pubSubStatus

    var position: PublicationPosition
    var filter: KeyChangeBuffer.Filter

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 25)
        position.write(to: &body)
        body.write(UInt8(filter.rawValue))
        return body.bytes
    }
}

extension PubSubStatusMessage {
    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let position = reader.readPosition(), let level = reader.readUInt8(),
            let filter = KeyChangeBuffer.Filter(rawValue: Int(level))
        else { return nil }
        self.init(position: position, filter: filter)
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
