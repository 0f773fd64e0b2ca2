package import GrepvineDistCore
import GrepvineStorage

/// The records of large collections in a log.
private struct LoggedCollections {
    /// A record, and the position in `PersistedLogContents.segments` of the segment that holds it.
    typealias Entry = (record: RecordView, segment: Int)

    private var roots: [GrepvineKey: [Entry]] = [:]
    private var chunks: Set<GrepvineKey> = []
    private(set) var chunkTombstones: [Entry] = []

    mutating func add(_ record: RecordView, in segment: Int) {
        if record.isTombstone {
            if record.isChunkTombstone { chunkTombstones.append((record, segment)) }
        } else if record.contentType.isChunked {
            roots[GrepvineKey(Array(record.key)), default: []].append((record, segment))
        } else if record.contentType.isChunk {
            chunks.insert(GrepvineKey(Array(record.key)))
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
    package mutating func discardAfterLostRecords(
        in topology: Topology?, plantedBugs: PlantedBugs
    ) {
        guard mayLackUnsyncedRecords, let checkpoint else { return }
        let metadata = checkpoint.metadataRecords.compactMap(MetadataRecord.init(decoding:))
        var dead = segments.map { DeadRecordBitmap(words: checkpoint.deadRecords[$0.serial] ?? []) }
        for case .logEnd(let position) in metadata where !plantedBugs.contains(.recordsAfterGaps) {
            let prefix = LogPrefix(of: segments, after: position)
            dead = zip(segments, dead).map { prefix.addingRest(of: $0, to: $1) }
        }
        // An intact log has all that the node acknowledged, so the chunks of its roots are on disk
        // at a quorum. A sole owner logs chunks before their root, so its prefix is complete.
        if let topology, !isIntact, !plantedBugs.contains(.rootsWithoutChunks) {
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
        let settled = WithheldRecords.settled(before: latest)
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
