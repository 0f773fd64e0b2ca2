import GrepvineDistCore
import GrepvineStorage

/// The result of merging a page of records copied from another owner by anti-entropy or recovery.
struct MergedCopies {
    var accepted = 0
    /// Whether every record was merged or was already superseded or evicted here.
    var isWhole = true
    /// Hashes of the keys in the page, if the caller asked to collect them.
    var names: Set<UInt64> = []
    /// Encoded eviction notices for records that this node has evicted, so that the sender evicts
    /// them too.
    var decisions: [UInt8] = []
    /// Whether a record was rejected because the store is full.
    var isFull = false

    var result: FetchResult {
        if accepted > 0 || !decisions.isEmpty { return .merged }
        return isFull ? .noRoom : .nothing
    }
}

extension LocalReplica {
    /// Merges concatenated records from another owner, whose purge horizons were `horizons` when it
    /// sent them. Returns nil at the first record that is malformed or belongs to an unexpected
    /// partition; the records before it remain merged.
    mutating func mergeCopies(
        _ bytes: UnsafeRawBufferPointer, from marks: MarkList, naming: Bool = false,
        accepts: (Partition) -> Bool, _ context: inout NodeContext
    ) -> MergedCopies? {
        var rest = bytes
        var merged = MergedCopies()
        while !rest.isEmpty {
            guard let record = RecordView.validated(rest, checkingCRC: false),
                accepts(record.partition), context.isOwner(of: record.partition)
            else { return nil }
            if naming { merged.names.insert(RecordStore.evictionName(of: record.key)) }
            merge(copy: record, from: marks[record.partition], &merged, &context)
            rest = UnsafeRawBufferPointer(rebasing: rest[record.size...])
        }
        return merged
    }

}
