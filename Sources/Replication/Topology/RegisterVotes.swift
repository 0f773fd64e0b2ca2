import GrepvineDistCore
import GrepvineTransport

/// A council member's Paxos acceptor state for the topology of the next epoch. It is on disk before
/// any reply that depends on it is sent, and is cleared when the node adopts a newer topology.
package struct RegisterVotes: Hashable, Sendable {
    /// The highest ballot promised. Proposals with lower ballots are rejected.
    var promised = GrepvineVersion.zero
    var accepted: Proposal?

    /// A topology that was proposed under a ballot.
    struct Proposal: Hashable, Sendable {
        var ballot: GrepvineVersion
        var topology: Topology
    }

    package init() {}

    /// Keeps the higher promise and the proposal with the higher ballot.
    mutating func merge(_ other: RegisterVotes) {
        promised = max(promised, other.promised)
        if other.accepted?.ballot ?? .zero > accepted?.ballot ?? .zero { accepted = other.accepted }
    }

    /// Encodes the two ballots, followed by the accepted topology if there is one.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 32)
        for ballot in [promised, accepted?.ballot ?? .zero] {
            writer.write(ballot)
        }
        if let accepted { writer.write(raw: TopologyMessage(accepted.topology).encoded()) }
        return writer.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 32 else { return nil }
        promised = body.version(at: 0)
        guard body.count > 32 || body.version(at: 16) != .zero else { return }
        guard let message = TopologyMessage(decoding: UnsafeRawBufferPointer(rebasing: body[32...]))
        else { return nil }
        accepted = Proposal(ballot: body.version(at: 16), topology: message.topology)
    }
}
