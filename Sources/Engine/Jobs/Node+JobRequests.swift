package import GrepvineDistCore
import GrepvineSearch

/// Clients' requests about jobs.
extension Node {
    /// Starts a request that the front end has authorised with `CommandRule.jobs`. The response is
    /// `.job` or a failure.
    package mutating func submit(_ request: JobRequest, by caller: Caller, _ id: RequestID) {
        let reply: Completion<JobReport> = { result, node in
            switch result {
            case .success(let report): node.context.reply(.job(report), to: id)
            case .failure(let failure): node.context.reply(.failure(failure), to: id)
            }
        }
        guard topology != nil else { return reply(.failure(notReadyFailure), &self) }
        if let failure = jobs.overload() { return reply(.failure(failure), &self) }
        do throws(Failure) {
            try start(request, by: caller, id, then: reply)
        } catch {
            reply(.failure(error), &self)
        }
        // Outside `handle`, nothing else starts the atomic commands that have been queued.
        if !isBatching { endBatch() }
    }

    private mutating func start(
        _ request: JobRequest, by caller: Caller, _ requestID: RequestID,
        then reply: @escaping Completion<JobReport>
    ) throws(Failure) {
        let sender = JobCaller(caller, epoch: context.epoch)
        switch request {
        case .create(let specification, let given, let restarts):
            let id = given ?? FastHash.fold(context.nextID(), context.clock.origin).hexadecimal
            try Self.validate(specification, id: id, restarts: restarts)
            let owner = try sender.owner(of: specification)
            guard context.requireClusterTime(requestID) else { return }
            context.audit("create \(specification.kind) job \(id)", by: caller)
            try fixCutoff(of: specification) { specification, node in
                let job = Job(id: id, specification, owner: owner, now: node.now.wall)
                node.create(job, restarts: restarts, by: sender, then: reply)
            }
        case .list: listJobs(for: sender, then: reply)
        case .show(let id): changeJob(id, for: sender, { _, _ in nil }, then: reply)
        case .cancel(let id):
            context.audit("cancel job \(id)", by: caller)
            changeJob(
                id, for: sender,
                { job, now in
                    job.cancel(now: now)
                    return nil
                }, then: reply)
        case .claim(let id, let worker):
            let token = context.nextID()
            changeJob(
                id, for: sender,
                { (job, now) throws(Failure) in
                    try job.requireImport()
                    return job.claim(by: worker, token: token, now: now)
                }, then: reply)
        case .report(let lease, let progress, let transition):
            changeJob(
                lease.job, for: sender,
                { (job, now) throws(Failure) in
                    try job.requireImport()
                    return job.record(progress, transition, under: lease, now: now) ? lease : nil
                }, then: reply)
        case .cutoff:
            guard context.requireClusterTime(requestID) else { return }
            chooseCutoff { cutoff, node in
                var report = JobReport(time: node.now.wall)
                report.cutoff = cutoff
                reply(.success(report), &node)
            }
        }
    }

    /// Applies one step to a job's record.
    ///
    /// - Parameters:
    ///   - caller: The sender of the request; nil for this node's worker.
    ///   - change: Returns the lease that the sender holds afterwards.
    mutating func changeJob(
        _ id: String, for caller: JobCaller?,
        _ change: @escaping (inout Job, WallTime) throws(Failure) -> JobLease?,
        then finish: @escaping Completion<JobReport>
    ) {
        let unknown = Failure(.unknownJob, "no job has the ID \(id.prefix(Job.maxNameLength))")
        guard Job.isValidID(id) else { return finish(.failure(unknown), &self) }
        updateRecord(Job.recordName(id)) {
            (stored: inout Job?, node) throws(Failure) -> (JobReport, hasEnded: Bool) in
            guard var job = stored, caller?.maySee(job) ?? true else { throw unknown }
            let wasFinished = job.isFinished
            let lease = try change(&job, node.now.wall)
            stored = job
            let report = JobReport(jobs: [job], lease: lease, time: node.now.wall)
            return (report, job.isFinished && !wasFinished)
        } then: { result, node in
            if case .success((let report, true)) = result, let job = report.jobs.first {
                node.context.log(
                    .info, "job-ended",
                    [
                        "job": .text(id), "state": .text(job.state.rawValue),
                        "applied": .count(job.counts.applied),
                    ])
                node.settleJob(id, as: job)
            }
            finish(result.map(\.0), &node)
        }
    }

