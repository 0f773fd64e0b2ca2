/// Statistics of a search on one node: the work done, and the work that the trigram index saved.
package struct SearchStats: Hashable, Sendable {
    package var segments: UInt64 = 0
    /// Bytes of segments that are covered by a trigram index.
    package var indexedBytes: UInt64 = 0
    /// Number of blocks, which are documents and slices of large ones, in the trigram indexes.
    package var blocks: UInt64 = 0
    /// Number of those blocks that were searched.
    package var candidateBlocks: UInt64 = 0
    /// Bytes that were scanned, and the other bytes of the segments.
    package var scannedBytes: UInt64 = 0
    package var skippedBytes: UInt64 = 0
    /// Number of documents that were searched.
    package var documents: UInt64 = 0
    /// Search time, excluding time spent waiting; 0 if it was not measured.
    package var nanoseconds: UInt64 = 0

    package init() {}

    /// All counters, in wire order.
    package static let counters: [any WritableKeyPath<Self, UInt64> & Sendable] = [
        \.segments, \.indexedBytes, \.blocks, \.candidateBlocks, \.scannedBytes, \.skippedBytes,
        \.documents, \.nanoseconds,
    ]

    package static var fieldCount: Int { counters.count }
    package var fields: [UInt64] { Self.counters.map { self[keyPath: $0] } }

    /// Creates statistics from exactly `fieldCount` counters in wire order.
    package init(fields: [UInt64]) {
        precondition(
            fields.count == Self.fieldCount,
            "expected \(Self.fieldCount) counters, got \(fields.count)")
        for (counter, number) in zip(Self.counters, fields) { self[keyPath: counter] = number }
    }

    package static func += (left: inout SearchStats, right: SearchStats) {
        for counter in counters { left[keyPath: counter] &+= right[keyPath: counter] }
    }
}

/// The search statistics of one named node in a cluster-wide grep.
package struct NodeSearchStats: Hashable, Sendable {
    package var node: NodeID
    package var name: String
    package var stats: SearchStats

    package init(node: NodeID, name: String, stats: SearchStats) {
        self.node = node
        self.name = name
        self.stats = stats
    }
}
