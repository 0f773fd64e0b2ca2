import GrepvineDistCore
import GrepvineStorage

/// The order in which a search produces its matches.
struct MatchOrder {
    private let order: GrepQuery.Order
    /// Whether the matches are only counted, so that any order will do.
    let isArbitrary: Bool
    /// Whether the zones of the log bound the ranks of their records.
    let isByWriteTime: Bool

    init(_ query: GrepQuery) {
        order = query.order
        isArbitrary = query.grouping != nil
        isByWriteTime = query.order != .key && !query.sortsByField
    }

    var isByTime: Bool { order != .key }
    var isByKey: Bool { order == .key && !isArbitrary }
    /// Whether any part of the snapshot may hold the first match.
    var needsAllParts: Bool { !isArbitrary && !isByWriteTime }

    @inline(__always)
    func rank(of record: RecordView, at time: RecordTime? = nil) -> UInt64 {
        order.rank(of: time, or: record.clock)
    }

    /// Returns the lowest and the highest rank in a zone. The lowest is 0 if the zone has a chunk.
    /// In an arbitrary order it is otherwise above that of any match, so zones are read one by one.
    func ranks(in zone: ZoneMap.Zone) -> (lowest: UInt64, highest: UInt64) {
        if isArbitrary { return (zone.oldest.rawValue, .max) }
        guard isByWriteTime else { return (0, .max) }
        let ends = (order.rank(of: zone.oldest), order.rank(of: zone.newest))
        return (min(ends.0, ends.1), max(ends.0, ends.1))
    }

    @inline(__always)
    func precedes(_ left: MatchedDocument, _ right: MatchedDocument) -> Bool {
        if left.rank != right.rank { return left.rank < right.rank }
        return !isArbitrary && left.record.precedes(right.record)
    }

    /// Sorts matches. That can take long, so `poll` is called every 4,096 comparisons.
    func sort(_ matches: inout [MatchedDocument], _ poll: () -> Bool) {
        guard !isArbitrary else { return }
        var comparisons = 0
        matches.sort {
            comparisons += 1
            if comparisons % 4096 == 0 { _ = poll() }
            return precedes($0, $1)
        }
    }
}
