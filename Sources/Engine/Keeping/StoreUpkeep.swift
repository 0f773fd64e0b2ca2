import GrepvineDistCore
import GrepvineStorage

/// What the store needs time for: rewriting segments with much dead data, looking for values that
/// have expired, and making room. It is done in slices of a fraction of a millisecond, so that no
/// client waits for it.
struct StoreUpkeep {
    /// What is left of this round: bytes of segments to clean, records to look at for expiry, and
    /// bytes of segments that the eviction may look at.
    private var cleaning = 0
    private var expiring = 0
    private var evicting = 0
    /// Records to look at for expiry in one slice: many only while much is written.
    private var expirySlice = 0
    /// When the next slice is due; never while nothing is left.
    private(set) var next = Instant.distantFuture

    private static let pause = Duration.milliseconds(2)

    /// A new round: called every tenth of a second, which fifty slices fit into.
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

    /// Ten times a second: who leads may have changed, and idle times are for catching up.
    private func prepareEviction(_ store: inout RecordStore, _ context: borrowing NodeContext) {
        // With a disk values leave memory, and nobody else needs to know.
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
