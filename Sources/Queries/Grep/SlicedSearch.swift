import GrepvineDistCore
import GrepvineScan
import GrepvineStorage

/// The state of a local search that continues on a few partitions at a time, because writes have
/// made its snapshot too expensive to keep (rule G3).
///
/// A *pass* searches every partition once, and keeps the first hits in the query's order. They are
/// delivered when the pass has ended. If some had to be dropped, another pass follows.
///
/// A record stays in its partition wherever compaction moves it, so a pass sees each once. Slices
/// share no scan, because two of them can be different parts of one partition. A partition with a
/// very large document cannot be divided; it is searched in an ordinary snapshot, and the search
/// fails if it loses that one too.
struct SlicedSearch {
    private struct Hit {
        let position: GrepPosition
        /// The one hit, or the sum of one group of a count.
        var list: HitList
        let isTruncated: Bool

        var bytes: Int { list.memory + position.key.bytes.count + 128 }
    }

    /// The partitions that the node has not declined.
    private var partitions: PartitionSet
    /// The partitions of which the current pass has yet to search all or a part.
    private(set) var unsearched: ArraySlice<Partition>
    /// Where the next slice begins in the first of them.
    private(set) var nextBucket = 0
    /// The position after which the current pass searches.
    private(set) var after: GrepPosition?
    /// The ID of the running slice's task, and the size of its copied records.
    private(set) var slice: (task: UInt64, bytes: Int)?
    private(set) var work = SearchStats()

    private let query: GrepQuery
    private let maxHitBytes: Int
    private var hits: ArraySlice<Hit> = []
    private var hitBytes = 0
    /// The last position that this pass covers, once it has dropped hits.
    private var bound: GrepPosition?
    /// In an order by the time of writing, the node's clock at the end of the first pass. Later
    /// passes leave out newer versions, or they would follow the writers for ever.
    private var latest: HybridTimestamp?
    /// The state in which a slice has ended the whole search.
    private var interruption: SearchState?

    /// - Parameter maxHitBytes: The size of the hits that one pass keeps. It always keeps one.
    init(_ query: GrepQuery, in partitions: PartitionSet, after: GrepPosition?, maxHitBytes: Int) {
        self.query = query
        self.partitions = partitions
        self.after = after
        self.maxHitBytes = maxHitBytes
        unsearched = partitions.elements[...]
    }

    /// The memory that counts towards the searches' share. One large hit does not.
    var bytes: Int { min(hitBytes, maxHitBytes) + (slice?.bytes ?? 0) }

    var needsSlice: Bool { slice == nil && !unsearched.isEmpty }

    /// Records that a task searches the next slice, except the partitions that were declined.
    mutating func begin(_ next: StoreSlice, task: UInt64, declining declined: PartitionSet) {
        nextBucket = declined.isEmpty ? next.nextBucket : 0
        if nextBucket == 0 { unsearched = unsearched.dropFirst(next.partitionCount) }
        partitions.subtract(declined)
        slice = (task, next.copiedBytes)
    }

    /// Adds a batch of the running slice. Afterwards `slice` is nil if no further one is needed.
    mutating func add(_ report: SearchResultBatch) {
        work += report.work
        merge(report)
        let isCutOff = report.hits.lastPosition(in: query.order).map(isBeyondBound) == true
        guard report.state.isFinal || isCutOff else { return }
        slice = nil
        // A slice that is cut off sends no final state, but may have skipped earlier hits.
        let finalState: SearchState = report.isBudgetExhausted ? .byteLimitReached : .complete
        let state = report.state.isFinal ? report.state : finalState
        guard state != .complete else { return }
        interruption = state
        unsearched = []
        // The hits of an unfinished pass are not the first ones, which only a budget allows.
        if state != .byteLimitReached { hits = [] }
    }

    private func isBeyondBound(_ position: GrepPosition) -> Bool {
        bound?.precedes(position) == true
    }

    private mutating func merge(_ report: SearchResultBatch) {
        guard !report.hits.isEmpty else { return }
        var merged: [Hit] = []
        for index in report.hits.indices {
            let position = report.hits.position(at: index, in: query.order)
            guard !isBeyondBound(position) else { break }
            if let latest, report.hits.entries[index].version.clock > latest { continue }
            while let first = hits.first, first.position.precedes(position) {
                merged.append(hits.removeFirst())
            }
            var list = HitList()
            list.append(index, of: report.hits)
            var hit = Hit(
                position: position, list: list,
                isTruncated: report.isTruncated && index == report.hits.count - 1)
            if query.grouping != nil, let same = hits.first, !position.precedes(same.position) {
                hit.list = Self.sum(of: same, hit)
                hitBytes -= hits.removeFirst().bytes
            }
            merged.append(hit)
            hitBytes += hit.bytes
        }
        hits = (merged + hits)[...]
        while hitBytes > maxHitBytes, hits.count > 1 {
            hitBytes -= hits.removeLast().bytes
            bound = hits.last?.position
        }
    }

    private static func sum(of left: Hit, _ right: Hit) -> HitList {
        let count = [left, right].reduce(0) { $0 + $1.list.entries[0].totals.matchingLines }
        var list = HitList()
        list.append(
            left.position.key, version: .zero, HitList.Totals(matchingLines: count), block: [])
        return list
    }

    /// Returns the next batch, and begins the next pass if that is due; nil while a pass is running.
    ///
    /// - Parameter allowance: The memory that the coordinator has reserved for the batch.
    /// - Parameter clock: The node's latest timestamp.
    mutating func takeBatch(id: UInt64, maxHits: Int, allowance: Int, clock: HybridTimestamp)
        -> SearchResultBatch?
    {
        guard slice == nil, unsearched.isEmpty else { return nil }
        var batch = SearchResultBatch(id: id, state: .inProgress)
        batch.isBudgetExhausted = interruption == .byteLimitReached
        while let hit = hits.first, !batch.isTruncated,
            !batch.hits.isFull(maxBytes: SearchResultBatch.targetBytes, maxHits: maxHits)
        {
            guard batch.hits.memory + hit.list.memory <= allowance else {
                if batch.hits.isEmpty { batch.neededBytes = hit.list.memory }
                break
            }
            batch.hits.append(0, of: hit.list)
            batch.isTruncated = hit.isTruncated
            hitBytes -= hits.removeFirst().bytes
        }
        guard hits.isEmpty else { return batch }
        hits = []
        if let end = bound.take(), interruption == nil, !partitions.isEmpty {
            after = end
            if query.order != .key, query.timeField == nil { latest = latest ?? clock }
            unsearched = partitions.elements[...]
        } else {
            batch.state = interruption ?? .complete
            batch.work = work
        }
        return batch
    }
}
