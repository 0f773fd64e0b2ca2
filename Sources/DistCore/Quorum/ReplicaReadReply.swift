/// One replica's reply to a read: the key's status, and optionally the record.
package struct ReplicaReadReply: Hashable, Sendable {
    package typealias State = ReplicaReadStatus.State

    package var status: ReplicaReadStatus
    /// The full record, if it was requested and exists.
    package var record: Record?

    package init(_ status: ReplicaReadStatus, record: Record? = nil) {
        self.status = status
        self.record = record
    }

    package init(
        version: GrepvineVersion, state: State, record: Record? = nil, isRecovering: Bool = false
    ) {
        let status = ReplicaReadStatus(version: version, state: state, isRecovering: isRecovering)
        self.init(status, record: record)
    }

    package static func absent(
        stablePoint: HybridTimestamp = HybridTimestamp(rawValue: 0), isRecovering: Bool = false
    ) -> ReplicaReadReply {
        ReplicaReadReply(.absent(stablePoint: stablePoint, isRecovering: isRecovering))
    }

    package static func evicted(
        upTo clock: HybridTimestamp, isRecovering: Bool = false
    ) -> ReplicaReadReply {
        ReplicaReadReply(.evicted(upTo: clock, isRecovering: isRecovering))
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

    package var version: GrepvineVersion { status.version }
    package var state: State { status.state }
    package var stablePoint: HybridTimestamp { status.stablePoint }
    package var isRecovering: Bool { status.isRecovering }
    package var isProvisional: Bool { status.isProvisional }
    package var isStoredRecord: Bool { status.isStoredRecord }

    /// Whether the reply needs no further fetch: it carries the record, or the state has no value.
    package var isComplete: Bool { record != nil || state == .tombstone || !isStoredRecord }

    /// The record that read repair sends to stale replicas; nil if the value was not fetched.
    package func record(of key: GrepvineKey) -> Record? {
        record ?? (state == .tombstone ? .tombstone(key, version) : nil)
    }
}
