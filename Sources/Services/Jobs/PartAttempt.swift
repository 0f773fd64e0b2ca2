import GrepvineDistCore

/// One node's attempt at one part of a job that deletes or expires documents: a grep of the part's
/// partitions, and a conditional atomic command for each hit.
///
/// An attempt always searches the whole part. Documents that an earlier attempt has changed are
/// gone or newer than the cutoff, so they are neither changed nor counted again.
struct PartAttempt {
    enum Search: Equatable {
        case unopened
        case fetching
        /// The stream has more batches, and none has been requested.
        case paused
        case ended
    }

    let lease: JobLease
    let work: GrepJob
    let owner: JobOwner
    let range: Range<Int>
    var search = Search.unopened
    /// The number of the grep's stream while it is open.
    var stream: UInt64?
    /// The number of the latest request for a batch.
    var searchRequest: UInt64 = 0
    /// The matching documents for which no command has been sent yet.
    var queue: ArraySlice<(key: GrepvineKey, version: GrepvineVersion)> = []
    var inFlight = 0
    var counts: JobCounts
    /// The errors since the last report, one for each code.
    var errors: [JobError] = []
    /// The last failure that makes another attempt at the part necessary.
    private(set) var failure: GrepvineError?
    /// Set when the attempt must send no further commands, to the transition that ends it.
    private(set) var ending: Job.Transition?
    var isReporting = false
    /// The start of the last claim or checkpoint that succeeded.
    var renewedAt: Instant
    var nextReport: Instant
    var nextStep: Instant

    static let reportInterval = Duration.milliseconds(500)

    init?(_ lease: JobLease, of job: Job, now: Instant) {
        guard case .grep(let work) = job.specification, !work.isRedacted else { return nil }
        let part = job.parts[lease.part]
        self.lease = lease
        self.work = work
        owner = job.owner
        range = part.range
        // Rejected and unreadable documents stay in place, and this attempt finds them again.
        counts = JobCounts(applied: part.counts.applied, skipped: part.counts.skipped)
        renewedAt = now
        nextReport = now + Self.reportInterval
        nextStep = now
    }

    var partitions: [Partition] { range.map { Partition(number: UInt16($0)) } }

    var query: GrepQuery {
        var query = work.searchQuery
        query.partitions = PartitionSet(partitions)
        query.restriction = owner.searchScope.map { GrepRestriction(scope: $0, user: owner.name) }
        return query
    }

    /// The transition that ends the attempt; nil while it has work left or in flight.
    var outcome: Job.Transition? {
        guard inFlight == 0 else { return nil }
        if let ending { return ending }
        guard search == .ended, queue.isEmpty else { return nil }
        return failure == nil ? .complete : .release
    }

    /// Returns the command that changes a document only if it still has the version.
    func command(ifVersion version: GrepvineVersion) -> AtomicCommand {
        let command =
            switch work.action {
            case .delete: AtomicCommand("del")
            case .expire(let ttl): AtomicCommand("pexpire", String(ttl.wholeMilliseconds))
            }
        return AtomicCommand(batching: [command], if: .hasVersion(version))
    }

    /// Queues the hits of a batch that the job may change.
    mutating func receive(_ batch: GrepBatch, _ rewrites: RewriteTable) {
        var accepted = Array(queue)
        for hit in batch.hits where work.covers(rewrites.original(of: hit.version)) {
            if owner.writeScope?.contains(hit.key.bytes) ?? true {
                accepted.append((hit.key, hit.version))
            } else {
                counts.rejected += 1
                let text = "\(owner.name) may not change the key \(hit.key)"
                note(.notApplied(.permissionDenied, text))
            }
        }
        queue = accepted[...]
        (search, stream) = batch.summary == nil ? (.paused, batch.stream) : (.ended, nil)
        counts.unreadable += batch.summary?.unreadableValues ?? 0
        counts.untested += batch.summary?.untestedValues ?? 0
        counts.unrecognized += batch.summary?.unrecognizedValues ?? 0
        guard let summary = batch.summary, !summary.coversAllPartitions else { return }
        let reasons = summary.reasonNames.joined(separator: ", ")
        let missing = summary.missingPartitions.counted("partition was", "partitions were")
        let text = "\(missing) not searched completely"
        fail(.notApplied(GrepvineError.Code(rawValue: "incomplete"), "\(text) (\(reasons))"))
    }

    /// Records a failure after which the part has to be repeated.
    mutating func fail(_ failure: GrepvineError) {
        self.failure = failure
        note(failure)
    }

    mutating func end(with transition: Job.Transition) { ending = ending ?? transition }

    /// Returns the progress for a report, and forgets the errors in it.
    mutating func takeProgress(for transition: Job.Transition) -> JobProgress {
        // A release is delayed only if it has an error, and a checkpoint may have taken the last.
        if transition == .release, errors.isEmpty, let failure {
            errors = [JobError(code: failure.code.rawValue, message: failure.cause, count: 0)]
        }
        defer { errors = [] }
        return JobProgress(counts: counts, errors: errors)
    }

    private mutating func note(_ failure: GrepvineError) {
        let code = failure.code.rawValue
        let earlier = errors.firstIndex { $0.code == code }.map { errors.remove(at: $0).count }
        errors.append(JobError(code: code, message: failure.cause, count: (earlier ?? 0) + 1))
    }
}
