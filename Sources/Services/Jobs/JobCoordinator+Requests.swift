package import GrepvineDistCore
package import GrepvineReplication
import GrepvineSearch

/// Clients' requests about jobs.
extension JobCoordinator {
    /// Starts a request on a node that has a topology. The response is `.job` or a failure.
    package mutating func submit(
        _ request: JobRequest, by caller: Caller, _ id: RequestID, _ context: inout NodeContext
    ) {
        let reply: Completion<JobReport> = { result, jobs, context in
            switch result {
            case .success(let report): jobs.send(report, to: id, &context)
            case .failure(let failure): context.reply(.failure(failure), to: id)
            }
        }
        do throws(Failure) {
            try start(request, by: caller, id, &context, then: reply)
        } catch {
            reply(.failure(error), &self, &context)
        }
    }

    /// Replies with the queries of the running jobs from `start` on, loaded one at a time.
    /// Long patterns are cut, so that a listing fits into a frame.
    private mutating func send(
        _ report: JobReport, from start: Int = 0, to id: RequestID, _ context: inout NodeContext
    ) {
        let next = report.jobs[start...].firstIndex {
            !$0.isFinished && $0.specification.isRedacted
        }
        guard let next else { return context.reply(.job(report), to: id) }
        loadQuery(of: report.jobs[next], &context) { result, jobs, context in
            if case .failure(let failure) = result {
                return context.reply(.failure(failure), to: id)
            }
            var report = report
            if case .grep(var work)? = try? result.get().specification {
                work.query.pattern = String(
                    decoding: work.query.pattern.utf8.prefix(4096), as: UTF8.self)
                report.jobs[next].specification = .grep(work)
            }
            jobs.send(report, from: next + 1, to: id, &context)
        }
    }

    private mutating func start(
        _ request: JobRequest, by caller: Caller, _ requestID: RequestID,
        _ context: inout NodeContext,
        then reply: @escaping Completion<JobReport>
    ) throws(Failure) {
        let sender = JobCaller(caller, epoch: context.epoch)
        switch request {
        case .create(var specification, let given, let restarts):
            if case .compact = specification, let topology = context.topology {
                specification = .compact(topology.members.map(\.id))
            }
            let id = given ?? FastHash.fold(context.nextID(), context.clock.origin).hexadecimal
            try Self.validate(specification, id: id, restarts: restarts)
            let owner = try sender.owner(of: specification)
            guard context.requireClusterTime(requestID) else { return }
            context.audit("create \(specification.kind) job \(id)", by: caller)
            try fixCutoff(of: specification, &context) { specification, jobs, context in
                let job = Job(id: id, specification, owner: owner, now: context.now.wall)
                jobs.create(job, restarts: restarts, by: sender, &context, then: reply)
            }
        case .list: listJobs(for: sender, &context, then: reply)
        case .show(let id): changeJob(id, for: sender, &context, { _, _ in nil }, then: reply)
        case .cancel(let id):
            context.audit("cancel job \(id)", by: caller)
            changeJob(
                id, for: sender, &context,
                { job, now in
                    job.cancel(now: now)
                    return nil
                }, then: reply)
        case .claim(let id, let worker):
            let token = context.nextID()
            changeJob(
                id, for: sender, &context,
                { (job, now) throws(Failure) in
                    try job.requireImport()
                    return job.claim(by: worker, token: token, now: now)
                }, then: reply)
        case .report(let lease, let progress, let transition):
            changeJob(
                lease.job, for: sender, &context,
                { (job, now) throws(Failure) in
                    try job.requireImport()
                    return job.record(progress, transition, under: lease, now: now) ? lease : nil
                }, then: reply)
        case .cutoff:
            guard context.requireClusterTime(requestID) else { return }
            chooseCutoff(context) { cutoff, jobs, context in
                var report = JobReport(time: context.now.wall)
                report.cutoff = cutoff
                reply(.success(report), &jobs, &context)
            }
        }
    }

    /// Applies one step to a job's record.
    ///
    /// - Parameters:
    ///   - caller: The sender of the request; nil for this node's worker.
    ///   - change: Returns the lease that the sender holds afterwards.
    mutating func changeJob(
        _ id: String, for caller: JobCaller?, _ context: inout NodeContext,
        _ change: @escaping (inout Job, WallTime) throws(Failure) -> JobLease?,
        then finish: @escaping Completion<JobReport>
    ) {
        let unknown = Failure(.unknownJob, "no job has the ID \(id.prefix(Job.maxNameLength))")
        guard Job.isValidID(id) else { return finish(.failure(unknown), &self, &context) }
        updateRecord(Job.recordName(id), &context) {
            (stored: inout Job?, now) throws(Failure) -> (JobReport, hasEnded: Bool) in
            guard var job = stored, caller?.maySee(job) ?? true else { throw unknown }
            let wasFinished = job.isFinished
            let lease = try change(&job, now)
            stored = job
            let report = JobReport(jobs: [job], lease: lease, time: now)
            return (report, job.isFinished && !wasFinished)
        } then: { result, jobs, context in
            if case .success((let report, true)) = result, let job = report.jobs.first {
                context.log(
                    .info, "job-ended",
                    [
                        "job": .text(id), "state": .text(job.state.rawValue),
                        "applied": .count(job.counts.applied),
                    ])
                jobs.settleJob(id, as: job, &context)
            }
            jobs.afterIssuing { jobs, context in finish(result.map(\.0), &jobs, &context) }
        }
    }

