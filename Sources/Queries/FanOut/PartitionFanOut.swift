import GrepvineDistCore
import GrepvineNodeCore

/// Divides work on a set of partitions among their owners, and replaces the owners that fail or
/// decline (rule G2; docs/design/grep.md).
///
/// Each partition is at all times in a share, or in `uncovered`. Shares are only ever
/// appended, so the caller finds the new ones at the end and keeps its own state under their index.
///
/// Partitions that have moved since their share was made are assigned afresh.
struct PartitionFanOut {
    /// The owners that must answer for each partition.
    enum Coverage { case oneOwner, allOwners }

    /// The policy for a partition whose owners have all been tried.
    enum Fallback {
        /// Stale owners are tried again for this long, since the writes that they lack are usually
        /// in flight. Then their data is accepted, and the partition is reported as stale.
        case wait(Duration)
        /// Stale owners are asked at once, and then those that have failed are tried again.
        case widen
    }

    /// The partitions for which one owner is asked.
    struct Share {
        enum State: Equatable {
            case asked, answered
            /// The share has no owner yet. It waits for a topology, or else for stale owners.
            case deferred(untilEpoch: UInt64?)
            /// The share has failed or was replaced, and no longer counts.
            case abandoned
        }

        /// The owner; `.none` for a deferred share.
        let owner: NodeID
        fileprivate(set) var partitions: PartitionSet
        let attempts: Attempts
        /// The epoch in which the owner was chosen.
        let epoch: UInt64
        fileprivate(set) var state = State.asked
        /// The slow share that this one duplicates. A hedge counts only once it has replaced that.
        fileprivate(set) var hedgeOf: Int?

        var isDeferred: Bool { if case .deferred = state { true } else { false } }
        var isOpen: Bool { state == .asked || isDeferred }
        fileprivate var counts: Bool { (state == .asked || state == .answered) && hedgeOf == nil }

        func canResume(in epoch: UInt64) -> Bool {
            if case .deferred(let awaited?) = state { awaited <= epoch } else { false }
        }
    }

    /// The owners that were tried without success for the partitions of a share.
    struct Attempts {
        fileprivate(set) var failed: [NodeID] = []
        /// Owners that may have missed writes, or lack a version that the work requires.
        fileprivate var stale: [NodeID] = []
        /// When all remaining owners were first found to be stale.
        fileprivate(set) var staleSince: Instant?
        /// Whether an owner that is stale should answer with the data that it has.
        fileprivate(set) var allowsStale = false
        /// Whether the owner has failed before and no other is left, so it may take its time.
        fileprivate(set) var isFinal = false
        /// How often a change of the topology has excused an owner that declined.
        fileprivate var excuses = 0

        func excludes(_ owner: NodeID) -> Bool { failed.contains(owner) || stale.contains(owner) }
    }

    static let maxExcuses = 8

    private let coverage: Coverage
    private let fallback: Fallback
    /// Whether the first retry of stale owners has no delay, because a read barrier then brings them
    /// up to date.
    var retriesStaleOwnersAtOnce = false
    private(set) var shares: [Share] = []
    /// The partitions whose answers are missing or incomplete, and the reasons for that.
    private(set) var uncovered = PartitionSet()
    private(set) var reasons: Set<GrepSummary.IncompleteReason> = []
    /// The partitions that the work needs, and the epoch in which it began.
    private var wanted = PartitionSet()
    private var epoch: UInt64 = 0

    init(_ coverage: Coverage, fallback: Fallback) {
        self.coverage = coverage
        self.fallback = fallback
    }

    var isFinished: Bool { !shares.contains { $0.isOpen } }

    mutating func start(_ partitions: PartitionSet, _ ranking: OwnerRanking) {
        wanted = partitions
        epoch = ranking.epoch
        assign(partitions, to: coverage, after: Attempts(), ranking)
    }

    /// Adds a share for a node of the caller's choice.
    mutating func ask(
        _ owner: NodeID, for partitions: PartitionSet, after attempts: Attempts = Attempts(),
        epoch: UInt64
    ) {
        shares.append(Share(owner: owner, partitions: partitions, attempts: attempts, epoch: epoch))
    }

    /// Records that an owner has answered for all partitions that it has not declined.
    mutating func finish(_ index: Int) {
        invariant(shares[index].state == .asked, "a share that is \(shares[index].state) answers")
        shares[index].state = .answered
    }

    /// Ends a share without replacing it.
    mutating func abandon(_ index: Int) {
        shares[index].state = .abandoned
        shares[index].hedgeOf = nil
    }

    /// Forgets partitions that the work no longer needs, and finishes the shares that had no other.
    mutating func retire(where isDone: (Partition) -> Bool) {
        let done = PartitionSet(wanted.elements.filter(isDone))
        wanted.subtract(done)
        for index in shares.indices where !shares[index].partitions.isEmpty {
            shares[index].partitions.subtract(done)
            if shares[index].partitions.isEmpty, shares[index].isOpen {
                shares[index].state = .answered
            }
        }
    }

    mutating func report(_ partitions: PartitionSet, as reason: GrepSummary.IncompleteReason) {
        guard !partitions.isEmpty else { return }
        uncovered.formUnion(partitions)
        reasons.insert(reason)
    }

    /// Records a reason for an incomplete result that concerns no partition.
    mutating func report(_ reason: GrepSummary.IncompleteReason) { reasons.insert(reason) }

    /// Reports the partitions that are still open at the deadline.
    mutating func stop() {
        for share in shares where share.isOpen && share.hedgeOf == nil {
            report(
                share.partitions, as: share.state == .deferred(untilEpoch: nil) ? .stale : .deadline
            )
        }
        reasons.insert(.deadline)
    }

