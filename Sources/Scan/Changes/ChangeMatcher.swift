package import GrepvineDistCore
import GrepvineSearch

/// Matches changed documents against the queries of followed greps (docs/design/change-feed.md).
///
/// One pass over each document finds the queries that may match it. Each of those then searches its
/// candidates in a job of its own. Jobs are scheduled in a multilevel feedback queue: a job that
/// uses up its turn moves to a level with longer turns, during which the levels above it keep being
/// served. A search cannot be suspended within a document, so those levels run from its periodic
/// check for cancellation.
package final class ChangeMatcher {
    /// The callbacks of `advance`, which read the clock and exchange messages with the node.
    private struct Runtime {
        let clock: () -> Instant
        let exchange: ([ChangeMatchReport]) -> Void
    }

    private(set) var queries = FollowedQuerySet()
    private var commands: [ChangeMatchCommand] = []
    /// The waiting jobs by level, the next one first. Jobs of level 0 run at once and never wait.
    private var levels: [[ChangeMatchJob]] = ChangeMatcher.turns.map { _ in [] }
    private var reports: [ChangeMatchReport] = []
    private var isShutDown = false
    /// The number of candidates that the shared pass has left to the jobs.
    private(set) var searches = 0

    /// The longest time that one query may spend on one document.
    package static let timeout = Duration.seconds(10)
    /// The length of a turn at each level.
    private static let turns: [Duration] = [.milliseconds(1), .milliseconds(30), timeout]
    /// The time for which a job runs between two visits to the levels above it.
    private static let pollInterval = Duration.microseconds(250)

    package init() {}

    /// Whether `advance` has anything to do.
    package var hasWork: Bool { !commands.isEmpty || levels.contains { !$0.isEmpty } }

    package func submit(_ command: ChangeMatchCommand) { commands.append(command) }

    /// Makes a running `advance` return soon. The matcher must not be used afterwards.
    package func shutDown() { isShutDown = true }

    /// Handles the submitted commands, and gives a turn to one waiting job of each level.
    ///
    /// - Parameters:
    ///   - clock: Returns the current time.
    ///   - exchange: Receives the reports that are ready, which may be none. It is also called at
    ///     intervals during a long search, and may call `submit` and `shutDown`.
    package func advance(clock: () -> Instant, exchange: ([ChangeMatchReport]) -> Void) {
        withoutActuallyEscaping(clock) { clock in
            withoutActuallyEscaping(exchange) { exchange in
                serve(above: levels.count, Runtime(clock: clock, exchange: exchange))
            }
        }
    }

    private func serve(above limit: Int, _ runtime: Runtime) {
        for command in exchange(&commands, with: []) {
            switch command {
            case .follow(let id, let query): queries.add(id, query)
            case .unfollow(let id): queries.remove(id)
            case .match(let task): start(task, runtime)
            }
        }
        runtime.exchange(exchange(&reports, with: []))
        for level in 1..<limit where !levels[level].isEmpty {
            let job = levels[level].removeFirst()
            if run(job, at: level, runtime) {
                reports.append(ChangeMatchReport(task: job.task.id, outcomes: job.outcomes))
            }
            runtime.exchange(exchange(&reports, with: []))
        }
    }

    /// Makes the shared pass, gives the jobs their first turn, and queues the first report.
    private func start(_ task: ChangeMatchTask, _ runtime: Runtime) {
        var outcomes = queries.failures(in: task)
        var pending = [UInt64]()
        for job in queries.jobs(for: task) {
            searches += job.candidates.count
            if job.query.isSlow {
                levels[1].append(job)
            } else if run(job, at: 0, runtime) {
                outcomes += job.outcomes
                continue
            }
            pending += job.outcomes.map(\.follower)
        }
        let update = queries.takePrefilterUpdate()
        reports.append(
            ChangeMatchReport(task: task.id, outcomes: outcomes, pending: pending, update: update))
    }

    /// Gives a job one turn. Returns true if it has ended, and otherwise queues it again.
    private func run(_ job: ChangeMatchJob, at level: Int, _ runtime: Runtime) -> Bool {
        let query = job.query
        let progress = job.progress
        let isLastLevel = level == levels.count - 1
        search(job, at: level, runtime)
        if isShutDown || query.followers.isEmpty { return true }
        let hasProgressed = job.progress > progress
        if isLastLevel, !hasProgressed { job.skipNext(.timedOut) }
        guard job.isFinished else {
            levels[level == 1 && !hasProgressed ? 2 : 1].append(job)
            return false
        }
        queries.record(job)
        return true
    }

    /// Searches a job's candidates until its turn is over.
    private func search(_ job: ChangeMatchJob, at level: Int, _ runtime: Runtime) {
        let query = job.query
        var used = Duration.zero
        var resumed = runtime.clock()
        func isTurnOver() -> Bool {
            let elapsed = runtime.clock() - resumed
            if used + elapsed >= Self.turns[level] { return true }
            if level > 0, elapsed >= Self.pollInterval {
                serve(above: level, runtime)
                used += elapsed
                resumed = runtime.clock()
            }
            return isShutDown || query.followers.isEmpty
        }
        var matcher = query.takeMatcher()
        var scratch = HitList()
        withoutActuallyEscaping(isTurnOver) { isTurnOver in
            matcher.shouldStop = isTurnOver
            while !job.isFinished, level > 0 || !job.isNextLarge {
                job.searchNext(&matcher, scratch: &scratch)
                // The last level's turn is the time limit of a single document.
                if matcher.isStopped || level == levels.count - 1 || isTurnOver() { break }
            }
            // A matcher that was stopped within a document is not used again. Neither is one that
            // may hold the buffers of a large hit.
            let isReusable =
                !matcher.isStopped && scratch.bytes.capacity < 256 << 10 && job.task.bytes < 2 << 20
            matcher.shouldStop = nil
            if isReusable, queries.reserveCache(matcher.cacheBytes, for: query) {
                query.putBack(matcher)
            }
        }
        job.workTime += used + (runtime.clock() - resumed)
    }
}
