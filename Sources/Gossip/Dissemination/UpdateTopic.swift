import GrepvineDistCore

/// A membership update that waits to be piggybacked on outgoing packets. The update that was sent
/// least often goes first, so new updates spread ahead of old ones (SWIM §4.1).
///
/// Only the member id and the kind of update are queued. The content is read from the member table
/// at send time, so it is never stale.
struct UpdateTopic: Hashable, Sendable {
    /// The content that a queued update carries.
    enum Kind: Sendable {
        /// The member's state only: alive, suspect, dead or left.
        case state
        /// The member's state and its metadata.
        case metadata
    }

    let id: NodeID
    let kind: Kind
}

extension TransmitLimitedQueue<UpdateTopic> {
    /// Queues an update, replacing any for the same member and kind, so the queue is O(members)
    /// (rule S5). Among updates with equal transmit counts, the newest goes first.
    mutating func enqueue(_ id: NodeID, _ kind: UpdateTopic.Kind) {
        let topic = UpdateTopic(id: id, kind: kind)
        removeAll { $0 == topic }
        insert(topic, isFirst: true)
    }

    mutating func remove(_ id: NodeID) { removeAll { $0.id == id } }
}

/// User broadcasts waiting to be piggybacked, only the newest per origin and kind (rule S5). When
/// the queue is full, the broadcast that was sent most often is dropped.
extension TransmitLimitedQueue<GossipBroadcast> {
    static let capacity = 1024

    /// Queues a broadcast, replacing any of the same origin and kind. Among broadcasts with equal
    /// transmit counts, the oldest goes first.
    mutating func enqueue(_ broadcast: GossipBroadcast) {
        removeAll { $0.origin.id == broadcast.origin.id && $0.kind == broadcast.kind }
        if count == Self.capacity { removeLast() }
        insert(broadcast, isFirst: false)
    }
}
