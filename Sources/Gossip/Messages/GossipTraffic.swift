/// Packet and byte counters for one message kind.
package struct TrafficCount: Hashable, Sendable {
    package var packets = 0
    package var bytes = 0

    package init() {}
}

/// Gossip packet and byte counters by message kind, exported as metrics.
package struct GossipTraffic: Hashable, Sendable {
    /// The metric label of each message kind, indexed by its number on the wire.
    package static let names = [
        "stream", "ping", "ack", "ping-request", "relayed-ack", "gossip", "pull", "table",
        "reject", "nack", "duplicate-node", "summary",
    ]

    /// The counters of each kind, in the order of `names`.
    package private(set) var counts = [TrafficCount](
        repeating: TrafficCount(), count: GossipTraffic.names.count)

    /// Counts one packet. Kind 0 covers all messages sent over TCP streams.
    mutating func count(kind: UInt8, bytes: Int) {
        counts[Int(kind)].packets += 1
        counts[Int(kind)].bytes += bytes
    }
}
