package import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineSearch
import GrepvineStorage
import GrepvineTransport

/// Work that `JobCoordinator` asks of other components.
package enum JobAction {
    case request(Request, RequestID, timeout: Duration?)
    case closeGreps
}

/// The component that serves requests about jobs and works on their parts (docs/design/jobs.md).
///
/// Jobs are built from ordinary requests, which the node sends to itself with the origin
/// `RequestOrigin.job`. Their responses are handled at the next wake-up, so a job never runs
/// inside another component, and clients are served between its steps.
package struct JobCoordinator {
    typealias Continuation = (Response, inout JobCoordinator) -> Void
    typealias Step = (inout JobCoordinator) -> Void

    enum Output {
        case action(JobAction)
        case step(Step)
    }

    /// The queue of pending output for `takeAction`. The node drains it after each call.
    var outbox: ArraySlice<Output> = []
    /// The continuations of the requests in flight, by request number.
    var continuations: [UInt64: Continuation] = [:]
    private(set) var lastRequestNumber: UInt64 = 0
    /// Work that waits for the clocks of all nodes to pass a cutoff, earliest first.
    var delayed: [(due: Instant, resume: Step)] = []

    /// The IDs of the unfinished jobs at the last poll.
    package var unfinished: [String] = []
    /// The number of their parts that needed a worker at the last poll.
    package var waitingParts = 0
    /// The time until which a compaction on some node may be waiting for `TombstoneGC`.
    package private(set) var awaitsPurgeUntil = Instant.start
    /// When the jobs are read next; never while none is unfinished.
    private var nextPoll = Instant.distantFuture
    var isPolling = false
    /// The version of the index in the local replica when the node last looked at it.
    private var seenIndexVersion: GrepvineVersion?

    /// The part that this node works on.
    var attempt: PartAttempt?
    var compaction: CompactionAttempt?
    private var isClaiming = false
    /// Whether clients have sent requests since the previous periodic check.
    private var isYielding = false
    private var clientRequestsAtLastTick: UInt64 = 0

    package init() {}

    /// Clients' requests about jobs are refused while this many requests are in flight.
    static let maxPendingRequests = 4096

    /// Returns the failure for a client's request if the node has no room for `count` more reads.
    package func overload(adding count: Int = 0) -> GrepvineError? {
        guard continuations.count + delayed.count + count >= Self.maxPendingRequests else {
            return nil
        }
        let cause = "too many requests about jobs are pending on this node"
        return GrepvineError(.overloaded, cause: cause, outcome: .notApplied)
    }

    /// Whether the cluster may have an unfinished job.
    var isActive: Bool { isPolling || nextPoll != .distantFuture }

    package mutating func nextWake(_ context: NodeContext) -> Instant {
        if context.replies.components.hasReplies(for: .job) { return context.now.instant }
        let next = min(nextPoll, delayed.first?.due ?? .distantFuture)
        return min(next, attempt?.nextStep ?? .distantFuture)
    }

    /// Queues a request, and returns its number.
    @discardableResult
    mutating func issue(
        _ request: Request, timeout: Duration? = nil, then continuation: @escaping Continuation
    ) -> UInt64 {
        lastRequestNumber += 1
        continuations[lastRequestNumber] = continuation
        let id = RequestID(.job, number: lastRequestNumber)
        outbox.append(.action(.request(request, id, timeout: timeout)))
        return id.number
    }

    /// Runs a step once the node has started the requests that have been issued so far.
    private mutating func afterIssuing(_ step: @escaping Step) { outbox.append(.step(step)) }

    /// Returns the next action. The node has performed the previous one.
    package mutating func takeAction() -> JobAction? {
        while let output = outbox.popFirst() {
            switch output {
            case .action(let action): return action
            case .step(let step): step(&self)
            }
        }
        outbox = []
        return nil
    }

    package mutating func receive(_ response: Response, to number: UInt64) {
        guard let continuation = continuations.removeValue(forKey: number) else { return }
        continuation(response, &self)
    }

    /// Resumes the earliest delayed work. Returns false if none is due.
    package mutating func resumeDelayed(_ context: NodeContext) -> Bool {
        guard let first = delayed.first, first.due <= context.now.instant else { return false }
        delayed.removeFirst()
        first.resume(&self)
        return true
    }
}

/// Clients' requests about jobs.
extension JobCoordinator {
    /// Starts a request on a node that has a topology. The response is `.job` or a failure.
    package mutating func submit(
        _ request: JobRequest, by caller: Caller, _ id: RequestID, _ context: NodeContext
    ) {
        let isCreation = if case .create = request { true } else { false }
        let reply: Completion<JobReport> = { result, jobs in
            switch result {
            case .success(let report): jobs.send(report, isCreation: isCreation, to: id, context)
            case .failure(let failure): context.reply(.failure(failure), to: id)
            }
        }
        do throws(GrepvineError) {
            try start(request, by: caller, id, context, then: reply)
        } catch {
            reply(.failure(error), &self)
        }
    }

