import GrepvineDistCore

/// A queue whose items are each sent a limited number of times, as in memberlist. The item sent
/// least often goes first; ties go to the lowest rank.
struct TransmitLimitedQueue<Item: Sendable>: Sendable {
    /// A queued item and its transmit count.
    struct Entry: Sendable {
        let item: Item
        let rank: Int64
        var transmissions = 0

        func isBefore(_ other: Entry) -> Bool {
            (transmissions, rank) < (other.transmissions, other.rank)
        }
    }

    /// The result of offering an item to the packet that is being built.
    enum OfferResult {
        case taken
        /// The item does not fit, but a smaller one might.
        case skipped
        case full
    }

    /// The number of items that may be skipped before `send` stops trying to fill the packet.
    private static var maxSkips: Int { 8 }

    /// The entries in send order.
    private(set) var entries: [Entry] = []
    private var lastSequence: Int64 = 0

    var isEmpty: Bool { entries.isEmpty }

    var count: Int { entries.count }

    /// Queues an item before or after the others that have not been sent yet.
    mutating func insert(_ item: Item, isFirst: Bool) {
        lastSequence += 1
        insert(Entry(item: item, rank: isFirst ? -lastSequence : lastSequence))
    }

    mutating func removeAll(where shouldRemove: (Item) -> Bool) {
        entries.removeAll { shouldRemove($0.item) }
    }

    /// Drops the item that has been sent most often.
    mutating func removeLast() { _ = entries.popLast() }

    /// Offers items in send order. Each item taken has its transmit count incremented, and leaves
    /// the queue after `limit` transmissions.
    mutating func send(limit: Int, _ offer: (Item) -> OfferResult) {
        var taken: [Entry] = []
        var positions: [Int] = []
        var failures = 0
        for (position, entry) in entries.enumerated() {
            switch offer(entry.item) {
            case .taken:
                taken.append(entry)
                positions.append(position)
            case .skipped: failures += 1
            case .full: failures = Self.maxSkips
            }
            guard failures < Self.maxSkips else { break }
        }
        for position in positions.reversed() { entries.remove(at: position) }
        for entry in taken where entry.transmissions + 1 < limit {
            var entry = entry
            entry.transmissions += 1
            insert(entry)
        }
    }

    private mutating func insert(_ entry: Entry) {
        let index = entries.indices.partitionPoint { entries[$0].isBefore(entry) }
        entries.insert(entry, at: index)
    }
}
