import GrepvineDataTypes
import GrepvineDistCore
import GrepvineTransport

/// One node's attempt at one part of a job that deletes or expires documents: a grep of the part's
/// partitions, and conditional atomic commands for each hit. The attempt that finishes last
/// continues with the `Sweep`.
///
/// An attempt always searches the whole part.
struct PartAttempt {
    enum Search: Equatable {
        case unopened
        case fetching
        /// The stream has more batches, and none has been requested.
        case paused
        case ended
    }

    /// The search for collections that an earlier attempt may have left partly changed. Its first
    /// removal has made them too new for a condition on age (docs/design/jobs.md).
    private enum Audit {
        case due(since: GrepvineTime)
        case running(since: GrepvineTime)
    }

    /// The work that is left for one hit. A key has one command in flight at a time.
    struct Change {
        let key: GrepvineKey
        /// The version that the next command requires, if any.
        var version: GrepvineVersion?
        /// The removals of elements; empty if the whole key is selected.
        var removals: ArraySlice<[UInt8]> = []
        /// The number of commands for the key, or for its first removal, that have not settled it.
        var tries = 0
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
    private(set) var queue: ArraySlice<Change> = []
    /// The total `weight` of the commands in flight.
    private(set) var inFlight = 0
    private(set) var counts: JobCounts
    /// The errors since the last report.
    private var errors: [JobError] = []
    /// The last failure that makes another attempt at the part necessary.
    private(set) var failure: GrepvineError?
    /// Set when the attempt must send no further commands, to the transition that ends it.
    private(set) var ending: Job.Transition?
    private(set) var sweep: Sweep?
    private var audit: Audit?
    /// Whether the job has taken a hash below the size from which it holds many documents.
    private var hasShrunkHash = false
    /// The keys that have been reported as left, and that a later search may find again.
    private var reported: Set<GrepvineKey> = []
    /// The documents that earlier attempts have changed.
    private let earlierApplied: Int
    /// The job as a retest carries it.
    private let encodedWork: [UInt8]
    var isReporting = false
    /// The start of the last claim or checkpoint that succeeded.
    var renewedAt: Instant
    var nextReport: Instant
    var nextStep: Instant

    static let reportInterval = Duration.milliseconds(500)
    /// A plain write can defeat a command's Paxos round, which is then repeated.
    private static let maxTries = 8

    init?(_ lease: JobLease, of job: Job, now: Instant) {
        guard case .grep(let work) = job.specification, !work.isRedacted else { return nil }
        let part = job.parts[lease.part]
        self.lease = lease
        self.work = work
        owner = job.owner
        range = part.range
        encodedWork = job.specification.encoded()
        earlierApplied = part.counts.applied
        // This attempt finds rejected and unreadable documents again, and those with a new expiry.
        let findsApplied = work.action != .delete && !work.sparesLaterWrites
        counts = JobCounts(applied: findsApplied ? 0 : earlierApplied, skipped: part.counts.skipped)
        counts.shrunkHashes = part.counts.shrunkHashes
        hasShrunkHash = part.counts.shrunkHashes > 0
        if part.attempts > 1, work.action == .delete, work.sparesLaterWrites,
            work.query.selectsByContent
        {
            audit = .due(since: Sweep.firstWrite(after: job.createdAt))
        }
        renewedAt = now
        nextReport = now + Self.reportInterval
        nextStep = now
    }

    var partitions: [Partition] { range.map { Partition(number: UInt16($0)) } }

    var query: GrepQuery {
        var query = work.searchQuery
        query.restriction = owner.searchScope.map { GrepRestriction(scope: $0, user: owner.name) }
        if let since = sweep?.since {
            query.filter.notBefore = max(since, query.filter.notBefore ?? since)
        } else {
            query.partitions = PartitionSet(partitions)
        }
        if case .running(let since)? = audit {
            query.filter.notBefore = max(since, query.filter.notBefore ?? since)
            query.filter.before = nil
        }
        return query
    }

