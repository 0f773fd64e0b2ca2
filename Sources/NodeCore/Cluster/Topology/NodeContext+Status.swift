package import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Status reports about this node's view of the cluster.
extension NodeContext {
    /// The status of the topology's members and of other nodes known through gossip, sorted by ID.
    package func memberStatuses(_ replica: LocalReplica) -> [MemberStatus] {
        var ids = Set(topology?.members.map(\.id) ?? [])
        // Omit dead nodes that are not part of the topology.
        ids.formUnion(gossip.members.filter { topology == nil || $0.liveness.isLive }.map(\.id))
        return ids.sorted().map { status(of: $0, replica) }
    }

    private func status(of node: NodeID, _ replica: LocalReplica) -> MemberStatus {
        let seen = gossip.member(node)
        let member = topology?.member(node)
        let isSelf = node == id
        var status = MemberStatus(
            id: node, name: seen?.name ?? member?.name ?? "",
            address: seen?.address ?? member?.address ?? configuration.address,
            respPort: seen?.metadata.respPort ?? member?.respPort ?? 0,
            httpPort: seen?.metadata.httpPort ?? member?.httpPort ?? 0,
            zone: member?.zone ?? seen?.metadata.zone ?? "",
            liveness: isSelf ? .alive : seen?.liveness ?? .dead,
            incarnation: seen?.incarnation ?? 0,
            bootEpoch: isSelf ? bootEpoch : seen?.bootEpoch ?? member?.bootEpoch ?? 0,
            ownedPartitions: topology?.partitions(ownedBy: node).count ?? 0,
            recoveringPartitions: isSelf
                ? replica.recoveringCount : Int(seen?.metadata.recovering ?? 0))
        status.accusers = seen?.accusers ?? 0
        status.roundTripTime = seen?.roundTrip
        status.requestLatency = peers[node]?.health.latency
        status.isAvoided = peers[node]?.health.isBreakerOpen ?? false
        status.clockOffset = isSelf ? time.skew : time.skew(of: node)
        if let seen, seen.metadataVersion > 0 { status.protocolVersions = seen.metadata.protocols }
        return status
    }

    /// Explains where a key is stored; nil without a topology.
    package func placement(of key: GrepvineKey, _ replica: LocalReplica) -> Response? {
        guard let topology else { return nil }
        if let failure = failure(ofKey: key.bytes) { return .failure(failure) }
        let slot = Slot(of: key)
        let owners = topology.owners(of: slot.partition)
        return .explanation(
            KeyPlacement(
                key: key, slot: slot, partition: slot.partition, epoch: topology.epoch,
                owners: owners.map { status(of: $0, replica) },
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
        let source = move.source.map { " from \(name(of: $0))" } ?? ""
        let destination = move.destination.map { " to \(name(of: $0))" } ?? ""
        let verb = topology.isJoint(partition) ? "is moving" : "will move"
        return "; a replica \(verb)\(source)\(destination)"
    }

    private func route(to owners: [NodeID], of partition: Partition) -> String {
        let read = configuration.readConsistency
        let write = configuration.writeConsistency
        let first =
            owners.contains(id)
            ? "this node owns the key and serves it" : "this node forwards requests"
        let live = owners.filter { isReachable($0) }.count
        return "\(first); \(live) of \(owners.count.counted("owner is", "owners are"))"
            + " reachable; a read at"
            + " \(read.rawValue) waits for \(repliesNeeded(at: read, for: partition)),"
            + " a write at \(write.rawValue) goes to all and waits for"
            + " \(repliesNeeded(at: write, for: partition))"
    }

    /// The members that answer gossip, but to which this node has long been unable to connect.
    package var unconnectableMembers: [NodeID] {
        (topology?.members ?? []).map(\.id).filter { unconnectableSince($0) != nil }
    }

    /// Describes the `unconnectableMembers`; nil if there are none.
    package var connectionProblem: String? {
        let members = unconnectableMembers.compactMap { peers[$0] }
        guard !members.isEmpty else { return nil }
        return "does not reach \(members.map { "\($0.name) at \($0.address)" }.shortList): gossip"
            + " (UDP) gets through, but no TCP connection does; check firewalls, DNS and"
            + " certificates before stopping another node"
    }

    /// Describes the loss of most keys, which a single failure causes with two replicas; nil if at
    /// least half of the partitions have enough reachable owners for the default read level.
    package var partitionLossReason: String? {
        guard let topology else { return nil }
        let missing = topology.members.compactMap { member -> String? in
            guard isReachable(member.id) else { return member.name }
            return peers[member.id]?.recovering.isEmpty == false
                ? "\(member.name) (recovering)" : nil
        }
        guard !missing.isEmpty else { return nil }
        let level = configuration.readConsistency
        let lost = Partition.all.count { !canServe($0, at: level) }
        guard lost * 2 > Partition.count else { return nil }
        return "cannot read \(lost) of the \(Partition.count) partitions at \(level.rawValue);"
            + " missing \(missing.shortList)"
    }

    /// Whether the member is reachable and has sent something lately. Its replies use a connection
    /// of their own, which can be missing while this node's is open.
    private func isAnswering(_ member: NodeID) -> Bool {
        isReachable(member) && timeSinceLastFrame(from: member) <= .seconds(5)
    }

    /// Describes the loss of quorum; nil if this node reaches a majority of the nodes that own its
    /// partitions, counting itself.
    package var quorumLossReason: String? {
        guard let topology, let position = topology.position(of: id),
            !topology.members.allSatisfy({ isAnswering($0.id) })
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
        for owner in owners.sorted() where !isAnswering(topology.members[Int(owner)].id) {
            missing.append(name(of: topology.members[Int(owner)].id))
        }
        let reached = owners.count - missing.count
        guard !owners.isEmpty, reached * 2 <= owners.count else { return nil }
        return "reaches \(reached) of the \(owners.count) owners of its partitions, and needs more"
            + " than half; missing \(missing.shortList)"
    }

    package var activity: NodeActivity {
        var activity = NodeActivity()
        let uptime = now.wall - metrics.started
        activity.uptimeMilliseconds = max(0, Int(clamping: uptime.wholeMilliseconds))
        activity.reads = Int(clamping: metrics.reads.hits + metrics.reads.misses)
        activity.writes = Int(clamping: metrics.writes + metrics.atomicCommands)
        activity.greps = Int(clamping: metrics.grep.greps)
        return activity
    }
}

extension NodeHealth {
    /// Creates a summary with the key count and the memory usage.
    package init(_ context: NodeContext, _ replica: LocalReplica) {
        self.init()
        keys = replica.ownedKeys(context)
        memory = replica.store.usedBytes
        memoryLimit = replica.store.maxUsedBytes
        evictableBytes = memory - replica.store.unevictableBytes
        evictionStart = replica.store.evictionStart
        excessBytes = replica.store.excessBytes
        let statistics = replica.store.statistics
        evictions = Int(clamping: statistics.evictions.unread)
        storedBytes = statistics.storedBytes
        originalBytes = statistics.originalBytes
        indexedBytes = statistics.searchIndexedBytes
    }
}
