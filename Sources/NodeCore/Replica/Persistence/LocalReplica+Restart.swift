package import GrepvineDistCore
import GrepvineStorage

extension LocalReplica {
    /// Whether the records are also written to a data directory.
    package var isPersistent: Bool { store.segmentLog != nil }

    /// Whether the replica has every write that it acknowledged. Each checkpoint records this flag.
    func isComplete(_ context: NodeContext) -> Bool {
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
    private func hasIntactLog(_ context: NodeContext) -> Bool {
        persistence.isIntact && !context.progress.isOldCopy
    }

    /// Runs the startup steps that were deferred until the cluster time is known. Returns true if
    /// the records loaded from disk were waiting for this and can now be served.
    func endWaitForTime(_ context: NodeContext) -> Bool {
        guard context.time.isKnown else { return false }
        if persistence.lacksHistory { startHistoryAfterRestart(context) }
        defer { partitions.endWaitForTime() }
        return partitions.waitsForTime
    }

    /// Starts the version history after a restart. A previous boot may have held any version up to
    /// its highest timestamp. If that timestamp was lost, it may be as late as the present, so the
    /// history cannot start until the cluster time is known.
    func startHistoryAfterRestart(_ context: NodeContext) {
        if hasIntactLog(context) { return startHistory(after: persistence.restoredClock) }
        setLacksHistory(!context.time.isKnown)
        startHistory(after: context.latestClockOfPreviousBoot)
    }
}

extension NodeContext {
    /// Treats the data directory as an old copy, which may lack acknowledged writes and votes on
    /// the topology (rule D2). A snapshot of a running node also lacks its unsynced records.
    package func distrust(_ log: inout PersistedLogContents?, in topology: Topology) {
        forgetVotes()
        log?.isIntact = false
        // To end the log at a damaged record would discard the only copy of the later ones.
        let keepsAll = log?.damage != nil && topology.hasSoleOwner(id)
        if log?.checkpoint?.wasCleanShutdown == false, !keepsAll {
            log?.mayLackUnsyncedRecords = true
        }
        let hint =
            topology.maxOwnersPerPartition > 1
            ? "the node recovers from the other replicas before it counts towards quorums; remove"
                + " --recover once it is ready, or every restart will do so"
            : "--recover has no other replica to recover from; the node serves the records in its"
                + " data directory"
        self.log(.warning, "recovery-requested", ["hint": .text(hint)])
    }

    /// An upper bound on the timestamps of a previous boot that left no intact log.
    var latestClockOfPreviousBoot: HybridTimestamp {
        guard self.time.isKnown else { return HybridTimestamp(rawValue: .max) }
        // `now` may still come from a local clock that was just found to be wrong.
        var time = self.time
        let present = max(time.corrected(now).wall, clock.latest.wall)
        return HybridTimestamp(present + VersionClock.tolerance)
    }
}

/// Returns each large collection to its newest complete version after a power failure
/// (docs/design/storage.md).
extension LocalReplica {
    /// Withholds a record from a peer if it may belong to a change that was partly lost. Returns
    /// false if the record must be merged as usual.
    func withhold(_ record: RecordView, _ hash: KeyHash, _ context: NodeContext) -> Bool {
        guard record.isChunkTombstone || (!record.isTombstone && record.contentType.isChunked),
            partitions.isRecovering(record.partition),
            withheld.precedesRestart(record.clock, at: context.now),
            record.clock > horizons[record.partition].stable,
            store.find(record.key, hash)?.version ?? .zero < record.version,
            record.isTombstone || !hasChunks(of: record.record)
        else { return false }
        withheld.insert(record.record, isReceived: true)
        return true
    }

    /// Stores the withheld roots that have become complete. If the partition has recovered, also
    /// decides on its other withheld records, which must happen before it answers a request.
    ///
    /// - Returns: false if the store is full, in which case the partition goes on recovering.
    @discardableResult
    func settleWithheldRecords(in partition: Partition, _ context: NodeContext) -> Bool {
        // The key of an older record may have been deleted, and its tombstone purged.
        let stable = horizons[partition].stable
        let isOwner = context.isOwner(of: partition)
        withheld.removeAll(in: partition) { !isOwner || $0.version.clock <= stable }
        var hasSpace = storeCompleteRoots(in: partition)
        guard !partitions.isRecovering(partition) else { return hasSpace }
        let keys = withheld.versions(in: partition)
        for roots in keys where hasSpace && roots[0].record.kind == .value {
            if let record = replacement(for: roots, context) { hasSpace = mergeSettled(record) }
        }
        let tombstones = keys.map { $0[0].record }.filter { $0.kind == .tombstone }
        guard hasSpace, settle(tombstones, in: partition, context) else {
            withheld.stop()
            partitions.beginRecovery(of: partition)
            return false
        }
        withheld.removeAll(in: partition) { _ in true }
        return true
    }

