package import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Status reports about this node and its view of the cluster.
extension Node {
    /// The status of the topology's members and of other nodes known through gossip, sorted by ID.
    package func members() -> [MemberStatus] {
        var ids = Set(context.topology?.members.map(\.id) ?? [])
        // Omit dead nodes that are not part of the topology.
        ids.formUnion(
            context.gossip.members.filter { context.topology == nil || $0.liveness.isLive }.map(
                \.id))
        return ids.sorted().map { status(of: $0) }
    }

    private func status(of node: NodeID) -> MemberStatus {
        let seen = context.gossip.member(node)
        let member = context.topology?.member(node)
        let isSelf = node == context.id
        var status = MemberStatus(
            id: node, name: seen?.name ?? member?.name ?? "",
            address: seen?.address ?? member?.address ?? context.configuration.address,
            respPort: seen?.metadata.respPort ?? member?.respPort ?? 0,
            httpPort: seen?.metadata.httpPort ?? member?.httpPort ?? 0,
            zone: member?.zone ?? seen?.metadata.zone ?? "",
            liveness: isSelf ? .alive : seen?.liveness ?? .dead,
            incarnation: seen?.incarnation ?? 0,
            bootEpoch: isSelf ? context.bootEpoch : seen?.bootEpoch ?? member?.bootEpoch ?? 0,
            ownedPartitions: context.topology?.partitions(ownedBy: node).count ?? 0,
            recoveringPartitions: isSelf
                ? replica.recoveringCount : Int(seen?.metadata.recovering ?? 0))
        status.accusers = seen?.accusers ?? 0
        status.roundTripTime = seen?.roundTrip
        status.requestLatency = context.peers[node]?.health.latency
        status.isAvoided = context.peers[node]?.health.isBreakerOpen ?? false
        status.clockOffset = isSelf ? context.time.skew : context.time.skew(of: node)
        if let seen, seen.metadataVersion > 0 { status.protocolVersions = seen.metadata.protocols }
        return status
    }

    func keyPlacement(of key: Key) -> Response {
        guard let topology = context.topology else { return .failure(notReadyFailure) }
        if let failure = context.failure(ofKey: key.bytes) { return .failure(failure) }
        let slot = Slot(of: key)
        let owners = topology.owners(of: slot.partition)
        return .explanation(
            KeyPlacement(
                key: key, slot: slot, partition: slot.partition, epoch: topology.epoch,
                owners: owners.map { status(of: $0) },
                route: route(to: owners, of: slot.partition)
                    + move(of: slot.partition, in: topology))
        )
    }

    /// Describes the partition's current or next move; empty if there is none.
    private func move(of partition: Partition, in topology: Topology) -> String {
        guard let move = topology.move(of: partition) ?? topology.nextMove(of: partition) else {
            return ""
        }
        guard move != .catchUp else { return "; the owners have yet to catch up after a removal" }
        let source = move.source.map { " from \(context.name(of: $0))" } ?? ""
        let destination = move.destination.map { " to \(context.name(of: $0))" } ?? ""
        let verb = topology.isJoint(partition) ? "is moving" : "will move"
        return "; a replica \(verb)\(source)\(destination)"
    }

    private func route(to owners: [NodeID], of partition: Partition) -> String {
        let read = context.configuration.readConsistency
        let write = context.configuration.writeConsistency
        let first =
            owners.contains(context.id)
            ? "this node owns the key and serves it" : "this node forwards requests"
        let live = owners.filter { context.isReachable($0) }.count
        return "\(first); \(live) of \(owners.count) owners are reachable; a read at"
            + " \(read.rawValue) waits for \(context.repliesNeeded(at: read, for: partition)),"
            + " a write at \(write.rawValue) goes to all and waits for"
            + " \(context.repliesNeeded(at: write, for: partition))"
    }

    mutating func handleRepairRequest(_ request: RepairRequest) -> Response {
        guard context.topology != nil else { return .failure(notReadyFailure) }
        if let failure = antiEntropy.start(request, &context) { return .failure(failure) }
        return .repair(repairReport(of: request.partition))
    }

    /// - Parameter partition: Nil to report on all partitions that this node shares with other
    ///   nodes.
    func repairReport(of partition: Partition?) -> RepairReport {
        var report = antiEntropy.report(of: partition, context, replica)
        report.hints = handoff.count
        return report
    }

    /// A health summary for operators: the most important problem, if any, the key count and the
    /// memory usage.
    package var health: NodeHealth {
        var health = NodeHealth()
        let behind = replica.partitions.behindCount
        let condition =
            notReadyReason.map { "not ready: \($0)" } ?? problem ?? connectivityWarning
            ?? (behind > 0 ? "catching up: \(behind) partitions may be missing writes" : nil)
            ?? context.locationProblem
        health.problem = secondClusterWarning ?? SettingsComparison(context)?.problem ?? condition
        health.keys = ownedKeys
        health.memory = replica.store.usedBytes
        health.memoryLimit = replica.store.maxUsedBytes
        health.evicts = context.limits.eviction != .noeviction
        health.evictableBytes = replica.store.evictableBytes
        health.evictions = Int(clamping: replica.store.statistics.evictions.unread)
        return health
    }

