import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// The roots of large collections that a replica found without all of their chunks after it had
/// lost unsynced records (design decision 0116).
///
/// The other owners may have lost those chunks too, and a root that spreads would then replace
/// their last complete version. The replica therefore keeps such a root out of its store until
/// recovery has shown whether the chunks exist.
struct WithheldRoots {
    private var roots: [Partition: [Record]] = [:]

    /// Time after which an operating system has written a record back, under every fsync policy.
    private static let maxUnsyncedAge = Duration.seconds(600)

    /// All roots, by partition.
    var all: [Record] { roots.sorted { $0.key.number < $1.key.number }.flatMap(\.value) }

    mutating func insert(_ root: Record) {
        roots[Partition(of: root.key), default: []].append(root)
    }

    /// Removes the roots of the partitions that are not recovering, and returns them newest first.
    mutating func take(unlessRecoveringIn partitions: PartitionStates) -> [Record] {
        roots.keys.filter { !partitions.isRecovering($0) }
            .flatMap { roots.removeValue(forKey: $0) ?? [] }
            .sorted { ($0.version, $0.key) > ($1.version, $1.key) }
    }

    /// Returns the timestamp up to which no owner can have lost a record in a power failure.
    ///
    /// - Parameter latest: The latest timestamp that this node has seen.
    static func settled(before latest: HybridTimestamp) -> HybridTimestamp {
        HybridTimestamp(latest.wall + (.zero - maxUnsyncedAge))
    }
}

extension Record {
    /// The keys of the chunks that this root lists.
    var chunkKeys: [Key] { ChunkedList.names(in: value).map { InternalKey.chunk($0, of: key) } }
}

/// The records of large collections in a log.
private struct LoggedCollections {
    /// A record, and the position in `PersistedLogContents.segments` of the segment that holds it.
    typealias Entry = (record: RecordView, segment: Int)

    private var roots: [Key: [Entry]] = [:]
    private var chunks: Set<Key> = []
    private(set) var chunkTombstones: [Entry] = []
    /// Whether any chunk still has the key that an older build gave it.
    private(set) var hasLegacyChunks = false

    mutating func add(_ record: RecordView, in segment: Int) {
        if record.isTombstone {
            guard InternalKey.contains(record.key), InternalKey.parseChunk(Array(record.key)) != nil
            else { return }
            chunkTombstones.append((record, segment))
        } else if record.contentType.isChunked {
            roots[Key(Array(record.key)), default: []].append((record, segment))
        } else if record.contentType.isChunk {
            chunks.insert(Key(Array(record.key)))
            if !InternalKey.contains(record.key) { hasLegacyChunks = true }
        }
    }

    /// The roots that are newer than the last version of their collection whose chunks are all in
    /// the log, by key.
    var incompleteRoots: [Entry] {
        roots.sorted { $0.key < $1.key }.flatMap { _, versions in
            versions.sorted { $0.record.version > $1.record.version }
                .prefix { !$0.record.record.chunkKeys.allSatisfy(chunks.contains) }
        }
    }
}

extension PersistedLogContents {
    /// Prepares a log that may have lost any of its unsynced records for loading: it ends the log
    /// at the first lost record, and withholds the roots that lack chunks.
    mutating func discardAfterLostRecords(
        in topology: Topology?, plantedBug: NodeConfiguration.PlantedBug?
    ) {
        guard mayLackUnsyncedRecords, let checkpoint else { return }
        let metadata = checkpoint.metadataRecords.compactMap(MetadataRecord.init(decoding:))
        var dead = segments.map { DeadRecordBitmap(words: checkpoint.deadRecords[$0.serial] ?? []) }
        for case .logEnd(let position) in metadata where plantedBug != .recordsAfterGaps {
            let prefix = LogPrefix(of: segments, after: position)
            dead = zip(segments, dead).map { prefix.addingRest(of: $0, to: $1) }
        }
        // An intact log has all that the node acknowledged, so the chunks of its roots are on disk
        // at a quorum. A sole owner logs chunks before their root, so its prefix is complete.
        if let topology, !isIntact, plantedBug != .rootsWithoutChunks {
            let replicated = Partition.all.filter { topology.establishedOwners(of: $0).count > 1 }
            var horizons = PurgeHorizonTable()
            for case .horizon(let entry) in metadata { horizons.restore(entry) }
            if !replicated.isEmpty {
                withholdIncompleteRoots(in: PartitionSet(replicated), above: horizons, &dead)
            }
        }
        for (segment, bitmap) in zip(segments, dead) {
            self.checkpoint?.deadRecords[segment.serial] = bitmap.words
        }
    }

    /// Moves the recent roots that lack chunks from the log to the checkpoint's metadata.
    ///
    /// Also forgets the recent tombstones of chunks, because the roots that dropped those chunks
    /// may be lost on all owners. `OrphanChunkCollector` deletes the chunks again if no root lists
    /// them.
    private mutating func withholdIncompleteRoots(
        in partitions: PartitionSet, above horizons: PurgeHorizonTable,
        _ dead: inout [DeadRecordBitmap]
    ) {
        var collections = LoggedCollections()
        var latest = HybridTimestamp(rawValue: 0)
        for (position, segment) in segments.enumerated() {
            for record in segment.records
            where partitions.contains(record.partition)
                && !dead[position].contains(segment.offset(of: record))
            {
                collections.add(record, in: position)
                latest = max(latest, record.clock)
            }
        }
        guard !collections.hasLegacyChunks else { return }
        let settled = WithheldRoots.settled(before: latest)
        for (record, position) in collections.incompleteRoots + collections.chunkTombstones
        where record.clock > max(settled, horizons[record.partition].stable) {
            let segment = segments[position]
            _ = dead[position].insert(
                segment.offset(of: record), capacity: segment.segment.capacity)
            guard !record.isTombstone else { continue }
            checkpoint?.metadataRecords.append(MetadataRecord.withheldRoot(record.record).encoded)
        }
    }
}

extension LocalReplica {
    /// Whether a withheld root belongs in the store, now that its partition has recovered.
    ///
    /// It does if recovery has found all of its chunks. It also does if the collection is older
    /// than the power failure and has no other version, so that commands report the loss.
    ///
    /// - Parameter complete: The keys for which a withheld root has all of its chunks.
    func admits(withheld root: Record, complete: Set<Key>, _ context: borrowing NodeContext) -> Bool
    {
        let partition = Partition(of: root.key)
        guard context.isOwner(of: partition) else { return false }
        // The key may have been deleted, and its tombstone purged.
        let stable = horizons[partition].stable
        guard root.version.clock > stable else { return false }
        if hasChunks(of: root) { return true }
        let settled = max(stable, WithheldRoots.settled(before: root.version.clock))
        return !complete.contains(root.key) && store.find(root.key) == nil
            && root.chunkKeys.contains { store.find($0).map { $0.clock <= settled } ?? false }
    }

    func hasChunks(of root: Record) -> Bool {
        root.chunkKeys.allSatisfy { store.find($0)?.isTombstone == false }
    }
}
