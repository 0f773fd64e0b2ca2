/// The progress of a job by worker.
extension Job {
    /// The totals of the parts that one worker has claimed last.
    package struct WorkerSummary: Hashable, Sendable {
        package let name: String
        /// Whether the worker holds a current lease.
        package var isActive = false
        package var doneParts = 0
        package var counts = JobCounts()
    }

    /// The number of parts that were claimed more than once.
    package var repeatedParts: Int { parts.count { $0.attempts > 1 } }

    /// Returns the workers in the order of their names.
    package func workers(at now: WallTime) -> [WorkerSummary] {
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