    /// Replies with the queries of the running jobs from `start` on, loaded one at a time.
    /// Long patterns are cut, so that a listing fits into a frame.
    ///
    /// - Parameter isCreation: Whether the request may have started the job in the report.
    private mutating func send(
        _ report: JobReport, from start: Int = 0, isCreation: Bool, to id: RequestID,
        _ context: NodeContext
    ) {
        let next = report.jobs[start...].firstIndex {
            !$0.isFinished && $0.specification.isRedacted
        }
        guard let next else { return context.reply(.job(report), to: id) }
        loadQuery(of: report.jobs[next], context) { result, jobs in
            if case .failure(let failure) = result {
                return context.reply(.failure(isCreation ? failure.indefinite : failure), to: id)
            }
            var report = report
            if case .grep(var work)? = try? result.get().specification {
                work.query.pattern = String(
                    decoding: work.query.pattern.utf8.prefix(4096), as: UTF8.self)
                report.jobs[next].specification = .grep(work)
            }
            jobs.send(report, from: next + 1, isCreation: isCreation, to: id, context)
        }
    }

    private mutating func start(
        _ request: JobRequest, by caller: Caller, _ requestID: RequestID,
        _ context: NodeContext,
        then reply: @escaping Completion<JobReport>
    ) throws(GrepvineError) {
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
            try fixCutoff(of: specification, context) { specification, jobs in
                let job = Job(id: id, specification, owner: owner, now: context.now.wall)
                jobs.create(job, restarts: restarts, by: sender, context, then: reply)
            }
        case .list: listJobs(for: sender, context, then: reply)
        case .show(let id): changeJob(id, for: sender, context, { _, _ in nil }, then: reply)
        case .cancel(let id):
            context.audit("cancel job \(id)", by: caller)
            changeJob(
                id, for: sender, context,
                { job, now in
                    job.cancel(now: now)
                    return nil
                }, then: reply)
        case .claim(let id, let worker):
            let token = context.nextID()
            changeJob(
                id, for: sender, context,
                { (job, now) throws(GrepvineError) in
                    try job.requireImport()
                    return job.claim(by: worker, token: token, now: now)
                }, then: reply)
        case .report(let lease, let progress, let transition):
            changeJob(
                lease.job, for: sender, context,
                { (job, now) throws(GrepvineError) in
                    try job.requireImport()
                    return job.record(progress, transition, under: lease, now: now) ? lease : nil
                }, then: reply)
        case .plan(let specification):
            try Self.validate(specification, id: "plan", restarts: false)
            let owner = try sender.owner(of: specification)
            guard context.requireClusterTime(requestID) else { return }
            try fixCutoff(of: specification, context) { specification, jobs in
                let job = Job(id: "plan", specification, owner: owner, now: context.now.wall)
                reply(.success(JobReport(jobs: [job], time: context.now.wall)), &jobs)
            }
        case .cutoff:
            guard context.requireClusterTime(requestID) else { return }
            chooseCutoff(context) { cutoff, jobs in
                var report = JobReport(time: context.now.wall)
                report.cutoff = cutoff
                reply(.success(report), &jobs)
            }
        }
    }

    /// Applies one step to a job's record.
    ///
    /// - Parameters:
    ///   - caller: The sender of the request; nil for this node's worker.
    ///   - change: Returns the lease that the sender holds afterwards.
    private mutating func changeJob(
        _ id: String, for caller: JobCaller?, _ context: NodeContext,
        _ change: @escaping (inout Job, GrepvineTime) throws(GrepvineError) -> JobLease?,
        then finish: @escaping Completion<JobReport>
    ) {
        let unknown = GrepvineError.notApplied(
            .unknownJob, "no job has the ID \(id.prefix(Job.maxNameLength))")
        guard Job.isValidID(id) else { return finish(.failure(unknown), &self) }
        updateRecord(Job.recordName(id), context) {
            (stored: inout Job?, now) throws(GrepvineError) -> (JobReport, hasEnded: Bool) in
            guard var job = stored, caller?.maySee(job) ?? true else { throw unknown }
            let wasFinished = job.isFinished
            let lease = try change(&job, now)
            stored = job
            let report = JobReport(jobs: [job], lease: lease, time: now)
            return (report, job.isFinished && !wasFinished)
        } then: { result, jobs in
            if case .success((let report, true)) = result, let job = report.jobs.first {
                context.log(
                    .info, "job-ended",
                    [
                        "job": .text(id), "state": .text(job.state.rawValue),
                        "applied": .count(job.counts.applied),
                    ])
                jobs.settleJob(id, as: job, context)
            }
            jobs.afterIssuing { jobs in finish(result.map(\.0), &jobs) }
        }
    }

    private mutating func listJobs(
        for caller: JobCaller, _ context: NodeContext, then finish: @escaping Completion<JobReport>
    ) {
        readRecord(JobIndex.recordName, context) {
            (result: Result<JobIndex?, GrepvineError>, jobs) in
            if case .failure(let failure) = result { return finish(.failure(failure), &jobs) }
            let entries = ((try? result.get())?.entries ?? []).filter {
                caller.isAdministrator || $0.owner == caller.owner.name
            }
            if let failure = jobs.overload(adding: entries.count) {
                return finish(.failure(failure), &jobs)
            }
            jobs.readJobs(entries.map(\.id), context) { result, jobs in
                let time = context.now.wall
                let visible = result.map { $0.compactMap(\.self).filter(caller.maySee) }
                finish(visible.map { JobReport(jobs: $0, time: time) }, &jobs)
            }
        }
    }

    /// Stores a new job, unless it exists: its index entry, its query, and then its own record.
    private mutating func create(
        _ job: Job, restarts: Bool, by caller: JobCaller, _ context: NodeContext,
        then finish: @escaping Completion<JobReport>
    ) {
        let name = Job.recordName(job.id)
        let conflict = GrepvineError.notApplied(
            .jobExists, "another job has the ID \(job.id); nothing was started")
        let record = Job(
            id: job.id, job.specification.redacted, owner: job.owner, now: job.createdAt)
        /// Returns the report on a stored job that the request leaves in place, if there is one.
        func existing(_ stored: Job?, at time: GrepvineTime) throws(GrepvineError) -> JobReport? {
            guard let stored else { return nil }
            if restarts, stored.isFinished, caller.maySee(stored) { return nil }
            guard caller.maySee(stored),
                job.specification.describesSameWork(as: stored)
            else { throw conflict }
            return JobReport(jobs: [stored], time: time)
        }
        func write(_ jobs: inout JobCoordinator) {
            jobs.updateRecord(name, context) {
                (stored: inout Job?, now) throws(GrepvineError) -> JobReport in
                if stored != record, let report = try existing(stored, at: now) {
                    return report
                }
                stored = record
                var report = JobReport(jobs: [job], time: now)
                report.isNew = true
                return report
            } then: { result, jobs in
                jobs.pollSoon(context)
                finish(result, &jobs)
            }
        }
        func writeQuery(_ jobs: inout JobCoordinator) {
            guard record.specification.isRedacted else { return write(&jobs) }
            jobs.updateRecord(JobSpecification.recordName(job.id), context) {
                (stored: inout JobSpecification?, _) throws(GrepvineError) in
                guard stored?.describesSameWork(as: record) ?? true else { throw conflict }
                stored = stored ?? job.specification
            } then: { result, jobs in
                guard case .failure(let failure) = result else { return write(&jobs) }
                finish(.failure(failure.with(.notApplied)), &jobs)
            }
        }
        updateRecord(name, context) {
            (stored: inout Job?, now) throws(GrepvineError) -> JobReport? in
            try existing(stored, at: now)
        } then: { result, jobs in
            switch result {
            case .failure(let failure): finish(.failure(failure), &jobs)
            case .success(let report?): finish(.success(report), &jobs)
            case .success(nil):
                jobs.addToIndex(job, isAdministrator: caller.isAdministrator, context) {
                    result, jobs in
                    guard case .failure(let failure) = result else { return writeQuery(&jobs) }
                    finish(.failure(failure.with(.notApplied)), &jobs)
                }
            }
        }
    }

    private mutating func addToIndex(
        _ job: Job, isAdministrator: Bool, _ context: NodeContext,
        then finish: @escaping Completion<Void>
    ) {
        updateRecord(
            JobIndex.recordName, context,
            { (stored: inout JobIndex?, now) throws(GrepvineError) in
                var index = stored ?? JobIndex()
                try index.add(
                    job.id, owner: job.owner.name, isAdministrator: isAdministrator, now: now)
                stored = index
            }, then: finish)
    }

    /// Continues with a specification whose cutoff, if it needs one, is set and has passed.
    private mutating func fixCutoff(
        of specification: JobSpecification, _ context: NodeContext,
        then resume: @escaping (JobSpecification, inout JobCoordinator) -> Void
    ) throws(GrepvineError) {
        guard case .grep(let work) = specification, work.needsCutoff || work.cutoff != nil else {
            return resume(specification, &self)
        }
        if let cutoff = work.cutoff {
            guard cutoff <= latestPossibleTimestamp(context) else {
                throw .notApplied(
                    .badRequest, "the job's cutoff is in the future; nothing was started")
            }
            return resume(specification, &self)
        }
        chooseCutoff(context) { cutoff, jobs in
            var work = work
            work.cutoff = cutoff
            resume(.grep(work), &jobs)
        }
    }

    /// An upper bound on the timestamps that any clock within the tolerance has assigned so far.
    private func latestPossibleTimestamp(_ context: NodeContext) -> HybridTimestamp {
        max(context.clock.latest, HybridTimestamp(context.now.wall + VersionClock.tolerance))
    }

    /// Picks a timestamp that no clock has passed yet, and continues when every clock has. This is
    /// the commit wait of Spanner (Corbett et al., 2012).
    private mutating func chooseCutoff(
        _ context: NodeContext,
        then resume: @escaping (HybridTimestamp, inout JobCoordinator) -> Void
    ) {
        let cutoff = latestPossibleTimestamp(context)
        let due = context.now.instant + VersionClock.tolerance * 2 + .milliseconds(2)
        delayed.append((due, { resume(cutoff, &$0) }))
    }

    private static func validate(_ specification: JobSpecification, id: String, restarts: Bool)
        throws(GrepvineError)
    {
        if let problem = specification.problem(id: id, restarts: restarts) {
            throw .notApplied(.badRequest, problem + "; nothing was started")
        }
        guard case .grep(let work) = specification else { return }
        if let problem = work.patternProblem {
            throw .notApplied(.badPattern, problem + "; nothing was started")
        }
        do throws(PatternError) {
            _ = try LineMatcher(work.query)
        } catch {
            throw .notApplied(.badPattern, error.description)
        }
    }
}

