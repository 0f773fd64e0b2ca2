import GrepvineDistCore
import GrepvineStorage

/// The result of merging a page of records copied from another owner by anti-entropy or recovery.
struct RepairMergeResult {
    var accepted = 0
    /// Whether every record was merged or was already superseded or evicted here.
    var isComplete = true
    /// Hashes of the keys in the page, if the caller asked to collect them.
    var keyHashes: Set<UInt64> = []
    /// Encoded eviction notices for records that this node has evicted, so that the sender evicts
    /// them too.
    var evictionNotices: [UInt8] = []
    /// Whether a record was rejected because the store is full.
    var isFull = false

    var result: AntiEntropyFetchResult {
        if accepted > 0 || !evictionNotices.isEmpty { return .merged }
        return isFull ? .storeFull : .unchanged
    }
}

extension LocalReplica {
    /// Merges concatenated records from another owner, whose purge horizons were `horizons` when it
    /// sent them. Returns nil at the first record that is malformed or belongs to an unexpected
    /// partition; the records before it remain merged.
    mutating func mergeCopies(
        _ bytes: UnsafeRawBufferPointer, from horizons: HorizonList,
        collectingKeyHashes: Bool = false,
        accepts: (Partition) -> Bool, _ context: inout NodeContext
    ) -> RepairMergeResult? {
        var remaining = bytes
        var merged = RepairMergeResult()
        while !remaining.isEmpty {
            guard let record = RecordView.validated(remaining, checkingCRC: false),
                accepts(record.partition), context.isOwner(of: record.partition)
            else { return nil }
            if collectingKeyHashes {
                merged.keyHashes.insert(RecordStore.evictionKeyID(of: record.key))
            }
            merge(copy: record, from: horizons[record.partition], &merged, &context)
            remaining = UnsafeRawBufferPointer(rebasing: remaining[record.size...])
        }
        return merged
    }

}
