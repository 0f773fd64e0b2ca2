package import GrepvineDistCore
import GrepvineGossip

/// How well a member can serve Redis clients, ordered from best to worst.
package enum Serving: Int, Comparable {
    case whole
    /// The member serves requests, but relies on other replicas for data that it has not yet
    /// recovered.
    case filling
    case away

    package static func < (left: Serving, right: Serving) -> Bool { left.rawValue < right.rawValue }
}

extension NodeContext {
    /// The node to report to Redis Cluster clients as the partition's master: the first owner with
    /// the best availability. Nil if no owner is available.
    package func master(of partition: Partition, _ replica: borrowing LocalReplica) -> NodeID? {
        var best: (id: NodeID, standing: Serving)?
        for owner in topology?.owners(of: partition) ?? [] {
            let standing = standing(of: owner, replica)
            if standing == .whole { return owner }
            if standing < best?.standing ?? .away { best = (owner, standing) }
        }
        return best?.id
    }

    /// Returns a member's availability. A peer without a Redis port counts as unavailable.
    package func standing(of member: NodeID, _ replica: borrowing LocalReplica) -> Serving {
        if member == id { return replica.unsynced == 0 ? .whole : .filling }
        guard isReachable(member), let seen = gossip.member(member),
            seen.metadataVersion == 0 || seen.metadata.respPort > 0
        else { return .away }
        return seen.metadata.recovering == 0 ? .whole : .filling
    }

    /// A member's current address and Redis port, which may differ from those recorded in the
    /// topology.
    package func face(of member: Member) -> (address: Address, respPort: UInt16) {
        guard member.id != id else { return (configuration.address, configuration.respPort) }
        guard let seen = gossip.member(member.id), seen.metadataVersion > 0 else {
            return (member.address, member.respPort)
        }
        return (seen.address, seen.metadata.respPort)
    }
}
