/// A unit of a job's work, which one worker at a time claims under a lease. Repeating a part must
/// be harmless, because a worker may continue after its lease has ended.
package struct JobPart: Hashable, Sendable {
    package enum State: UInt8, Sendable {
        case waiting, claimed, done
    }

    /// The partition numbers or byte offsets that the part covers.
    package var range: Range<Int>
    package var state = State.waiting
    /// The name of the worker that claimed the part last; empty before the first claim.
    package var worker = ""
    /// The fencing token of the last claim.
    package var token: UInt64 = 0
    /// The end of the lease, or of the delay after a failed attempt.
    package var availableAt = GrepvineTime(milliseconds: 0)
    /// The number of claims so far.
    package var attempts = 0
    /// The number of consecutive attempts that failed without progress.
    package var failures = 0
    /// The position in `range` at which the next attempt resumes.
    package var cursor: Int
    package var counts = JobCounts()

    package init(range: Range<Int>) {
        self.range = range
        cursor = range.lowerBound
    }

    /// Returns whether the part is unfinished and no worker holds a current lease on it.
    package func isWaiting(at now: GrepvineTime) -> Bool {
        state == .waiting || state == .claimed && availableAt <= now
    }
}

/// Numbers of documents, of one part or of a whole job. A compaction counts the tombstones that
/// remain as `skipped`, and the nodes on which values may remain as `rejected`.
package struct JobCounts: Hashable, Sendable, Codable {
    /// Documents that were deleted, expired or stored.
    package var applied: Int
    /// Matching documents that were gone, or no longer matched, when the job reached them.
    package var skipped: Int
    /// Documents that were invalid, or keys that keep a match. The job's errors have the reasons.
    package var rejected: Int
    /// Lines that an import has read.
    package var lines: Int
    /// Values that the search could not decode in full, and that may therefore hide a match.
    package var unreadable: Int
    /// Keys that were left alone because a condition could not test them.
    package var untested: Int
    /// Keys without a match whose values are binary data of unknown format, and may hide one.
    package var unrecognized: Int

    /// Hashes that a deletion has taken below the size from which any hash holds many documents. A
    /// deletion reads no lines, and stores this number in their place.
    package var shrunkHashes: Int {
        get { lines }
        set { lines = newValue }
    }

    package init(
        applied: Int = 0, skipped: Int = 0, rejected: Int = 0, lines: Int = 0, unreadable: Int = 0,
        untested: Int = 0, unrecognized: Int = 0
    ) {
        self.applied = applied
        self.skipped = skipped
        self.rejected = rejected
        self.lines = lines
        self.unreadable = unreadable
        self.untested = untested
        self.unrecognized = unrecognized
    }

    package static func + (left: JobCounts, right: JobCounts) -> JobCounts {
        JobCounts(
            applied: left.applied + right.applied, skipped: left.skipped + right.skipped,
            rejected: left.rejected + right.rejected, lines: left.lines + right.lines,
            unreadable: left.unreadable + right.unreadable,
            untested: left.untested + right.untested,
            unrecognized: left.unrecognized + right.unrecognized)
    }
}

/// The errors with one code that one worker has reported, about one key if they name one.
package struct JobError: Hashable, Sendable, Codable {
    /// The name of the node or importer. `Job` fills it in from the lease.
    package var worker: String
    package var code: String
    package var count: Int
    /// The message of the latest of these errors.
    package var message: String

    /// The limit on the errors in a request or record.
    package static let maxDecodedCount = 1024

    package init(worker: String = "", code: String, message: String, count: Int = 1) {
        self.worker = worker
        self.code = code
        self.message = message
        self.count = count
    }
}

/// A worker's claim on one part of a job.
package struct JobLease: Hashable, Sendable, Codable {
    package var job: String
    /// The index in `Job.parts`.
    package var part: Int
    package var token: UInt64

    package init(job: String, part: Int, token: UInt64) {
        self.job = job
        self.part = part
        self.token = token
    }
}

/// A worker's report on the part that it has claimed.
package struct JobProgress: Hashable, Sendable, Validated {
    /// The position before which all work is done; nil leaves the stored one.
    package var cursor: Int?
    /// The totals of the part, including those that it had when it was claimed.
    package var counts: JobCounts
    /// The errors since the previous report.
    package var errors: [JobError]

    package init(cursor: Int? = nil, counts: JobCounts, errors: [JobError] = []) {
        self.cursor = cursor
        self.counts = counts
        self.errors = errors
    }

    package var isValid: Bool { errors.count <= JobError.maxDecodedCount }
}
