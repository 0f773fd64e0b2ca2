/// The position at which a paginated grep resumes: the last result of the previous page (rule G1).
package struct GrepPosition: Hashable, Sendable {
    package var key: GrepvineKey
    /// The document's `GrepQuery.Order.rank`.
    package var rank: UInt64
    /// The number of the last matching line returned from this document; 0 if the document has no
    /// further matches.
    package var line: Int
    /// How many matching lines of this document were returned on all pages so far.
    package var matchingLines: Int

    package init(key: GrepvineKey, rank: UInt64 = 0, line: Int = 0, matchingLines: Int = 0) {
        self.key = key
        self.rank = rank
        self.line = line
        self.matchingLines = matchingLines
    }

    /// Returns whether this position's document comes before that of `other`.
    package func precedes(_ other: GrepPosition) -> Bool { (rank, key) < (other.rank, other.key) }
}

extension GrepQuery.Order {
    /// Returns the rank of a document that was written at `clock`. Hits are ordered by rank, and
    /// then by key.
    @inline(__always)
    package func rank(of clock: HybridTimestamp) -> UInt64 {
        switch self {
        case .key: 0
        case .oldestFirst: clock.rawValue
        case .newestFirst: ~clock.rawValue
        }
    }

    /// Returns the rank of a document by its own time if it has one, and otherwise by `clock`.
    @inline(__always)
    package func rank(of time: RecordTime?, or clock: HybridTimestamp) -> UInt64 {
        rank(of: time.map { HybridTimestamp(rawValue: UInt64($0.nanoseconds)) } ?? clock)
    }

    /// The time that puts a document without a valid time before all others.
    package var firstTime: RecordTime { self == .newestFirst ? .latest : .earliest }
}
