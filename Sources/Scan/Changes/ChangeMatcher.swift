package import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Matches changed documents against the queries of followed greps (design decision 0111).
///
/// One pass over each document finds the queries that may match it. Each of those then searches its
/// candidates in a job of its own. Jobs are scheduled in a multilevel feedback queue: a job that
/// uses up its turn moves to a level with longer turns, during which the levels above it keep being
/// served. A search cannot be suspended within a document, so those levels run inside its poll.
package final class ChangeMatcher {
    /// The clock and the node, as the matcher sees them during `advance`.
    private struct Runtime {
        let clock: () -> Instant
        let exchange: ([ChangeMatchOutcome]) -> Void
    }

    private var followers: [UInt64: Result<FollowedQuery, PatternError>] = [:]
    private var queries: [GrepQuery: FollowedQuery] = [:]
    /// The queries by their number in `patterns`.
    private var members: [FollowedQuery?] = []
    private var patterns = PatternSet()
    private var commands: [ChangeMatchCommand] = []
    /// The waiting jobs of each level, the next one first.
    private var levels: [[ChangeMatchJob]] = ChangeMatcher.turns.map { _ in [] }
    private var finished: [ChangeMatchOutcome] = []
    private var isShutDown = false
    /// The number of times that a query's own pattern was run on a document.
    private(set) var searches = 0

    /// The longest time that one query may spend on one document.
    package static let timeout = Duration.seconds(10)
    static let notRegistered = "the follower is not registered"
    /// The length of a turn at each level.
    private static let turns: [Duration] = [.milliseconds(1), .milliseconds(30), timeout]
    /// The time for which a job runs between two visits to the levels above it.
    private static let pollInterval = Duration.microseconds(250)
    /// The size above which a collection is left to the jobs, because the shared pass cannot be
    /// interrupted.
    private static let maxFilteredBytes = 8 << 20

    package init() {}

    /// Whether `advance` has anything to do.
    package var hasWork: Bool { !commands.isEmpty || levels.contains { !$0.isEmpty } }

    /// The number of distinct queries that are registered.
    var queryCount: Int { queries.count }

    package func submit(_ command: ChangeMatchCommand) { commands.append(command) }

    /// Makes a running `advance` return soon. The matcher must not be used afterwards.
    package func shutDown() { isShutDown = true }

    /// Handles the submitted commands, and gives a turn to all jobs of the first level and to one
    /// job of each other level.
    ///
    /// - Parameters:
    ///   - clock: Returns the current time.
    ///   - exchange: Receives the outcomes that are ready, which may be none. It is also called at
    ///     intervals during a long search, and may call `submit` and `shutDown`.
    package func advance(clock: () -> Instant, exchange: ([ChangeMatchOutcome]) -> Void) {
        withoutActuallyEscaping(clock) { clock in
            withoutActuallyEscaping(exchange) { exchange in
                serve(above: levels.count, Runtime(clock: clock, exchange: exchange))
            }
        }
    }

    private func serve(above limit: Int, _ runtime: Runtime) {
        for command in exchange(&commands, with: []) { perform(command) }
        for job in exchange(&levels[0], with: []) { run(job, at: 0, runtime) }
        runtime.exchange(exchange(&finished, with: []))
        for level in 1..<limit where !levels[level].isEmpty {
            run(levels[level].removeFirst(), at: level, runtime)
            runtime.exchange(exchange(&finished, with: []))
        }
    }

    private func perform(_ command: ChangeMatchCommand) {
        switch command {
        case .follow(let id, let query):
            unfollow(id)
            followers[id] = Result { () throws(PatternError) in try retain(query) }
        case .unfollow(let id): unfollow(id)
        case .match(let task): filter(task)
        }
    }

    private func retain(_ query: GrepQuery) throws(PatternError) -> FollowedQuery {
        let query = FollowedQuery.normalized(query)
        let followed =
            if let known = queries[query] { known } else { try FollowedQuery(query, in: &patterns) }
        queries[query] = followed
        while members.count <= followed.member { members.append(nil) }
        members[followed.member] = followed
        followed.followers += 1
        return followed
    }

    private func unfollow(_ id: UInt64) {
        guard case .success(let followed) = followers.removeValue(forKey: id) else { return }
        followed.followers -= 1
        guard followed.followers == 0 else { return }
        queries[followed.query] = nil
        members[followed.member] = nil
        patterns.remove(followed.member)
    }

    /// Makes the shared pass over a task's documents, and queues a job for each query that has
    /// candidates.
    private func filter(_ task: ChangeMatchTask) {
        var jobs: [ChangeMatchJob] = []
        var candidates: [Int] = []
        for index in task.documents.indices {
            findCandidates(for: index, of: task, &candidates)
            for member in candidates {
                guard let query = members[member], task.withHeader(of: index, query.covers)
                else { continue }
                if query.job == nil {
                    query.job = ChangeMatchJob(query, task)
                    if let job = query.job { jobs.append(job) }
                }
                query.job?.candidates.append(index)
            }
        }
        finished.reserveCapacity(task.followers.count)
        for follower in task.followers {
            var outcome = ChangeMatchOutcome(task: task.id, follower: follower.id)
            switch followers[follower.id] {
            case nil: outcome.failure = Self.notRegistered
            case .failure(let error): outcome.failure = error.description
            case .success(let query):
                guard let job = query.job else { break }
                job.add(follower)
                continue
            }
            finished.append(outcome)
        }
        for job in jobs {
            job.query.job = nil
            if !job.outcomes.isEmpty { levels[job.query.isSlow ? 1 : 0].append(job) }
        }
    }

    /// Sets `candidates` to the members of `patterns` that may match a document. A document that
    /// cannot be read is a candidate for all, so that their jobs report it.
    private func findCandidates(
        for index: Int, of task: ChangeMatchTask, _ candidates: inout [Int]
    ) {
        task.withRecord(of: index) { record in
            guard let record else {
                candidates = patterns.all
                return
            }
            guard record.holdsElements else {
                return patterns.findCandidates(in: record.value, &candidates)
            }
            var parts = [record.value]
            if let location = task.documents[index].location, record.contentType.isChunked {
                let location = task.locations[location]
                guard location.bytes <= Self.maxFilteredBytes,
                    task.hasAllChunks(of: index, root: record)
                else {
                    candidates = patterns.all
                    return
                }
                parts += location.chunks.values.compactMap { task.record(at: $0)?.value }
                guard parts.count > location.chunks.count else {
                    candidates = patterns.all
                    return
                }
            }
            patterns.findCandidates(inEscaped: parts, &candidates)
        }
    }

    /// Gives a job one turn, and then finishes it or queues it again.
    private func run(_ job: ChangeMatchJob, at level: Int, _ runtime: Runtime) {
        let (query, progress) = (job.query, job.progress)
        var (used, resumed) = (Duration.zero, runtime.clock())
        func isTurnOver() -> Bool {
            let elapsed = runtime.clock() - resumed
            if used + elapsed >= Self.turns[level] { return true }
            if level > 0, elapsed >= Self.pollInterval {
                serve(above: level, runtime)
                (used, resumed) = (used + elapsed, runtime.clock())
            }
            return isShutDown || query.followers == 0
        }
        var (matcher, scratch) = (query.takeMatcher(), HitList())
        withoutActuallyEscaping(isTurnOver) { isTurnOver in
            matcher.shouldStop = isTurnOver
            while !job.isFinished, level > 0 || !job.isNextLarge {
                job.searchNext(&matcher, scratch: &scratch)
                // The last level's turn is the time limit of a single document.
                if matcher.isStopped || level == levels.count - 1 || isTurnOver() { break }
            }
            // A matcher that was stopped within a document is not used again.
            let isStopped = matcher.isStopped
            matcher.shouldStop = nil
            if !isStopped { query.putBack(matcher) }
        }
        searches += job.progress - progress
        job.workTime += used + (runtime.clock() - resumed)
        schedule(job, after: level, hasProgressed: job.progress > progress)
    }

    private func schedule(_ job: ChangeMatchJob, after level: Int, hasProgressed: Bool) {
        let query = job.query
        if isShutDown || query.followers == 0 { job.abandon() }
        if !job.isFinished, !hasProgressed, level == levels.count - 1 { job.skipNext(.timedOut) }
        guard job.isFinished else {
            return levels[level == 1 && !hasProgressed ? 2 : 1].append(job)
        }
        query.isSlow = job.workTime > Self.turns[0]
        if query.followers > 0 { patterns.addMisses(job.misses, of: query.member) }
        finished += job.outcomes
    }
}
