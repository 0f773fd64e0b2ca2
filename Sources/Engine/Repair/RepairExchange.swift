import GrepvineDistCore
import GrepvineStorage

/// Identifies an anti-entropy exchange by the peer and the request ID that the initiator chose.
struct ExchangeName: Hashable, Comparable {
    let peer: NodeID
    let number: UInt64

    static func < (left: Self, right: Self) -> Bool {
        left.peer != right.peer ? left.peer < right.peer : left.number < right.number
    }
}

/// The initiator's state of an exchange, in which two owners find and transfer the records that
/// each of them lacks.
struct RepairExchange {
    let partitions: [Partition]
    /// Only records with timestamps up to this limit are compared.
    let limit: HybridClock
    /// Decodes the peer's sketch; nil once the set difference is known.
    var decoder: SketchDecoder?
    /// The transfers still in progress: this node's fetch from the peer, and the peer's fetch of
    /// the offered entries.
    var fetches = false
    var offers = false
    /// The combined result of both transfers so far.
    var result = FetchResult.nothing
    /// Whether the peer may hold state for this exchange, and so must be notified when it ends.
    var isKnownThere = true
    var deadline: Instant
}

/// The local entries of an exchange's partitions as of the start of the exchange. The peer's
/// requests for coded symbols and for records are served from this snapshot.
struct RepairSource {
    let salt: UInt64
    let partitions: PartitionSet
    /// Sorted by entry ID.
    let entries: [StoreEntry]
    private var sketch: SketchEncoder?
    /// Number of coded symbols sent so far.
    private(set) var sent = 0
    /// The entries that the peer has requested and not yet received, newest last.
    private var wanted: [StoreEntry] = []
    var deadline: Instant

    init(
        salt: UInt64, partitions: PartitionSet, entries: [StoreEntry], deadline: Instant
    ) {
        self.salt = salt
        self.partitions = partitions
        self.entries = entries
        self.deadline = deadline
    }

    /// Returns the coded symbols with indexes in `first..<count`.
    mutating func symbols(from first: Int, to count: Int) -> [CodedSymbol] {
        if sketch == nil { sketch = SketchEncoder(entries.map(\.name)) }
        sketch?.extend(to: count)
        sent = max(sent, count)
        return sketch.map { Array($0.symbols[first..<count]) } ?? []
    }

    /// Sets the entries that the peer has requested. Unknown IDs are ignored.
    mutating func want(_ names: [UInt64]) {
        sketch = nil
        wanted = names.compactMap { entry(named: $0) }
        wanted.sort { left, right in
            left.clock != right.clock ? left.clock < right.clock : left.name < right.name
        }
    }

    mutating func nextWanted() -> StoreEntry? { wanted.popLast() }

    /// The next requested entries, roughly one page of them, for prefetching.
    var soonWanted: ArraySlice<StoreEntry> { wanted.suffix(256) }

    /// Puts back an entry that did not fit into the current page.
    mutating func unwant(_ entry: StoreEntry) { wanted.append(entry) }

    var hasWanted: Bool { !wanted.isEmpty }

    func entry(named name: UInt64) -> StoreEntry? {
        var (low, high) = (0, entries.count)
        while low < high {
            let middle = (low + high) / 2
            if entries[middle].name < name { low = middle + 1 } else { high = middle }
        }
        return low < entries.count && entries[low].name == name ? entries[low] : nil
    }
}

/// A paged transfer of records from a peer. The next page is requested once the previous one is
/// merged and the bandwidth limit allows it.
struct RepairFetch {
    /// The entries that have not been requested yet.
    var names: [UInt64]
    let partitions: PartitionSet
    /// Whether the next request names a new batch of entries, and whether it is waiting for the
    /// rate limiter.
    var isFirst = true
    var isWaiting = false
    var result = FetchResult.nothing
    var deadline: Instant
}
