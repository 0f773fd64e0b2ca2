import GrepvineDistCore
import GrepvineStorage

/// What copies from other owners brought.
struct MergedCopies {
    var accepted = 0
    /// Every record is here now, or something newer.
    var isWhole = true
    /// Names of the keys that the sender holds, when they were asked for.
    var names: Set<UInt64> = []
    /// What this node knows to be let go of, for the sender to let go of it as well.
    var decisions: [UInt8] = []
    /// A record found no room.
    var isFull = false

    var result: FetchResult {
        if accepted > 0 || !decisions.isEmpty { return .merged }
        return isFull ? .noRoom : .nothing
    }
}

extension LocalReplica {
    /// Merges records that another owner sent when it stood at `marks`, back to back; nil when the
    /// bytes are not whole records of partitions that are accepted, and then those before are
    /// merged.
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
