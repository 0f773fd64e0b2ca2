import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage
import GrepvineTransport

/// Learning of newer topologies, and taking them over (P4).
extension Formation {
    /// Whether a topology is a newer one of this node's cluster, with this node in it.
    mutating func accepts(_ new: Topology, _ ground: inout Ground) -> Bool {
        if let current = ground.topology {
            guard new.clusterID == current.clusterID else {
                ground.log(
                    .error, "foreign-cluster",
                    ["mine": .text("\(current.clusterID)"), "theirs": .text("\(new.clusterID)")])
                return false
            }
            guard new.epoch > current.epoch else { return false }
        }
        guard new.cluster == ground.configuration.cluster else { return false }
        guard new.position(of: ground.id) != nil else {
            meet(new, &ground)
            return false
        }
        return true
    }

    /// Replaces the topology by one that `accepts` has approved.
    mutating func adopt(_ new: Topology, _ ground: inout Ground) {
        ground.topology = new
        ground.isSoleOwner = new.members.count == 1
        if ground.isSoleOwner { ground.keeping.waitsForTime = false }
        self = Formation(generator: generator)
        ground.time.members = new.members.count
        ground.time.look(at: ground.now.instant)
        ground.persist()
        ground.log(
            .info, "topology-adopted",
            ["epoch": .count(Int(clamping: new.epoch)), "members": .count(new.members.count)])
        ground.gossip.keep(new.members.map(\.id))
        ground.gossip.remember(new.members.map(Self.unheard), now: ground.now.instant)
        if new.epoch > ground.gossip.members.map(\.metadata.topologyEpoch).max() ?? 0 {
            ground.gossip.broadcast(.topology, TopologyNews(new).encoded, now: ground.now.instant)
        }
        ground.updatePeers()
        if !ground.isSoleOwner, !ground.store.remembersPast {
            // An earlier life may have taken stamps that were ahead of its time (V3). There was
            // none when this one has formed the cluster.
            let isFirst = new.epoch == 1 && new.member(ground.id)?.bootEpoch == ground.bootEpoch
            if isFirst {
                ground.remember(after: HybridClock(rawValue: 0))
            } else if ground.recoveryTracker != nil {
                // Alone until now, it has seen every write itself.
                ground.remember(after: ground.clock.latest)
            } else {
                ground.rememberFromNow()
            }
        }
    }

    /// A member of the topology before this node has heard of it: looked for at its last address,
    /// so that halves of a cluster that started apart find each other (S3).
    static func unheard(_ member: Member) -> Claim {
        Claim(
            id: member.id, name: member.name, address: member.address,
            standing: Standing(bootEpoch: 0, incarnation: 0, liveness: .dead))
    }

    /// Asks a member that gossips a newer topology for it.
    mutating func followTopology(_ ground: inout Ground) {
        for member in ground.gossip.members
        where member.id != ground.id && member.liveness == .alive {
            let theirs = member.metadata.clusterID
            guard theirs != NodeID.none else { continue }
            if let topology = ground.topology {
                guard theirs == topology.clusterID, member.metadata.topologyEpoch > topology.epoch
                else { continue }
            }
            pullTopology(from: member.id, &ground)
        }
    }

    mutating func pullTopology(from peer: NodeID, _ ground: inout Ground) {
        let earlier = asked[peer] ?? .start
        guard ground.peers[peer]?.isLinked == true,
            ground.now.instant >= earlier + ground.timeouts.retry
        else { return }
        asked[peer] = ground.now.instant
        _ = ground.send(TopologyPullMessage(), ground.nextID(), to: peer)
    }

    /// The peer has answered or is gone: it may be asked for its topology again at once.
    mutating func stopWaiting(for peer: NodeID) { asked[peer] = nil }

    /// A member gossips that it has adopted a topology.
    mutating func onTopologyNews(_ news: TopologyNews, from peer: NodeID, _ ground: inout Ground) {
        guard let topology = ground.topology, news.clusterID == topology.clusterID,
            news.epoch > topology.epoch
        else { return }
        pullTopology(from: peer, &ground)
    }

    /// What others must know of this node, for gossip to carry.
    func updateMetadata(_ ground: inout Ground) {
        var metadata = ground.gossip.metadata
        metadata.respPort = ground.configuration.respPort
        metadata.httpPort = ground.configuration.httpPort
        metadata.zone = ground.configuration.zone
        metadata.host = ground.configuration.host
        metadata.weight = ground.configuration.weight
        metadata.protocolMinimum = ProtocolVersion.supported.lowerBound
        metadata.protocolMaximum = ProtocolVersion.supported.upperBound
        metadata.clusterID = ground.topology?.clusterID ?? NodeID.none
        metadata.topologyEpoch = ground.topology?.epoch ?? 0
        metadata.topologyDigest = ground.topology?.digest ?? 0
        metadata.viewDigest = view
        metadata.recovering = UInt16(max(ground.unsynced, ground.keeping.waitsForTime ? 1 : 0))
        guard metadata != ground.gossip.metadata else { return }
        ground.gossip.update(metadata: metadata, now: ground.now.instant)
    }
}
