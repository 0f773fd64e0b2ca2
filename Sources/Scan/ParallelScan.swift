import GrepvineSearch
import GrepvineStorage

/// Advances several runs of a search at once, each on one of the `SearchWorkers`.
///
/// Every other worker has a scanner of its own. The search's scanner takes over their results after
/// each round, so they can be dropped at any time.
struct ParallelScan {
    /// A worker's scanner, in memory that no other thread writes to.
    private final class Helper {
        var scanner: DocumentScanner?
    }

    private let workers: any SearchWorkers
    private var helpers: [Helper] = []

    init(_ workers: any SearchWorkers) { self.workers = workers }

    mutating func releaseScanners() { helpers = [] }

    /// Calls `advance` of the runs with the given numbers, and returns the result for each.
    mutating func advance(
        _ runs: inout [MatchRun], _ numbers: [Int], wanted: Int, _ scanner: inout DocumentScanner,
        _ poll: () -> Bool
    ) -> [Bool] {
        if helpers.isEmpty { helpers = (1..<workers.count).map { _ in Helper() } }
        let task = scanner.task
        let progress = scanner.progress
        let workers = workers
        workers.signal = .proceed
        // Each job uses only its own element. A local copy keeps it out of a shared cache line.
        var jobs = numbers.map {
            (run: exchange(&runs[$0], with: MatchRun(segment: 0)), isDone: false)
        }
        jobs.withUnsafeMutableBufferPointer { buffer in
            let jobs = buffer
            workers.run(jobs: jobs.count) { job, worker in
                if workers.signal != .proceed { return }
                var run = exchange(&jobs[job].run, with: MatchRun(segment: 0))
                let isDone =
                    worker == 0
                    ? run.advance(in: task.snapshot[run.segment], wanted: wanted, &scanner) {
                        workers.signal != .proceed || poll()
                    } : advance(&run, on: worker, wanted: wanted, task, progress)
                jobs[job] = (run, isDone)
                if !isDone, workers.signal == .proceed { workers.signal = .interrupt }
            } whileWaiting: {
                if poll() { workers.signal = scanner.matcher.pollStop() ? .stop : .interrupt }
            }
        }
        for (number, job) in zip(numbers, jobs) { runs[number] = job.run }
        for helper in helpers { helper.scanner?.moveResults(to: &scanner) }
        return jobs.map(\.isDone)
    }

    private func advance(
        _ run: inout MatchRun, on worker: Int, wanted: Int, _ task: SearchTask,
        _ progress: DocumentScanner.Progress
    ) -> Bool {
        let helper = helpers[worker - 1]
        let workers = workers
        guard var scanner = helper.scanner.take() ?? (try? DocumentScanner(task, isHelper: true))
        else { preconditionFailure("the pattern of a running search does not compile") }
        defer { helper.scanner = scanner }
        scanner.progress = progress
        scanner.matcher.shouldStop = {
            workers.yield(worker: worker)
            return workers.signal == .stop
        }
        return run.advance(in: task.snapshot[run.segment], wanted: wanted, &scanner) {
            workers.yield(worker: worker)
            return workers.signal != .proceed
        }
    }
}
