import GrepvineDistCore
import GrepvineStorage

/// State of this node's write-ahead log and checkpoint (docs/design/storage.md).
///
/// `LocalReplica` owns this value and passes in the records, horizons and promises to log or load.
struct PersistenceState {
    /// Whether every write and promise that the previous boot acknowledged was found on disk.
    private(set) var isIntact = false
    /// Whether the promises in the log still bind this boot.
    private var keepsPromises = false
    /// Whether the log had every acknowledged write, except for those that a power failure loses.
    private(set) var startedComplete = false
    /// Describes corrupt or missing records, until they are recovered or their loss is accepted.
    var damage: String?
    /// The epochs of the boots that began without a topology, until the replica is complete.
    private(set) var bootsWithoutTopology: [UInt64] = []
    /// Bounds the checkpoint of a node that restarts again and again before it joins.
    private static let maxBootsWithoutTopology = 256
    private(set) var missedWrites = MissedWrites()
    /// An upper bound on the timestamps stored before this restart. Valid only if all acknowledged
    /// writes were found on disk (`isIntact`).
    private(set) var restoredClock = HybridTimestamp(rawValue: 0)
    /// Whether the store has yet to start its history of overwritten versions after a restart,
    /// because the node does not know the cluster time.
    var lacksHistory = false
    /// A sequence number that advances with each metadata record logged and each partition reset (a
    /// drop of its records). It shows which of them a checkpoint covers.
    private var metadataSequence: UInt64 = 0
    /// The last `evictions` or `evictionsUpTo` that was logged.
    private var loggedEvictions: MetadataRecord?
    var withheld = WithheldRecords()
    /// Whether a purge horizon has changed since the last checkpoint. After a power failure only
    /// the checkpoint's horizons count.
    private var hasNewHorizons = false
    /// Partitions whose records were dropped since the last checkpoint, with `metadataSequence` at
    /// the time. Their new purge horizons are not logged until the next checkpoint, because until
    /// then a restart would load the dropped records again.
    private var resets: [Partition: UInt64] = [:]
    /// The latest timestamp that was logged.
    private var loggedClock = HybridTimestamp(rawValue: 0)
    /// FLUSHALL requests whose replies wait until a checkpoint is on disk.
    private var flushes: [(number: UInt64, peer: NodeID, metadataSequence: UInt64)] = []
    /// `metadataSequence` at the last checkpoint, and whether the replica then had every write that
    /// it had acknowledged.
    private var checkpointSequence: UInt64 = 0
    private var wasComplete = false
    /// The `metadataSequence` that a checkpoint must cover soon, and the last one on disk covers.
    private var requestedSequence: UInt64 = 0
    private(set) var durableSequence: UInt64 = 0
}

