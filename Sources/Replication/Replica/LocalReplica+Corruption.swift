import GrepvineDistCore

/// Recovery from corrupt records.
extension LocalReplica {
    /// Starts recovery of a partition that has lost acknowledged records. Until recovery completes,
    /// the partition counts towards no quorum (rule R5).
    mutating func markDataLost(_ partition: Partition, _ context: inout NodeContext) {
        partitions.beginRecovery(of: partition)
        moves.restart(partition)
        context.events.append(.dataLost)
    }

    /// Starts the recovery of partitions from which corrupt records were dropped.
    mutating func recover(_ corrupt: [Partition], _ context: inout NodeContext) {
        context.metrics.antiEntropy.corruptRecords += UInt64(corrupt.count)
        for partition in corrupt {
            context.log(.error, "record-corrupt", ["partition": .count(partition.number)])
            context.markDirty(partition)
            markDataLost(partition, &context)
        }
    }
}
