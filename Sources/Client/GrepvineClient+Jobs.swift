package import GrepvineDistCore

/// Jobs, for the command line.
extension GrepvineClient {
    package func jobs(_ request: JobRequest, timeout: Duration? = nil) async throws(GrepvineError)
        -> JobReport
    {
        try await send(.job(request), timeout: timeout) {
            if case .job(let report) = $0 { report } else { nil }
        }
    }

    /// Sends a request that names one job. Returns the job as it is afterwards, and the lease that
    /// a claim or a checkpoint has granted.
    package func job(_ request: JobRequest, timeout: Duration? = nil) async throws(GrepvineError)
        -> (
            job: Job, lease: JobLease?
        )
    {
        let report = try await jobs(request, timeout: timeout)
        guard let job = report.jobs.first else { throw .unexpectedResponse }
        return (job, report.lease)
    }
}
