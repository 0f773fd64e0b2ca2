import GrepvineDistCore
package import GrepvineReplication
import GrepvineStorage

/// This node's attempt at its part of a compaction job.
struct CompactionAttempt {
    fileprivate let lease: JobLease
    fileprivate var work: NodeCompaction
    /// The distant future while a report is in flight.
    fileprivate var nextReport: Instant
    fileprivate var holdsLease = true
}

/// The worker for compaction jobs, which have one part for each node.
extension JobCoordinator {
    /// How long a new job waits for a node that is unreachable.
    private static let connectTimeout = Duration.seconds(3)

    /// Gives up the parts of unreachable nodes, and claims this node's part if it is free to.
    mutating func reviewCompaction(_ job: Job, _ context: inout NodeContext) {
        guard case .compact(let nodes) = job.specification else { return }
        let isOverdue = context.now.wall - job.createdAt > Self.connectTimeout
        let unreached = nodes.indices.filter { isOverdue && !context.isReachable(nodes[$0]) }
            .map { (part: $0, name: context.name(of: nodes[$0])) }
        let own = compaction == nil && !isClaiming ? nodes.firstIndex(of: context.id) : nil
        let (worker, token) = (context.name(of: context.id), context.nextID())
        func change(_ job: inout Job, _ now: WallTime) -> JobLease? {
            for (part, name) in unreached { job.giveUp(part, of: name, token: token, now: now) }
            // All workers renew their leases in one record, so their number is limited.
            let active = job.parts.count - job.doneParts - job.waitingParts(at: now)
            guard let own, active < GrepJob.partCount else { return nil }
            return job.claim(own, by: worker, token: token, now: now)
        }
        var trial = job
        _ = change(&trial, context.now.wall)
        guard trial != job else { return }
        if own != nil { isClaiming = true }
        changeJob(job.id, for: nil, &context, change) { result, jobs, context in
            if own != nil { jobs.isClaiming = false }
            guard let lease = try? result.get().lease else { return }
            jobs.compaction = CompactionAttempt(
                lease: lease, work: NodeCompaction(now: context.now),
                nextReport: context.now.instant + PartAttempt.reportInterval)
        }
    }

    /// Advances this node's compaction, if there is one, and reports on it. Called every 100 ms.
    package mutating func stepCompaction(
        _ antiEntropy: inout AntiEntropy, _ handoff: HintedHandoff, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard var attempt = compaction.take() else { return }
        guard attempt.holdsLease else {
            _ = replica.endFullCompaction()
            return pollSoon(context)
        }
        defer { compaction = attempt }
        attempt.work.step(&antiEntropy, handoff, &context, &replica)
        guard attempt.nextReport <= context.now.instant else { return }
        attempt.nextReport = .distantFuture
        let (lease, isFinished) = (attempt.lease, attempt.work.isFinished)
        let errors = isFinished ? attempt.work.errors : []
        let counts = JobCounts(
            skipped: replica.store.statistics.tombstones, rejected: errors.isEmpty ? 0 : 1)
        let progress = JobProgress(cursor: attempt.work.percentDone, counts: counts, errors: errors)
        changeJob(lease.job, for: nil, &context) { job, now in
            job.record(progress, isFinished ? .complete : .checkpoint, under: lease, now: now)
                ? lease : nil
        } then: { result, jobs, context in
            jobs.compaction?.nextReport = context.now.instant + PartAttempt.reportInterval
            switch result {
            case .success(let report): jobs.compaction?.holdsLease = report.lease != nil
            case .failure(let failure): jobs.compaction?.holdsLease = failure.code != .unknownJob
            }
        }
    }

    /// The live bytes that this node has yet to rewrite for a compaction job.
    package var bytesToCompact: Int { compaction?.work.remainingBytes ?? 0 }
}
