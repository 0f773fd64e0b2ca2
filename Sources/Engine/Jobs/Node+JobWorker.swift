import GrepvineDistCore

/// The worker for jobs that delete or expire documents. A node works on one part at a time.
extension Node {
    /// The limits on the commands in flight, without and with client traffic.
    private static let jobWindow = (idle: 512, yielding: 64)

    mutating func claimPart(of id: String) {
        let (worker, token, start) = (context.name(of: context.id), context.nextID(), now.instant)
        jobs.isClaiming = true
        changeJob(id, for: nil) { job, now in
            job.claim(by: worker, token: token, now: now)
        } then: { result, node in
            node.jobs.isClaiming = false
            guard let report = try? result.get(), let lease = report.lease,
                let job = report.jobs.first
            else { return }
            node.jobs.attempt = PartAttempt(lease, of: job, now: start)
        }
    }

    /// Sends the next commands, requests more hits, and reports when that is due.
    mutating func continueAttempt() {
        guard var attempt = jobs.attempt.take() else { return }
        if attempt.ending == nil,
            !access.table.authorizes(attempt.owner, to: attempt.work.action, at: now.wall)
        {
            let text = "\(attempt.owner.name) has lost rights with which the job was created"
            attempt.fail(Failure(.permissionDenied, text))
            attempt.end(with: .fail)
        }
        if now.instant - attempt.renewedAt >= Job.leaseDuration { attempt.end(with: .release) }
        if attempt.ending == nil {
            sendCommands(of: &attempt)
            fetchHits(for: &attempt)
        }
        if !attempt.isReporting, attempt.outcome != nil || attempt.nextReport <= now.instant {
            report(attempt.outcome ?? .checkpoint, of: &attempt)
        }
        // Every response brings the next step forward.
        let isHeldBack = attempt.inFlight == 0 && !attempt.queue.isEmpty
        attempt.nextStep = now.instant + .milliseconds(isHeldBack ? 5 : 100)
        jobs.attempt = attempt
    }

    private mutating func sendCommands(of attempt: inout PartAttempt) {
        let window = jobs.isYielding ? Self.jobWindow.yielding : Self.jobWindow.idle
        let lease = attempt.lease
        while attempt.inFlight < window, canAcceptRequests,
            let (key, version) = attempt.queue.popFirst()
        {
            attempt.inFlight += 1
            issue(.atomic(key, attempt.command(ifVersion: version))) { response, node in
                node.handle(response, toChangeOf: key, version, under: lease)
            }
        }
    }

    private mutating func handle(
        _ response: Response, toChangeOf key: Key, _ matched: Version, under lease: JobLease
    ) {
        guard jobs.attempt?.lease == lease else { return }
        jobs.attempt?.inFlight -= 1
        scheduleAttempt()
        switch response {
        case .atomic(.array(let replies), _) where replies == [.integer(1)]:
            jobs.attempt?.counts.applied += 1
            jobs.changedDocuments += 1
        case .atomic(.null, let current)
        where current != matched
            && jobs.rewrites.original(of: current) == jobs.rewrites.original(of: matched):
            jobs.attempt?.queue.append((key, current))
        // The document has been changed or deleted, or has expired.
        case .atomic(.null, _), .atomic(.array([.integer(0)]), _):
            jobs.attempt?.counts.skipped += 1
        case .failure(let failure): jobs.attempt?.fail(failure)
        case .atomic(.error(let text), _): jobs.attempt?.fail(Failure(.badRequest, text))
        case .atomic(.array(let replies), _):
            guard case .error(let text)? = replies.first else { fallthrough }
            jobs.attempt?.fail(Failure(.badRequest, text))
        default: jobs.attempt?.fail(Failure(.badRequest, "unexpected reply for the key \(key)"))
        }
    }

    private mutating func fetchHits(for attempt: inout PartAttempt) {
        guard attempt.search == .unopened || attempt.search == .paused,
            attempt.queue.count < Self.jobWindow.idle
        else { return }
        let request = attempt.stream.map { Request.grepNext(stream: $0) } ?? .grep(attempt.query)
        let lease = attempt.lease
        attempt.search = .fetching
        attempt.searchRequest = issue(request, timeout: .seconds(600)) { response, node in
            guard node.jobs.attempt?.lease == lease else { return }
            node.scheduleAttempt()
            let rewrites = node.jobs.rewrites
            if case .hits(let batch) = response {
                node.jobs.attempt?.receive(batch, rewrites)
            } else if case .failure(let failure) = response {
                node.jobs.attempt?.fail(failure)
                node.jobs.attempt?.end(with: .release)
            }
        }
    }

    private mutating func report(_ transition: Job.Transition, of attempt: inout PartAttempt) {
        let (lease, start) = (attempt.lease, now.instant)
        let progress = attempt.takeProgress(for: transition)
        (attempt.isReporting, attempt.nextReport) = (true, start + PartAttempt.reportInterval)
        if transition != .checkpoint { attempt.end(with: transition) }
        changeJob(lease.job, for: nil) { job, now in
            job.record(progress, transition, under: lease, now: now) ? lease : nil
        } then: { result, node in
            guard transition == .checkpoint else { return node.finishAttempt() }
            node.jobs.attempt?.isReporting = false
            node.scheduleAttempt()
            switch result {
            case .success(let report) where report.lease != nil:
                node.jobs.attempt?.renewedAt = start
            case .success: node.jobs.attempt?.end(with: .release)
            case .failure(let failure):
                if failure.code == .unknownJob { node.jobs.attempt?.end(with: .release) }
            }
        }
    }

    /// Ends the attempt after its last report. If that has failed, the part is claimed again.
    private mutating func finishAttempt() {
        guard let attempt = jobs.attempt.take() else { return }
        if let failure = attempt.failure {
            context.warn(
                "job-part-failed",
                [
                    "job": .text(attempt.lease.job), "part": .count(attempt.lease.part),
                    "reason": .text(failure.cause),
                ])
        }
        // Closing the stream drops a request that waits for a batch, without a response.
        greps.closeStreams(of: RequestOrigin.job.session, &context)
        if attempt.search == .fetching { jobs.continuations[attempt.searchRequest] = nil }
        pollJobsSoon()
    }

    /// Brings the next step forward. Under client traffic, steps are a millisecond apart.
    private mutating func scheduleAttempt() {
        guard let next = jobs.attempt?.nextStep else { return }
        let due = min(next, now.instant + .milliseconds(jobs.isYielding ? 1 : 0))
        jobs.attempt?.nextStep = due
    }
}
