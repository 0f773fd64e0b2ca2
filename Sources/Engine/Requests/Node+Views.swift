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
            zone: seen?.metadata.zone ?? member?.zone ?? "",
            liveness: isSelf ? .alive : seen?.liveness ?? .dead,
            incarnation: seen?.incarnation ?? 0,
            bootEpoch: isSelf ? context.bootEpoch : seen?.bootEpoch ?? member?.bootEpoch ?? 0,
            partitions: context.topology?.partitions(ownedBy: node).count ?? 0,
            recovering: isSelf ? replica.unsynced : Int(seen?.metadata.recovering ?? 0))
        status.accusers = seen?.accusers ?? 0
        status.roundTrip = seen?.roundTrip
        status.callTime = context.peers[node]?.route.latency
        status.isAvoided = context.peers[node]?.route.isOpen ?? false
        status.clockOffset = isSelf ? context.time.error : context.time.error(of: node)
        if let seen, seen.metadataVersion > 0 { status.protocols = seen.metadata.protocols }
        return status
    }

    func explanation(of key: Key) -> Response {
        guard let topology = context.topology else { return .failure(notReady) }
        guard !key.bytes.isEmpty, key.bytes.count <= Key.longest else {
            return .failure(NodeContext.badKey(key.bytes.count))
        }
        let slot = Slot(of: key)
        let owners = topology.owners(of: slot.partition)
        return .explanation(
            Explanation(
                key: key, slot: slot, partition: slot.partition, epoch: topology.epoch,
                owners: owners.map { status(of: $0) }, route: route(to: owners)))
    }

    private func route(to owners: [NodeID]) -> String {
        let read = context.configuration.readConsistency
        let write = context.configuration.writeConsistency
        let first =
            owners.contains(context.id) ? "this node owns the key and serves it" : "this node forwards requests"
        let live = owners.filter { context.isReachable($0) }.count
        return "\(first); \(live) of \(owners.count) owners are reachable; a read at"
            + " \(read.rawValue) waits for \(read.needed(of: owners.count)), a write at"
            + " \(write.rawValue) goes to all and waits for"
            + " \(write.needed(of: owners.count))"
    }

    mutating func repaired(_ request: RepairRequest) -> Response {
        guard context.topology != nil else { return .failure(notReady) }
        if let failure = repair.start(request, &context) { return .failure(failure) }
        return .repair(repairReport(of: request.partition))
    }

    /// - Parameter partition: Nil to report on all partitions that this node shares with other
    ///   nodes.
    func repairReport(of partition: Partition?) -> RepairReport {
        var report = repair.report(of: partition, context, replica)
        report.hints = hints.count
        return report
    }

    /// A health summary for operators: the most important problem, if any, the key count and the
    /// memory usage.
    package var condition: NodeCondition {
        var condition = NodeCondition()
        let behind = replica.partitions.behindCount
        condition.complaint =
            unreadiness.map { "not ready: \($0)" } ?? complaint ?? gap
            ?? (behind > 0 ? "catching up: \(behind) partitions may be missing writes" : nil)
        condition.keys = replica.store.liveKeys
        condition.memory = replica.store.usedBytes
        condition.room = replica.store.room
        condition.evicts = context.limits.eviction != .noeviction
        return condition
    }

    /// A warning about members that gossip reports as alive, but that this node has not heard from
    /// for five seconds; nil if there are none.
    private var gap: String? {
        let (now, span) = (context.now.instant, Duration.seconds(5))
        let lost = context.peers.all.filter { peer in
            guard peer.liveness == .alive, context.topology?.member(peer.id) != nil else {
                return false
            }
            return peer.isLinked
                ? clocks.isSilent(peer.id, for: span, now: now) : now - peer.lost > span
        }
        guard !lost.isEmpty else { return nil }
        return "does not reach \(lost.map(\.name).shortList), although other members do:"
            + " check the network between them before stopping another node"
    }

    /// Whether any read, write or atomic command is still waiting for its outcome.
    package var isAnswering: Bool {
        reads.count > 0 || writes.hasUnanswered || operations.isAnswering
    }

    /// The reason why the node is not ready to serve requests; nil if it is ready.
    package var unreadiness: String? {
        if context.topology == nil { return notReady.message }
        if !context.time.isKnown, !context.isSoleOwner {
            return "synchronising its clock with the other members"
        }
        if replica.unsynced > 0 {
            return "recovering \(replica.unsynced) partitions from their other owners"
        }
        return isolation
    }

    /// Describes the loss of quorum; nil if this node reaches a majority of the nodes that own its
    /// partitions, counting itself.
    private var isolation: String? {
        guard let topology = context.topology, let position = topology.position(of: context.id)
        else {
            return nil
        }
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
        guard reached * 2 <= owners.count else { return nil }
        return "reaches \(reached) of the \(owners.count) owners of its partitions, and needs more"
            + " than half; missing \(missing.shortList)"
    }
}
