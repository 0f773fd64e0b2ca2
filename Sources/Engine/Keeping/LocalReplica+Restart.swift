import GrepvineDistCore

extension LocalReplica {
    /// Whether a checkpoint may claim that this replica has all that it acknowledged.
    func isComplete(_ context: borrowing NodeContext) -> Bool {
        context.topology != nil && unsynced == 0
    }

    /// Starts what had to wait for the cluster time after a restart. True if the loaded records
    /// were waiting for it and can be served now.
    mutating func endWaitForTime(_ context: borrowing NodeContext) -> Bool {
        guard context.time.isKnown else { return false }
        if persistence.lacksHistory { rememberFromNow(context) }
        defer { partitions.endWaitForTime() }
        return partitions.waitsForTime
    }
}
