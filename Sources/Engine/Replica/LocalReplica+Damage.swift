import GrepvineDistCore
import GrepvineStorage

/// Recovery from corrupt records.
extension LocalReplica {
    /// Starts recovery of a partition that has lost acknowledged records. Until recovery completes,
    /// the partition counts towards no quorum (R5).
    mutating func lacks(_ partition: Partition, _ context: inout NodeContext) {
        partitions.beginRecovery(of: partition)
        context.events.append(.lost)
    }

    /// Starts the recovery of partitions from which corrupt records were dropped.
    mutating func recover(_ damaged: [Partition], _ context: inout NodeContext) {
        context.metrics.repair.damaged += UInt64(damaged.count)
        for partition in damaged {
            context.log(.error, "record-corrupt", ["partition": .count(partition.number)])
            context.markDirty(partition)
            lacks(partition, &context)
        }
    }
}
