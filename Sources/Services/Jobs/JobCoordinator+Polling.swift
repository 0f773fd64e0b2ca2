package import GrepvineDistCore
package import GrepvineReplication
import GrepvineStorage

/// Finding the jobs that need a worker. A node polls only while a job is unfinished. It learns of
/// one from a peer's notice, or from a change of the index in its own replica.
extension JobCoordinator {
    /// Periodic work. On an idle node it is one lookup in the local store.
    package mutating func tick(_ context: borrowing NodeContext, _ replica: borrowing LocalReplica)
    {
        isYielding = context.metrics.requests != clientRequestsAtLastTick
        clientRequestsAtLastTick = context.metrics.requests
        guard let version = replica.store.find(JobIndex.key)?.version,
            version != seenIndexVersion
        else { return }
        seenIndexVersion = version
        pollSoon(context)
    }

    mutating func pollSoon(_ context: borrowing NodeContext) {
        nextPoll = min(nextPoll, context.now.instant)
    }

    /// Sends a newly connected peer what it may have missed about unfinished jobs.
    package func linkUp(_ peer: NodeID, _ context: inout NodeContext) {
        guard !unfinished.isEmpty else { return }
        _ = context.send(JobNotice(rewrites: rewrites.all), 0, to: peer)
    }

    /// Notifies all nodes that a key was given a new version without a change of its value.
    package mutating func announce(_ rewrite: RewriteTable.Rewrite, _ context: inout NodeContext) {
        guard isActive else { return }
        let notice = JobNotice(rewrites: [rewrites.insert(rewrite)])
        broadcast(notice, &context)
    }

    package mutating func handle(_ notice: JobNotice, _ context: borrowing NodeContext) {
        for rewrite in notice.rewrites { rewrites.insert(rewrite) }
        if notice.rewrites.isEmpty || !isActive { pollSoon(context) }
    }

    /// Reads the unfinished jobs, and claims a part if this node has none.
    package mutating func pollIfDue(_ context: inout NodeContext) {
        guard nextPoll <= context.now.instant else { return }
        guard !isPolling else {
            nextPoll = context.now.instant + .milliseconds(20)
            return
        }
        (isPolling, nextPoll) = (true, .distantFuture)
        readRecord(JobIndex.recordName, &context) {
            (result: Result<JobIndex?, Failure>, jobs, context) in
            guard case .success(let index) = result else {
                return jobs.endPoll(next: .seconds(1), &context)
            }
            let indexed = index?.unfinished ?? []
            let ids = indexed + jobs.unfinished.filter { !indexed.contains($0) }
            jobs.readJobs(ids, &context) { result, jobs, context in
                guard case .success(let found) = result else {
                    return jobs.endPoll(next: .seconds(1), &context)
                }
                // A running job that the index lacks has outlived all replicas of the index.
                let lost = found.dropFirst(indexed.count).compactMap(\.self).filter {
                    !$0.isFinished
                }
                for job in lost {
                    jobs.addToIndex(job, isAdministrator: true, &context) { _, _, _ in
                        // After a failure, the next poll repeats it.
                    }
                }
                let listed: [(id: String, job: Job?)] =
                    Array(zip(indexed, found)) + lost.map { ($0.id, $0) }
                for (id, job) in listed where job?.isFinished ?? true {
                    jobs.settleJob(id, as: job, &context)
                }
                jobs.afterIssuing { jobs, context in jobs.review(listed, &context) }
            }
        }
    }

    private mutating func review(_ listed: [(id: String, job: Job?)], _ context: inout NodeContext)
    {
        let running = listed.compactMap(\.job).filter { !$0.isFinished }
        if running.contains(where: { !unfinished.contains($0.id) }) {
            broadcast(JobNotice(rewrites: []), &context)
        }
        unfinished = running.map(\.id)
        waitingParts = running.reduce(0) { $0 + $1.waitingParts(at: context.now.wall) }
        // A compaction removes what earlier jobs delete, including their queries, so it waits.
        let grepJobs = listed.compactMap(\.job).filter { $0.specification.isRedacted }
        for job in running where grepJobs.allSatisfy({ $0.createdAt > job.createdAt }) {
            reviewCompaction(job, &context)
        }
        // Choosing the job that has advanced least keeps a long job from starving the others.
        let claimable = running.filter { canClaimPart(of: $0, context) }
        if let job = claimable.min(by: { $0.doneParts < $1.doneParts }) {
            claimPart(of: job.id, &context)
        }
        guard !listed.isEmpty else {
            rewrites = RewriteTable()
            return endPoll(next: nil, &context)
        }
        // Imports are polled only for the metric.
        let hasOnlyImports = listed.allSatisfy { $0.job?.specification.runsOnNodes == false }
        endPoll(next: .seconds(hasOnlyImports ? 10 : 1), &context)
    }

    private func canClaimPart(of job: Job, _ context: borrowing NodeContext) -> Bool {
        // An older topology may lack the job's owner.
        guard attempt == nil, !isClaiming, case .grep = job.specification,
            context.epoch >= job.owner.epoch
        else { return false }
        var trial = job
        return trial.claim(by: context.name(of: context.id), token: 0, now: context.now.wall) != nil
    }

    private mutating func endPoll(next delay: Duration?, _ context: inout NodeContext) {
        isPolling = false
        if let delay { nextPoll = min(nextPoll, context.now.instant + delay) }
    }

    private func broadcast(_ notice: JobNotice, _ context: inout NodeContext) {
        for peer in context.peers.all.map(\.id) { _ = context.send(notice, 0, to: peer) }
    }
}
