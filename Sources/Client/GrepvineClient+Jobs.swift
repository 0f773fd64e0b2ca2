package import GrepvineDistCore

/// Jobs, for the command line.
extension GrepvineClient {
    package func jobs(_ request: JobRequest) async throws(GrepvineError) -> JobReport {
        try await send(.job(request)) { if case .job(let report) = $0 { report } else { nil } }
    }

    /// Sends a request that names one job. Returns the job as it is afterwards, and the lease that
    /// a claim or a checkpoint has granted.
    package func job(_ request: JobRequest) async throws(GrepvineError) -> (
        job: Job, lease: JobLease?
    ) {
        let report = try await jobs(request)
        guard let job = report.jobs.first else { throw .unexpectedResponse }
        return (job, report.lease)
    }
}
