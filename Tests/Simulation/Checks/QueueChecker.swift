/// Checks the history of a queue: each job is dequeued at most once, and no acknowledged job is
/// lost. A dequeue with an unknown outcome may or may not have removed jobs.
package struct QueueChecker {
    /// The outcome of enqueuing a job, as far as its client knows.
    private enum EnqueueState { case pending, acknowledged, failed }

    private var jobs: [EnqueueState] = []
    private var dequeueCounts: [Int: Int] = [:]
    /// Upper bound on the jobs removed by dequeues whose outcome is unknown.
    private var maybeDequeued = 0
    private var pendingDequeues: [Int: Int] = [:]
    private var anomalies: [String] = []

    package init() {}

    package var dequeuedCount: Int { dequeueCounts.count }

    /// Records the invocation of an enqueue and returns the job's number.
    package mutating func beginEnqueue() -> Int {
        jobs.append(.pending)
        return jobs.count - 1
    }

    package mutating func endEnqueue(_ job: Int, wasApplied: Bool) {
        jobs[job] = wasApplied ? .acknowledged : .failed
    }

    package mutating func beginDequeue(_ count: Int) -> Int {
        let number = pendingDequeues.count
        pendingDequeues[number] = count
        maybeDequeued += count
        return number
    }

    /// Records the jobs that a dequeue returned. `found` is empty if the dequeue definitely failed.
    package mutating func endDequeue(_ number: Int, found: [Int]) {
        guard let count = pendingDequeues[number], count > 0 else { return }
        pendingDequeues[number] = 0
        maybeDequeued -= count
        for job in found {
            dequeueCounts[job, default: 0] += 1
            if !jobs.indices.contains(job) {
                anomalies.append("job \(job) was dequeued but never enqueued")
            }
        }
    }

    /// Returns the anomalies in the history, given the jobs that remain in the queue after all
    /// clients have stopped.
    package func violations(remaining: [Int]) -> [String] {
        var found = anomalies
        var seen = dequeueCounts
        for job in remaining { seen[job, default: 0] += 1 }
        for (job, count) in seen.sorted(by: { $0.key < $1.key }) {
            if count > 1 { found.append("job \(job) was dequeued \(count) times") }
            if jobs.indices.contains(job), jobs[job] == .failed {
                found.append("job \(job) was dequeued although its enqueue failed")
            }
        }
        let lost = jobs.indices.filter { jobs[$0] == .acknowledged && seen[$0] == nil }
        if lost.count > maybeDequeued {
            found.append(
                "jobs \(lost) are lost; dequeues with unknown outcomes explain at most"
                    + " \(maybeDequeued)"
            )
        }
        return found
    }
}
