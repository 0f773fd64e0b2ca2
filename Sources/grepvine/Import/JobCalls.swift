import GrepvineClient
import GrepvineDistCore

/// The requests that an importer sends about its job, with retries.
struct JobCalls: Sendable {
    let client: Client
    let retries: RetryPolicy

    func send(_ request: JobRequest) async throws(Failure) -> (job: Job, lease: JobLease?) {
        try await retries.run { () throws(Failure) in try await client.job(request) }
    }

    /// Returns the unfinished job of an import, or starts a new one.
    ///
    /// - Parameter restarts: Whether to cancel an unfinished job instead of joining it.
    func open(_ work: ImportJob, restarts: Bool, report: ImportReport) async throws(Failure) -> Job
    {
        let id = "import-\(work.fingerprint.prefix(24))"
        switch try await find(id) {
        case let old? where old.isFinished:
            report.note("the last import of this file is \(old.state); importing all of it again")
        case _? where restarts: _ = try await send(.cancel(id))
        case let old?:
            report.note(
                "continuing job \(id), which has stored \(BenchReport.grouped(old.counts.applied))"
                    + " documents; --restart starts from the first line")
            return old
        case nil: break
        }
        return try await send(.create(.importFile(work), id: id, restarts: true)).job
    }

    private func find(_ id: String) async throws(Failure) -> Job? {
        do {
            return try await send(.show(id)).job
        } catch {
            guard error.code == .unknownJob else { throw error }
            return nil
        }
    }
}