extension Job {
    fileprivate func requireImport() throws(GrepvineError) {
        guard specification.runsOnNodes else { return }
        throw .notApplied(.badRequest, "only the nodes work on job \(id); nothing was changed")
    }
}

/// A value that is kept in a system record.
protocol JobRecord: Equatable {
    init(stored bytes: UnsafeRawBufferPointer) throws(MsgpackError)
    func encoded() -> [UInt8]
    /// The time for which the record is kept after this value is written.
    var lifetime: Duration? { get }
}

extension Job: JobRecord {
    var lifetime: Duration? { isFinished ? JobIndex.retention : JobIndex.idleRetention }

    static func recordName(_ id: String) -> String { "job/" + id }
}

/// The query of a running job has a record of its own, which is written once.
extension JobSpecification: JobRecord {
    var lifetime: Duration? { JobIndex.idleRetention }

    static func recordName(_ id: String) -> String { "job-query/" + id }
}

extension JobIndex: JobRecord {
    var lifetime: Duration? { nil }

    static let recordName = "jobs"
    static let key = SystemRecordRequest.read(name: recordName).key
}

/// Reading and changing the records of jobs.
extension JobCoordinator {
    typealias Completion<Value> = (Result<Value, GrepvineError>, inout JobCoordinator) -> Void

