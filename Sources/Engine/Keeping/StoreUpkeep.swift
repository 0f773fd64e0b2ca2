import GrepvineDistCore
import GrepvineStorage

/// Schedules the store's background work: compaction, active expiry and eviction. The work runs in
/// slices of a fraction of a millisecond, so that it does not delay clients.
struct StoreUpkeep {
    /// The work remaining in this cycle: bytes to compact, records to check for expiry, and bytes
    /// to examine for eviction.
    private var cleaning = 0
    private var expiring = 0
    private var evicting = 0
    /// Number of records to check for expiry per slice. It is large only under heavy write load.
    private var expirySlice = 0
    /// When the next slice is due; the distant future if this cycle has no work left.
    private(set) var next = Instant.distantFuture

    private static let pause = Duration.milliseconds(2)

    /// Starts a new cycle. Called every 100 ms, which leaves time for 50 slices.
    mutating func begin(_ store: inout RecordStore, _ context: borrowing NodeContext) {
        store.tendSpare()
        prepareEviction(&store, context)
        cleaning = 1 << 20
        expiring = store.expiryBudget()
        expirySlice = expiring / 40
        evicting = 4 << 20
        goOn(&store, context)
    }

    mutating func goOn(_ store: inout RecordStore, _ context: borrowing NodeContext) {
        let past = context.certainlyPast()
        if cleaning > 0 {
            let done = store.clean(budget: 32 << 10, now: past)
            cleaning = done == 0 ? 0 : cleaning - done
        }
        if expiring > 0 {
            let done = store.expire(budget: expirySlice, now: past)
            expiring = done == 0 ? 0 : expiring - done
        }
        if evicting > 0 {
            let done = store.evict(budget: 96 << 10, now: past)
            evicting = done == 0 ? 0 : evicting - done
        }
        let isOver = max(cleaning, expiring, evicting) <= 0
        next = isOver ? .distantFuture : context.now.instant + Self.pause
    }

    /// Updates the partitions for which this node decides evictions, namely those where it is the
    /// first reachable owner. Runs every cycle, because reachability changes.
    private func prepareEviction(_ store: inout RecordStore, _ context: borrowing NodeContext) {
        // Only eviction needs coordination. Spilling values to disk is local to each node.
        guard context.configuration.limits.eviction == .s3fifo, let topology = context.topology
        else { return }
        let owned = topology.partitions(ownedBy: context.id)
        let reachable = topology.members.map { context.isReachable($0.id) }
        let led = owned.filter { partition in
            let first = topology.ownerIndexes(of: partition).first { reachable[Int($0)] }
            return first.map { topology.members[Int($0)].id } == context.id
        }
        store.setEviction(owned: owned, led: led, tells: topology.ownersPerPartition > 1)
    }
}
