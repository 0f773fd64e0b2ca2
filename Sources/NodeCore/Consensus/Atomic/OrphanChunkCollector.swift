import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// The garbage collector for chunks that no collection references (docs/design/data-types.md).
///
/// Atomic commands and transactions delete the chunks that they drop. The collector deletes the
/// others: at once when a root is deleted, overwritten or has expired, and by a periodic scan when
/// a writer has failed.
package struct OrphanChunkCollector {
    /// The collections that the current pass of the scan has yet to check, last one first.
    private var remaining: [GrepvineKey] = []
    /// When the scan first found each chunk unreferenced, by collection key and chunk name.
    private var unreferencedSince: [GrepvineKey: [[UInt8]: Instant]] = [:]
    /// The names of the chunks that the local root does not reference, by collection key. They
    /// await confirmation by a quorum.
    private var suspected: [GrepvineKey: [[UInt8]]] = [:]
    /// The collections to check again at the next tick.
    private var postponed: Set<GrepvineKey> = []
    private var nextScan = Instant.start

    private static let interval = Duration.seconds(1)
    /// Maximum number of collections and of chunks that the scan checks per interval.
    private static let maxChecksPerScan = (collections: 200, chunks: 10_000)
    /// Maximum number of chunks that are deleted after one confirmation.
    private static let maxDeletions = 4096

    package init() {}

    /// Returns the collections that the scan checks now.
    private mutating func takeDue(at now: Instant, in store: borrowing RecordStore) -> [GrepvineKey]
    {
        guard nextScan <= now else { return [] }
        nextScan = now + Self.interval
        if remaining.isEmpty {
            remaining = store.collectionsWithChunks.sorted(by: >)
            for key in unreferencedSince.keys where store.chunkNames(of: key).isEmpty {
                unreferencedSince[key] = nil
            }
        }
        var due: [GrepvineKey] = []
        var chunks: Int = 0
        while due.count < Self.maxChecksPerScan.collections, chunks < Self.maxChecksPerScan.chunks,
            let next = remaining.popLast()
        {
            due.append(next)
            chunks += store.chunkNames(of: next).count
        }
        return due
    }
}

/// The local root of a collection, compared with the chunks that are stored for it.
private struct LocalCollection {
    /// The stored chunks that the root does not list, in order of their names. `isSuperseded` is
    /// false if a chunk is newer than the root, and so may belong to a write in flight.
    var unreferenced: [(name: [UInt8], isSuperseded: Bool)] = []
    var hasEvictedChunk = false

    init(_ key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica) {
        // `loadRecord` counts as an access and delays eviction, so it is only for spilled roots.
        let view = replica.store.find(key)
        let version = view?.version ?? .zero
        var listed: Set<[UInt8]> = []
        if let view, view.contentType.isChunked, view.isLive(at: context.now.wall) {
            let root =
                view.isStub ? replica.loadRecord(key, Partition(of: key), context) : view.record
            listed = Set(RootRecord.chunkNames(in: root?.value ?? []))
        }
        let stored = replica.store.chunkNames(of: key)
        for name in stored.subtracting(listed).sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            guard let chunk = replica.store.find(InternalKey.chunk(name, of: key)) else { continue }
            unreferenced.append((name, chunk.version <= version))
        }
        for name in listed.subtracting(stored)
        where replica.store.wasEvicted(InternalKey.chunk(name, of: key)) {
            hasEvictedChunk = true
        }
    }
}

extension OrphanChunkCollector {
    static func hasOrphans(
        _ key: GrepvineKey, upTo limit: HybridTimestamp, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        LocalCollection(key, context, replica).unreferenced.contains {
            replica.store.find(InternalKey.chunk($0.name, of: key)).map { $0.clock <= limit }
                == true
        }
    }

    package mutating func checkChangedCollections(_ context: NodeContext, _ replica: LocalReplica) {
        for key in replica.takeChangedCollections() { checkChanged(key, context, replica) }
    }

    private mutating func checkChanged(
        _ key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let collection = LocalCollection(key, context, replica)
        // The collection was evicted while this root was being written.
        guard !collection.hasEvictedChunk else { return replica.evictCollection(key) }
        guard ProposerChoice(context, replica).proposer(of: Partition(of: key)) == context.id else {
            return
        }
        let names = collection.unreferenced.filter(\.isSuperseded).map(\.name)
        confirmOrphans(names, of: key, context, replica)
    }

    /// Continues the periodic scan. Called every 100 ms.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        let keys = postponed.sorted()
        postponed = []
        for key in keys { checkChanged(key, context, replica) }
        if nextScan <= context.now.instant {
            replica.pinnedChunks.removeExpired(at: context.now.instant)
        }
        for key in takeDue(at: context.now.instant, in: replica.store) {
            scan(key, context, replica)
        }
    }

    private mutating func scan(
        _ key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let partition = Partition(of: key)
        let now = context.now.instant
        guard context.isEstablishedOwner(of: partition),
            replica.state(of: partition, context).countsForQuorum
        else {
            // The grace period starts again if the partition comes back.
            unreferencedSince[key] = nil
            return
        }
        let collection = LocalCollection(key, context, replica)
        guard !collection.hasEvictedChunk else { return replica.evictCollection(key) }
        // A writer gets time to finish and to delete its own garbage. Other owners wait longest,
        // because they collect only the chunks that the proposer does not have.
        let inFlight = context.timeouts.operation * 4
        let isProposer = ProposerChoice(context, replica).proposer(of: partition) == context.id
        var since: [[UInt8]: Instant] = [:]
        var overdue: [[UInt8]] = []
        for (name, isSuperseded) in collection.unreferenced {
            let first = unreferencedSince[key]?[name] ?? now
            since[name] = first
            let grace =
                !isProposer
                ? inFlight + PinnedCollectionChunks.duration : isSuperseded ? .seconds(1) : inFlight
            if first + grace <= now { overdue.append(name) }
        }
        unreferencedSince[key] = since.isEmpty ? nil : since
        confirmOrphans(overdue, of: key, context, replica)
    }

    /// Rewrites a collection unchanged, so that no earlier write that references the chunks can
    /// still be applied. `deleteOrphanChunks` receives the result.
    private mutating func confirmOrphans(
        _ names: [[UInt8]], of key: GrepvineKey, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let names = names.filter { !replica.pinnedChunks.mustKeep($0, of: key) }
        guard !names.isEmpty, context.isSoleOwner || context.time.isKnown,
            !context.configuration.plantedBugs.contains(.leakedChunks)
        else { return }
        // A rewrite in flight proves nothing about chunks that are newer than its ballot.
        let isConfirming = suspected[key] != nil
        if isConfirming || names.count > Self.maxDeletions {
            postponed.insert(key)
        }
        guard !isConfirming else { return }
        suspected[key] = Array(names.prefix(Self.maxDeletions))
        context.execute(.noOp, on: key, for: .orphanCheck(key))
    }

    /// Deletes the suspected chunks that their collection does not reference, judging by its value
    /// as confirmed by a quorum. If the confirmation failed, the scan finds the chunks again.
    package mutating func deleteOrphanChunks(
        _ collection: GrepvineKey, holding response: Response, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let suspected = self.suspected.removeValue(forKey: collection),
            case .atomic(let reply, _) = response
        else { return }
        var listed: Set<[UInt8]> = []
        switch reply {
        case .bytes(let text): listed = Set(RootRecord.chunkNames(in: text))
        case .null: break
        default: return
        }
        replica.deleteChunks(suspected.filter { !listed.contains($0) }, of: collection, context)
    }
}