    /// Whether an owner has answered for each partition that is not reported.
    var accountsForAllPartitions: Bool {
        var claimed = wanted.subtracting(uncovered)
        for share in shares where share.counts { claimed.subtract(share.partitions) }
        return claimed.isEmpty
    }
}

/// Failover.
extension PartitionFanOut {
    /// Replaces an owner that has timed out, lost its link or rejected the work.
    mutating func fail(
        _ index: Int, because reason: GrepSummary.IncompleteReason = .unreachable,
        _ ranking: OwnerRanking
    ) {
        replace(index, excluding: [shares[index].owner], because: reason, ranking)
    }

    /// Replaces a share by its hedges, or by other owners if it has none.
    mutating func replace(
        _ index: Int, excluding owners: [NodeID] = [],
        because reason: GrepSummary.IncompleteReason = .unreachable, _ ranking: OwnerRanking
    ) {
        let share = shares[index]
        let hedges = hedges(of: index)
        invariant(share.state == .asked && share.hedgeOf == nil, "cannot replace \(share)")
        abandon(index)
        for hedge in hedges { shares[hedge].hedgeOf = nil }
        guard hedges.isEmpty else { return }
        var attempts = share.attempts
        attempts.failed += owners
        // One owner is enough to replace another, also where all were asked.
        assign(share.partitions, to: .oneOwner, after: attempts, because: reason, ranking)
    }

    /// Reassigns partitions that an owner has declined. The owner is ruled out only if no change of
    /// the topology explains its answer (rule M1).
    ///
    /// - Parameter epoch: The owner's epoch. The caller must send the topology if that is older.
    mutating func decline(
        _ declined: PartitionSet, of index: Int, asStale: Bool, epoch: UInt64,
        _ ranking: OwnerRanking
    ) {
        let share = shares[index]
        var rest = declined
        rest.formIntersection(share.partitions)
        shares[index].partitions.subtract(rest)
        let moved = PartitionSet(
            rest.elements.filter { ranking.topology?.changedAt($0) ?? 0 > share.epoch })
        assign(moved, to: coverage, after: Attempts(), ranking)
        rest.subtract(moved)
        guard !rest.isEmpty else { return }
        var attempts = share.attempts
        guard epoch != ranking.epoch || !moved.isEmpty, attempts.excuses < Self.maxExcuses else {
            if asStale {
                attempts.stale.append(share.owner)
            } else {
                attempts.failed.append(share.owner)
            }
            return assign(rest, to: .oneOwner, after: attempts, ranking)
        }
        attempts.excuses += 1
        if epoch > ranking.epoch { return postpone(rest, after: attempts, untilEpoch: epoch) }
        ask(share.owner, for: rest, after: attempts, epoch: ranking.epoch)
    }

    /// Chooses owners for a deferred share, whose topology has arrived or whose delay has passed.
    mutating func resume(_ index: Int, _ ranking: OwnerRanking) {
        let share = shares[index]
        invariant(share.isDeferred, "a share that is \(share.state) resumes")
        abandon(index)
        let coverage: Coverage = share.state == .deferred(untilEpoch: nil) ? .oneOwner : coverage
        assign(share.partitions, to: coverage, after: share.attempts, ranking)
    }

    /// Returns shares that would take over all partitions of a slow one; nil if owners are lacking.
    func replacements(for index: Int, excluding owners: [NodeID], _ ranking: OwnerRanking)
        -> [Share]?
    {
        var attempts = shares[index].attempts
        attempts.failed += owners + [shares[index].owner]
        let (parts, missing) = ranking.assign(
            shares[index].partitions, to: .oneOwner, after: attempts)
        guard missing.isEmpty else { return nil }
        return parts.map {
            Share(
                owner: $0, partitions: $1, attempts: attempts, epoch: ranking.epoch, hedgeOf: index)
        }
    }

    /// Asks the `replacements` of a slow share, without giving it up.
    mutating func hedge(with replacements: [Share]) { shares += replacements }

    func hedges(of index: Int) -> [Int] { shares.indices.filter { shares[$0].hedgeOf == index } }

    private mutating func postpone(_ partitions: PartitionSet, after: Attempts, untilEpoch: UInt64?)
    {
        ask(.none, for: partitions, after: after, epoch: epoch)
        shares[shares.count - 1].state = .deferred(untilEpoch: untilEpoch)
    }

    private mutating func assign(
        _ partitions: PartitionSet, to coverage: Coverage, after attempts: Attempts,
        because reason: GrepSummary.IncompleteReason = .unreachable, _ ranking: OwnerRanking
    ) {
        guard !partitions.isEmpty else { return }
        let (parts, missing) = ranking.assign(partitions, to: coverage, after: attempts)
        for (owner, part) in parts { ask(owner, for: part, after: attempts, epoch: ranking.epoch) }
        guard !missing.isEmpty else { return }
        var next = attempts
        switch fallback {
        case .wait(let timeout) where !attempts.stale.isEmpty:
            let since = attempts.staleSince ?? ranking.now
            next = Attempts(failed: attempts.failed, staleSince: since)
            if retriesStaleOwnersAtOnce, attempts.staleSince == nil { break }
            if ranking.now < since + timeout {
                return postpone(missing, after: next, untilEpoch: nil)
            }
            report(missing, as: .stale)
            guard !attempts.allowsStale else { return }
            next.allowsStale = true
        case .widen where !attempts.allowsStale:
            next.allowsStale = true
            next.stale = []
        case .widen where !attempts.failed.isEmpty:
            next.isFinal = true
            next.failed = []
        case .wait, .widen: return report(missing, as: reason)
        }
        assign(missing, to: coverage, after: next, ranking)
    }
}
