package import GrepvineDistCore
import GrepvineGossip

/// What a client gets from a member, best first.
package enum Serving: Int, Comparable {
    case whole
    /// The member serves, and asks others for what it still lacks.
    case filling
    case away

    package static func < (left: Serving, right: Serving) -> Bool { left.rawValue < right.rawValue }
}

extension NodeContext {
    /// The node that clients are sent to with keys of the partition; nil when no owner can be
    /// reached.
    package func master(of partition: Partition, _ replica: borrowing LocalReplica) -> NodeID? {
        var best: (id: NodeID, standing: Serving)?
        for owner in topology?.owners(of: partition) ?? [] {
            let standing = standing(of: owner, replica)
            if standing == .whole { return owner }
            if standing < best?.standing ?? .away { best = (owner, standing) }
        }
        return best?.id
    }

    /// A member without a Redis port is away to those who ask for one.
    package func standing(of member: NodeID, _ replica: borrowing LocalReplica) -> Serving {
        if member == id { return replica.unsynced == 0 ? .whole : .filling }
        guard isReachable(member), let seen = gossip.member(member),
            seen.metadataVersion == 0 || seen.metadata.respPort > 0
        else { return .away }
        return seen.metadata.recovering == 0 ? .whole : .filling
    }

    /// Where a member is now, which may not be where it was when the topology was made.
    package func face(of member: Member) -> (address: Address, respPort: UInt16) {
        guard member.id != id else { return (configuration.address, configuration.respPort) }
        guard let seen = gossip.member(member.id), seen.metadataVersion > 0 else {
            return (member.address, member.respPort)
        }
        return (seen.address, seen.metadata.respPort)
    }
}
