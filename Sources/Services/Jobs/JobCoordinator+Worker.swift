import GrepvineDistCore
package import GrepvineReplication

/// The worker for jobs that delete or expire documents. A node works on one part at a time.
extension JobCoordinator {
    /// The limits on the commands in flight, without and with client traffic.
    private static let jobWindow = (idle: 512, yielding: 64)

    mutating func claimPart(of id: String, _ context: inout NodeContext) {
        let (worker, token, start) = (
            context.name(of: context.id), context.nextID(), context.now.instant
        )
        isClaiming = true
        changeJob(id, for: nil, &context) { job, now in
            job.claim(by: worker, token: token, now: now)
        } then: { result, jobs, context in
            guard let report = try? result.get(), let lease = report.lease,
                let job = report.jobs.first
            else {
                jobs.isClaiming = false
                return
            }
            jobs.loadQuery(of: job, &context) { result, jobs, context in
                jobs.isClaiming = false
                guard let job = try? result.get() else { return }
                jobs.attempt = PartAttempt(lease, of: job, now: start)
                if jobs.attempt == nil { jobs.failWithoutQuery(job, lease, &context) }
            }
        }
    }

    private mutating func failWithoutQuery(
        _ job: Job, _ lease: JobLease, _ context: inout NodeContext
    ) {
        let error = JobError(code: Failure.Code.dataLoss.rawValue, message: "the query is lost")
        let progress = JobProgress(counts: job.parts[lease.part].counts, errors: [error])
        changeJob(job.id, for: nil, &context) { job, now in
            if !job.isFinished { _ = job.record(progress, .fail, under: lease, now: now) }
            return nil
        } then: { _, _, _ in
            // After a failure, the part is claimed again.
        }
    }

    /// Begins a step of the attempt, and returns false if none is due. The node then calls
    /// `issueCommand` while it has capacity, and `endStep`.
    package mutating func beginStep(_ accounts: AccountTable, _ context: borrowing NodeContext)
        -> Bool
    {
        guard var attempt, attempt.nextStep <= context.now.instant else { return false }
        if attempt.ending == nil,
            !accounts.authorizes(attempt.owner, to: attempt.work.action, at: context.now.wall)
        {
            let text = "\(attempt.owner.name) has lost rights with which the job was created"
            attempt.fail(Failure(.permissionDenied, text))
            attempt.end(with: .fail)
        }
        if context.now.instant - attempt.renewedAt >= Job.leaseDuration {
            attempt.end(with: .release)
        }
        self.attempt = attempt
        return true
    }

    /// Requests more hits, and reports when that is due.
    package mutating func endStep(_ context: inout NodeContext) {
        guard var attempt = self.attempt.take() else { return }
        if attempt.ending == nil { fetchHits(for: &attempt) }
        if !attempt.isReporting, attempt.outcome != nil || attempt.nextReport <= context.now.instant
        {
            report(attempt.outcome ?? .checkpoint, of: &attempt, &context)
        }
        // Every response brings the next step forward.
        let isHeldBack = attempt.inFlight == 0 && !attempt.queue.isEmpty
        attempt.nextStep = context.now.instant + .milliseconds(isHeldBack ? 5 : 100)
        self.attempt = attempt
    }

    /// Issues the command for the next hit. Returns false if there is none, or the window is full.
    package mutating func issueCommand() -> Bool {
        guard var attempt = self.attempt.take() else { return false }
        defer { self.attempt = attempt }
        let window = isYielding ? Self.jobWindow.yielding : Self.jobWindow.idle
        guard attempt.ending == nil, attempt.inFlight < window,
            let (key, version) = attempt.queue.popFirst()
        else { return false }
        let lease = attempt.lease
        attempt.inFlight += 1
        issue(.atomic(key, attempt.command(ifVersion: version))) { response, jobs, context in
            jobs.handle(response, toChangeOf: key, version, under: lease, context)
        }
        return true
    }

