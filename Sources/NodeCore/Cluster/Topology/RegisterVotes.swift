package import GrepvineDistCore

/// A council member's Paxos acceptor state for the topology of the next epoch. It is on disk before
/// any reply that depends on it is sent, and is cleared when the node adopts a newer topology.
package struct RegisterVotes: Hashable, Sendable, WireStruct {
    package static let layout = WireLayout(Self.init, \.promised, \.accepted)

    /// The highest ballot promised. Proposals with lower ballots are rejected.
    var promised = GrepvineVersion.zero
    package var accepted: Proposal?

    /// A topology that was proposed under a ballot.
    package struct Proposal: Hashable, Sendable, WireStruct {
        package static let layout = WireLayout(Self.init, \.ballot, \.topology)

        package var ballot: GrepvineVersion
        package var topology: Topology
    }

    /// Keeps the higher promise and the proposal with the higher ballot.
    mutating func merge(_ other: RegisterVotes) {
        promised = max(promised, other.promised)
        if other.accepted?.ballot ?? .zero > accepted?.ballot ?? .zero { accepted = other.accepted }
    }
}
