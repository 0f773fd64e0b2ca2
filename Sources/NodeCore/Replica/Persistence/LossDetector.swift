package import GrepvineDistCore
import GrepvineStorage

/// What an owner's records of a partition are worth to the recovery of another owner.
enum LogCondition: Hashable, WireValue {
    /// The owner is in sync, or has lost only unsynced records in a power failure.
    case complete
    /// The owner has started without its records or from an old copy, and has yet to recover.
    case partial
    /// Records of the owner's data directory are corrupt or missing. They may include writes that
    /// the listed owners have missed.
    case damaged(missedBy: [NodeID])

    func write(to body: inout ByteWriter) {
        switch self {
        case .complete: body.write(0 as UInt8)
        case .partial: body.write(1 as UInt8)
        case .damaged(let owners) where owners.isEmpty: body.write(2 as UInt8)
        case .damaged(let owners): body.write(case: 3, owners)
        }
    }

    static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0: return .complete
        case 1: return .partial
        case 2: return .damaged(missedBy: [])
        case 3:
            let owners = try body.read([NodeID].self)
            guard !owners.isEmpty else { throw MalformedMessage() }
            return .damaged(missedBy: owners)
        default: throw MalformedMessage()
        }
    }
}

/// Finds damage that recovery cannot repair, because no owner of a partition has complete records
/// (docs/design/storage.md). The partition then recovers on no owner, and the damaged ones stop.
struct LossDetector {
    /// The condition in each owner's latest copy, for the partitions that are recovering.
    private var sources: [Partition: [NodeID: LogCondition]] = [:]
    /// A lost partition, and when this node stops because of it. Until then the other owners can
    /// learn of its damage.
    private var verdict: (partition: Partition, stopAt: Instant)?

    /// Whether the owners' conditions show a loss: one is damaged, and none is complete, or those
    /// that are have missed writes that a quorum of the others may have acknowledged.
    static func isLoss(_ owners: [NodeID: LogCondition], quorum: Int) -> Bool {
        let complete = owners.filter { $0.value == .complete }.keys
        guard complete.isEmpty || owners.count - complete.count >= quorum else { return false }
        return owners.values.contains { condition in
            guard case .damaged(let missedBy) = condition else { return false }
            return complete.allSatisfy { missedBy.contains($0) }
        }
    }

    /// Records the condition of a copy's source. Returns false if the copy must not count.
    mutating func admitsCopy(
        of partition: Partition, from peer: NodeID, _ condition: LogCondition,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard replica.partitions.isRecovering(partition) else { return true }
        sources[partition, default: [:]][peer] = condition
        guard isLost(partition, context, replica) else { return true }
        if verdict == nil {
            verdict = (partition, context.now.instant + context.timeouts.operation)
        }
        return false
    }

    mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        if !sources.isEmpty { sources = sources.filter { replica.partitions.isRecovering($0.key) } }
        guard let (partition, stopAt) = verdict, stopAt <= context.now.instant else { return }
        verdict = nil
        guard isLost(partition, context, replica) else { return }
        if let damage = replica.persistence.damage {
            context.perform(.recordsLost(damage))
        } else {
            let reason = "no owner has complete records; start the damaged ones with --recover"
            context.warn("recovery-blocked", ["reason": .text(reason)])
        }
    }

    private func isLost(_ partition: Partition, _ context: NodeContext, _ replica: LocalReplica)
        -> Bool
    {
        guard let topology = context.topology else { return false }
        var owners = [context.id: replica.condition(of: partition, context)]
        for owner in topology.establishedOwners(of: partition) where owner != context.id {
            guard let condition = sources[partition]?[owner] else { return false }
            owners[owner] = condition
        }
        return Self.isLoss(owners, quorum: topology.establishedQuorum(of: partition))
    }
}

extension Topology {
    /// Whether a member has the only replica of any partition.
    package func hasSoleOwner(_ member: NodeID) -> Bool {
        Partition.all.contains { establishedOwners(of: $0) == [member] }
    }
}

extension LocalReplica {
    func condition(of partition: Partition, _ context: NodeContext) -> LogCondition {
        guard partitions.isRecovering(partition) else { return .complete }
        if persistence.damage != nil {
            return .damaged(missedBy: persistence.missedWrites.owners(of: partition))
        }
        return persistence.startedComplete && !context.progress.isOldCopy ? .complete : .partial
    }

    /// The unreachable members, each with the partitions that it shares with this node.
    ///
    /// - Parameter lost: A peer whose connection is just closing.
    func absentOwners(including lost: NodeID?, _ context: NodeContext)
        -> [(member: NodeID, shared: [Partition])]
    {
        guard let topology = context.topology else { return [] }
        let absent = topology.members.map(\.id).filter { $0 == lost || !context.isReachable($0) }
        return absent.map { member in
            let shared = Partition.all.filter { partition in
                context.isOwner(of: partition) && !partitions.isRecovering(partition)
                    && topology.isOwner(member, of: partition)
            }
            return (member: member, shared: shared)
        }
    }

    /// Stops a member that has come back without its state and its records, if it has the only
    /// replica of a partition. A member that has its state is checked before it loads its log.
    package func checkForLostDirectory(in topology: Topology, _ context: NodeContext) {
        guard hasLostDirectory(in: topology, context) else { return }
        context.perform(.recordsLost(persistence.damage ?? "the files of this member are missing"))
    }

    func hasLostDirectory(in topology: Topology, _ context: NodeContext) -> Bool {
        let configuration = context.configuration
        guard isPersistent, !persistence.startedComplete, !configuration.startsInRecovery,
            configuration.replaces == nil, topology.hasSoleOwner(context.id),
            let epoch = topology.member(context.id)?.bootEpoch, epoch != context.bootEpoch
        else { return false }
        // The boot that the cluster knows may have ended before it stored the topology.
        return persistence.damage != nil || !persistence.bootsWithoutTopology.contains(epoch)
    }
}