    private mutating func handle(
        _ response: Response, toChangeOf key: Key, _ matched: Version, under lease: JobLease,
        _ context: borrowing NodeContext
    ) {
        guard attempt?.lease == lease else { return }
        attempt?.inFlight -= 1
        scheduleAttempt(context)
        switch response {
        case .atomic(.array(let replies), _) where replies == [.integer(1)]:
            attempt?.counts.applied += 1
            changedDocuments += 1
        case .atomic(.null, let current)
        where current != matched
            && rewrites.original(of: current) == rewrites.original(of: matched):
            attempt?.queue.append((key, current))
        // The document has been changed or deleted, or has expired.
        case .atomic(.null, _), .atomic(.array([.integer(0)]), _):
            attempt?.counts.skipped += 1
        case .failure(let failure): attempt?.fail(failure)
        case .atomic(.error(let text, _), _): attempt?.fail(Failure(.badRequest, text))
        case .atomic(.array(let replies), _):
            guard case .error(let text, _)? = replies.first else { fallthrough }
            attempt?.fail(Failure(.badRequest, text))
        default: attempt?.fail(Failure(.badRequest, "unexpected reply for the key \(key)"))
        }
    }

    private mutating func fetchHits(for attempt: inout PartAttempt) {
        guard attempt.search == .unopened || attempt.search == .paused,
            attempt.queue.count < Self.jobWindow.idle
        else { return }
        let request = attempt.stream.map { Request.grepNext(stream: $0) } ?? .grep(attempt.query)
        let lease = attempt.lease
        attempt.search = .fetching
        attempt.searchRequest = issue(request, timeout: .seconds(600)) { response, jobs, context in
            guard jobs.attempt?.lease == lease else { return }
            jobs.scheduleAttempt(context)
            let rewrites = jobs.rewrites
            if case .hits(let batch) = response {
                jobs.attempt?.receive(batch, rewrites)
            } else if case .failure(let failure) = response {
                jobs.attempt?.fail(failure)
                jobs.attempt?.end(with: .release)
            }
        }
    }

    private mutating func report(
        _ transition: Job.Transition, of attempt: inout PartAttempt, _ context: inout NodeContext
    ) {
        let (lease, start) = (attempt.lease, context.now.instant)
        let progress = attempt.takeProgress(for: transition)
        (attempt.isReporting, attempt.nextReport) = (true, start + PartAttempt.reportInterval)
        if transition != .checkpoint { attempt.end(with: transition) }
        changeJob(lease.job, for: nil, &context) { job, now in
            job.record(progress, transition, under: lease, now: now) ? lease : nil
        } then: { result, jobs, context in
            guard transition == .checkpoint else { return jobs.finishAttempt(&context) }
            jobs.attempt?.isReporting = false
            jobs.scheduleAttempt(context)
            switch result {
            case .success(let report) where report.lease != nil:
                jobs.attempt?.renewedAt = start
            case .success: jobs.attempt?.end(with: .release)
            case .failure(let failure):
                if failure.code == .unknownJob { jobs.attempt?.end(with: .release) }
            }
        }
    }

    /// Ends the attempt after its last report. If that has failed, the part is claimed again.
    private mutating func finishAttempt(_ context: inout NodeContext) {
        guard let attempt = self.attempt.take() else { return }
        if let failure = attempt.failure {
            context.warn(
                "job-part-failed",
                [
                    "job": .text(attempt.lease.job), "part": .count(attempt.lease.part),
                    "reason": .text(failure.cause),
                ])
        }
        // Closing the stream drops a request that waits for a batch, without a response.
        outbox.append(.action(.closeGreps))
        if attempt.search == .fetching { continuations[attempt.searchRequest] = nil }
        pollSoon(context)
    }

    /// Brings the next step forward. Under client traffic, steps are a millisecond apart.
    private mutating func scheduleAttempt(_ context: borrowing NodeContext) {
        guard let next = attempt?.nextStep else { return }
        let due = min(next, context.now.instant + .milliseconds(isYielding ? 1 : 0))
        attempt?.nextStep = due
    }
}
