import GrepvineDistCore
import GrepvineStorage

/// Identifies an anti-entropy exchange by the peer and the request ID that the initiator chose.
package struct AntiEntropyExchangeID: Hashable, Comparable {
    let peer: NodeID
    let number: UInt64

    package static func < (left: Self, right: Self) -> Bool {
        left.peer != right.peer ? left.peer < right.peer : left.number < right.number
    }
}

/// The initiator's state of an exchange, in which two owners find and transfer the records that
/// each of them lacks.
struct AntiEntropyExchange {
    let partitions: [Partition]
    /// Only records with timestamps up to this limit are compared.
    let limit: HybridTimestamp
    /// Decodes the peer's sketch; nil once the set difference is known.
    var decoder: RatelessIBLTDecoder?
    /// Which record transfers are still in progress: this node fetching the records that it lacks,
    /// and the peer fetching the records that this node offered it.
    var isFetching = false
    var isOffering = false
    /// The combined result so far of the record transfers in both directions.
    var result = AntiEntropyFetchResult.unchanged
    /// Whether the peer may hold state for this exchange, and so must be notified when it ends.
    var peerMayHaveState = true
    /// Whether the peer had forgotten the exchange before this node had fetched all records.
    var isCutShort = false
    var deadline: Instant
    var span: OpenSpan?

    /// Whether the differences were found and both owners have stored the records that they lacked.
    var isComplete: Bool {
        decoder == nil && !isFetching && !isOffering && !isCutShort && result != .storeFull
    }
}

/// A list of this node's records (IDs and timestamps) in the partitions being reconciled, taken at
/// the start of an anti-entropy exchange. The peer's requests for the sketch and for records are
/// served from this list.
struct ExchangeSnapshot {
    let salt: UInt64
    let partitions: PartitionSet
    /// Sorted by entry ID.
    let entries: [AntiEntropyEntry]
    private(set) var sketch: RatelessIBLTEncoder?
    /// How much of the sketch (the compact encoding of this node's record IDs) the peer has been
    /// sent so far, in coded symbols.
    private(set) var sentSymbols = 0
    /// The entries that the peer has requested and not yet received, newest last.
    private(set) var requested: [AntiEntropyEntry] = []
    var deadline: Instant

    /// Returns the coded symbols `first..<count` of the sketch, the compact encoding of this node's
    /// record IDs from which the peer decodes the difference.
    mutating func symbols(from first: Int, to count: Int) -> [CodedSymbol] {
        if sketch == nil { sketch = RatelessIBLTEncoder(entries.map(\.name)) }
        sketch?.extend(to: count)
        sentSymbols = max(sentSymbols, count)
        return sketch.map { Array($0.symbols[first..<count]) } ?? []
    }

    /// Sets the entries that the peer has requested. Unknown IDs are ignored.
    mutating func setRequested(_ entryIDs: [UInt64]) {
        sketch = nil
        requested = entryIDs.compactMap { entry(withID: $0) }
        requested.sort { left, right in
            left.clock != right.clock ? left.clock < right.clock : left.name < right.name
        }
    }

    mutating func popRequested() -> AntiEntropyEntry? { requested.popLast() }

    /// The next requested entries, roughly one page of them, for prefetching.
    var upcomingRequested: ArraySlice<AntiEntropyEntry> { requested.suffix(256) }

    /// Puts back an entry that did not fit into the current page.
    mutating func requeue(_ entry: AntiEntropyEntry) { requested.append(entry) }

    var hasRequested: Bool { !requested.isEmpty }

    func entry(withID id: UInt64) -> AntiEntropyEntry? {
        let index = entries.indices.partitionPoint { entries[$0].name < id }
        return index < entries.count && entries[index].name == id ? entries[index] : nil
    }
}

/// The copy of the records that this node lacks in an exchange.
struct AntiEntropyFetch: PagedCopy {
    let exchange: AntiEntropyExchangeID
    /// The entries that have not been requested yet.
    var entryIDs: [UInt64]
    let partitions: PartitionSet
    /// Whether the next request names a new batch of entries.
    var startsNewBatch = true
    var result = AntiEntropyFetchResult.unchanged

    var peer: NodeID { exchange.peer }
    var kind: TransferKind { .repair }
    var isUrgent: Bool { false }
}
