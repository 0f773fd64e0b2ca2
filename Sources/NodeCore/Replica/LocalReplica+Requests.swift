package import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineStorage
import GrepvineTransport

/// The state of a key on this replica.
extension LocalReplica {
    /// Returns the version and state of a key on this replica.
    package func readReply(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ context: NodeContext
    ) -> ReplicaReadStatus {
        let record = store.access(key, store.hash(of: key, partition: partition))
        return readReply(key, record, partition, context)
    }

    @inline(__always)
    func readReply(
        _ key: UnsafeRawBufferPointer, _ record: RecordView?, _ partition: Partition,
        _ context: NodeContext
    ) -> ReplicaReadStatus {
        var reply =
            // Most reads find a live value.
            if let record, record.isLive(at: context.now.wall), context.time.isKnown,
                partitions.countsForQuorum(partition)
            {
                ReplicaReadStatus(version: record.version, state: .value)
            } else {
                storedState(key, record, partition, context)
            }
        assertValid(reply, for: key, in: partition)
        if promises.hasProvisionalKeys,
            promises.isProvisional(reply.version, of: store.hash(of: key, partition: partition))
        {
            reply.markProvisional()
        }
        return reply
    }

    private func storedState(
        _ key: UnsafeRawBufferPointer, _ record: RecordView?, _ partition: Partition,
        _ context: NodeContext
    ) -> ReplicaReadStatus {
        let isRecovering =
            !partitions.countsForQuorum(partition)
            && !context.configuration.plantedBugs.contains(.recoveringVotes)
        // Read repair would spread the records of a member that may have been removed (rule M7).
        if isRecovering, !partitions.lease.isHeld { return .absent(isRecovering: true) }
        // Report the key as evicted only if the eviction is at least as recent as its tombstone or,
        // without one, as the last tombstone purge (`stable`). Otherwise the owners may since have
        // deleted a newer value and purged its tombstone.
        if record?.isTombstone ?? true, let limit = store.evictionLimit(of: key, partition),
            limit >= record?.clock ?? horizons[partition].stable,
            !context.configuration.plantedBugs.contains(.forgottenEvictions)
        {
            return .evicted(upTo: limit, isRecovering: isRecovering)
        }
        guard let record else {
            return .absent(stablePoint: horizons[partition].stable, isRecovering: isRecovering)
        }
        // Without the cluster time, this replica cannot tell whether the value has expired. Report
        // it as recovering, so that other owners decide.
        if record.kind == .value, record.expiry != nil, !context.isSoleOwner, !context.time.isKnown
        {
            return .absent(isRecovering: true)
        }
        let state: ReplicaReadStatus.State =
            if record.isTombstone {
                .tombstone
            } else if record.isExpired(at: context.now.wall) {
                .expired
            } else {
                .value
            }
        return ReplicaReadStatus(version: record.version, state: state, isRecovering: isRecovering)
    }

    /// Returns the live value of a key on this replica, which may be stale; nil if there is none.
    package func localValue(of key: GrepvineKey, _ context: NodeContext) -> StoredValue? {
        let partition = Partition(of: key)
        guard context.isOwner(of: partition), (1...GrepvineKey.maxLength).contains(key.bytes.count),
            let record = loadRecord(key, partition, context), record.isLive(at: context.now.wall)
        else { return nil }
        return StoredValue(record)
    }

    /// The length of the key's value in bytes, or 0 if there is none.
    package func valueLength(of key: GrepvineKey, _ partition: Partition) -> Int {
        key.bytes.withUnsafeBytes { bytes in
            store.find(bytes, store.hash(of: bytes, partition: partition))?.valueLength ?? 0
        }
    }

    /// Returns a copy of the key's record, loading its value from disk if necessary.
    func loadRecord(_ key: GrepvineKey, _ partition: Partition, _ context: NodeContext) -> Record? {
        key.bytes.withUnsafeBytes { bytes in
            load(bytes, store.hash(of: bytes, partition: partition), context)?.record
        }
    }
}

/// Synchronous reads and writes for the cases that need no other owner.
extension LocalReplica {
    /// The result of trying to serve a read from the local replica alone.
    package enum LocalRead {
        case value(RecordView)
        case absent
        /// The local replica is not enough; the caller must start a coordinated read.
        case needsCoordinator
    }

