package import GrepvineDistCore
import GrepvineStorage

/// The state that a node reports to its peers (docs/design/topology.md).
package struct MemberReport: Equatable, WireStruct {
    package static let layout = WireLayout(
        Self.init, \.settings, \.isInSync, \.knowsNonEvictingMember, \.marker, \.startedFrom,
        \.flagValues, \.isDiskFull, \.isOutOfDescriptors, \.hasSpilledValues, \.lacksReads)

    var settings: MemberSettings
    /// Whether the node has a topology and all its partitions count towards quorums.
    package var isInSync: Bool
    /// Whether the node has `noeviction`, or has heard from a member with another policy.
    var knowsNonEvictingMember: Bool
    var marker: ProgressMarker
    /// See `ProgressMarkers.startedFrom`.
    var startedFrom: ProgressMarker?
    /// See `NodeFlags.values`. Sent only until the cluster has settings.
    var flagValues: [String: String]?
    /// The encoding of `shortage`. Both together stand for mappings.
    var isDiskFull = false
    var isOutOfDescriptors = false
    /// Whether the node has values on disk only, which `s3fifo` would delete.
    var hasSpilledValues = false
    /// Whether the node was absent, and does not know yet which keys are in use (rule E2).
    var lacksReads = false

    /// What keeps the node from adding a segment.
    var shortage: Shortage? {
        get {
            guard isDiskFull else { return isOutOfDescriptors ? .descriptors : nil }
            return isOutOfDescriptors ? .mappings : .diskSpace
        }
        set {
            isDiskFull = newValue == .diskSpace || newValue == .mappings
            isOutOfDescriptors = newValue == .descriptors || newValue == .mappings
        }
    }

    package var isValid: Bool {
        guard let flagValues else { return true }
        return flagValues.count < 256
            && flagValues.allSatisfy { max($0.utf8.count, $1.utf8.count) < 256 }
    }
}

/// Carries the sender's report, and the progress markers that it remembers of the receiver and of
/// the members that it cannot reach.
package struct MemberReportMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.memberReport
    package static let layout = WireLayout(Self.init, \.report, \.markers)

    var report: MemberReport
    var markers: [NodeID: ProgressMarker] = [:]
}
