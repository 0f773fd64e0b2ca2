import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// Connects the event loop to the data directory.
extension Server {
    /// Loads or creates the node's identity, with a boot epoch (the number of this run) above all
    /// previous ones. The persisted ID is used only if the node has joined a cluster; otherwise the
    /// ID is derived from the cluster and node names.
    static func loadState(
        from directory: String?, _ configuration: NodeConfiguration, now: MonotonicAndWallTime
    ) throws(DataDirectoryError) -> PersistedNodeState {
        let started = UInt64(max(1, now.wall.milliseconds))
        let persisted = try directory.flatMap(StateFile.read(in:))
        if let directory, let cluster = persisted?.topology?.cluster,
            cluster != configuration.cluster
        {
            throw DataDirectoryError(
                description: "\(directory) belongs to the cluster '\(cluster)', not"
                    + " '\(configuration.cluster)'; start with --cluster \(cluster) or with"
                    + " another directory")
        }
        var state =
            persisted?.topology == nil
            ? PersistedNodeState(
                id: .derived(cluster: configuration.cluster, name: configuration.name),
                bootEpoch: 0) : persisted!
        state.bootEpoch = max((persisted?.bootEpoch ?? 0) + 1, started)
        return state
    }

    /// Calls the disk writer and acts on its events. Returns nil without a data directory.
    @inline(__always)
    func withDisk<Value>(_ body: (DiskWriter) -> Value) -> Value? {
        guard let disk else { return nil }
        defer { disk.drainEvents { handle($0) } }
        return body(disk)
    }

    private func handle(_ event: DiskWriter.Event) {
        switch event {
        case .log(let event): logEvent(event)
        case .released(let session): markDirty(session)
        case .failed(let error): stop(after: error)
        }
    }

    func updateDiskMetrics() {
        disk?.wal.recheckFreeSpace()
        node.context.metrics.disk = disk?.wal.metrics
    }

    func handleDiskFailure(_ error: DataDirectoryError) {
        guard disk != nil else { return stop(after: error) }
        withDisk { $0.fail(error) }
    }

    private func stop(after error: DataDirectoryError) {
        logEvent(
            LogEvent(
                .error, "disk-failed",
                [
                    "reason": .text(error.description),
                    "hint": .text(
                        "the node is stopping, so that it does not acknowledge writes"
                            + " that it could lose"),
                ]))
        isFailureTemporary = true
        failure = error.description
        stopDeadline = now.instant
    }
}