    /// Reads a record, applies `change` and writes the result by compare-and-set if it differs.
    /// After a conflict it starts again, so `change` must tolerate finding its own earlier result.
    mutating func updateRecord<Record: JobRecord, Output>(
        _ name: String, until deadline: Instant? = nil, _ context: NodeContext,
        _ change: @escaping (inout Record?, GrepvineTime) throws(GrepvineError) -> Output,
        then finish: @escaping Completion<Output>
    ) {
        let deadline = deadline ?? context.now.instant + context.timeouts.operation
        issue(.systemRecord(.read(name: name))) { response, jobs in
            do throws(GrepvineError) {
                if case .failure(let failure) = response { throw failure }
                guard case .entry(let entry) = response else {
                    preconditionFailure("a read of a system record returned \(response)")
                }
                let stored: Record? = try Self.decode(entry, of: name)
                var record = stored
                let output = try change(&record, context.now.wall)
                guard record != stored else { return finish(.success(output), &jobs) }
                let write = SystemRecordRequest.write(
                    name: name, value: record?.encoded(), ifVersion: entry?.version,
                    ttl: record?.lifetime, usesReserve: true)
                jobs.issue(.systemRecord(write)) { response, jobs in
                    guard case .failure(let failure) = response else {
                        return finish(.success(output), &jobs)
                    }
                    guard failure.code == .conflict, context.now.instant < deadline else {
                        return finish(.failure(failure), &jobs)
                    }
                    jobs.updateRecord(name, until: deadline, context, change) { result, jobs in
                        finish(result.mapError { $0.following(failure) }, &jobs)
                    }
                }
            } catch {
                finish(.failure(error), &jobs)
            }
        }
    }