    private var isAuditing: Bool { if case .running? = audit { true } else { false } }

    /// The transition that ends the attempt; nil while it has work left or in flight.
    var outcome: Job.Transition? {
        guard inFlight == 0 else { return nil }
        if let ending { return ending }
        guard search == .ended, queue.isEmpty else { return nil }
        return failure == nil ? .complete : .release
    }

    // MARK: Searching

    mutating func beginSweep(of job: Job, now: GrepvineTime) {
        sweep = Sweep(jobStart: job.createdAt, now: now)
        hasShrunkHash = job.counts.shrunkHashes > 0
        ending = nil
        search = .unopened
    }

    /// Begins the audit or the next search of the sweep, if the last has ended and one is needed.
    mutating func continueSearching(now: GrepvineTime) {
        guard ending == nil, outcome == .complete else { return }
        if case .due(let since)? = audit.take() {
            audit = .running(since: since)
            search = .unopened
        }
        guard let step = sweep?.finishSearch(now: now) else { return }
        switch step {
        case .search: search = .unopened
        case .end: end(with: .complete)
        case .giveUp(let keys):
            for key in keys { leave(.keepsChanging(key)) }
            end(with: .complete)
        }
    }

    /// Queues the hits of a batch that the job may change, and reports the others.
    mutating func receive(_ batch: GrepBatch) {
        queue = (Array(queue) + batch.hits.compactMap { change(for: $0) })[...]
        (search, stream) = batch.summary == nil ? (.paused, batch.stream) : (.ended, nil)
        guard let summary = batch.summary else { return }
        if sweep == nil, !isAuditing {
            counts.unreadable += summary.unreadableValues
            counts.untested += summary.untestedValues
            counts.unrecognized += summary.unrecognizedValues
        }
        guard !summary.coversAllPartitions else { return }
        let reasons = summary.reasonNames.joined(separator: ", ")
        let missing = summary.missingPartitions.counted("partition was", "partitions were")
        let text = "\(missing) not searched completely"
        fail(.notApplied(GrepvineError.Code(rawValue: "incomplete"), "\(text) (\(reasons))"))
    }

    /// Returns nil if the hit has to stay.
    private mutating func change(for hit: GrepHit) -> Change? {
        if let error = work.obstacle(to: hit, for: owner) {
            // The first search of the key's own part has reported it.
            if sweep == nil, !isAuditing { leave(error) }
            return nil
        }
        guard !isAuditing else {
            if hit.selectedElements > hit.selectedGroups { leave(hit.key, .interrupted(hit.key)) }
            return nil
        }
        if sweep == nil, hit.selectedGroups > 0 { leave(hit.key, .groupNames(hit.key)) }
        switch DocumentSelection(hit) {
        case .key(isHash: true) where hasShrunkHash:
            leave(hit.key, .mayHaveShrunk(hit.key))
            return nil
        case .key: return Change(key: hit.key, version: hit.version)
        case .elements(let removals, _)
        where sweep != nil && work.sparesLaterWrites && removals.count > 1:
            // No audit would cover this key if the sweep failed between the removals.
            leave(hit.key, .tooManyElements(hit.key))
            return nil
        case .elements(let removals, let isComplete):
            if !isComplete { sweep?.hasMore = true }
            // The removals make the key too new for a later search.
            if !isComplete, work.sparesLaterWrites { leave(hit.key, .tooManyElements(hit.key)) }
            let version = work.sparesLaterWrites ? hit.version : nil
            return Change(key: hit.key, version: version, removals: removals[...])
        }
    }

    // MARK: Changing

    /// Returns the next command, unless there is none or `window` are in flight.
    mutating func takeCommand(window: Int) -> (Change, AtomicCommand)? {
        guard ending == nil, inFlight < window, let change = queue.popFirst() else { return nil }
        inFlight += weight(of: change)
        return (change, command(for: change))
    }

