/// Statistics of a search on one node: the work done, and the work that the trigram index saved.
package struct SearchWork: Hashable, Sendable {
    package var segments: UInt64 = 0
    /// Bytes of segments that are covered by a trigram index.
    package var indexedBytes: UInt64 = 0
    /// Number of blocks in those indexes.
    package var units: UInt64 = 0
    /// Number of blocks that the indexes could not rule out.
    package var candidates: UInt64 = 0
    /// Bytes that were scanned, and bytes that an index ruled out.
    package var scannedBytes: UInt64 = 0
    package var skippedBytes: UInt64 = 0
    /// Number of documents examined individually. A scan for a literal skips documents that do not
    /// contain it.
    package var documents: UInt64 = 0
    /// Search time, excluding time spent waiting; 0 if it was not measured.
    package var nanoseconds: UInt64 = 0

    package init() {}

    /// Number of elements in `fields`.
    package static let count = 8

    /// All counters, in wire order.
    package var numbers: [UInt64] {
        [
            segments, indexedBytes, units, candidates, scannedBytes, skippedBytes, documents,
            nanoseconds,
        ]
    }

    /// Creates statistics from exactly `fieldCount` counters in wire order.
    package init(numbers: [UInt64]) {
        precondition(numbers.count == Self.count, "expected \(Self.count) counters, got \(numbers.count)")
        (segments, indexedBytes) = (numbers[0], numbers[1])
        (units, candidates) = (numbers[2], numbers[3])
        (scannedBytes, skippedBytes) = (numbers[4], numbers[5])
        (documents, nanoseconds) = (numbers[6], numbers[7])
    }

    package static func += (left: inout SearchWork, right: SearchWork) {
        left = SearchWork(numbers: zip(left.numbers, right.numbers).map { $0 &+ $1 })
    }
}

/// The search statistics of one named node in a cluster-wide grep.
package struct NodeSearch: Hashable, Sendable {
    package var node: NodeID
    package var name: String
    package var work: SearchWork

    package init(node: NodeID, name: String, work: SearchWork) {
        self.node = node
        self.name = name
        self.work = work
    }
}
