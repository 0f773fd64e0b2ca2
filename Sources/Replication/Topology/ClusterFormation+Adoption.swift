package import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage
import GrepvineTransport

/// Discovery and adoption of newer topologies (rule P4).
extension ClusterFormation {
    /// Whether `new` is a newer topology of this node's cluster that this node can adopt. A node
    /// that it leaves out adopts it only after it has given up all of its partitions.
    package mutating func accepts(_ new: Topology, _ context: inout NodeContext) -> Bool {
        if let current = context.topology {
            guard new.clusterID == current.clusterID else {
                context.log(
                    .error, "foreign-cluster",
                    [
                        "local_id": .text("\(current.clusterID)"),
                        "remote_id": .text("\(new.clusterID)"),
                    ])
                return false
            }
            if new.epoch == current.epoch, new.digest != current.digest {
                let hint =
                    "a peer has another topology for this epoch, as after remove --force on both"
                    + " sides of a network partition; stop the nodes of one side"
                context.log(
                    .error, "topology-diverged",
                    ["epoch": .count(Int(clamping: new.epoch)), "hint": .text(hint)])
            }
            guard new.epoch > current.epoch else { return false }
        } else if let known = foreignTopology, known.clusterID == new.clusterID,
            known.epoch > new.epoch
        {
            // A member that lags behind may still list this node, which has left since.
            return false
        }
        guard new.cluster == context.configuration.cluster else { return false }
        guard new.position(of: context.id) == nil else { return true }
        guard let current = context.topology else {
            observeCluster(new, &context)
            return false
        }
        guard current.partitions(ownedBy: context.id).isEmpty else {
            stopAsRemoved(from: current, &context)
            return false
        }
        return true
    }

    /// Stops a node whose partitions were reassigned while it was away. Its records stay on disk,
    /// because they may be the last copy of partitions that the cluster has given up.
    private mutating func stopAsRemoved(from topology: Topology, _ context: inout NodeContext) {
        guard !isRemoved else { return }
        isRemoved = true
        let reason =
            "node \(context.configuration.name) is no longer a member of cluster"
            + " \(topology.cluster); to join again, start it with an empty data directory"
        let wasLeaving = topology.member(context.id)?.state == .leaving
        context.log(wasLeaving ? .info : .error, "member-removed", ["reason": .text(reason)])
        context.effects.append(wasLeaving ? .shutDown : .halt(reason))
    }

    /// Replaces the topology by one that `accepts` has approved.
    package mutating func adopt(
        _ new: Topology, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let isFirst = context.topology == nil
        context.topology = new
        // A cluster that shrinks to one member changes this later; see `Node.tickRebalancing`.
        context.isSoleOwner = new.members.count == 1 && (isFirst || context.isSoleOwner)
        let isFirstBoot = new.member(context.id)?.bootEpoch == context.bootEpoch
        if isFirst, isFirstBoot || new.members.count == 1 {
            context.votes = context.votes ?? RegisterVotes()
            context.topologyVerifiedAt = .start
        }
        if context.isSoleOwner { replica.partitions.endWaitForTime() }
        self = ClusterFormation(generator: generator)
        context.time.members = new.members.count { $0.state != .joining }
        context.time.evaluate(at: context.now.instant)
        context.persist()
        context.log(
            isFirst || new.plan == nil ? .info : .debug, "topology-adopted",
            ["epoch": .count(Int(clamping: new.epoch)), "members": .count(new.members.count)])
        context.gossip.pin(new.members.map(\.id))
        context.gossip.restoreMembers(
            new.members.map(Self.placeholderUpdate), now: context.now.instant)
        if new.epoch > context.gossip.members.map(\.metadata.topologyEpoch).max() ?? 0 {
            context.gossip.broadcast(
                .topology, TopologyAnnouncement(new).encoded, now: context.now.instant)
        }
        context.updatePeers()
        if !context.isSoleOwner, !replica.store.hasVersionHistory {
            // Choose the timestamp after which this replica's history of overwritten versions is
            // complete. A previous boot may have accepted timestamps that are still in the future
            // (rule V3), but there was none if this boot formed or joined the cluster.
            if isFirst, isFirstBoot {
                replica.startHistory(after: HybridTimestamp(rawValue: 0))
            } else if replica.partitions.hasTopology {
                // This node was the only member until now, so it has seen every write.
                replica.startHistory(after: context.clock.latest)
            } else {
                replica.startHistoryAfterRestart(context)
            }
        }
    }

