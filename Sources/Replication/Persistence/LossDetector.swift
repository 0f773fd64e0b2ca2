package import GrepvineDistCore

/// What an owner's records of a partition are worth to the recovery of another owner.
enum LogCondition: UInt8, WireValue {
    /// The owner is in sync, or has lost only unsynced records in a power failure.
    case complete
    /// The owner has started without its records or from an old copy, and has yet to recover.
    case partial
    /// Records of the owner's data directory are corrupt or missing.
    case damaged
}

/// Finds damage that recovery cannot repair, because no owner of a partition has complete records
/// (docs/design/storage.md). The partition then recovers on no owner, and the damaged ones stop.
struct LossDetector {
    /// The condition in each owner's latest copy, for the partitions that are recovering.
    private var sources: [Partition: [NodeID: LogCondition]] = [:]
    /// A lost partition, and when this node stops because of it. Until then the other owners can
    /// learn of its damage.
    private var verdict: (partition: Partition, stopAt: Instant)?

    /// Whether the owners' conditions show a loss. Nil stands for an owner that has yet to answer.
    static func isLoss(_ owners: [LogCondition?]) -> Bool {
        owners.contains(.damaged) && owners.allSatisfy { $0 == .damaged || $0 == .partial }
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
        let own = replica.condition(of: partition, context)
        let others = context.topology?.establishedOwners(of: partition).filter { $0 != context.id }
        return Self.isLoss([own] + (others ?? []).map { sources[partition]?[$0] })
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
        if persistence.damage != nil { return .damaged }
        return persistence.startedComplete && !context.progress.isOldCopy ? .complete : .partial
    }

    /// Stops a member that has come back without its state and its records, if it has the only
    /// replica of a partition. A member that has its state is checked before it loads its log.
    package func checkForLostDirectory(in topology: Topology, _ context: NodeContext) {
        let configuration = context.configuration
        guard isPersistent, !persistence.startedComplete, !configuration.startsInRecovery,
            configuration.replaces == nil, topology.hasSoleOwner(context.id),
            topology.member(context.id)?.bootEpoch != context.bootEpoch
        else { return }
        context.perform(.recordsLost(persistence.damage ?? "the files of this member are missing"))
    }
}