    private mutating func listJobs(
        for caller: JobCaller, then finish: @escaping Completion<JobReport>
    ) {
        readRecord(JobIndex.recordName) { (result: Result<JobIndex?, Failure>, node) in
            if case .failure(let failure) = result { return finish(.failure(failure), &node) }
            let entries = ((try? result.get())?.entries ?? []).filter {
                caller.isAdministrator || $0.owner == caller.owner.name
            }
            if let failure = node.jobs.overload(adding: entries.count) {
                return finish(.failure(failure), &node)
            }
            node.readJobs(entries.map(\.id)) { result, node in
                let time = node.now.wall
                let visible = result.map { $0.compactMap(\.self).filter(caller.maySee) }
                finish(visible.map { JobReport(jobs: $0, time: time) }, &node)
            }
        }
    }

    /// Stores a new job, first in the index and then in its own record, unless it exists.
    private mutating func create(
        _ job: Job, restarts: Bool, by caller: JobCaller,
        then finish: @escaping Completion<JobReport>
    ) {
        let name = Job.recordName(job.id)
        /// Returns the report on a stored job that the request leaves in place, if there is one.
        func existing(_ stored: Job?, at time: WallTime) throws(Failure) -> JobReport? {
            guard let stored else { return nil }
            if restarts, stored.isFinished, caller.maySee(stored) { return nil }
            guard caller.maySee(stored),
                job.specification.describesSameWork(as: stored)
            else {
                throw Failure(.jobExists, "another job has the ID \(job.id); nothing was started")
            }
            return JobReport(jobs: [stored], time: time)
        }
        func write(_ node: inout Node) {
            node.updateRecord(name) { (stored: inout Job?, node) throws(Failure) -> JobReport in
                if stored != job, let report = try existing(stored, at: node.now.wall) {
                    return report
                }
                stored = job
                var report = JobReport(jobs: [job], time: node.now.wall)
                report.isNew = true
                return report
            } then: { result, node in
                node.pollJobsSoon()
                finish(result, &node)
            }
        }
        updateRecord(name) { (stored: inout Job?, node) throws(Failure) -> JobReport? in
            try existing(stored, at: node.now.wall)
        } then: { result, node in
            switch result {
            case .failure(let failure): finish(.failure(failure), &node)
            case .success(let report?): finish(.success(report), &node)
            case .success(nil):
                node.addToIndex(job, isAdministrator: caller.isAdministrator) { result, node in
                    guard case .failure(let failure) = result else { return write(&node) }
                    finish(.failure(failure.with(.notApplied)), &node)
                }
            }
        }
    }

    mutating func addToIndex(
        _ job: Job, isAdministrator: Bool, then finish: @escaping Completion<Void>
    ) {
        updateRecord(
            JobIndex.recordName,
            { (stored: inout JobIndex?, node) throws(Failure) in
                var index = stored ?? JobIndex()
                try index.add(
                    job.id, owner: job.owner.name, isAdministrator: isAdministrator,
                    now: node.now.wall)
                stored = index
            }, then: finish)
    }

    /// Continues with a specification whose cutoff, if it needs one, is set and has passed.
    private mutating func fixCutoff(
        of specification: JobSpecification,
        then resume: @escaping (JobSpecification, inout Node) -> Void
    ) throws(Failure) {
        guard case .grep(let work) = specification else { return resume(specification, &self) }
        if let cutoff = work.cutoff {
            guard cutoff <= latestPossibleTimestamp else {
                throw Failure(.badRequest, "the job's cutoff is in the future; nothing was started")
            }
            return resume(specification, &self)
        }
        chooseCutoff { cutoff, node in
            var work = work
            work.cutoff = cutoff
            resume(.grep(work), &node)
        }
    }

    /// An upper bound on the timestamps that any clock within the tolerance has assigned so far.
    private var latestPossibleTimestamp: HybridTimestamp {
        max(context.clock.latest, HybridTimestamp(now.wall + VersionClock.tolerance))
    }

    /// Picks a timestamp that no clock has passed yet, and continues when every clock has. This is
    /// the commit wait of Spanner (Corbett et al., 2012).
    private mutating func chooseCutoff(then resume: @escaping (HybridTimestamp, inout Node) -> Void)
    {
        let cutoff = latestPossibleTimestamp
        let due = now.instant + VersionClock.tolerance * 2 + .milliseconds(2)
        jobs.delayed.append((due, { resume(cutoff, &$0) }))
    }

    private static func validate(_ specification: JobSpecification, id: String, restarts: Bool)
        throws(Failure)
    {
        if let problem = specification.problem(id: id, restarts: restarts) {
            throw Failure(.badRequest, problem + "; nothing was started")
        }
        guard case .grep(let work) = specification else { return }
        if let problem = work.patternProblem {
            throw Failure(.badPattern, problem + "; nothing was started")
        }
        do throws(PatternError) {
            _ = try LineMatcher(work.query)
        } catch {
            throw Failure(.badPattern, error.description)
        }
    }
}

extension Job {
    fileprivate func requireImport() throws(Failure) {
        guard specification.runsOnNodes else { return }
        throw Failure(.badRequest, "only the nodes work on job \(id); nothing was changed")
    }
}
