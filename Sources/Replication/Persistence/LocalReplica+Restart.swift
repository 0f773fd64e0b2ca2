package import GrepvineDistCore
import GrepvineStorage

extension LocalReplica {
    /// Whether the records are also written to a data directory.
    package var isPersistent: Bool { store.segmentLog != nil }

    /// Whether the replica has every write that it acknowledged. Each checkpoint records this flag.
    func isComplete(_ context: borrowing NodeContext) -> Bool {
        guard let topology = context.topology else { return false }
        guard recoveringCount > 0 else { return true }
        // A partition that is still moving here is recovered after every restart in any case.
        let moves = topology.rebalance.moves
        return recoveringCount <= moves.count
            && recoveringCount
                == moves.count { $1.destination == context.id && partitions.isRecovering($0) }
    }

    /// Whether the log that this boot started from holds every acknowledged write, as far as the
    /// node and its peers can tell.
    func hasIntactLog(_ context: borrowing NodeContext) -> Bool {
        persistence.isIntact && !context.progress.isOldCopy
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

extension NodeContext {
    /// Treats the data directory as an old copy, which may lack acknowledged writes and votes on
    /// the topology (rule D2). A snapshot of a running node also lacks its unsynced records.
    package mutating func distrust(_ log: inout PersistedLogContents?, in topology: Topology) {
        (votes, topologyVerifiedAt) = (nil, nil)
        log?.isIntact = false
        if log?.checkpoint?.wasCleanShutdown == false { log?.mayLackUnsyncedRecords = true }
        let hint =
            topology.maxOwnersPerPartition > 1
            ? "the node recovers from the other replicas before it counts towards quorums; remove"
                + " --recover once it is ready, or every restart will do so"
            : "--recover has no other replica to recover from; the node serves the records in its"
                + " data directory"
        self.log(.warning, "recovery-requested", ["hint": .text(hint)])
    }
}

extension NodeContext {
    /// An upper bound on the timestamps of a previous boot that left no intact log.
    var latestClockOfPreviousBoot: HybridTimestamp {
        guard self.time.isKnown else { return HybridTimestamp(rawValue: .max) }
        // `now` may still come from a local clock that was just found to be wrong.
        var time = self.time
        let present = max(time.corrected(now).wall, clock.latest.wall)
        return HybridTimestamp(present + VersionClock.tolerance)
    }
}

extension LocalReplica {
    /// Starts the version history after a restart. A previous boot may have held any version up to
    /// its highest timestamp. If that timestamp was lost, it may be as late as the present, so the
    /// history cannot start until the cluster time is known.
    mutating func startHistoryAfterRestart(_ context: borrowing NodeContext) {
        if hasIntactLog(context) { return startHistory(after: persistence.restoredClock) }
        setLacksHistory(!context.time.isKnown)
        startHistory(after: context.latestClockOfPreviousBoot)
    }
}
