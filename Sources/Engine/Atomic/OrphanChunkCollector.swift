import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// State of the garbage collector for chunks that no collection references (design decision 0048).
///
/// A chunk is orphaned when its collection is deleted or expires, or when the command that wrote it
/// fails. Each replica scans its chunks continuously, and the partition's proposer deletes the
/// unreferenced ones.
struct OrphanChunkCollector {
    /// The keys of all chunks on this replica, least recently checked first.
    var known: [Key] = []
    /// Chunks that the local copy of their collection does not reference, by collection key. They
    /// await confirmation by a quorum.
    var suspected: [Key: [Key]] = [:]
    var nextScan = Instant.start

    static let interval = Duration.seconds(1)
    /// Maximum number of chunks checked per interval.
    private static let maxChecksPerScan = 500
    /// Maximum number of keys visited per interval, including those of chunks that are already
    /// deleted. A frequently updated hash leaves thousands of these per second.
    private static let maxVisitedPerScan = 10_000

    /// Removes and returns the next chunks to check, dropping those that no longer exist.
    mutating func takeDue(where exists: (Key) -> Bool) -> [Key] {
        var due: [Key] = []
        var visited = 0
        for chunk in known.prefix(Self.maxVisitedPerScan) {
            guard due.count < Self.maxChecksPerScan else { break }
            visited += 1
            if exists(chunk) { due.append(chunk) }
        }
        known.removeFirst(visited)
        return due
    }
}

extension AtomicCommandCoordinator {
    mutating func scanForOrphanChunks(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard orphanChunks.nextScan <= context.now.instant else { return }
        orphanChunks.nextScan = context.now.instant + OrphanChunkCollector.interval
        pinnedChunks.removeExpired(at: context.now.instant)
        orphanChunks.known += replica.takeNewChunks()
        guard !orphanChunks.known.isEmpty, context.isSoleOwner || context.time.isKnown else {
            return
        }
        // Spare chunks written after this cutoff: they may belong to a command that is still in
        // flight.
        let cutoff = context.now.wall + (.zero - context.timeouts.operation * 4)
        let due = orphanChunks.takeDue { replica.liveVersion(of: $0, Partition(of: $0)) != nil }
        var referencedChunks: [Key: Set<[UInt8]>] = [:]
        var retained: [Key] = []
        for chunk in due {
            guard let (collection, name) = ChunkedList.parseChunkKey(of: chunk) else { continue }
            let partition = Partition(of: chunk)
            guard let version = replica.liveVersion(of: chunk, partition) else { continue }
            if referencedChunks[collection] == nil {
                let record = replica.loadRecord(collection, partition, &context)
                let isLive = record?.isLive(at: context.now.wall) ?? false
                referencedChunks[collection] = Set(
                    isLive ? record.map { ChunkedList.names(in: $0.value) } ?? [] : [])
            }
            if version.clock.wall >= cutoff || referencedChunks[collection]?.contains(name) == true
                || pinnedChunks.contains(name, of: collection)
                || proposer(of: partition, context, replica) != context.id
            {
                retained.append(chunk)
            } else {
                orphanChunks.suspected[collection, default: []].append(chunk)
            }
        }
        orphanChunks.known += retained
        // Rewrite the collection unchanged, so that no earlier write that references the chunks can
        // still be applied.
        for collection in orphanChunks.suspected.keys.sorted() where queues[collection] == nil {
            rewriteUnchanged(collection, requester: .orphanCheck(collection), &context, &replica)
        }
    }

    /// Deletes the chunks suspected of being orphans that their collection really does not
    /// reference, judging by the collection's value as confirmed by a quorum.
    mutating func deleteOrphanChunks(
        _ collection: Key, holding response: Response, _ context: inout NodeContext
    ) {
        guard let chunks = orphanChunks.suspected.removeValue(forKey: collection) else { return }
        guard case .atomic(let reply, _) = response else {
            orphanChunks.known += chunks
            return
        }
        var names: Set<[UInt8]> = []
        if case .bytes(let text) = reply { names = Set(ChunkedList.names(in: text)) }
        let orphans = chunks.compactMap { ChunkedList.parseChunkKey(of: $0)?.name }.filter {
            !names.contains($0)
        }
        orphanChunks.known += chunks
        deleteChunks(orphans, of: collection, &context)
    }
}

extension LocalReplica {
    /// The version of the locally stored value; nil if the key is absent or deleted.
    fileprivate func liveVersion(of key: Key, _ partition: Partition) -> Version? {
        key.bytes.withUnsafeBytes { bytes in
            let record = store.find(bytes, store.hash(of: bytes, partition: partition))
            return record.flatMap { $0.isTombstone ? nil : $0.version }
        }
    }
}
