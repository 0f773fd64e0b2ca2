package import GrepvineDistCore
package import GrepvineStorage

/// Schedules the store's background work: compression, compaction, active expiry and eviction.
/// The work runs in slices of a fraction of a millisecond, so that it does not delay clients.
package struct StoreMaintenance {
    /// The right to borrow the replica's store, which only this file can claim.
    struct Permit {
        fileprivate init() {}
    }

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

    package init() {}

    /// The periodic work. A tick of 100 ms leaves time for 50 slices.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        beginCycle(context, replica)
        context.readReports.send(context)
        EvictionExchange.requestRoom(context, replica)
        compress(after: nil, context, replica)
    }

    /// Renews the budgets, and runs the first slice.
    package mutating func beginCycle(_ context: NodeContext, _ replica: LocalReplica) {
        replica.updateEvictionRole(context)
        let usesHugePages = !replica.moves.isUnderLoad
        replica.withStore(Permit()) { store in
            store.use(hugePages: usesHugePages)
            renewBudgets(&store, context)
            runSlice(&store, context)
        }
        replica.searchDemand.tick(at: context.now.instant)
        guard context.configuration.indexesForGrep else { return }
        let isSearched = replica.searchDemand.hasEarnedIndexes
        replica.withStore(Permit()) { $0.tickIndexing(isSearched: isSearched) }
    }

    package mutating func continueCycle(_ context: NodeContext, _ replica: LocalReplica) {
        replica.withStore(Permit()) { runSlice(&$0, context) }
    }

    /// Lets a starting node evict as soon as the members' reports allow it. The node may be full,
    /// and ready before its next tick.
    package mutating func resumeEviction(_ context: NodeContext, _ replica: LocalReplica) {
        guard replica.store.evictionMode == .paused, context.evicts,
            SettingsComparison(context)?.allowsEviction == true
        else { return }
        beginCycle(context, replica)
    }

    private mutating func renewBudgets(_ store: inout RecordStore, _ context: NodeContext) {
        store.releaseIdleSpare()
        store.tickEviction()
        store.tickCompression()
        store.evictionTime = max(context.now.wall, context.clock.latest.wall)
        updateEvictionMode(&store, context)
        compactionBudget = 1 << 20
        expiryBudget = store.expiryBudget()
        expirySlice = expiryBudget / 40
        evictionBudget = 4 << 20
    }

    private mutating func runSlice(_ store: inout RecordStore, _ context: NodeContext) {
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
    package mutating func compress(
        after result: CompressionJob.Result?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard result != nil || !isCompressing else { return }
        replica.withStore(Permit()) { store in
            if let result { store.apply(result) }
            let job = store.nextCompressionJob()
            isCompressing = job != nil
            if let job { context.perform(.compress(job)) }
        }
    }

    /// The fraction of the memory limit that the store yields in one step. It is less than the
    /// distance between the soft and the hard threshold of eviction.
    private static let yieldStepDivisor = 256

    /// Moves `RecordStore.yieldedBytes` towards a target, in steps that eviction can follow. The store
    /// keeps at least half of its limit.
    package static func yield(_ bytes: Int, of limit: Int, _ replica: LocalReplica) {
        replica.withStore(Permit()) { store in
            store.yieldedBytes = min(
                bytes, limit / 2, store.yieldedBytes + limit / yieldStepDivisor)
        }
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
