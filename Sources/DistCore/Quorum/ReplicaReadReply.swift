/// One replica's reply to a read: the key's version and state, and optionally the record.
package struct ReplicaReadReply: Hashable, Sendable {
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
    package var state: State
    /// The full record, if it was requested and exists.
    package var record: Record?
    /// The replica restarted without some writes that it had acknowledged and is not in sync yet
    /// (rule R5).
    package var isRecovering: Bool
    /// `isRecovering` is set only because the key is locked: a transaction or a round may replace
    /// the record unseen. The reply counts for a round that rewrites the key (rules C2, C3).
    package var isProvisional = false
    /// For an absent key, the partition's stable point. All owners agreed on the data up to this
    /// timestamp, so any version at or below it was deleted and its tombstone purged (rule T4).
    package private(set) var stablePoint = HybridTimestamp(rawValue: 0)

    package init(
        version: GrepvineVersion, state: State, record: Record? = nil, isRecovering: Bool = false
    ) {
        self.version = version
        self.state = state
        self.record = record
        self.isRecovering = isRecovering
    }

    package static func absent(
        stablePoint: HybridTimestamp = HybridTimestamp(rawValue: 0), isRecovering: Bool = false
    ) -> ReplicaReadReply {
        var reply = ReplicaReadReply(version: .zero, state: .absent, isRecovering: isRecovering)
        reply.stablePoint = stablePoint
        return reply
    }

    package static func evicted(
        upTo clock: HybridTimestamp, isRecovering: Bool = false
    ) -> ReplicaReadReply {
        ReplicaReadReply(
            version: GrepvineVersion.upperBound(clock), state: .evicted, isRecovering: isRecovering)
    }

    /// Creates the reply of a replica that stores `record`.
    package init(
        _ record: Record, at time: GrepvineTime, withValue: Bool = true, isRecovering: Bool = false
    ) {
        let state: State =
            record.kind == .tombstone ? .tombstone : record.isExpired(at: time) ? .expired : .value
        self.init(
            version: record.version, state: state, record: withValue ? record : nil,
            isRecovering: isRecovering)
    }

    /// Whether the reply needs no further fetch: it carries the record, or the state has no value.
    package var isComplete: Bool { record != nil || state == .tombstone || !isStoredRecord }

    /// Whether the replica stores a record (live, expired or tombstone) that read repair can copy.
    package var isStoredRecord: Bool { state != .absent && state != .evicted }

    /// The record that read repair sends to stale replicas; nil if the value was not fetched.
    package func record(of key: GrepvineKey) -> Record? {
        record ?? (state == .tombstone ? .tombstone(key, version) : nil)
    }

    /// Keeps the reply of an in-sync replica from counting, because its key is locked.
    package mutating func markProvisional() {
        if !isRecovering {
            isRecovering = true
            isProvisional = true
        }
    }
}