    private mutating func readRecord<Record: JobRecord>(
        _ name: String, _ context: NodeContext, then finish: @escaping Completion<Record?>
    ) {
        updateRecord(name, context, { (record: inout Record?, _) in record }, then: finish)
    }

    /// Reads the jobs with these IDs. The result has nil for each job without a record.
    private mutating func readJobs(
        _ ids: [String], _ context: NodeContext, then finish: @escaping Completion<[Job?]>
    ) {
        guard !ids.isEmpty else { return finish(.success([]), &self) }
        var results = [Result<Job?, GrepvineError>](repeating: .success(nil), count: ids.count)
        var remaining = ids.count
        for (index, id) in ids.enumerated() {
            readRecord(Job.recordName(id), context) {
                (result: Result<Job?, GrepvineError>, jobs) in
                results[index] = result
                remaining -= 1
                guard remaining == 0 else { return }
                for case .failure(let failure) in results {
                    return finish(.failure(failure), &jobs)
                }
                finish(.success(results.map { try? $0.get() }), &jobs)
            }
        }
    }

    /// Continues with a running job's query in place of its hash. The job stays redacted if the
    /// query has been deleted or lost.
    private mutating func loadQuery(
        of job: Job, _ context: NodeContext, then finish: @escaping Completion<Job>
    ) {
        guard !job.isFinished, case .grep(let work) = job.specification, work.isRedacted else {
            return finish(.success(job), &self)
        }
        updateRecord(
            JobSpecification.recordName(job.id), context,
            { (stored: inout JobSpecification?, _) in
                guard case .grep(var full)? = stored, stored?.describesSameWork(as: job) == true
                else { return job }
                var job = job
                // An earlier try of the same request may have written the record.
                full.cutoff = work.cutoff
                full.expectedCount = work.expectedCount
                job.specification = .grep(full)
                return job
            }, then: finish)
    }

    private mutating func deleteQuery(
        of id: String, _ context: NodeContext, then finish: @escaping Completion<Void>
    ) {
        updateRecord(
            JobSpecification.recordName(id), context,
            { (stored: inout JobSpecification?, _) in stored = nil }, then: finish)
    }

    /// Updates the index for a job that has finished or has no record, and deletes its query and
    /// the jobs that no longer fit. After a failure, the next poll of any node repeats it.
    private mutating func settleJob(_ id: String, as job: Job?, _ context: NodeContext) {
        guard job?.specification.isRedacted == true else {
            return settleEntry(id, as: job, context)
        }
        deleteQuery(of: id, context) { result, jobs in
            if case .success = result { jobs.settleEntry(id, as: job, context) }
        }
    }

    private mutating func settleEntry(_ id: String, as job: Job?, _ context: NodeContext) {
        updateRecord(JobIndex.recordName, context) { (index: inout JobIndex?, now) in
            (index?.settle(id, as: job, now: now) ?? [], index?.unfinished.contains(id) == true)
        } then: { result, jobs in
            guard case .success((let excess, let isListed)) = result else { return }
            if job == nil, !isListed {
                jobs.deleteQuery(of: id, context) { _, _ in
                    // The query of a failed creation expires if it cannot be deleted.
                }
            }
            for dropped in excess {
                jobs.updateRecord(Job.recordName(dropped), context) { (job: inout Job?, _) in
                    if job?.isFinished == true { job = nil }
                } then: { _, _ in
                    // A record that could not be deleted expires.
                }
            }
        }
    }

    private static func decode<Record: JobRecord>(_ entry: StoredEntry?, of name: String)
        throws(GrepvineError) -> Record?
    {
        guard let entry else { return nil }
        guard let record = entry.value.withUnsafeBytes({ try? Record(stored: $0) }) else {
            throw .notApplied(.dataLoss, "the system record \(name) cannot be decoded")
        }
        return record
    }
}

