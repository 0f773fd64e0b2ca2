import GrepvineDistCore

/// Queue of membership updates waiting to be piggybacked on outgoing packets. The update that was
/// sent least often goes first, so new updates spread ahead of old ones (SWIM §4.1).
///
/// Only the member id and the kind of update are queued. The content is read from the member table
/// at send time, so it is never stale.
struct DisseminationQueue: Sendable {
    /// The content that a queued update carries.
    enum Kind: Sendable {
        /// The member's state only: alive, suspect, dead or left.
        case state
        /// The member's state and its metadata.
        case metadata
    }

    /// Identifies a queued update by member and kind.
    struct Topic: Hashable, Sendable {
        let id: NodeID
        let kind: Kind
    }

    /// Holds at most one entry per member and kind, so the queue is O(members) (rule S5).
    private var queue = TransmitLimitedQueue<Topic>()
    private var lastSequence: Int64 = 0

    var isEmpty: Bool { queue.isEmpty }

    /// The queued updates in send order.
    var topics: [Topic] { queue.entries.map(\.item) }

    var count: Int { queue.entries.count }

    /// Queues an update, replacing any for the same member and kind. Among updates with equal
    /// transmit counts, the newest goes first.
    mutating func enqueue(_ id: NodeID, _ kind: Kind) {
        let topic = Topic(id: id, kind: kind)
        queue.removeAll { $0 == topic }
        lastSequence += 1
        queue.insert(topic, rank: -lastSequence)
    }

    mutating func remove(_ id: NodeID) { queue.removeAll { $0.id == id } }

    mutating func send(limit: Int, _ offer: (Topic) -> TransmitLimitedQueue<Topic>.OfferResult) {
        queue.send(limit: limit, offer)
    }
}

/// Queue of user broadcasts waiting to be piggybacked, holding only the newest per origin and kind
/// (rule S5). When the queue is full, the broadcast that was sent most often is dropped.
struct BroadcastQueue: Sendable {
    static let capacity = 1024
    private var queue = TransmitLimitedQueue<GossipBroadcast>()
    private var lastSequence: Int64 = 0

    var isEmpty: Bool { queue.isEmpty }

    var count: Int { queue.entries.count }

    /// Queues a broadcast, replacing any of the same origin and kind. Among broadcasts with equal
    /// transmit counts, the oldest goes first.
    mutating func enqueue(_ broadcast: GossipBroadcast) {
        queue.removeAll { $0.origin.id == broadcast.origin.id && $0.kind == broadcast.kind }
        if count == Self.capacity { queue.removeLast() }
        lastSequence += 1
        queue.insert(broadcast, rank: lastSequence)
    }

    mutating func send(
        limit: Int, _ offer: (GossipBroadcast) -> TransmitLimitedQueue<GossipBroadcast>.OfferResult
    ) {
        queue.send(limit: limit, offer)
    }
}
