import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// A pass over the store that removes expired hash fields, trimmed stream entries, and the
/// elements that have left a collection but not its chunks.
///
/// Replicas must hold the same bytes under one version, so the sweep issues atomic commands. It
/// ignores their replies, and repeats them until the local replica shows their effect.
struct DeadElementSweep {
    private struct Candidate {
        let key: GrepvineKey
        var nextCheck = Instant.start
        /// The chunks of a hash that have no expired field. A chunk never changes.
        var cleanChunks: Set<[UInt8]> = []
        /// The largest size that `cleanChunks` has had. Writes replace chunks, and so reduce it.
        var maxCleanChunks = 0
        /// The chunks that have needed a rewrite since the first check.
        var chunksToRewrite: Set<[UInt8]>?
    }

    private let cutoff: GrepvineTime
    private var cursor: UInt64? = 0
    private var candidates: ArraySlice<Candidate> = []
    /// The work left in the current step, in bytes to parse.
    private var budget = 0
    /// A number that grows whenever the sweep advances.
    private(set) var progress = 0

    private static let recordsPerStep = 8192
    private static let bytesPerStep = 1 << 20
    /// The shares of the budget that a command and a read from disk take.
    private static let cost = (command: 16 << 10, diskRead: 4 << 10)
    private static let retryInterval = Duration.milliseconds(300)

    init(expiredAt cutoff: GrepvineTime) { self.cutoff = cutoff }

    var isFinished: Bool { cursor == nil && candidates.isEmpty }
    /// The number of collections that the scan has found, and that may have dead elements.
    var pendingCount: Int { candidates.count }

    mutating func step(_ context: NodeContext, _ replica: LocalReplica) {
        if let start = cursor, candidates.count < Self.recordsPerStep {
            let types: [GrepvineContentType] = [
                .hash, .chunkedHash, .chunkedSet, .chunkedSortedSet, .chunkedStream,
            ]
            cursor = replica.store.scan(from: start, limit: Self.recordsPerStep) { record in
                if !record.isTombstone, types.contains(record.contentType) {
                    candidates.append(Candidate(key: GrepvineKey(Array(record.key))))
                }
                return true
            }
            progress += 1
        }
        budget = Self.bytesPerStep
        let now = context.now.instant
        for _ in 0..<candidates.count where budget > 0 {
            var candidate = candidates.removeFirst()
            if candidate.nextCheck <= now {
                if clean(&candidate, context, replica) {
                    progress += 1
                    continue
                }
                candidate.nextCheck = now + Self.retryInterval
            }
            candidates.append(candidate)
        }
    }

    /// Starts to remove the dead elements of a collection. Returns true if it has none.
    private mutating func clean(
        _ candidate: inout Candidate, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        let key = candidate.key
        guard replica.store.find(key)?.isLive(at: cutoff) == true else { return true }
        guard let root = read(key, replica) else { return false }
        switch root.contentType {
        case .hash:
            guard let command = root.removalOfFields(expiredAt: cutoff) else { return true }
            execute(command, on: key, context)
            return false
        case .chunkedSet, .chunkedSortedSet, .chunkedStream:
            return rewriteChunks(of: root, &candidate, context)
        case .chunkedHash:
            guard rewriteChunks(of: root, &candidate, context) else { return false }
            let names = RootRecord.chunkNames(in: root.bytes)
            candidate.cleanChunks.formIntersection(names)
            for name in names where budget > 0 && !candidate.cleanChunks.contains(name) {
                guard let chunk = read(InternalKey.chunk(name, of: key), replica) else { continue }
                if let command = chunk.removalOfFields(expiredAt: cutoff) {
                    execute(command, on: key, context)
                    execute(.rewrite(ofChunk: name), on: key, context)
                } else {
                    candidate.cleanChunks.insert(name)
                }
            }
            if candidate.cleanChunks.count > candidate.maxCleanChunks {
                candidate.maxCleanChunks = candidate.cleanChunks.count
                progress += 1
            }
            return candidate.cleanChunks.isSuperset(of: names)
        default: return true
        }
    }

    /// Starts to rewrite the chunks that had dead elements at the first check. Returns true if none
    /// is left. The elements of other chunks died later, and a busy collection always has some.
    private mutating func rewriteChunks(
        of root: StoredValue, _ candidate: inout Candidate, _ context: NodeContext
    ) -> Bool {
        let earlier = candidate.chunksToRewrite
        let names = root.chunksToRewrite(at: cutoff).filter { earlier?.contains($0) ?? true }
        if names.count < earlier?.count ?? 0 { progress += 1 }
        candidate.chunksToRewrite = Set(names)
        for name in names where budget > 0 {
            execute(.rewrite(ofChunk: name), on: candidate.key, context)
        }
        return names.isEmpty
    }

    /// Reads a value without delaying its eviction; nil if it is missing or corrupt.
    private mutating func read(_ key: GrepvineKey, _ replica: LocalReplica) -> StoredValue? {
        guard let stored = replica.store.find(key) else { return nil }
        // Even the largest root leaves something for the work on its chunks.
        budget -= min(stored.originalSize, Self.bytesPerStep / 2)
        budget -= stored.isStub ? Self.cost.diskRead : 0
        return replica.store.original(of: stored).map { StoredValue($0.record) }
    }

    private mutating func execute(
        _ command: AtomicCommand, on key: GrepvineKey, _ context: NodeContext
    ) {
        budget -= Self.cost.command
        if context.isSoleOwner || context.time.isKnown { context.execute(command, on: key) }
    }
}
