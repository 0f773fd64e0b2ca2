package import GrepvineDistCore
import GrepvineStorage

/// One node's share of `grepvine compact` (docs/design/jobs.md).
///
/// The node waits until earlier deletions have taken effect in its store and their tombstones are
/// purged, rewrites the store, and has the old files deleted. A stage that stalls is abandoned and
/// reported, so the work ends.
package struct NodeCompaction {
    private enum Stage: Equatable {
        case repairing, sweeping, collecting
        /// Waiting for `TombstoneGC` to purge up to this timestamp.
        case purging(HybridTimestamp)
        case sealing, rewriting
        /// Waiting for the checkpoint with this sequence number.
        case checkpointing(UInt64)
        case finished
    }

    /// The time before which dead values are removed. It moves to the end of the sweep, whose
    /// commands leave further ones.
    private var start: MonotonicAndWallTime
    private var sweep: DeadElementSweep
    private var stage = Stage.repairing
    /// The least work that the stage has had left, and since when.
    private var lowest: (remaining: Int, since: Instant)
    private var nextComparison = Instant.start
    /// The commit records and large collections that may still hold dead values.
    private var commits: Set<GrepvineKey> = []
    private var collections: ArraySlice<GrepvineKey> = []
    private var totalBytes = 0
    package private(set) var remainingBytes = 0
    /// The places in which dead values may remain.
    package private(set) var errors: [JobError] = []

    /// Longer than the time for which `OrphanChunkCollector` spares a chunk by default.
    private static let stallTimeout = Duration.seconds(60)
    private static let collectionsPerStep = 50

    package init(now: MonotonicAndWallTime) {
        start = now
        lowest = (.max, now.instant)
        sweep = DeadElementSweep(expiredAt: now.wall)
    }

    package var isFinished: Bool { stage == .finished }
    package var percentDone: Int { (totalBytes - remainingBytes) * 99 / max(1, totalBytes) }

    /// Checks the current stage. Called every 100 ms; `StoreMaintenance` moves the records.
    package mutating func step(
        _ antiEntropy: inout AntiEntropy, _ handoff: HintedHandoff, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let now = context.now.instant
        switch stage {
        case .repairing:
            // The store keeps an expired value for a second.
            guard now - start.instant > .seconds(1) else { return }
            if nextComparison <= now {
                antiEntropy.compareNow(context)
                nextComparison = now + .seconds(1)
            }
            let (pending, unreachable) = antiEntropy.reconciliation(
                since: start.instant, context, replica)
            guard hasEnded(remaining: pending, now) else { return }
            note(pending + unreachable, "unrepaired", "partitions not compared with all owners")
            stage = .sweeping
        case .sweeping:
            sweep.step(context, replica)
            // The total is unknown, so the remaining work is counted down from an upper bound.
            let remaining = sweep.isFinished ? 0 : Int.max - sweep.progress
            guard hasEnded(remaining: remaining, now) else { return }
            note(sweep.pendingCount, "elements", "collections with expired or trimmed elements")
            start = context.now
            commits = replica.store.commitRecords
            collections = replica.store.collectionsWithChunks.sorted()[...]
            stage = .collecting
        case .collecting: collect(handoff, context, replica)
        case .purging(let limit): awaitPurge(upTo: limit, context, replica)
        case .sealing:
            let hasBegun = replica.beginFullCompaction()
            guard hasEnded(remaining: hasBegun ? 0 : 1, now) else { return }
            totalBytes = replica.store.bytesAwaitingFullCompaction
            remainingBytes = totalBytes
            stage = hasBegun ? .rewriting : .finished
            note(hasBegun ? 0 : replica.store.dataBytes, "no-space", "bytes not rewritten")
        case .rewriting:
            remainingBytes = replica.store.bytesAwaitingFullCompaction
            guard hasEnded(remaining: remainingBytes, now) else { return }
            note(remainingBytes, "no-space", "bytes not rewritten")
            note(replica.endFullCompaction(), "dictionaries", "old dictionaries still in use")
            stage = replica.isPersistent ? .checkpointing(replica.requestCheckpoint()) : .finished
        case .checkpointing(let sequence):
            let count = replica.persistence.durableSequence < sequence ? 1 : 0
            guard hasEnded(remaining: count, now) else { return }
            note(count, "old-files", "checkpoints that must be written before files are deleted")
            stage = .finished
        case .finished: break
        }
    }

    /// Waits for the components that remove commit records, orphaned chunks and hints.
    private mutating func collect(
        _ handoff: HintedHandoff, _ context: NodeContext, _ replica: LocalReplica
    ) {
        commits.formIntersection(replica.store.commitRecords)
        let limit = HybridTimestamp(start.wall + VersionClock.tolerance)
        for _ in 0..<min(collections.count, Self.collectionsPerStep) {
            let key = collections.removeFirst()
            if OrphanChunkCollector.hasOrphans(key, upTo: limit, context, replica) {
                collections.append(key)
            }
        }
        let hinted = handoff.targets.filter { $0.value.oldest ?? .distantFuture <= start.instant }
        let replaying = hinted.keys.count { context.isReachable($0) }
        let remaining = commits.count + collections.count + replaying
        guard hasEnded(remaining: remaining, context.now.instant) else { return }
        note(commits.count, "transactions", "commit records of unfinished transactions")
        note(collections.count, "chunks", "collections whose dropped chunks are still stored")
        note(hinted.count, "hints", "nodes whose missed writes are kept in memory")
        replica.replyCache.removeAll(now: context.now.instant)
        stage = .purging(HybridTimestamp(context.now.wall + VersionClock.tolerance))
    }

    /// Waits until the store has no old tombstone, which holds the name of a deleted key.
    private mutating func awaitPurge(
        upTo limit: HybridTimestamp, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let unpurged = Partition.all.filter {
            replica.store.earliestPurge(in: $0).map { $0 <= limit } == true
        }
        let pending = unpurged.count { partition in
            guard let topology = context.topology, !topology.isJoint(partition) else {
                return false
            }
            return topology.owners(of: partition).allSatisfy { context.isReachable($0) }
        }
        guard hasEnded(remaining: pending, context.now.instant) else { return }
        note(unpurged.count, "tombstones", "partitions that keep the names of deleted keys")
        stage = .sealing
    }

    /// Returns whether the stage has no work left, or has stalled.
    private mutating func hasEnded(remaining: Int, _ now: Instant) -> Bool {
        if remaining < lowest.remaining { lowest = (remaining, now) }
        guard remaining == 0 || now - lowest.since > Self.stallTimeout else { return false }
        lowest = (.max, now)
        return true
    }

    /// Reports a number of places in which dead values may remain.
    package mutating func note(_ count: Int, _ code: String, _ subject: String) {
        if count > 0 { errors.append(JobError(code: code, message: "\(subject): \(count)")) }
    }
}