// Loading.
extension PersistenceState {
    /// Loads the segments and checkpoint of a previous boot. Must run before the node contacts any
    /// peer.
    mutating func restore(
        _ persisted: PersistedLogContents, _ store: inout RecordStore,
        _ horizons: inout PurgeHorizonTable,
        _ promises: inout PaxosPromises, _ context: NodeContext
    ) {
        // The list of new files may still name a deleted file, which only a later `nextSerial`
        // tells from a missing one.
        store.inheritLog(
            freed: [], next: min(max(persisted.checkpoint?.nextSerial ?? 1, 1), 1 << 63))
        var loaded = SegmentRestoreResult()
        let segments = store.adoptDictionaries(from: persisted.segments).map { segment in
            (
                segment,
                dead: DeadRecordBitmap(
                    words: persisted.checkpoint?.deadRecords[segment.serial] ?? [])
            )
        }
        store.reserve(segments.reduce(0) { $0 + $1.0.count - min($1.dead.count, $1.0.count) })
        for (segment, dead) in segments {
            let outcome = store.adopt(segment, dead: dead)
            for range in outcome.corrupt {
                logCorruption(segment.serial, range, isExpected: !persisted.isIntact, context)
            }
            loaded.formUnion(outcome)
        }
        store.removeVersions(before: loaded.valueless)
        let checkpoint = persisted.checkpoint
        isIntact = persisted.isIntact && loaded.corrupt.isEmpty && persisted.damage == nil
        if !context.configuration.startsInRecovery {
            damage = persisted.damage
            startedComplete = checkpoint?.hasAllSyncedWrites == true && damage == nil
        }
        metadataSequence = max(
            checkpoint?.metadataSequence ?? 0, loaded.metadataRecords.map(\.number).max() ?? 0)
        metadataSequence = min(metadataSequence, 1 << 63)  // Leaves room for increments.
        // A node that was recovering some partitions has gone on promising in the others, where no
        // other owner may have the intents of a committed transaction (rule C4).
        let wasRecovering = checkpoint?.isComplete == false
        keepsPromises = isIntact || wasRecovering
        var records = (checkpoint?.metadataRecords ?? []).compactMap(MetadataRecord.init(decoding:))
        let later = loaded.metadataRecords.filter { $0.number > checkpoint?.metadataSequence ?? 0 }
        for (_, bytes) in later.sorted(by: { $0.number < $1.number }) {
            // After a crash that lost writes, metadata newer than the checkpoint may depend on
            // records that never reached the disk. Evictions and missed writes depend on none.
            switch MetadataRecord(decoding: bytes) {
            case .evictedRecords(let notices)?: records.append(.evictedRecords(notices))
            case .missedWrites(let partitions, let member)?:
                records.append(.missedWrites(partitions, by: member))
            case let record? where persisted.isIntact || wasRecovering && record.concernsPromise:
                records.append(record)
            default: break
            }
        }
        for record in records { restore(record, &store, &horizons, &promises, context) }
        if loggedEvictions == .evictions { store.raiseEvictionFloors(upTo: loaded.latest) }
        if case .evictionsUpTo(let end)? = loggedEvictions { store.raiseEvictionFloors(upTo: end) }
        if isIntact { context.progress.trustLog() }
        if persisted.mayLackUnsyncedRecords || checkpoint?.isComplete == false,
            !context.configuration.plantedBugs.contains(.receivedRootsWithoutChunks)
        {
            withheld.start(afterRestartAt: context.now.instant)
        }
        for entry in horizons.entries {
            _ = store.purge(entry.partition, behind: entry.horizon.stable)
        }
        // The memory limit may be lower than in the previous boot. The time is not known yet, so
        // nothing is treated as expired.
        store.reclaimSpilledValues()
        _ = store.evict(budget: .max, now: GrepvineTime(milliseconds: .min))
        // The stored timestamps were valid when accepted, however far ahead of the clock they are
        // now.
        context.clock.advance(loaded.latest)
        restoredClock = context.clock.latest
        guard !persisted.segments.isEmpty else { return }
        context.log(
            .info, "records-read",
            [
                "documents": .count(store.liveKeys), "files": .count(persisted.segments.count),
                "torn": .count(loaded.tornBytes), "intact": .text(isIntact ? "yes" : "no"),
            ])
    }

    /// Logs a corrupt byte range of a segment file, and counts it unless it is expected.
    ///
    /// - Parameter isExpected: the log was already known to be incomplete, as after a machine
    ///   crash.
    private func logCorruption(
        _ serial: UInt64, _ range: Range<Int>, isExpected: Bool, _ context: NodeContext
    ) {
        let hint =
            isExpected
            ? "the records are lost unless another replica has them; unless the machine crashed or"
                + " the directory is a copy, check this disk"
            : "the records are lost unless another replica has them; check this disk"
        if !isExpected { context.metrics.antiEntropy.corruptRecords += 1 }
        context.log(
            isExpected ? .warning : .error, "records-corrupt",
            [
                "file": .text(SegmentFileFormat.name(serial)),
                "offset": .count(SegmentFileFormat.headerSize + range.lowerBound),
                "bytes": .count(range.count), "hint": .text(hint),
            ])
    }