    /// A retest carries the query, and counts once more for each 16 KiB of it.
    private func weight(of change: Change) -> Int {
        change.tries == 0 ? 1 : 1 + encodedWork.count / (16 << 10)
    }

    private func command(for change: Change) -> AtomicCommand {
        if case .tag? = HiddenName(hitKey: change.key) { return AtomicCommand(.invalidateTag) }
        let removal = change.removals.first
        guard change.tries == 0 else {
            return removal.map { AtomicCommand(retesting: encodedWork, removal: $0) }
                ?? AtomicCommand(retesting: encodedWork, then: action)
        }
        let command = removal.map { AtomicCommand(removing: $0) } ?? action
        return change.version.map { AtomicCommand(batching: [command], if: .hasVersion($0)) }
            ?? command
    }

    private var action: AtomicCommand {
        guard case .expire(let ttl) = work.action else { return AtomicCommand("del") }
        let milliseconds = String(ttl.wholeMilliseconds)
        // The sweep finds the keys that already have their expiry too.
        return sweep == nil
            ? AtomicCommand("pexpire", milliseconds) : AtomicCommand("pexpire", milliseconds, "LT")
    }

    /// Handles the response to a command of `takeCommand`.
    mutating func receive(_ response: Response, to change: Change) {
        inFlight -= weight(of: change)
        do throws(GrepvineError) {
            if case .failure(let failure) = response { throw failure }
            guard case .atomic(let reply, _) = response else {
                throw .notApplied(.badRequest, "unexpected reply for the key \(change.key)")
            }
            settle(change, try ChangeOutcome(reply))
        } catch {
            guard error.code == .conflict, change.tries + 1 < Self.maxTries else {
                return fail(error)
            }
            retest(change)
        }
    }

    private mutating func settle(_ change: Change, _ outcome: ChangeOutcome) {
        if sweep == nil || work.action == .delete { counts.applied += outcome.applied }
        if outcome.hasShrunkHash {
            counts.shrunkHashes += 1
            if sweep != nil { hasShrunkHash = true }
        }
        if outcome.isGone || outcome.isChanged && change.tries > 0 { sweep?.miss(change.key) }
        let isSpared = outcome.isChanged && change.version != nil && !change.removals.isEmpty
        if outcome.isChanged, change.tries == 0, !isSpared { return retest(change) }
        if sweep == nil, outcome.applied == 0, change.removals.isEmpty || isSpared {
            counts.skipped += 1
        }
        guard change.removals.count > 1, !isSpared else { return }
        queue.append(Change(key: change.key, removals: change.removals.dropFirst()))
    }

    private mutating func retest(_ change: Change) {
        var change = change
        change.version = nil
        change.tries += 1
        queue.append(change)
    }

    // MARK: Reporting

    /// Records a failure after which the part has to be repeated.
    mutating func fail(_ failure: GrepvineError) {
        self.failure = failure
        errors.add(JobError(code: failure.code.rawValue, message: failure.cause))
    }

    /// Records a key that keeps a match.
    private mutating func leave(_ error: JobError) {
        counts.rejected += 1
        errors.add(error)
    }

    /// Records a key that keeps a match, and counts it once although several searches find it.
    private mutating func leave(_ key: GrepvineKey, _ error: JobError) {
        if reported.insert(key).inserted { leave(error) }
    }

    mutating func end(with transition: Job.Transition) { ending = ending ?? transition }

    /// Returns the progress for a report, and forgets the errors in it.
    mutating func takeProgress(for transition: Job.Transition) -> JobProgress {
        // A release is delayed only if it has an error, and a checkpoint may have taken the last.
        if transition == .release, errors.isEmpty, let failure {
            errors = [JobError(code: failure.code.rawValue, message: failure.cause, count: 0)]
        }
        defer { errors = [] }
        var counts = counts
        counts.applied = max(counts.applied, earlierApplied)
        return JobProgress(counts: counts, errors: errors)
    }
}