/// Finding the jobs that need a worker. A node polls only while a job is unfinished. It learns of
/// one from a peer's notice, or from a change of the index in its own replica.
extension JobCoordinator {
    /// Periodic work. On an idle node it is one lookup in the local store.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        isYielding = context.metrics.requests != clientRequestsAtLastTick
        clientRequestsAtLastTick = context.metrics.requests
        guard let version = replica.store.find(JobIndex.key)?.version,
            version != seenIndexVersion
        else { return }
        seenIndexVersion = version
        pollSoon(context)
    }

    mutating func pollSoon(_ context: NodeContext) {
        nextPoll = min(nextPoll, context.now.instant)
    }

    /// Sends a newly connected peer what it may have missed about unfinished jobs.
    package func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        if let id = unfinished.last { _ = context.send(JobNotice(id: id), 0, to: peer) }
    }

    package mutating func handle(_ notice: JobNotice, _ context: NodeContext) {
        if !unfinished.contains(notice.id) { pollSoon(context) }
    }

    /// Reads the unfinished jobs, and claims a part if this node has none.
    package mutating func pollIfDue(_ context: NodeContext) {
        guard nextPoll <= context.now.instant else { return }
        guard !isPolling else {
            nextPoll = context.now.instant + .milliseconds(20)
            return
        }
        isPolling = true
        nextPoll = .distantFuture
        readRecord(JobIndex.recordName, context) {
            (result: Result<JobIndex?, GrepvineError>, jobs) in
            guard case .success(let index) = result else {
                return jobs.endPoll(next: .seconds(1), context)
            }
            let indexed = index?.unfinished ?? []
            let ids = indexed + jobs.unfinished.filter { !indexed.contains($0) }
            jobs.readJobs(ids, context) { result, jobs in
                guard case .success(let found) = result else {
                    return jobs.endPoll(next: .seconds(1), context)
                }
                // A running job that the index lacks has outlived all replicas of the index.
                let lost = found.dropFirst(indexed.count).compactMap(\.self).filter {
                    !$0.isFinished
                }
                for job in lost {
                    jobs.addToIndex(job, isAdministrator: true, context) { _, _ in
                        // After a failure, the next poll repeats it.
                    }
                }
                let listed: [(id: String, job: Job?)] =
                    Array(zip(indexed, found)) + lost.map { ($0.id, $0) }
                for (id, job) in listed where job?.isFinished ?? true {
                    jobs.settleJob(id, as: job, context)
                }
                jobs.afterIssuing { jobs in jobs.review(listed, context) }
            }
        }
    }

    private mutating func review(_ listed: [(id: String, job: Job?)], _ context: NodeContext) {
        let running = listed.compactMap(\.job).filter { !$0.isFinished }
        if let job = running.last(where: { !unfinished.contains($0.id) }) {
            broadcast(JobNotice(id: job.id), context)
        }
        unfinished = running.map(\.id)
        waitingParts = running.reduce(0) { $0 + $1.waitingParts(at: context.now.wall) }
        // A compaction removes what earlier jobs delete, including their queries, so it waits.
        let grepJobs = listed.compactMap(\.job).filter { $0.specification.isRedacted }
        for job in running where grepJobs.allSatisfy({ $0.createdAt > job.createdAt }) {
            reviewCompaction(job, context)
        }
        // Choosing the job that has advanced least keeps a long job from starving the others.
        let claimable = running.filter { canClaimPart(of: $0, context) }
        if let job = claimable.min(by: { $0.doneParts < $1.doneParts }) {
            claimPart(of: job.id, context)
        }
        guard !listed.isEmpty else {
            context.jobTester.reset()
            return endPoll(next: nil, context)
        }
        // Imports are polled only for the metric.
        let hasOnlyImports = listed.allSatisfy { $0.job?.specification.runsOnNodes == false }
        endPoll(next: .seconds(hasOnlyImports ? 10 : 1), context)
    }

    private func canClaimPart(of job: Job, _ context: NodeContext) -> Bool {
        // An older topology may lack the job's owner.
        guard attempt == nil, !isClaiming, case .grep = job.specification,
            context.epoch >= job.owner.epoch
        else { return false }
        var trial = job
        return trial.claim(by: context.name(of: context.id), token: 0, now: context.now.wall) != nil
    }

    private mutating func endPoll(next delay: Duration?, _ context: NodeContext) {
        isPolling = false
        if let delay { nextPoll = min(nextPoll, context.now.instant + delay) }
    }

    private func broadcast(_ notice: JobNotice, _ context: NodeContext) {
        for peer in context.peers.all.map(\.id) { _ = context.send(notice, 0, to: peer) }
    }
}

/// The worker for jobs that delete or expire documents. A node works on one part at a time.
extension JobCoordinator {
    /// The limits on the commands in flight, without and with client traffic.
    private static let jobWindow = (idle: 512, yielding: 64)

    private mutating func claimPart(of id: String, _ context: NodeContext) {
        let worker = context.name(of: context.id)
        let token = context.nextID()
        let start = context.now.instant
        isClaiming = true
        changeJob(id, for: nil, context) { job, now in
            job.claim(by: worker, token: token, now: now)
        } then: { result, jobs in
            guard let report = try? result.get(), let lease = report.lease,
                let job = report.jobs.first
            else {
                jobs.isClaiming = false
                return
            }
            jobs.loadQuery(of: job, context) { result, jobs in
                jobs.isClaiming = false
                guard let job = try? result.get() else { return }
                jobs.attempt = PartAttempt(lease, of: job, now: start)
                if jobs.attempt == nil { jobs.failWithoutQuery(job, lease, context) }
            }
        }
    }