    private mutating func restore(
        _ record: MetadataRecord, _ store: inout RecordStore,
        _ horizons: inout PurgeHorizonTable, _ promises: inout PaxosPromises,
        _ context: NodeContext
    ) {
        switch record {
        case .horizon(let entry): horizons.restore(entry)
        case .promise(let ballot, let key, let transaction):
            // The version history must not deny a write that this proposer may have taken over.
            context.clock.advance(ballot.clock)
            let stored = store.find(key)?.version ?? .zero
            guard keepsPromises,
                stored < ballot || transaction != nil && !stored.isReadModifyWrite
            else { return }
            promises.restore(
                ballot, key, store.hash(of: key), for: transaction, now: context.now.instant)
        case .released(let ballot, let key): promises.release(ballot, of: store.hash(of: key))
        case .fulfilled(let ballot, let key): promises.end(upTo: ballot, of: store.hash(of: key))
        case .provisional(let key): promises.markProvisional(store.hash(of: key))
        case .clock(let latest): context.clock.advance(latest)
        case .progress(let marker, let member):
            let isOwn = member == context.id
            context.progress.restore(marker, of: member, isOwn: isOwn)
        case .logEnd, .fileLengths, .damage, .startedComplete: break
        case .bootsWithoutTopology(let epochs): bootsWithoutTopology = epochs
        case .missedWrites(let partitions, let member): missedWrites.restore(partitions, by: member)
        case .withheldRoot(let root):
            withheld.insert(root, isReceived: false)
            context.clock.advance(root.version.clock)
        case .evictions, .evictionsUpTo: loggedEvictions = record
        case .evictedRecords(let notices): store.restoreEvictions(notices)
        }
    }
}

// The log.
extension PersistenceState {
    /// Appends a metadata record to the log, if the store is persistent. Returns false if the log
    /// is full.
    mutating func append(_ record: MetadataRecord, to store: inout RecordStore) -> Bool {
        guard store.segmentLog != nil else { return true }
        metadataSequence += 1
        return store.persist(metadata: record.encoded, number: metadataSequence)
    }

    /// Whether the log lacks the current `evictions` or `evictionsUpTo`.
    func lacksEvictionMarker(_ store: borrowing RecordStore) -> Bool {
        guard store.hasEvicted else { return false }
        return loggedEvictions != Self.evictions(of: store)
    }

    private static func evictions(of store: borrowing RecordStore) -> MetadataRecord {
        store.configuration.evictsOnlyExpiring ? .evictionsUpTo(store.evictedUpTo) : .evictions
    }

    /// Appends to the write-ahead log a marker that values have been evicted (once), the evicted
    /// records, the writes that other owners have missed, and the purge horizons that have changed.
    mutating func appendChanges(of horizons: inout PurgeHorizonTable, to store: inout RecordStore) {
        if lacksEvictionMarker(store) {
            let record = Self.evictions(of: store)
            if append(record, to: &store) {
                // After a power failure only the checkpoint's record counts.
                if loggedEvictions != nil { _ = requestCheckpoint() }
                loggedEvictions = record
            }
        }
        for notices in store.takeUnloggedEvictions()
        where !append(.evictedRecords(notices), to: &store) {
            _ = requestCheckpoint()
        }
        appendOrCheckpoint(missedWrites.update(from: store), to: &store)
        guard !horizons.unpersisted.isEmpty else { return }
        let changed = horizons.unpersisted.filter { resets[$0] == nil }
        for partition in changed.sorted(by: { $0.number < $1.number }) {
            // If the log is full, the next call retries. If the node restarts before the purge
            // horizon is logged, it may have to copy the partition from the other owners again.
            guard append(.horizon(horizons.entry(of: partition)), to: &store) else { return }
            horizons.markPersisted(partition)
            hasNewHorizons = true
        }
    }

    /// Watches the partitions of the unreachable owners, and forgets what the others have missed. A
    /// damaged node forgets nothing, because it may no longer have those writes.
    mutating func watchOwners(
        _ absent: [(member: NodeID, shared: [Partition])], in store: inout RecordStore
    ) {
        guard damage == nil else { return }
        appendOrCheckpoint(missedWrites.keep(only: absent.map { $0.member }), to: &store)
        for (member, shared) in absent { missedWrites.watch(shared, of: member, in: store) }
    }

    private mutating func appendOrCheckpoint(
        _ records: [MetadataRecord], to store: inout RecordStore
    ) {
        for record in records where !append(record, to: &store) { _ = requestCheckpoint() }
    }

    /// Appends the clock and the progress markers that have changed to the write-ahead log.
    mutating func appendProgress(to store: inout RecordStore, _ context: NodeContext) {
        appendClock(to: &store, context)
        guard let topology = context.topology, topology.maxOwnersPerPartition > 1 else { return }
        let clock = context.clock.latest
        if let next = context.progress.next(
            bootEpoch: context.bootEpoch, clock: clock, isPersistent: store.segmentLog != nil),
            append(.progress(next, of: context.id), to: &store)
        {
            context.progress.advance(to: next, clock: clock)
        }
        for (peer, marker) in context.progress.unloggedPeers
        where append(.progress(marker, of: peer), to: &store) {
            context.progress.markLogged(peer)
        }
    }