    /// A membership update that marks a member as dead until gossip hears from it. Dead members are
    /// still probed at their last address, so halves of a cluster that started apart find each
    /// other (rule S3).
    static func placeholderUpdate(_ member: Member) -> MembershipUpdate {
        MembershipUpdate(
            id: member.id, name: member.name, address: member.address,
            state: MemberState(bootEpoch: 0, incarnation: 0, liveness: .dead))
    }

    /// Requests the topology from each live member that gossips a newer one.
    package mutating func pullNewerTopology(_ context: inout NodeContext) {
        for member in context.gossip.members
        where member.id != context.id && member.liveness == .alive {
            let theirs = member.metadata.clusterID
            guard theirs != NodeID.none else { continue }
            if let topology = context.topology {
                guard theirs == topology.clusterID, member.metadata.topologyEpoch > topology.epoch
                else { continue }
            }
            pullTopology(from: member.id, &context)
        }
    }

    package mutating func pullTopology(from peer: NodeID, _ context: inout NodeContext) {
        let lastPull = lastPullAt[peer] ?? .start
        guard context.peers[peer]?.isConnected == true,
            context.now.instant >= lastPull + context.timeouts.retry
        else { return }
        lastPullAt[peer] = context.now.instant
        _ = context.send(TopologyPullMessage(), context.nextID(), to: peer)
    }

    /// Allows an immediate new topology request to the peer, after it has replied or disconnected.
    package mutating func stopWaiting(for peer: NodeID) { lastPullAt[peer] = nil }

    package mutating func linkUp(_ peer: NodeID, _ context: inout NodeContext) {
        if context.topology == nil {
            pullNewerTopology(&context)
        } else {
            context.sendTopology(to: peer)
        }
    }

    package mutating func linkDown(_ peer: NodeID) { stopWaiting(for: peer) }

    /// Pulls the topology from a member that announces a newer epoch.
    package mutating func onTopologyAnnouncement(
        _ announcement: TopologyAnnouncement, from peer: NodeID, _ context: inout NodeContext
    ) {
        guard let topology = context.topology, announcement.clusterID == topology.clusterID,
            announcement.epoch > topology.epoch
        else { return }
        pullTopology(from: peer, &context)
    }

    /// Refreshes the metadata that this node gossips about itself.
    package func updateMetadata(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        var metadata = context.gossip.metadata
        metadata.respPort = context.configuration.respPort
        metadata.httpPort = context.configuration.httpPort
        metadata.zone = context.configuration.zone
        metadata.host = context.configuration.host
        metadata.weight = context.configuration.weight
        metadata.minProtocolVersion = ProtocolVersion.supported.lowerBound
        metadata.maxProtocolVersion = ProtocolVersion.supported.upperBound
        metadata.clusterID = context.topology?.clusterID ?? NodeID.none
        metadata.topologyEpoch = context.topology?.epoch ?? 0
        metadata.topologyDigest = context.topology?.digest ?? 0
        metadata.extra = ClientEndpoint(context.configuration).extra(
            process: context.configuration.process)
        metadata.viewDigest = view
        metadata.recovering = UInt16(
            max(replica.recoveringCount, replica.partitions.waitsForTime ? 1 : 0))
        guard metadata != context.gossip.metadata else { return }
        context.gossip.update(metadata: metadata, now: context.now.instant)
    }
}

extension Topology {
    /// Returns the partitions whose owners have changed since an earlier topology.
    package func partitionsChanged(since old: Topology) -> PartitionSet {
        PartitionSet(
            Partition.all.filter {
                changedAt($0) > old.epoch || owners(of: $0) != old.owners(of: $0)
            })
    }
}
