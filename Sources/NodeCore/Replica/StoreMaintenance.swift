package import GrepvineDistCore
import GrepvineStorage

/// Schedules the store's background work: compression, compaction, active expiry and eviction.
/// The work runs in slices of a fraction of a millisecond, so that it does not delay clients.
package struct StoreMaintenance {
    /// The work remaining in this cycle: bytes to compact, records to check for expiry, and bytes
    /// to examine for eviction.
    private var compactionBudget = 0
    private var expiryBudget = 0
    private var evictionBudget = 0
    /// Number of records to check for expiry per slice. It is large only under heavy write load.
    private var expirySlice = 0
    /// Whether the worker has a compression job. It gets one at a time.
    private var isCompressing = false
    /// When the next slice is due; the distant future if this cycle has no work left.
    package private(set) var nextSliceAt = Instant.distantFuture

    private static let sliceInterval = Duration.milliseconds(2)

    /// Starts a new cycle. Called every 100 ms, which leaves time for 50 slices.
    mutating func beginCycle(_ store: inout RecordStore, _ context: NodeContext) {
        store.releaseIdleSpare()
        store.tickEviction()
        store.tickCompression()
        store.evictionTime = max(context.now.wall, context.clock.latest.wall)
        updateEvictionMode(&store, context)
        compactionBudget = 1 << 20
        expiryBudget = store.expiryBudget()
        expirySlice = expiryBudget / 40
        evictionBudget = 4 << 20
        runSlice(&store, context)
    }

    mutating func runSlice(_ store: inout RecordStore, _ context: NodeContext) {
        let past = context.safeExpiryCutoff()
        if compactionBudget > 0 {
            let done = store.compact(budget: 32 << 10, now: past)
            compactionBudget = done == 0 ? 0 : compactionBudget - done
        }
        if expiryBudget > 0 {
            let done = store.expire(budget: expirySlice, now: past)
            expiryBudget = done == 0 ? 0 : expiryBudget - done
        }
        if evictionBudget > 0 {
            let done = store.evict(budget: 96 << 10, now: past)
            evictionBudget = done == 0 ? 0 : evictionBudget - done
        }
        let isRewriting = store.continueFullCompaction(budget: 64 << 10)
        let isMarking = store.continueMarking()
        let isFinished =
            !isRewriting && !isMarking && max(compactionBudget, expiryBudget, evictionBudget) <= 0
        nextSliceAt = isFinished ? .distantFuture : context.now.instant + Self.sliceInterval
    }

    /// Applies the worker's result, if there is one, and gives an idle worker its next job.
    mutating func compress(
        after result: CompressionJob.Result?, _ store: inout RecordStore, _ context: NodeContext
    ) {
        if let result { store.apply(result) } else if isCompressing { return }
        let job = store.nextCompressionJob()
        isCompressing = job != nil
        if let job { context.perform(.compress(job)) }
    }

    /// Updates whether this node may evict, which depends on the other members' settings.
    private func updateEvictionMode(_ store: inout RecordStore, _ context: NodeContext) {
        let policy = context.limits.eviction
        store.setEvictionPolicy(
            evicts: policy != .noeviction, onlyExpiring: policy == .volatileS3fifo)
        // Only eviction needs coordination. Spilling values to disk is local to each node.
        guard policy != .noeviction, context.topology != nil else { return }
        switch SettingsComparison(context)?.allowsEviction {
        case true?: store.setEvictionMode(.evicting)
        case false? where store.segmentLog != nil: store.setEvictionMode(.spilling)
        default: store.setEvictionMode(.paused)
        }
    }
}
