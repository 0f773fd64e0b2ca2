package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineStorage

/// A position in the stream of messages that a node has published since its process started.
struct PublicationPosition: Equatable, WireStruct {
    static let layout = WireLayout(Self.init, \.stream, \.messages, \.keyEventLosses)

    var stream: UInt64
    /// The number of messages so far.
    var messages: UInt64 = 0
    /// How often the node has failed to publish keyspace notifications.
    var keyEventLosses: UInt64 = 0
}

/// Carries a Pub/Sub message to a peer for delivery to its subscribers.
package struct PublishMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.publish
    package static let layout = WireLayout(Self.init, \.position, \.channel, \.payload)

    /// The position of the sender's stream, including this message.
    var position: PublicationPosition
    var channel: [UInt8]
    var payload: [UInt8]

    package var isValid: Bool { channel.count <= UInt16.max }
}

/// The end of the sender's stream of messages, and the keyspace events that its subscribers need.
package struct PubSubStatusMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.pubSubStatus
    package static let layout = WireLayout(Self.init, \.position, \.filter, \.names)

    var position: PublicationPosition
    /// The events that the receiver must publish to the sender.
    var filter: KeyChangeBuffer.Filter
    /// The events that the receiver must announce for its writes. In cluster mode, the sender
    /// needs these for its own slots although `filter` is empty.
    var names = KeyChangeBuffer.Filter.none
}

extension KeyChangeBuffer.Filter: WireValue {}

/// Reply to `PublishMessage` with the number of subscribers that received it.
package struct PublishReplyMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.publishReply
    package static let layout = WireLayout(Self.init, \.count, \.hasSubscribers)

    var count: Int
    /// Whether the sender has any subscriber at all.
    var hasSubscribers = true
}
