import GrepvineDistCore
import GrepvineNodeCore

/// A count, a page of keys or the statistics of a prefix, while its owners are being asked. An owner
/// answers for its share in one or more steps.
final class KeyspaceQuery {
    enum Work {
        case count(database: Int, UInt64)
        case page(KeyPage)
        /// A partition enters the result only when it is finished, so a change of its owner counts
        /// no key twice. `partial` has each share's totals for the partition that it is within.
        case statistics(StatisticsQuery, result: PrefixStatistics, partial: [Int: PrefixStatistics])
    }

    let request: RequestID
    /// The level of the read barrier that each owner passes first; ONE if it needs none.
    let level: GrepvineConsistency
    let deadline: Instant
    private(set) var work: Work
    var fanOut: PartitionFanOut
    /// The latest step of each share.
    var steps: [Int: KeyspaceStepID] = [:]
    /// Whether an owner has declined its share.
    var wasDeclined = false
    /// The key hashes, in their owners' orders, at which shares continue.
    private var cursors: [Int: UInt64] = [:]
    /// The shares whose next step is due, and the number of shares that have been in this list.
    private var ready: [Int] = []
    private var knownShares = 0

    init(_ work: Work, _ request: RequestID, at level: GrepvineConsistency, deadline: Instant) {
        self.level = level
        self.work = work
        self.request = request
        self.deadline = deadline
        fanOut = PartitionFanOut(.oneOwner, fallback: .widen)
    }

    var statistics: StatisticsQuery? {
        if case .statistics(let query, _, _) = work { query } else { nil }
    }

    var isForTransaction: Bool {
        if case .page(let page) = work { page.request.isForTransaction } else { false }
    }

    /// Whether the next step of a share waits for a read barrier. A replica only moves forward, so
    /// the barrier of the first step holds for the others.
    func needsBarrier(_ index: Int) -> Bool {
        level != .one && cursors[index] == nil && !fanOut.shares[index].partitions.isEmpty
    }

    /// Makes the step of a share due again.
    func repeatStep(of index: Int) { ready.append(index) }

    /// A partition without owners that makes the query fail. Statistics report such partitions, and
    /// a SCAN fails only when its cursor reaches one.
    var blockingPartition: Partition? {
        guard statistics == nil, let partition = fanOut.uncovered.elements.first else { return nil }
        guard case .page(let page) = work, !page.request.isForTransaction else { return partition }
        return partition == page.first ? partition : nil
    }

    /// Returns a share whose next step is due. This node's goes first, because it shows how many
    /// partitions make a page.
    func takeReadyShare(local: NodeID) -> Int? {
        ready += knownShares..<fanOut.shares.count
        knownShares = fanOut.shares.count
        ready.removeAll { !fanOut.shares[$0].isOpen }
        guard !ready.isEmpty else { return nil }
        return ready.remove(at: ready.firstIndex { fanOut.shares[$0].owner == local } ?? 0)
    }

    /// Returns the request for the next step of a share.
    func message(for index: Int, _ context: NodeContext) -> KeyspaceQueryMessage {
        let share = fanOut.shares[index]
        let query: KeyspaceQueryMessage.Query =
            switch work {
            case .count(let database, _): .count(share.partitions, database: UInt8(database))
            case .page(let page):
                .page(
                    cursor: cursors[index] ?? page.start(on: share.owner, context),
                    limit: UInt32(page.request.limit), kind: page.request.kind,
                    page.request.prefixes, share.partitions)
            case .statistics(let query, _, _):
                .totals(cursor: cursors[index] ?? 0, query, share.partitions)
            }
        return KeyspaceQueryMessage(
            query: query, allowsStale: share.attempts.allowsStale,
            isForTransaction: isForTransaction, level: needsBarrier(index) ? level : .one)
    }

    /// Adds the result of a step, and finishes its share or makes the next step due.
    func add(_ reply: KeyspaceQueryResult, from index: Int) {
        let share = fanOut.shares[index]
        switch work {
        case .count(let database, let count):
            work = .count(database: database, count &+ reply.count)
        case .page(let page):
            cursors[index] = page.add(reply, from: share.owner)
            fanOut.retire { $0 > page.last }
        case .statistics(let query, var result, var partial):
            if reply.count > 0, level == .one { result.reasons.insert(.stale) }
            var totals = partial.removeValue(forKey: index) ?? PrefixStatistics()
            totals.add(reply.totals)
            totals.ranking.add(reply.ranking)
            let next = KeyHash(bits: reply.cursor).partition
            if reply.cursor == ScanCursor.start(of: next) {
                result.add(totals.types)
                result.ranking.add(totals.ranking)
                fanOut.retire { $0 < next && share.partitions.contains($0) }
            } else {
                partial[index] = totals
            }
            cursors[index] = reply.cursor == 0 ? nil : reply.cursor
            work = .statistics(query, result: result, partial: partial)
        }
        guard fanOut.shares[index].isOpen else { return }
        if cursors[index] == nil { fanOut.finish(index) } else { ready.append(index) }
    }
}