    private mutating func listJobs(
        for caller: JobCaller, _ context: inout NodeContext,
        then finish: @escaping Completion<JobReport>
    ) {
        readRecord(JobIndex.recordName, &context) {
            (result: Result<JobIndex?, Failure>, jobs, context) in
            if case .failure(let failure) = result {
                return finish(.failure(failure), &jobs, &context)
            }
            let entries = ((try? result.get())?.entries ?? []).filter {
                caller.isAdministrator || $0.owner == caller.owner.name
            }
            if let failure = jobs.overload(adding: entries.count) {
                return finish(.failure(failure), &jobs, &context)
            }
            jobs.readJobs(entries.map(\.id), &context) { result, jobs, context in
                let time = context.now.wall
                let visible = result.map { $0.compactMap(\.self).filter(caller.maySee) }
                finish(visible.map { JobReport(jobs: $0, time: time) }, &jobs, &context)
            }
        }
    }

    /// Stores a new job, unless it exists: its index entry, its query, and then its own record.
    private mutating func create(
        _ job: Job, restarts: Bool, by caller: JobCaller, _ context: inout NodeContext,
        then finish: @escaping Completion<JobReport>
    ) {
        let name = Job.recordName(job.id)
        let conflict = Failure(.jobExists, "another job has the ID \(job.id); nothing was started")
        let record = Job(
            id: job.id, job.specification.redacted, owner: job.owner, now: job.createdAt)
        /// Returns the report on a stored job that the request leaves in place, if there is one.
        func existing(_ stored: Job?, at time: WallTime) throws(Failure) -> JobReport? {
            guard let stored else { return nil }
            if restarts, stored.isFinished, caller.maySee(stored) { return nil }
            guard caller.maySee(stored),
                job.specification.describesSameWork(as: stored)
            else { throw conflict }
            return JobReport(jobs: [stored], time: time)
        }
        func write(_ jobs: inout JobCoordinator, _ context: inout NodeContext) {
            jobs.updateRecord(name, &context) {
                (stored: inout Job?, now) throws(Failure) -> JobReport in
                if stored != record, let report = try existing(stored, at: now) {
                    return report
                }
                stored = record
                var report = JobReport(jobs: [job], time: now)
                report.isNew = true
                return report
            } then: { result, jobs, context in
                jobs.pollSoon(context)
                finish(result, &jobs, &context)
            }
        }
        func writeQuery(_ jobs: inout JobCoordinator, _ context: inout NodeContext) {
            guard record.specification.isRedacted else { return write(&jobs, &context) }
            jobs.updateRecord(JobSpecification.recordName(job.id), &context) {
                (stored: inout JobSpecification?, _) throws(Failure) in
                guard stored?.describesSameWork(as: record) ?? true else { throw conflict }
                stored = stored ?? job.specification
            } then: { result, jobs, context in
                guard case .failure(let failure) = result else { return write(&jobs, &context) }
                finish(.failure(failure.with(.notApplied)), &jobs, &context)
            }
        }
        updateRecord(name, &context) { (stored: inout Job?, now) throws(Failure) -> JobReport? in
            try existing(stored, at: now)
        } then: { result, jobs, context in
            switch result {
            case .failure(let failure): finish(.failure(failure), &jobs, &context)
            case .success(let report?): finish(.success(report), &jobs, &context)
            case .success(nil):
                jobs.addToIndex(job, isAdministrator: caller.isAdministrator, &context) {
                    result, jobs, context in
                    guard case .failure(let failure) = result else {
                        return writeQuery(&jobs, &context)
                    }
                    finish(.failure(failure.with(.notApplied)), &jobs, &context)
                }
            }
        }
    }

    mutating func addToIndex(
        _ job: Job, isAdministrator: Bool, _ context: inout NodeContext,
        then finish: @escaping Completion<Void>
    ) {
        updateRecord(
            JobIndex.recordName, &context,
            { (stored: inout JobIndex?, now) throws(Failure) in
                var index = stored ?? JobIndex()
                try index.add(
                    job.id, owner: job.owner.name, isAdministrator: isAdministrator, now: now)
                stored = index
            }, then: finish)
    }

    /// Continues with a specification whose cutoff, if it needs one, is set and has passed.
    private mutating func fixCutoff(
        of specification: JobSpecification, _ context: inout NodeContext,
        then resume: @escaping (JobSpecification, inout JobCoordinator, inout NodeContext) -> Void
    ) throws(Failure) {
        guard case .grep(let work) = specification else {
            return resume(specification, &self, &context)
        }
        if let cutoff = work.cutoff {
            guard cutoff <= latestPossibleTimestamp(context) else {
                throw Failure(.badRequest, "the job's cutoff is in the future; nothing was started")
            }
            return resume(specification, &self, &context)
        }
        chooseCutoff(context) { cutoff, jobs, context in
            var work = work
            work.cutoff = cutoff
            resume(.grep(work), &jobs, &context)
        }
    }

    /// An upper bound on the timestamps that any clock within the tolerance has assigned so far.
    private func latestPossibleTimestamp(_ context: borrowing NodeContext) -> HybridTimestamp {
        max(context.clock.latest, HybridTimestamp(context.now.wall + VersionClock.tolerance))
    }

    /// Picks a timestamp that no clock has passed yet, and continues when every clock has. This is
    /// the commit wait of Spanner (Corbett et al., 2012).
    private mutating func chooseCutoff(
        _ context: borrowing NodeContext,
        then resume: @escaping (HybridTimestamp, inout JobCoordinator, inout NodeContext) -> Void
    ) {
        let cutoff = latestPossibleTimestamp(context)
        let due = context.now.instant + VersionClock.tolerance * 2 + .milliseconds(2)
        delayed.append((due, { resume(cutoff, &$0, &$1) }))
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
