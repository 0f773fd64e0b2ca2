import GrepvineDistCore

extension LocalReplica {
    /// Whether the replica has every write that it acknowledged. Each checkpoint records this flag.
    func isComplete(_ context: borrowing NodeContext) -> Bool {
        context.topology != nil && recoveringCount == 0
    }

    /// Runs the startup steps that were deferred until the cluster time is known. Returns true if
    /// the records loaded from disk were waiting for this and can now be served.
    mutating func endWaitForTime(_ context: borrowing NodeContext) -> Bool {
        guard context.time.isKnown else { return false }
        if persistence.lacksHistory { startHistoryAfterRestart(context) }
        defer { partitions.endWaitForTime() }
        return partitions.waitsForTime
    }
}
