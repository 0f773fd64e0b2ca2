import GrepvineDistCore

/// The collection of votes for the requests that were waiting when it began (rule G5).
///
/// It asks as few owners as the quorums need. Once one of them is silent or keeps differing, it asks
/// all, because another may be equal to this replica.
final class BarrierRun {
    private(set) var requests: [BarrierRequest]
    /// In the order of preference.
    let vouchers: [Voucher]
    let startedAt: Instant
    private var votes: MissingVotes
    /// The partitions that cannot get a quorum.
    private var failed = PartitionSet()
    /// The epoch up to which the owners of the open partitions are unchanged.
    private var epoch: UInt64
    private var asksAll = false

    /// The number of answers without progress from one owner after which all are asked.
    private static let maxFruitlessAnswers = 3

    /// The time after which an owner that has not answered counts as silent.
    static func hedgeDelay(_ context: NodeContext) -> Duration { context.timeouts.retry / 5 }

    /// - Parameter rank: The rank of an owner, lowest first; nil if it is unreachable.
    init(
        _ requests: [BarrierRequest], _ quorum: BarrierQuorum, now: Instant,
        rank: (NodeID) -> Int?
    ) {
        self.requests = requests
        startedAt = now
        epoch = quorum.key.epoch
        votes = quorum.votes
        vouchers = quorum.voters.compactMap { voter in
            rank(voter.node).map { (rank: $0, voter: voter) }
        }
        .sorted { $0.rank < $1.rank }.map {
            Voucher($0.voter.node, candidates: $0.voter.partitions)
        }
    }

    /// When `advance` must next be called.
    func nextWake(_ context: NodeContext) -> Instant {
        var time = requests.reduce(stallDeadline(context)) { min($0, $1.deadline) }
        for voucher in vouchers where !voucher.assigned.isEmpty {
            time = min(time, voucher.due)
            if !asksAll, let since = voucher.silentSince {
                time = min(time, since + Self.hedgeDelay(context))
            }
        }
        return time
    }

    private func stallDeadline(_ context: NodeContext) -> Instant {
        vouchers.reduce(startedAt) { max($0, $1.progressedAt) } + context.timeouts.operation
    }

    func isSilent(_ voucher: Voucher, _ context: NodeContext) -> Bool {
        voucher.silentSince.map { $0 + Self.hedgeDelay(context) <= context.now.instant } ?? false
    }

    /// Handles a reply if this run waits for it, and returns whether it did.
    func receive(
        _ reply: BarrierReplyMessage, _ id: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let voucher = vouchers.first(where: { $0.node == peer && $0.awaits(id) }) else {
            return false
        }
        failMovedPartitions(context)
        votes.addVote(for: voucher.receive(reply, epoch: epoch, context, replica))
        return true
    }

    /// Ends the requests that are decided or overdue, and sends the messages that are due.
    func advance(_ context: NodeContext, _ replica: LocalReplica) {
        failMovedPartitions(context)
        if stallDeadline(context) <= context.now.instant { fail(votes.open) }
        let vouchable = replica.vouchablePartitions(context)
        var hasLostOwner = true
        while hasLostOwner {
            var needed = PartitionSet()
            for request in requests { needed.formUnion(request.partitions) }
            fail(needed.subtracting(vouchable))
            var best = votes
            for voucher in vouchers { best.addVote(for: voucher.candidates) }
            fail(best.open)
            finishRequests(context)
            guard !requests.isEmpty else { return }
            votes.keep(only: needed)
            assignPartitions(context)
            hasLostOwner = false
            for voucher in vouchers {
                let isOtherListing = vouchers.contains {
                    $0.isListing && $0.silentSince != nil && !isSilent($0, context)
                }
                guard !voucher.ask(mayList: !isOtherListing, context, replica) else { continue }
                voucher.withdraw(voucher.candidates)
                hasLostOwner = true
            }
        }
    }

    /// Votes from before a change of owners do not count towards the new quorum (rule M1).
    private func failMovedPartitions(_ context: NodeContext) {
        guard epoch != context.epoch else { return }
        fail(PartitionSet(votes.open.elements.filter { !context.admits(epoch: epoch, for: $0) }))
        epoch = context.epoch
    }

    private func fail(_ partitions: PartitionSet) {
        guard !partitions.isEmpty else { return }
        failed.formUnion(partitions)
        votes.keep(only: votes.open.subtracting(partitions))
        for voucher in vouchers { voucher.withdraw(partitions) }
    }

    private func finishRequests(_ context: NodeContext) {
        requests.removeAll { request in
            var missing = request.partitions.intersection(votes.open)
            guard missing.isEmpty || request.deadline <= context.now.instant else { return false }
            missing.formUnion(request.partitions.intersection(failed))
            context.emit(.barrierPassed(request.waiter, without: missing))
            return true
        }
    }

    private func assignPartitions(_ context: NodeContext) {
        var unassigned = votes
        for voucher in vouchers {
            voucher.keep(only: votes.open)
            unassigned.addVote(for: voucher.assigned)
            if isSilent(voucher, context) || voucher.fruitlessAnswers >= Self.maxFruitlessAnswers {
                asksAll = true
            }
        }
        for voucher in vouchers {
            var partitions = voucher.candidates.subtracting(voucher.assigned)
            if !asksAll { partitions.formIntersection(unassigned.open) }
            voucher.assign(partitions)
            unassigned.addVote(for: partitions)
        }
    }
}
