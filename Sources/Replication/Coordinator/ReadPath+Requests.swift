package import GrepvineDistCore
import GrepvineStorage

/// Estimates of the memory that clients' reads take.
extension ReadPath {

    /// Estimates the size in bytes of the value that a read of the key will return. Other replicas
    /// may have a newer value, and the size is guessed for keys that this node does not own.
    /// Returns 0 for an owned key while the store has no large records, because the limit on the
    /// number of requests then suffices.
    package func expectedBytes(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Int {
        if !replica.store.hasLargeRecords, context.isOwner(of: hash.partition) { return 0 }
        if let record = replica.store.find(key, hash) { return record.valueLength }
        guard !context.isOwner(of: hash.partition) else { return 0 }
        // The minimum is only a precaution, and must not make the read wait.
        return max(
            valueSizeEstimate, min(Self.minRemoteValueEstimate, context.budget.minLargeSize - 1))
    }

    /// Minimum size in bytes assumed for a value on another node. It keeps a client's concurrent
    /// remote reads few enough that replicas can send the replies even if all values have the
    /// maximum size.
    private static let minRemoteValueEstimate = 128 << 10
}
