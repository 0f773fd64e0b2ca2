import GrepvineDistCore
import GrepvineStorage

/// Finding the jobs that need a worker. A node polls only while a job is unfinished. It learns of
/// one from a peer's notice, or from a change of the index in its own replica.
extension Node {
    /// Periodic work. On an idle node it is one lookup in the local store.
    mutating func tickJobs() {
        jobs.isYielding = metrics.requests != jobs.clientRequestsAtLastTick
        jobs.clientRequestsAtLastTick = metrics.requests
        guard let version = replica.store.find(JobIndex.key)?.version,
            version != jobs.seenIndexVersion
        else { return }
        jobs.seenIndexVersion = version
        pollJobsSoon()
    }

    mutating func pollJobsSoon() { jobs.nextPoll = min(jobs.nextPoll, now.instant) }

    /// Sends a newly connected peer what it may have missed about unfinished jobs.
    mutating func announceJobs(to peer: NodeID) {
        guard !jobs.unfinished.isEmpty else { return }
        _ = context.send(JobNotice(rewrites: jobs.rewrites.all), 0, to: peer)
    }

    /// Notifies all nodes that a key was given a new version without a change of its value.
    mutating func announce(_ rewrite: RewriteTable.Rewrite) {
        guard jobs.isActive else { return }
        broadcast(JobNotice(rewrites: [jobs.rewrites.insert(rewrite)]))
    }

    mutating func handle(_ notice: JobNotice) {
        for rewrite in notice.rewrites { jobs.rewrites.insert(rewrite) }
        if notice.rewrites.isEmpty || !jobs.isActive { pollJobsSoon() }
    }

    /// Reads the unfinished jobs, and claims a part if this node has none.
    mutating func pollJobs() {
        guard !jobs.isPolling else {
            jobs.nextPoll = now.instant + .milliseconds(20)
            return
        }
        (jobs.isPolling, jobs.nextPoll) = (true, .distantFuture)
        readRecord(JobIndex.recordName) { (result: Result<JobIndex?, Failure>, node) in
            guard case .success(let index) = result else { return node.endPoll(next: .seconds(1)) }
            let indexed = index?.unfinished ?? []
            let ids = indexed + node.jobs.unfinished.filter { !indexed.contains($0) }
            node.readJobs(ids) { result, node in
                guard case .success(let found) = result else {
                    return node.endPoll(next: .seconds(1))
                }
                // A running job that the index lacks has outlived all replicas of the index.
                let lost = found.dropFirst(indexed.count).compactMap(\.self).filter {
                    !$0.isFinished
                }
                for job in lost {
                    node.addToIndex(job, isAdministrator: true) { _, _ in
                        // After a failure, the next poll repeats it.
                    }
                }
                node.review(Array(zip(indexed, found)) + lost.map { ($0.id, $0) })
            }
        }
    }

    private mutating func review(_ listed: [(id: String, job: Job?)]) {
        for (id, job) in listed where job?.isFinished ?? true { settleJob(id, as: job) }
        let running = listed.compactMap(\.job).filter { !$0.isFinished }
        if running.contains(where: { !jobs.unfinished.contains($0.id) }) {
            broadcast(JobNotice(rewrites: []))
        }
        jobs.unfinished = running.map(\.id)
        jobs.waitingParts = running.reduce(0) { $0 + $1.waitingParts(at: now.wall) }
        // Choosing the job that has advanced least keeps a long job from starving the others.
        let claimable = running.filter { canClaimPart(of: $0) }
        if let job = claimable.min(by: { $0.doneParts < $1.doneParts }) {
            claimPart(of: job.id)
        }
        guard !listed.isEmpty else {
            jobs.rewrites = RewriteTable()
            return endPoll(next: nil)
        }
        // Imports are polled only for the metric.
        let hasOnlyImports = listed.allSatisfy { $0.job?.specification.runsOnNodes == false }
        endPoll(next: .seconds(hasOnlyImports ? 10 : 1))
    }

    private func canClaimPart(of job: Job) -> Bool {
        // An older topology may lack the job's owner.
        guard jobs.attempt == nil, !jobs.isClaiming, job.specification.runsOnNodes,
            context.epoch >= job.owner.epoch
        else { return false }
        var trial = job
        return trial.claim(by: context.name(of: context.id), token: 0, now: now.wall) != nil
    }

    private mutating func endPoll(next delay: Duration?) {
        jobs.isPolling = false
        if let delay { jobs.nextPoll = min(jobs.nextPoll, now.instant + delay) }
    }

    private mutating func broadcast(_ notice: JobNotice) {
        for peer in context.peers.all.map(\.id) { _ = context.send(notice, 0, to: peer) }
    }
}
