package import GrepvineDistCore

/// The result of `RecordStore.merge`, through which every write enters the store (rule W1).
package enum MergeOutcome: Hashable, Sendable {
    /// The record was stored.
    case accepted
    /// This version is already stored. Equivalent to `accepted`.
    case identical
    /// This version is already stored with a different value, so a writer has reused a version
    /// (rule V2).
    case conflictingValue
    /// The record was not stored, because the stored version is higher than the record's or the
    /// expected one.
    case superseded(GrepvineVersion)
    /// The record was rejected, because versions of the key up to this timestamp may have been
    /// evicted and must not return (rule E1).
    case evicted(HybridTimestamp)
    /// The store is out of memory or disk space; nothing was written.
    case overloaded
}

/// The result of scrubbing one partition.
package struct ScrubOutcome: Hashable, Sendable {
    package var records = 0
    /// Whether the incrementally maintained digest or counters disagreed with the records and were
    /// corrected.
    package var isMiscounted = false
    /// The number of records that failed validation. Those with a usable header are removed, so
    /// that anti-entropy restores them from the other replicas.
    package var corrupt = 0
}
