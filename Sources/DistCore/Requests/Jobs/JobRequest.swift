/// A request about jobs. Each one may be repeated after a lost reply, except a creation without an
/// ID. Callers reach only their own jobs, unless they are administrators.
package enum JobRequest: Hashable, Sendable, Codable {
    /// Creates a job, or returns the one that has this ID and the same work. With `restarts`, a
    /// finished import of that ID is replaced by a new one.
    case create(JobSpecification, id: String?, restarts: Bool = false)
    /// Lists the jobs, oldest first.
    case list
    case show(String)
    case cancel(String)
    /// Leases a part of an import. Workers need distinct names, and hold one part each.
    case claim(String, worker: String)
    /// Reports on a claimed part, and renews or ends its lease.
    case report(JobLease, JobProgress, Job.Transition)
    /// Returns a timestamp that is at or above every write acknowledged before the request, and
    /// below every write that begins after the response. It takes twice the clock tolerance.
    case cutoff
    /// Returns the job that `create` would start, with its owner and its cutoff, or fails as that
    /// would. Nothing is stored.
    case plan(JobSpecification)

    /// Whether the request changes no job.
    package var isReadOnly: Bool {
        switch self {
        case .list, .show, .cutoff, .plan: true
        case .create, .cancel, .claim, .report: false
        }
    }

    /// Whether the request is safe to retry after a lost response.
    package var isRepeatable: Bool {
        if case .create(_, nil, _) = self { false } else { true }
    }
}

/// The response to a `JobRequest`.
package struct JobReport: Hashable, Sendable, Codable {
    /// The listed jobs, or the one job that the request named, after the request's change.
    package var jobs: [Job]
    /// The lease that the worker holds after a claim or a checkpoint; nil if no part is available,
    /// or if the worker has lost its part and must stop working on it.
    package var lease: JobLease?
    /// Whether the request created the job.
    package var isNew = false
    package var cutoff: HybridTimestamp?
    /// The node's time, against which the leases are measured.
    package var time: GrepvineTime

    package init(jobs: [Job] = [], lease: JobLease? = nil, time: GrepvineTime) {
        self.jobs = jobs
        self.lease = lease
        self.time = time
    }
}

extension GrepvineError.Code {
    /// No job that the caller may see has the ID.
    package static let unknownJob = GrepvineError.Code(rawValue: "unknown-job")
    /// A job for other work, or of another user, has the ID.
    package static let jobExists = GrepvineError.Code(rawValue: "job-exists")
}

extension CommandRule {
    /// The rule for creating jobs and for reaching one's own.
    package static let jobs = Self("grepvine|jobs", [.write, .slow])
    /// The rule for reaching the jobs of all users.
    package static let allJobs = administrative("grepvine|alljobs")
}
