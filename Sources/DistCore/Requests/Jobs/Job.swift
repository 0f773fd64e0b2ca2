/// Work that outlives a request, divided into parts that workers claim under a lease.
///
/// A job is a pure state machine. A node reads it from its system record, applies one method and
/// writes it back by compare-and-set. Leases only avoid duplicate work; a fencing token keeps a
/// worker that has lost its part from changing the record.
package struct Job: Hashable, Sendable {
    package enum State: String, CaseIterable, Sendable {
        case running, completed, cancelled, failed
    }

    /// The effect of a worker's report on its lease.
    package enum Transition: UInt8, Sendable, Codable {
        /// Renews the lease.
        case checkpoint
        /// Marks the part as done.
        case complete
        /// Returns the part to the other workers: after a delay if the report has errors.
        case release
        /// Ends the job as failed, because no worker can continue it.
        case fail
    }

    package let id: String
    /// The work to do. It is `redacted` in the job's record, and everywhere once it has finished.
    package var specification: JobSpecification
    package let owner: JobOwner
    package let createdAt: GrepvineTime
    package private(set) var updatedAt: GrepvineTime
    package private(set) var state: State
    package private(set) var parts: [JobPart]
    /// The errors by worker and code, oldest first.
    package private(set) var errors: [JobError]

    package static let leaseDuration = Duration.seconds(10)
    package static let maxParts = 256
    package static let maxErrors = 32
    /// The job fails when this many consecutive attempts at one part have failed without progress,
    /// which takes about a quarter of an hour.
    package static let maxFailures = 32
    /// The maximum length in bytes of an ID, and of the stored name of a worker or error code.
    package static let maxNameLength = 64

    package init(id: String, _ specification: JobSpecification, owner: JobOwner, now: GrepvineTime)
    {
        self.init(
            id: id, specification, owner: owner, createdAt: now, updatedAt: now, state: .running,
            parts: specification.ranges.map(JobPart.init), errors: [])
    }

    /// Creates a job from its stored fields.
    package init(
        id: String, _ specification: JobSpecification, owner: JobOwner, createdAt: GrepvineTime,
        updatedAt: GrepvineTime, state: State, parts: [JobPart], errors: [JobError]
    ) {
        self.id = id
        self.specification = specification
        self.owner = owner
        self.createdAt = createdAt
        self.updatedAt = updatedAt
        self.state = state
        self.parts = parts
        self.errors = errors
    }

    /// Returns whether the text has 1 to 64 ASCII letters, digits, hyphens and underscores.
    package static func isValidID(_ text: String) -> Bool {
        (1...maxNameLength).contains(text.utf8.count)
            && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
    }

    package var isFinished: Bool { state != .running }
    package var counts: JobCounts { parts.reduce(JobCounts()) { $0 + $1.counts } }
    package var doneParts: Int { parts.count { $0.state == .done } }

    /// The name of an imported file, or the pattern of a grep, which is empty once it has finished.
    package var subject: String {
        switch specification {
        case .grep(let work): isFinished || work.isRedacted ? "" : work.query.pattern
        case .importFile(let work): work.name
        case .compact: ""
        }
    }

    /// The number of bytes or partitions before the cursors of all parts.
    package var position: Int { parts.reduce(0) { $0 + $1.cursor - $1.range.lowerBound } }

    /// Returns the number of parts that need a worker.
    package func waitingParts(at now: GrepvineTime) -> Int {
        isFinished ? 0 : parts.count { $0.isWaiting(at: now) }
    }

    /// Leases a part to a worker; nil if none is available now. A worker has one part at a time, so
    /// one that has restarted or lost a reply gets its part back without waiting for the lease.
    ///
    /// - Parameter token: A number that no earlier claim has used.
    package mutating func claim(by worker: String, token: UInt64, now: GrepvineTime) -> JobLease? {
        let worker = Self.truncated(worker, to: Self.maxNameLength)
        guard
            let index = parts.firstIndex(where: { $0.state == .claimed && $0.worker == worker })
                ?? parts.firstIndex(where: { $0.state != .done && $0.availableAt <= now })
        else { return nil }
        return claim(index, by: worker, token: token, now: now)
    }

    /// Leases a part that only this worker can do; nil if it is done.
    package mutating func claim(_ index: Int, by worker: String, token: UInt64, now: GrepvineTime)
        -> JobLease?
    {
        guard !isFinished, parts.indices.contains(index), parts[index].state != .done else {
            return nil
        }
        let worker = Self.truncated(worker, to: Self.maxNameLength)
        parts[index].state = .claimed
        parts[index].worker = worker
        parts[index].token = token
        parts[index].availableAt = now + Self.leaseDuration
        parts[index].attempts += 1
        updatedAt = now
        return JobLease(job: id, part: index, token: token)
    }

    /// Records a worker's report. Returns whether the worker still holds the part: a report changes
    /// nothing once the part has been claimed again, released or completed. After the job has
    /// ended, reports still update the counts.
    package mutating func record(
        _ progress: JobProgress, _ transition: Transition, under lease: JobLease, now: GrepvineTime
    ) -> Bool {
        guard parts.indices.contains(lease.part), parts[lease.part].state == .claimed,
            parts[lease.part].token == lease.token
        else { return false }
        var part = parts[lease.part]
        let cursor = min(max(progress.cursor ?? 0, part.cursor), part.range.upperBound)
        if cursor > part.cursor || progress.counts.applied > part.counts.applied {
            part.failures = 0
        }
        part.cursor = cursor
        part.counts = progress.counts
        for error in progress.errors { add(error, of: part.worker) }
        switch transition {
        case .checkpoint: part.availableAt = now + Self.leaseDuration
        case .complete:
            part.state = .done
            part.cursor = part.range.upperBound
        case .release where !progress.errors.isEmpty:
            part.state = .waiting
            part.availableAt = now + Self.delay(after: part.failures)
            part.failures += 1
        case .release, .fail:
            part.state = .waiting
            part.availableAt = GrepvineTime(milliseconds: 0)
        }
        parts[lease.part] = part
        updatedAt = now
        guard !isFinished else { return false }
        if transition == .fail || part.failures >= Self.maxFailures { state = .failed }
        if doneParts == parts.count { state = .completed }
        if isFinished { specification = specification.redacted }
        return part.state == .claimed
    }

    /// Ends the part of an unreachable node as rejected, unless the node holds a current lease.
    package mutating func giveUp(_ index: Int, of node: String, token: UInt64, now: GrepvineTime) {
        guard parts.indices.contains(index), parts[index].isWaiting(at: now),
            let lease = claim(index, by: node, token: token, now: now)
        else { return }
        let error = JobError(code: "unreached", message: "the node is down or unreachable")
        let progress = JobProgress(counts: JobCounts(rejected: 1), errors: [error])
        _ = record(progress, .complete, under: lease, now: now)
    }

    /// Ends a running job. Workers notice it at their next report.
    package mutating func cancel(now: GrepvineTime) {
        guard !isFinished else { return }
        state = .cancelled
        updatedAt = now
        specification = specification.redacted
    }

    /// Removes the name of an imported file and the messages of errors, which may name keys.
    package mutating func removeTexts() {
        if case .compact = specification { return }
        if case .importFile(var work) = specification {
            work.name = ""
            specification = .importFile(work)
        }
        for index in errors.indices { errors[index].message = "a compaction has removed the text" }
    }

    private mutating func add(_ error: JobError, of worker: String) {
        errors.add(
            JobError(
                worker: worker, code: Self.truncated(error.code, to: Self.maxNameLength),
                message: Self.truncated(error.message, to: 300), count: error.count))
    }

    private static func delay(after failures: Int) -> Duration {
        Backoff(from: .seconds(1), to: .seconds(30)).delay(doublings: failures)
    }

    private static func truncated(_ text: String, to length: Int) -> String {
        String(decoding: text.utf8.prefix(length), as: UTF8.self)
    }
}

/// The progress of a job by worker.
extension Job {
    /// The totals of the parts that one worker has claimed last.
    package struct WorkerSummary: Hashable, Sendable, Encodable {
        package let name: String
        /// Whether the worker holds a current lease.
        package var isActive = false
        package var doneParts = 0
        package var counts = JobCounts()
    }

    /// The number of parts that were claimed more than once.
    package var repeatedParts: Int { parts.count { $0.attempts > 1 } }

    /// Returns the workers in the order of their names.
    package func workers(at now: GrepvineTime) -> [WorkerSummary] {
        var workers: [String: WorkerSummary] = [:]
        for part in parts where part.attempts > 0 {
            var worker = workers[part.worker] ?? WorkerSummary(name: part.worker)
            worker.counts = worker.counts + part.counts
            if part.state == .done { worker.doneParts += 1 }
            if part.state == .claimed, !isFinished, !part.isWaiting(at: now) {
                worker.isActive = true
            }
            workers[part.worker] = worker
        }
        return workers.values.sorted { $0.name < $1.name }
    }
}