    /// Reads a key if the consistency level needs no other owner. The returned record is valid
    /// until the next read or mutation of the store.
    ///
    /// - Parameter access: For `header`, a large string may be compressed.
    package func readLocally(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ hash: KeyHash,
        level: GrepvineConsistency?, access: StringAccess = .value, isCounted: Bool,
        _ context: NodeContext
    ) -> LocalRead {
        let level = level ?? context.configuration.readConsistency
        guard GrepvineKey.isReadable(key), canReadLocally(partition, level, context)
        else { return .needsCoordinator }
        costlyInvariant(
            level == .one || context.topology?.ownerIndexes(of: partition).count == 1, rule: "R2",
            "one of several owners of \(partition) answers a read alone")
        if promises.isLocked(hash), level != .one { return .needsCoordinator }
        guard let record = load(key, hash, for: access, context),
            record.isLive(at: context.now.wall)
        else {
            // `load` may have found a corrupt record and started recovery, so check again.
            guard canReadLocally(partition, level, context) else { return .needsCoordinator }
            context.countRequest(for: key)
            countMiss(hash, context)
            return .absent
        }
        context.countRequest(for: key)
        context.metrics.reads.hits += 1
        if isCounted { countRead(of: key, hash, context) }
        return .value(record)
    }

    /// Counts a client's read that found no value.
    func countMiss(_ hash: KeyHash, _ context: NodeContext) {
        context.metrics.reads.misses += 1
        guard context.isOwner(of: hash.partition) else { return }
        context.metrics.reads.sampledMisses += 1
        if store.wasRecentlyEvicted(hash) { context.metrics.reads.evictedMisses += 1 }
    }

    /// Whether the local replica alone satisfies the consistency level.
    func canReadLocally(
        _ partition: Partition, _ level: GrepvineConsistency, _ context: NodeContext
    ) -> Bool {
        if context.isSoleOwner { return true }
        return
            (level == .one && !context.isJoint(partition)
            || context.isUnreplicated(partition) && context.time.isKnown)
            && context.isOwner(of: partition) && partitions.countsForQuorum(partition)
    }

    /// Whether a GET or SET accesses the store immediately, so that prefetching pays off. Otherwise
    /// the access happens after other owners have replied.
    package func accessesStoreImmediately(
        readingAt level: GrepvineConsistency?, _ context: NodeContext
    )
        -> Bool
    {
        context.routes.maxOwnerCount <= 1 || store.hasLargeRecords
            || (level ?? context.configuration.readConsistency) == .one
    }

    /// Writes all records of a transaction or none (docs/design/storage.md). The node must be the
    /// only member of its cluster. Returns the reason if nothing was written.
    func writeLocally(
        batch records: [Record], _ admission: WriteAdmission, _ context: NodeContext
    ) -> GrepvineError? {
        let size = RecordStore.size(ofBatch: records)
        guard size <= RecordStore.maxBatchSize else {
            return TransactionCoordinator.tooLarge(size, limit: RecordStore.maxBatchSize)
        }
        let hashes = records.map { store.hash(of: $0.key) }
        let isTooOld = zip(records, hashes).contains {
            horizons.rejects($0.version.clock, in: $1.partition)
        }
        switch isTooOld ? nil : mergeBatchAsSoleOwner(records, hashes, admission) {
        case .accepted?:
            return nil
        case .overloaded?:
            context.metrics.overloaded += 1
            context.storeShortage = store.shortage
            return context.outOfSpace(on: context.id)
        case nil, .superseded?, .evicted?, .identical?, .conflictingValue?:
            let cause = "conflict with a concurrent write to one of the transaction's keys"
            return GrepvineError(.conflict, cause: cause, outcome: .notApplied)
        }
    }
}

/// Client reads that the local replica serves without contacting other owners.
extension LocalReplica {
    /// Answers a get, or returns nil if it needs another owner or the disk.
    package func readImmediately(
        _ key: GrepvineKey, level: GrepvineConsistency?, atLeast: GrepvineVersion?,
        _ context: NodeContext
    ) -> StoredEntry?? {
        let partition = Partition(of: key)
        guard context.isOwner(of: partition) else { return nil }
        return key.bytes.withUnsafeBytes { bytes -> StoredEntry?? in
            let hash = store.hash(of: bytes, partition: partition)
            if store.hasColdValues,
                !store.nonResidentValues(of: [RecordStore.Prefetch(hash, for: .value)])
                    .isEmpty
            {
                return nil
            }
            if let atLeast, store.find(bytes, hash)?.version ?? .zero < atLeast {
                return nil
            }
            switch readLocally(bytes, partition, hash, level: level, isCounted: true, context) {
            case .needsCoordinator: return nil
            case .absent: return .some(nil)
            case .value(let record):
                return StoredEntry(record, mayBeStale: !context.isUnreplicated(partition))
            }
        }
    }

