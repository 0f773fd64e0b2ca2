/// A step of a Swift client's Pub/Sub subscription. The response is `.atomic`.
package enum SubscriptionRequest: Hashable, Sendable, Codable {
    /// Subscribes to channels or patterns, and replies with the number of the new stream.
    case open(names: [String], arePatterns: Bool)
    /// Replies with the channel and the payload of each waiting message, as soon as there is one,
    /// and with none after a second.
    case next(stream: UInt32)
    case close(stream: UInt32)

    /// The longest time for which `next` waits.
    package static let maxWait = Duration.seconds(1)
}

extension CommandRule {
    package static let subscribe = Self("subscribe", [.pubSub, .slow])
    package static let patternSubscribe = Self("psubscribe", [.pubSub, .slow])
}
