/// Checks the history of a queue: each job is dequeued at most once, and no acknowledged job is
/// lost. A dequeue with an unknown outcome may or may not have removed jobs.
package struct QueueHistory {
    /// The outcome of enqueuing a job, as far as its client knows.
    private enum Addition { case open, done, denied }

    private var jobs: [Addition] = []
    private var taken: [Int: Int] = [:]
    /// Upper bound on the jobs removed by dequeues whose outcome is unknown.
    private var unheard = 0
    private var openTakes: [Int: Int] = [:]
    private var complaints: [String] = []

    package init() {}

    package var passed: Int { taken.count }

    /// Records the invocation of an enqueue and returns the job's number.
    package mutating func beginAdding() -> Int {
        jobs.append(.open)
        return jobs.count - 1
    }

    package mutating func endAdding(_ job: Int, hasHappened: Bool) {
        jobs[job] = hasHappened ? .done : .denied
    }

    package mutating func beginTaking(_ count: Int) -> Int {
        let number = openTakes.count
        openTakes[number] = count
        unheard += count
        return number
    }

    /// Records the jobs that a dequeue returned. `found` is empty if the dequeue definitely failed.
    package mutating func endTaking(_ number: Int, found: [Int]) {
        guard let count = openTakes[number], count > 0 else { return }
        openTakes[number] = 0
        unheard -= count
        for job in found {
            taken[job, default: 0] += 1
            if !jobs.indices.contains(job) { complaints.append("job \(job) was dequeued but never enqueued") }
        }
    }

    /// Returns the anomalies in the history, given the jobs that remain in the queue after all
    /// clients have stopped.
    package func violations(left: [Int]) -> [String] {
        var found = complaints
        var seen = taken
        for job in left { seen[job, default: 0] += 1 }
        for (job, count) in seen.sorted(by: { $0.key < $1.key }) {
            if count > 1 { found.append("job \(job) was dequeued \(count) times") }
            if jobs.indices.contains(job), jobs[job] == .denied {
                found.append("job \(job) was dequeued although its enqueue failed")
            }
        }
        let lost = jobs.indices.filter { jobs[$0] == .done && seen[$0] == nil }
        if lost.count > unheard {
            found.append("jobs \(lost) are lost; dequeues with unknown outcomes explain at most \(unheard)")
        }
        return found
    }
}
