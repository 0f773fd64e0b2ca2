/// `registerRequest`: a request to a council member about the topology that follows the epoch in
/// the frame header. The body is one byte for the phase and `awaitsLeases`, followed by `votes`.
package struct RegisterRequest: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.registerRequest

    /// A read, which changes nothing, or phase 1 or 2 of Paxos.
    enum Phase: UInt8 { case read, prepare, accept }

    var phase: Phase
    /// The ballot to promise and, in phase 2, the proposal to accept.
    var votes = RegisterVotes()
    /// Whether a voter must wait for the leases of the members that the proposal removes (rule M7).
    var awaitsLeases = false

    init(_ phase: Phase, _ votes: RegisterVotes = RegisterVotes()) {
        (self.phase, self.votes) = (phase, votes)
    }

    package func encoded() -> [UInt8] {
        [phase.rawValue | (awaitsLeases ? 0x80 : 0)] + votes.encoded()
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard let first = body.first, let phase = Phase(rawValue: first & 0x7f),
            let votes = RegisterVotes(decoding: UnsafeRawBufferPointer(rebasing: body[1...])),
            (phase == .accept) == (votes.accepted != nil)
        else { return nil }
        self.init(phase, votes)
        awaitsLeases = first & 0x80 != 0
    }
}

/// `registerReply`: a council member's votes after it has handled a `RegisterRequest`. The body is
/// empty if the member may have lost its votes in a restart.
package struct RegisterReply: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.registerReply

    var votes: RegisterVotes?

    init(_ votes: RegisterVotes?) { self.votes = votes }

    package func encoded() -> [UInt8] { votes?.encoded() ?? [] }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard !body.isEmpty else { return }
        guard let votes = RegisterVotes(decoding: body) else { return nil }
        self.votes = votes
    }
}
