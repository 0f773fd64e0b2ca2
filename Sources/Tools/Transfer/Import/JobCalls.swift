import Grepvine
import GrepvineDistCore

/// The requests that an importer sends about its job, with retries.
struct JobCalls: Sendable {
    private static let maxIDs = 16

    let client: GrepvineClient
    let retries: RetryPolicy

    func send(_ request: JobRequest) async throws(GrepvineError) -> (job: Job, lease: JobLease?) {
        try await retries.run { () throws(GrepvineError) in try await client.job(request) }
    }

    /// Returns the unfinished job of an import, or starts a new one.
    ///
    /// - Parameter restarts: Whether to cancel an unfinished job instead of joining it.
    func open(_ work: ImportJob, restarts: Bool, report: ImportReport) async throws -> Job {
        // Another user may have imported the same file. That job is invisible, but has the ID.
        for number in 1...Self.maxIDs {
            let id = "import-\(work.fingerprint.prefix(24))" + (number > 1 ? "-\(number)" : "")
            switch try await find(id) {
            case let old? where old.isFinished:
                report.note("the last import of this file is \(old.state); importing it again")
            case _? where restarts: _ = try await send(.cancel(id))
            case let old?:
                let count = old.counts.applied.counted("document", grouped: true)
                report.note(
                    "continuing job \(id), which has stored \(count); --restart starts"
                        + " from the first line")
                return old
            case nil: break
            }
            if let job = try await create(work, id: id) { return job }
        }
        throw CommandError(
            "\(Self.maxIDs) other users have jobs for this file; nothing was written")
    }

    /// Returns nil if a job of another user has the ID.
    private func create(_ work: ImportJob, id: String) async throws(GrepvineError) -> Job? {
        do {
            return try await send(.create(.importFile(work), id: id, restarts: true)).job
        } catch  where error.code == .jobExists {
            return nil
        }
    }

    private func find(_ id: String) async throws(GrepvineError) -> Job? {
        do {
            return try await send(.show(id)).job
        } catch  where error.code == .unknownJob {
            return nil
        }
    }
}