    /// A warning about nodes of another cluster with the same name that are alive according to
    /// gossip or have tried to connect in the last ten seconds; nil if there are none.
    private var secondClusterWarning: String? {
        guard let topology = context.topology else { return nil }
        let own = context.id
        var names = context.gossip.members.filter {
            $0.id != own && $0.liveness == .alive && $0.metadataVersion > 0
                && ![NodeID.none, topology.clusterID].contains($0.metadata.clusterID)
        }.map(\.name)
        if names.isEmpty, let hello = context.lastForeignHello,
            context.now.instant < hello.at + .seconds(10)
        {
            names = [hello.node]
        }
        guard !names.isEmpty else { return nil }
        return
            "a second cluster named \(topology.cluster) runs on \(names.shortList), with separate"
            + " data; restart the nodes of the unwanted one with --seeds, without --expect and with"
            + " an empty data directory"
    }

    /// A warning about members that gossip reports as alive, but that this node has not heard from
    /// for five seconds; nil if there are none.
    private var connectivityWarning: String? {
        let (now, threshold) = (context.now.instant, Duration.seconds(5))
        let unreachable = context.peers.all.filter { peer in
            guard peer.liveness == .alive, context.topology?.member(peer.id) != nil else {
                return false
            }
            return peer.isConnected
                ? clockSync.isUnresponsive(peer.id, for: threshold, now: now)
                    && !context.isDelivering(peer.id)
                : now - peer.disconnectedAt > threshold
        }
        guard !unreachable.isEmpty else { return nil }
        return "does not reach \(unreachable.map(\.name).shortList), although other members do:"
            + " check the network between them before stopping another node"
    }

    /// Whether any read, write or atomic command is still waiting for its outcome.
    package var hasRequestsInFlight: Bool {
        reads.count > 0 || writes.hasWaitingClients || atomicCommands.hasRequestsInFlight
    }

    /// The reason why the node is not ready to serve requests; nil if it is ready.
    package var notReadyReason: String? {
        if rebalancer.hasLeft { return "this node has left the cluster" }
        if context.topology == nil { return notReadyFailure.message }
        if !context.time.isKnown, !context.isSoleOwner {
            return "synchronising its clock with the other members"
        }
        if replica.recoveringCount > 0 {
            return "recovering \(replica.recoveringCount) partitions from their other owners"
                + (recovery.lacksSpace(replica) ? ", but \(ReplicaRecovery.spaceAdvice)" : "")
        }
        return quorumLossReason ?? partitionLossReason
    }

    /// Describes the loss of most keys, which a single failure causes with two replicas; nil if at
    /// least half of the partitions have enough reachable owners for the default read level.
    private var partitionLossReason: String? {
        guard let topology = context.topology else { return nil }
        let reachable = topology.members.map { context.isReachable($0.id) }
        guard reachable.contains(false) else { return nil }
        let level = context.configuration.readConsistency
        let lost = Partition.all.count { !context.canServe($0, at: level) }
        guard lost * 2 > Partition.count else { return nil }
        let missing = zip(topology.members, reachable).filter { !$1 }.map(\.0.name)
        return "cannot read \(lost) of the \(Partition.count) partitions at \(level.rawValue);"
            + " missing \(missing.shortList)"
    }

    /// Describes the loss of quorum; nil if this node reaches a majority of the nodes that own its
    /// partitions, counting itself.
    private var quorumLossReason: String? {
        guard let topology = context.topology, let position = topology.position(of: context.id),
            !topology.members.allSatisfy({ context.isReachable($0.id) })
        else { return nil }
        var owners = Set<UInt16>()
        if topology.members.count == topology.ownersPerPartition {
            owners = Set(0..<UInt16(topology.members.count))
        } else {
            for partition in Partition.all {
                let indexes = topology.ownerIndexes(of: partition)
                if indexes.contains(UInt16(position)) { owners.formUnion(indexes) }
            }
        }
        var missing: [String] = []
        for owner in owners.sorted() where !context.isReachable(topology.members[Int(owner)].id) {
            missing.append(context.name(of: topology.members[Int(owner)].id))
        }
        let reached = owners.count - missing.count
        guard !owners.isEmpty, reached * 2 <= owners.count else { return nil }
        return "reaches \(reached) of the \(owners.count) owners of its partitions, and needs more"
            + " than half; missing \(missing.shortList)"
    }
}
