package import GrepvineDistCore

/// Reply to `clock` with the sender's wall-clock time and, if it knows it, the cluster time.
/// It also has the sender's `MajorityDistance`.
package struct ClockReplyMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.clockReply
    package static let layout = WireLayout(
        Self.init, \.reading, \.majorityRoundTrip, \.isDistant, \.grantingBoot, \.nextCouncil)

    var reading: ClusterTime.ClockReading
    var majorityRoundTrip: Duration?
    var isDistant = false
    /// The sender's boot epoch if the reply grants a membership lease.
    var grantingBoot: UInt64?
    /// `MembershipLease.Grant.nextCouncil`.
    var nextCouncil: [NodeID] = []

    /// The bound on the round trip keeps its multiples from overflowing.
    package var isValid: Bool {
        nextCouncil.count < 256 && majorityRoundTrip ?? .zero < .nanoseconds(1 << 50)
    }
}

extension ClusterTime.ClockReading: WireStruct {
    package static let layout = WireLayout(Self.init, \.wall, \.clusterTime)
}