    /// Appends the highest timestamp seen to the write-ahead log, if it is further ahead of the
    /// wall clock than the skew that a restarted node allows for.
    private mutating func appendClock(to store: inout RecordStore, _ context: NodeContext) {
        let latest = context.clock.latest
        guard store.segmentLog != nil, latest.wall > loggedClock.wall,
            latest.wall - context.now.wall > VersionClock.tolerance,
            append(.clock(latest), to: &store)
        else { return }
        loggedClock = latest
    }
}

// Checkpoints.
extension PersistenceState {
    mutating func recordReset(of partition: Partition) {
        metadataSequence += 1
        resets[partition] = metadataSequence
    }

    mutating func awaitCheckpoint(flush number: UInt64, for peer: NodeID) {
        flushes.append((number, peer, requestCheckpoint()))
    }

    /// Requests an urgent checkpoint. All records stored so far are on disk when `durableSequence`
    /// reaches the result.
    mutating func requestCheckpoint() -> UInt64 {
        metadataSequence += 1
        requestedSequence = metadataSequence
        return requestedSequence
    }

    /// Whether the checkpoint on disk is out of date.
    func wantsCheckpoint(isComplete: Bool) -> Bool {
        !resets.isEmpty || hasNewHorizons || wasComplete != isComplete
    }

    /// Whether a checkpoint is urgent: a FLUSHALL, a move or a purge round has requested one, or
    /// the one on disk wrongly states whether the replica has every write that it acknowledged.
    func needsCheckpoint(isComplete: Bool) -> Bool {
        wasComplete != isComplete || requestedSequence > checkpointSequence
    }

    mutating func takeCheckpoint(
        of store: borrowing RecordStore, _ horizons: PurgeHorizonTable,
        _ promises: borrowing PaxosPromises,
        isComplete: Bool, _ context: NodeContext
    ) -> Checkpoint {
        var records = horizons.entries.map { MetadataRecord.horizon($0) }
        records += promises.all.map { .promise($0.ballot, $0.key, transaction: $0.transaction) }
        records += promises.provisionalKeys.map { .provisional($0) }
        if let loggedEvictions { records.append(loggedEvictions) }
        records += [.clock(context.clock.latest), .logEnd(store.logEnd)]
        if isComplete {
            damage = nil
            bootsWithoutTopology = []
        } else if startedComplete, damage == nil, !context.progress.isOldCopy {
            records.append(.startedComplete)
        }
        if let damage { records.append(.damage(damage)) }
        if context.topology == nil, bootsWithoutTopology.last != context.bootEpoch {
            bootsWithoutTopology = Array(
                (bootsWithoutTopology + [context.bootEpoch]).suffix(Self.maxBootsWithoutTopology))
        }
        if !bootsWithoutTopology.isEmpty {
            records.append(.bootsWithoutTopology(bootsWithoutTopology))
        }
        records += missedWrites.records
        records += withheld.loggedRoots.map { .withheldRoot($0) }
        records.append(.progress(context.progress.own, of: context.id))
        records += context.progress.peers.sorted { $0.key < $1.key }
            .map { .progress($0.value, of: $0.key) }
        loggedClock = context.clock.latest
        checkpointSequence = metadataSequence
        wasComplete = isComplete
        hasNewHorizons = false
        return Checkpoint(
            owner: context.id, isComplete: isComplete, metadataRecords: records.map(\.encoded),
            metadataSequence: metadataSequence,
            deadRecords: store.deadRecords.mapValues(\.words), nextSerial: store.nextSerial)
    }

    /// Called when the checkpoint taken at `metadataSequence` is on disk. Stops tracking the
    /// partition resets that it covers, and reports the FLUSHALL requests that it covers as
    /// persisted.
    mutating func checkpointWasWritten(_ metadataSequence: UInt64, _ context: NodeContext) {
        durableSequence = max(durableSequence, metadataSequence)
        resets = resets.filter { $0.value > metadataSequence }
        for flush in flushes where flush.metadataSequence <= metadataSequence {
            context.emit(.flushPersisted(flush.number, for: flush.peer))
        }
        flushes.removeAll { $0.metadataSequence <= metadataSequence }
    }
}
