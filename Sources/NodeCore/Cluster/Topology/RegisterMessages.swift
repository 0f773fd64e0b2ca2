package import GrepvineDistCore

/// `registerRequest`: a request to a council member about the topology that follows the epoch in
/// the frame header.
package struct RegisterRequest: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.registerRequest
    package static let layout = WireLayout(Self.init, \.phase, \.votes, \.awaitsLeases)

    /// A read, which changes nothing, or phase 1 or 2 of Paxos.
    enum Phase: UInt8, WireValue { case read, prepare, accept }

    var phase: Phase
    /// The ballot to promise and, in phase 2, the proposal to accept.
    var votes = RegisterVotes()
    /// Whether a voter must wait for the leases of the members that the proposal removes (rule M7).
    var awaitsLeases = false

    package var isValid: Bool { (phase == .accept) == (votes.accepted != nil) }
}

/// `registerReply`: a council member's votes after it has handled a `RegisterRequest`. They are nil
/// if the member may have lost its votes in a restart.
package struct RegisterReply: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.registerReply
    package static let layout = WireLayout(Self.init, \.votes)

    var votes: RegisterVotes?
}