    private func storeCompleteRoots(in partition: Partition) -> Bool {
        var stored: [GrepvineKey: GrepvineVersion] = [:]
        for versions in withheld.versions(in: partition) {
            let root = versions.first { $0.record.kind == .value && hasChunks(of: $0.record) }
            if let root, !mergeSettled(root.record) { return false }
            stored[versions[0].record.key] = store.find(versions[0].record.key)?.version
        }
        withheld.removeAll(in: partition) { $0.version <= stored[$0.key] ?? .zero }
        return true
    }

    /// Returns the record to store for a collection whose newest roots still lack chunks.
    private func replacement(
        for roots: [WithheldRecords.Entry], _ context: NodeContext
    ) -> Record? {
        let newest = roots[0].record
        let partition = Partition(of: roots[0].record.key)
        let stored = loadRecord(newest.key, partition, context)
        // If a collection from before the power failure has no other version, commands must report
        // the loss.
        if stored == nil, hasSettledChunk(newest) { return newest }
        // A root that only this node has is dropped. One that a peer has stored must be superseded.
        guard let received = roots.first(where: \.isReceived)?.record else { return nil }
        guard isLost(received, context), stored.map({ hasChunks(of: $0) }) ?? true else {
            return received
        }
        context.warn("collection-rolled-back", ["partition": .count(partition.number)])
        context.markDirty(partition)
        var record = stored ?? Record(newest.key, nil, .zero)
        // Owners that return to the same version create the same record.
        let salt = FastHash.fold(record.version.clock.rawValue, record.version.origin)
        record.version = received.version.successor(salt: salt)
        return record
    }

    /// Deletes the chunks that their root does not list. A listed chunk gets a new version, because
    /// the change that dropped it is lost. Returns false if the store is full.
    private func settle(
        _ tombstones: [Record], in partition: Partition, _ context: NodeContext
    ) -> Bool {
        let collections = Set(tombstones.compactMap { InternalKey.parseChunk($0.key.bytes)?.0 })
        var listed: Set<GrepvineKey> = []
        for key in collections.sorted() {
            listed.formUnion(loadRecord(key, partition, context)?.chunkKeys ?? [])
        }
        for var record in tombstones {
            if listed.contains(record.key), let chunk = loadRecord(record.key, partition, context) {
                record = chunk
                record.version = context.clock.nextBallot(at: context.now.wall)
                context.markDirty(partition)
            }
            guard mergeSettled(record) else { return false }
        }
        return true
    }

    /// Whether a chunk of the root is on no owner, although it was neither deleted nor evicted.
    private func isLost(_ root: Record, _ context: NodeContext) -> Bool {
        guard context.time.isKnown, withheld.precedesRestart(root.version.clock, at: context.now)
        else { return false }
        // The store refuses the copy of a chunk that it may have evicted, although a peer has it.
        return root.chunkKeys.contains { key in
            store.find(key) == nil
                && key.bytes.withUnsafeBytes { store.evictionLimit(of: $0, Partition(of: key)) }
                    == nil
        }
    }

    private func hasSettledChunk(_ root: Record) -> Bool {
        let settled = max(
            horizons[Partition(of: root.key)].stable,
            WithheldRecords.settled(before: root.version.clock))
        return root.chunkKeys.contains { store.find($0).map { $0.clock <= settled } ?? false }
    }

    private func hasChunks(of root: Record) -> Bool {
        root.chunkKeys.allSatisfy { store.find($0)?.isTombstone == false }
    }
}

extension RecordView {
    var isChunkTombstone: Bool {
        isTombstone && InternalKey.contains(key) && InternalKey.parseChunk(Array(key)) != nil
    }
}