    /// The number of live keys in the partitions of which this node is an established owner. The
    /// records of others are still being copied or wait to be dropped.
    package func ownedKeys(_ context: NodeContext) -> Int {
        let unowned = Partition.all.filter { !context.isEstablishedOwner(of: $0) }
        return unowned.reduce(store.liveKeys) { $0 - store.liveKeysOfAllDatabases(in: $1) }
    }
}

/// Estimates of the work of atomic commands, from the local copy of their key.
extension LocalReplica {
    /// The bytes that a command with a `cost` copies or searches; 0 for any other command.
    package func workSize(of command: AtomicCommand, on key: GrepvineKey) -> Int {
        guard let cost = command.cost else { return 0 }
        let size = store.hasLargeRecords || store.chunks > 0 ? roughSize(of: key) : 0
        guard case .rewrite(let minSize) = cost else { return size }
        return min(max(size, minSize), Record.maxValueSize)
    }

    /// The memory that a command takes if it writes a large string: the value, its record and the
    /// frames for two peers.
    package func writeMemory(of command: AtomicCommand, on key: GrepvineKey) -> Int {
        guard case .rewrite? = command.cost else { return 0 }
        let size = workSize(of: command, on: key)
        return size < MemoryBudget.largeSize ? 0 : 4 * size
    }

    /// Returns whether a command should wait for a `TimeSlice` that is not over.
    package func mayBeSlow(_ command: AtomicCommand, on key: GrepvineKey) -> Bool {
        var size = max(command.size, roughSize(of: key))
        for part in command.parts {
            size = max(size, workSize(of: part, on: key))
        }
        return command.operation == .script || command.hasComplexPath || size > TimeSlice.quickSize
    }

    /// Returns whether a command would pad its string by more than this replica can store.
    func lacksSpace(for command: AtomicCommand, on key: GrepvineKey, _ context: NodeContext)
        -> Bool
    {
        guard case .rewrite(let size)? = command.cost, size >= MemoryBudget.largeSize,
            size < context.clusterMaxValueSize, context.isOwner(of: Partition(of: key))
        else { return false }
        let growth = size - roughSize(of: key)
        return growth >= MemoryBudget.largeSize && store.refuses(growth: growth)
    }

    /// The size of a value. That of a chunked collection is guessed from the length of its root.
    private func roughSize(of key: GrepvineKey) -> Int {
        guard let record = store.find(key) else { return 0 }
        return record.valueLength * (record.contentType.isChunked ? 256 : 1)
    }
}

/// The state of a replica that the runtime, the metrics and the simulator read.
extension LocalReplica {
    /// The ballot that this replica has promised for the key, if any.
    package func promisedBallot(for key: GrepvineKey) -> GrepvineVersion? {
        promises.ballot(of: store.hash(of: key))
    }

    /// The longest time that any owned partition has been waiting for a purge of its tombstones.
    package func purgeLag(_ context: NodeContext) -> Duration {
        var oldest = context.now.wall
        for partition in context.topology?.partitions(ownedBy: context.id) ?? [] {
            guard let earliest = store.earliestPurge(in: partition) else { continue }
            oldest = min(oldest, max(earliest, horizons[partition].stable).wall)
        }
        return context.now.wall - oldest
    }

    /// Whether `drainLog` has anything to write.
    package var hasUnpersisted: Bool {
        store.hasUnpersisted || !horizons.unpersisted.isEmpty || store.hasUnloggedEvictions
            || persistence.lacksEvictionMarker(store)
    }

    /// Whether a checkpoint is worth writing: it would allow log files to be deleted, or the
    /// checkpoint on disk is out of date.
    package func wantsCheckpoint(_ context: NodeContext) -> Bool {
        if store.hasFreed { return true }
        return persistence.wantsCheckpoint(isComplete: isComplete(context))
    }

    /// Whether a checkpoint must be written at once.
    package func needsCheckpoint(_ context: NodeContext) -> Bool {
        persistence.needsCheckpoint(isComplete: isComplete(context))
    }
}