    private mutating func failWithoutQuery(_ job: Job, _ lease: JobLease, _ context: NodeContext) {
        let error = JobError(
            code: GrepvineError.Code.dataLoss.rawValue, message: "the query is lost")
        let progress = JobProgress(counts: job.parts[lease.part].counts, errors: [error])
        changeJob(job.id, for: nil, context) { job, now in
            if !job.isFinished { _ = job.record(progress, .fail, under: lease, now: now) }
            return nil
        } then: { _, _ in
            // After a failure, the part is claimed again.
        }
    }

    /// Begins a step of the attempt, and returns false if none is due. The node then calls
    /// `issueCommand` while it has capacity, and `endStep`.
    package mutating func beginStep(_ accounts: AccountTable, _ context: NodeContext) -> Bool {
        guard var attempt, attempt.nextStep <= context.now.instant else { return false }
        if attempt.ending == nil,
            !accounts.authorizes(attempt.owner, to: attempt.work.action, at: context.now.wall)
        {
            let text = "\(attempt.owner.name) has lost rights with which the job was created"
            attempt.fail(.notApplied(.permissionDenied, text))
            attempt.end(with: .fail)
        }
        if context.now.instant - attempt.renewedAt >= Job.leaseDuration {
            attempt.end(with: .release)
        }
        self.attempt = attempt
        return true
    }

    /// Requests more hits, and reports when that is due.
    package mutating func endStep(_ context: NodeContext) {
        guard var attempt = self.attempt.take() else { return }
        attempt.continueSearching(now: context.now.wall)
        if attempt.ending == nil { fetchHits(for: &attempt, context) }
        if !attempt.isReporting, attempt.outcome != nil || attempt.nextReport <= context.now.instant
        {
            report(attempt.outcome ?? .checkpoint, of: &attempt, context)
        }
        // Every response brings the next step forward.
        let isHeldBack = attempt.inFlight == 0 && !attempt.queue.isEmpty
        attempt.nextStep = context.now.instant + .milliseconds(isHeldBack ? 5 : 100)
        self.attempt = attempt
    }

    /// Issues the command for the next hit. Returns false if there is none, or the window is full.
    package mutating func issueCommand(_ context: NodeContext) -> Bool {
        let window = isYielding ? Self.jobWindow.yielding : Self.jobWindow.idle
        guard let lease = attempt?.lease,
            let (change, command) = attempt?.takeCommand(window: window)
        else { return false }
        issue(.atomic(change.key, command)) { response, jobs in
            guard jobs.attempt?.lease == lease else { return }
            jobs.attempt?.receive(response, to: change)
            jobs.scheduleAttempt(context)
        }
        return true
    }

    private mutating func fetchHits(for attempt: inout PartAttempt, _ context: NodeContext) {
        guard attempt.search == .unopened || attempt.search == .paused,
            attempt.queue.count < Self.jobWindow.idle
        else { return }
        let request = attempt.stream.map { Request.grepNext(stream: $0) } ?? .grep(attempt.query)
        let lease = attempt.lease
        attempt.search = .fetching
        attempt.searchRequest = issue(request, timeout: .seconds(600)) { response, jobs in
            guard jobs.attempt?.lease == lease else { return }
            jobs.scheduleAttempt(context)
            if case .hits(let batch) = response {
                jobs.attempt?.receive(batch)
            } else if case .failure(let failure) = response {
                jobs.attempt?.fail(failure)
                jobs.attempt?.end(with: .release)
            }
        }
    }

