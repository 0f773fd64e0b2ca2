/// The version and state of a key on one replica.
package struct ReplicaReadStatus: Hashable, Sendable {
    /// The state of the key on the replica. The four ways of having no value resolve differently
    /// and must not be conflated.
    package enum State: UInt8, Sendable {
        /// The replica has no record of the key. Any other state wins over this one.
        case absent = 0
        case value = 1
        /// A value past its expiry time, treated as a tombstone with the same version.
        case expired = 2
        case tombstone = 3
        /// The replica may have evicted values up to this version. This reply wins over other
        /// replicas' versions that are not newer, since they may be stale, but deletes nothing
        /// there (rule E1).
        case evicted = 4
    }

    /// The version that the replica holds; `.zero` if the key is absent.
    package var version: GrepvineVersion
    /// For an absent key, the partition's stable point. All owners agreed on the data up to this
    /// timestamp, so any version at or below it was deleted and its tombstone purged (rule T4).
    package private(set) var stablePoint = HybridTimestamp(rawValue: 0)
    package var state: State
    /// The replica restarted without some writes that it had acknowledged and is not in sync yet
    /// (rule R5).
    package var isRecovering: Bool
    /// `isRecovering` is set only because the key is locked: a transaction or a round may replace
    /// the record unseen. The reply counts for a round that rewrites the key (rules C2, C3).
    package var isProvisional = false

    package init(version: GrepvineVersion, state: State, isRecovering: Bool = false) {
        self.version = version
        self.state = state
        self.isRecovering = isRecovering
    }

    package static func absent(
        stablePoint: HybridTimestamp = HybridTimestamp(rawValue: 0), isRecovering: Bool = false
    ) -> ReplicaReadStatus {
        var status = ReplicaReadStatus(version: .zero, state: .absent, isRecovering: isRecovering)
        status.stablePoint = stablePoint
        return status
    }

    package static func evicted(upTo clock: HybridTimestamp, isRecovering: Bool = false)
        -> ReplicaReadStatus
    {
        ReplicaReadStatus(version: .upperBound(clock), state: .evicted, isRecovering: isRecovering)
    }

    /// Whether the replica stores a record (live, expired or tombstone) that read repair can copy.
    package var isStoredRecord: Bool { state != .absent && state != .evicted }

    /// Keeps the reply of an in-sync replica from counting, because its key is locked.
    package mutating func markProvisional() {
        if !isRecovering {
            isRecovering = true
            isProvisional = true
        }
    }

    /// Returns the outcome of a read whose quorum has this status.
    ///
    /// - Parameter record: The record, which a live value must have.
    package func outcome(with record: Record?) -> ReadCoordinator.Outcome {
        switch state {
        case .absent: .absent
        case .tombstone: .tombstone(version)
        case .expired: .expired(version)
        case .evicted: .evicted(version)
        case .value: record.map { .value($0) } ?? .absent
        }
    }
}
