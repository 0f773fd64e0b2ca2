import GrepvineDistCore

/// The items that a stream has received from all of its sources, in the order of their arrival. The
/// cursor advances only as items leave at the front, so it never passes an undecided one (rule F1).
///
/// The queue holds at most one batch of each source, because credit is sent only while it is empty.
struct FeedQueue {
    struct Item {
        enum Content {
            /// The start of a batch that has a hole or a coverage, with its sender's clock.
            indirect case batchStart(JournalBatchMessage, HybridTimestamp)
            indirect case batchEnd(JournalBatchMessage)
            case candidate(FeedCandidate)
            indirect case event(ChangeEvent)
        }

        var content: Content
        /// The node whose journal has the item; nil for the results of a search.
        var source: NodeID?
        /// The offset in that journal after an entry.
        var place: UInt64?
        var bytes = 0
    }

    private var items: [Item] = []
    private var head = 0
    /// The memory that the items took when they arrived.
    private(set) var bytes = 0

    /// The memory of an item and its candidate, apart from the key and the hit.
    private static let itemSize = 256

    var isEmpty: Bool { head == items.count }
    var first: Item? { isEmpty ? nil : items[head] }

    mutating func append(_ content: Item.Content, from node: NodeID? = nil, place: UInt64? = nil) {
        var item = Item(content: content, source: node, place: place)
        if case .candidate(let candidate) = content { item.bytes = Self.itemSize + candidate.size }
        if case .event(.move(let move)) = content { item.bytes = Self.itemSize + move.size }
        bytes += item.bytes
        items.append(item)
    }

    mutating func append(_ batch: JournalBatchMessage, from node: NodeID, clock: HybridTimestamp) {
        var header = batch
        header.entries = []
        if batch.number == 0 || batch.followsHole || batch.coverage != nil {
            items.append(Item(content: .batchStart(header, clock), source: node))
        }
        for entry in batch.entries {
            append(Item.Content(entry.content, from: node), from: node, place: entry.next)
        }
        items.append(Item(content: .batchEnd(header), source: node))
    }

    mutating func removeFirst() {
        if case .candidate(let candidate) = items[head].content {
            invariant(
                candidate.stage == .ready || candidate.stage == .dropped, rule: "F1",
                "the cursor passes a candidate at the stage \(candidate.stage)")
        }
        items[head].content = .event(.endOfExisting)
        bytes -= items[head].bytes
        head += 1
        if isEmpty {
            items = []
            head = 0
        }
    }

    mutating func removeAll(from node: NodeID) {
        items = items[head...].filter { $0.source != node }
        head = 0
        bytes = items.reduce(0) { $0 + $1.bytes }
    }

    /// Returns the first candidates, up to a hole. The position after the hole must be in the
    /// cursor before that node is asked whether the reader has any later candidate.
    func window(maxCount: Int, maxUnsearched: Int) -> [FeedCandidate] {
        var window: [FeedCandidate] = []
        var unsearched: Int = 0
        for item in items[head...] {
            if case .batchStart(let batch, _) = item.content, batch.followsHole { break }
            guard case .candidate(let candidate) = item.content else { continue }
            window.append(candidate)
            if candidate.isUnsearched { unsearched += 1 }
            if window.count >= maxCount || unsearched >= maxUnsearched { break }
        }
        return window
    }
}

extension FeedQueue.Item.Content {
    fileprivate init(_ content: JournalBatchMessage.Entry.Content, from node: NodeID) {
        switch content {
        case .change(let key, let state): self = .candidate(FeedCandidate(key, state, from: node))
        case .hit(let hit): self = .candidate(FeedCandidate(hit, from: node))
        case .flush(let version): self = .event(.flush(version))
        case .move(let move): self = .event(.move(move))
        case .unsearched(let key, let version):
            let state = ChangedState(version: version, kind: .set)
            self = .candidate(FeedCandidate(key, state, from: node, isUnsearched: true))
        }
    }
}