    private mutating func report(
        _ transition: Job.Transition, of attempt: inout PartAttempt, _ context: NodeContext
    ) {
        let lease = attempt.lease
        let start = context.now.instant
        let progress = attempt.takeProgress(for: transition)
        attempt.isReporting = true
        attempt.nextReport = start + PartAttempt.reportInterval
        if transition != .checkpoint { attempt.end(with: transition) }
        let needsSweep = transition == .complete && attempt.sweep == nil
        changeJob(lease.job, for: nil, context) { job, now in
            // The last part stays claimed for the sweep, which is thus repeated after a failure.
            let sweeps = needsSweep && job.doneParts == job.parts.count - 1
            return job.record(progress, sweeps ? .checkpoint : transition, under: lease, now: now)
                ? lease : nil
        } then: { result, jobs in
            if needsSweep, let report = try? result.get(), report.lease != nil {
                jobs.attempt?.beginSweep(of: report.jobs[0], now: report.time)
            } else if transition != .checkpoint {
                return jobs.finishAttempt(context)
            }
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
    private mutating func finishAttempt(_ context: NodeContext) {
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
    private mutating func scheduleAttempt(_ context: NodeContext) {
        guard let next = attempt?.nextStep else { return }
        let due = min(next, context.now.instant + .milliseconds(isYielding ? 1 : 0))
        attempt?.nextStep = due
    }
}

/// This node's attempt at its part of a compaction job.
struct CompactionAttempt {
    fileprivate let lease: JobLease
    fileprivate(set) var work: NodeCompaction
    /// The distant future while a report is in flight.
    fileprivate var nextReport: Instant
    fileprivate var holdsLease = true
}

/// The worker for compaction jobs, which have one part for each node.
extension JobCoordinator {
    /// How long a new job waits for a node that is unreachable.
    private static let connectTimeout = Duration.seconds(3)
    /// Longer than the time between two polls of a running job.
    private static let purgeRequestLifetime = Duration.seconds(5)

    /// Gives up the parts of unreachable nodes, and claims this node's part if it is free to.
    private mutating func reviewCompaction(_ job: Job, _ context: NodeContext) {
        guard case .compact(let nodes) = job.specification else { return }
        // A partition's first owner purges for all, whatever the stage of its own part is.
        if job.parts.contains(where: { $0.state != .done && $0.cursor == 0 }) {
            awaitsPurgeUntil = context.now.instant + Self.purgeRequestLifetime
        }
        let isOverdue = context.now.wall - job.createdAt > Self.connectTimeout
        let unreached = nodes.indices.filter { isOverdue && !context.isReachable(nodes[$0]) }
            .map { (part: $0, name: context.name(of: nodes[$0])) }
        let own = compaction == nil && !isClaiming ? nodes.firstIndex(of: context.id) : nil
        let worker = context.name(of: context.id)
        let token = context.nextID()
        func change(_ job: inout Job, _ now: GrepvineTime) -> JobLease? {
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
        changeJob(job.id, for: nil, context, change) { result, jobs in
            guard let lease = try? result.get().lease else {
                if own != nil { jobs.isClaiming = false }
                return
            }
            jobs.redactFinishedJobs(context) { failures, jobs in
                var work = NodeCompaction(now: context.now)
                work.note(failures, "jobs", "records of jobs that may name keys")
                jobs.isClaiming = false
                jobs.compaction = CompactionAttempt(
                    lease: lease, work: work,
                    nextReport: context.now.instant + PartAttempt.reportInterval)
            }
        }
    }

    /// Removes the users' texts from the finished jobs, and continues with the number of failures.
    private mutating func redactFinishedJobs(
        _ context: NodeContext, then finish: @escaping (Int, inout JobCoordinator) -> Void
    ) {
        readRecord(JobIndex.recordName, context) {
            (result: Result<JobIndex?, GrepvineError>, jobs) in
            guard case .success(let index) = result else { return finish(1, &jobs) }
            let ids = index?.entries.map(\.id) ?? []
            guard !ids.isEmpty else { return finish(0, &jobs) }
            var remaining = ids.count
            var failures = 0
            for id in ids {
                jobs.updateRecord(Job.recordName(id), context) { (job: inout Job?, _) in
                    if job?.isFinished == true { job?.removeTexts() }
                } then: { result, jobs in
                    if case .failure = result { failures += 1 }
                    remaining -= 1
                    if remaining == 0 { finish(failures, &jobs) }
                }
            }
        }
    }

    /// Advances this node's compaction, if there is one, and reports on it. Called every 100 ms.
    package mutating func stepCompaction(
        _ antiEntropy: inout AntiEntropy, _ handoff: HintedHandoff, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard var attempt = compaction.take() else { return }
        guard attempt.holdsLease else {
            _ = replica.endFullCompaction()
            return pollSoon(context)
        }
        defer { compaction = attempt }
        attempt.work.step(&antiEntropy, handoff, context, replica)
        guard attempt.nextReport <= context.now.instant else { return }
        attempt.nextReport = .distantFuture
        let lease = attempt.lease
        let isFinished = attempt.work.isFinished
        let errors = isFinished ? attempt.work.errors : []
        let counts = JobCounts(
            skipped: replica.store.statistics.tombstones, rejected: errors.isEmpty ? 0 : 1)
        let progress = JobProgress(cursor: attempt.work.percentDone, counts: counts, errors: errors)
        changeJob(lease.job, for: nil, context) { job, now in
            job.record(progress, isFinished ? .complete : .checkpoint, under: lease, now: now)
                ? lease : nil
        } then: { result, jobs in
            jobs.compaction?.nextReport = context.now.instant + PartAttempt.reportInterval
            switch result {
            case .success(let report): jobs.compaction?.holdsLease = report.lease != nil
            case .failure(let failure): jobs.compaction?.holdsLease = failure.code != .unknownJob
            }
        }
    }
}
