package import GrepvineDistCore
import GrepvineGossip

/// How well a member can serve Redis clients, ordered from best to worst.
package enum MemberAvailability: Comparable {
    case inSync
    /// The member serves requests, but relies on other replicas for data that it has not yet
    /// recovered.
    case recovering
    case unavailable
}

extension NodeContext {
    /// The node to report to Redis Cluster clients as the partition's master: the first owner with
    /// the best availability. Nil if no owner is available.
    package func master(of partition: Partition, _ replica: LocalReplica) -> NodeID? {
        var best: (id: NodeID, availability: MemberAvailability)?
        for owner in topology?.establishedOwners(of: partition) ?? [] {
            let availability = self.availability(of: owner, replica)
            if availability == .inSync { return owner }
            if availability < best?.availability ?? .unavailable { best = (owner, availability) }
        }
        return best?.id
    }

    /// The node to which a Redis Cluster client must send its commands for a partition; nil if this
    /// node serves them.
    ///
    /// An owner redirects to the master, so that clients with an old slot map renew it. It does so
    /// only if the master precedes it among the owners, which rules out a cycle of redirections
    /// between nodes that disagree. A plan changes that order, so a present or future owner does
    /// not redirect until the partition has its final owners.
    package func redirectionTarget(for partition: Partition, _ replica: LocalReplica) -> NodeID? {
        guard !routes.isPreferredOwner(of: partition), let master = master(of: partition, replica)
        else { return nil }
        let owners = topology?.owners(of: partition) ?? []
        if topology?.plan != nil, let target = topology?.targetOwners(of: partition),
            target != owners, owners.contains(id) || target.contains(id)
        {
            return nil
        }
        return owners.first { $0 == master || $0 == id } == id ? nil : master
    }

    /// The MOVED error for a slot; nil if this node serves it. If no owner is reachable, a command
    /// runs on this node, which reports the failure.
    package func redirection(for slot: Slot, _ replica: LocalReplica) -> String? {
        guard let target = redirectionTarget(for: slot.partition, replica),
            let owner = topology?.member(target)
        else { return nil }
        let endpoint = endpoint(of: owner)
        return "MOVED \(slot.number) \(endpoint.address.host):\(endpoint.respPort)"
    }

    /// Returns a member's availability. A peer without a Redis port counts as unavailable.
    package func availability(of member: NodeID, _ replica: LocalReplica) -> MemberAvailability {
        if member == id { return replica.isInSync ? .inSync : .recovering }
        guard let peer = peers[member], peer.isReachable, let seen = gossip.member(member),
            seen.metadataVersion == 0 || seen.metadata.respPort > 0
        else { return .unavailable }
        if peer.isReportCurrent, let report = peer.report {
            return report.isInSync ? .inSync : .recovering
        }
        // Gossip may still describe the peer's previous boot. It decides only for a peer whose
        // report has not arrived in time.
        let awaitsReport = now.instant < peer.connectedAt + .seconds(1)
        return !awaitsReport && seen.metadata.recovering == 0 ? .inSync : .recovering
    }

    /// The address and Redis port at which clients reach a member now, which may differ from those
    /// recorded in the topology.
    package func endpoint(of member: Member) -> (address: GrepvineAddress, respPort: UInt16) {
        guard member.id != id else { return ownEndpoint }
        guard let seen = gossip.member(member.id), seen.metadataVersion > 0 else {
            return (member.address, member.respPort)
        }
        let advertised = ClientEndpoint(seen.metadata)
        return (advertised.replacing(seen.address), advertised.respPort ?? seen.metadata.respPort)
    }
}
