import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

extension GrepPosition {
    /// Returns whether a document may have hits after this position.
    fileprivate func mayHaveUnreturnedHits(_ record: RecordView, rank candidateRank: UInt64) -> Bool
    {
        let candidateKey = record.key
        guard candidateRank == rank else { return candidateRank > rank }
        return key.bytes.withUnsafeBytes {
            line > 0
                ? !candidateKey.lexicographicallyPrecedes($0)
                : $0.lexicographicallyPrecedes(candidateKey)
        }
    }
}

extension SearchTask {
    /// Returns the cursor's position, unless a write has since moved the document away from it.
    func position(for record: RecordView) -> GrepPosition? {
        query.sortsByField || position?.rank == query.order.rank(of: record.clock) ? position : nil
    }
}

/// The documents that a search covers. It is a class, because a struct of this size would be copied
/// for each record.
final class SearchScope {
    let selector: DocumentSelector
    private let partitions: PartitionSet
    private let time: GrepvineTime
    private let order: GrepQuery.Order
    private let positions: [GrepPosition]
    /// Whether a record's header gives its rank, so that `contains` can test the positions.
    private let knowsRanks: Bool
    /// Whether every document in the partitions passes the filters and the positions.
    let isUnfiltered: Bool
    /// Whether that holds for every document with the query's prefix.
    let admitsWholePrefix: Bool

    init(_ task: SearchTask) {
        selector = DocumentSelector(task.query)
        partitions = task.partitions
        time = task.time
        order = task.query.order
        positions = [task.position, task.after].compactMap { $0 }
        knowsRanks = !task.query.sortsByField
        admitsWholePrefix = positions.isEmpty && selector.admitsWholePrefix
        isUnfiltered = admitsWholePrefix && task.query.keyPrefix.isEmpty
    }

    /// Returns whether a record is an unexpired value in a requested partition that passes the
    /// filters and follows the resume position.
    @inline(__always)
    func contains(_ record: RecordView) -> Bool {
        guard !record.isTombstone, partitions.contains(record.partition) else { return false }
        if let expiry = record.expiry, expiry <= time { return false }
        return isUnfiltered && !record.contentType.isHidden || passesFilters(record)
    }

    private func passesFilters(_ record: RecordView) -> Bool {
        selector.admits(
            key: record.key, contentType: record.contentType, written: record.clock.wall)
            && (!knowsRanks || isAfterPositions(record, rank: order.rank(of: record.clock)))
    }

    func isAfterPositions(_ record: RecordView, rank: UInt64) -> Bool {
        positions.allSatisfy { $0.mayHaveUnreturnedHits(record, rank: rank) }
    }
}
