import GrepvineDistCore
import GrepvineReplication
import GrepvineTransport

/// A value that is kept in a system record.
protocol JobRecord: Equatable {
    init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError)
    func encoded() -> [UInt8]
    /// The time for which the record is kept after this value is written.
    var lifetime: Duration? { get }
}

extension Job: JobRecord {
    var lifetime: Duration? { isFinished ? JobIndex.retention : JobIndex.idleRetention }

    static func recordName(_ id: String) -> String { "job/" + id }
}

/// The query of a running job has a record of its own, which is written once.
extension JobSpecification: JobRecord {
    var lifetime: Duration? { JobIndex.idleRetention }

    static func recordName(_ id: String) -> String { "job-query/" + id }
}

extension JobIndex: JobRecord {
    var lifetime: Duration? { nil }

    static let recordName = "jobs"
    static let key = SystemRecordRequest.read(name: recordName).key
}

/// Reading and changing the records of jobs.
extension JobCoordinator {
    typealias Completion<Value> = (Result<Value, Failure>, inout JobCoordinator, inout NodeContext)
        -> Void

    /// Reads a record, applies `change` and writes the result by compare-and-set if it differs.
    /// After a conflict it starts again, so `change` must tolerate finding its own earlier result.
    mutating func updateRecord<Record: JobRecord, Output>(
        _ name: String, until deadline: Instant? = nil, _ context: inout NodeContext,
        _ change: @escaping (inout Record?, WallTime) throws(Failure) -> Output,
        then finish: @escaping Completion<Output>
    ) {
        let deadline = deadline ?? context.now.instant + context.timeouts.operation
        issue(.systemRecord(.read(name: name))) { response, jobs, context in
            do throws(Failure) {
                let entry = try response.recordEntry()
                let stored: Record? = try Self.decode(entry, of: name)
                var record = stored
                let output = try change(&record, context.now.wall)
                guard record != stored else { return finish(.success(output), &jobs, &context) }
                let write = SystemRecordRequest.write(
                    name: name, value: record?.encoded(), ifVersion: entry?.version,
                    ttl: record?.lifetime, usesReserve: true)
                jobs.issue(.systemRecord(write)) { response, jobs, context in
                    guard case .failure(let failure) = response else {
                        return finish(.success(output), &jobs, &context)
                    }
                    guard failure.code == .conflict, context.now.instant < deadline else {
                        return finish(.failure(failure), &jobs, &context)
                    }
                    jobs.updateRecord(name, until: deadline, &context, change, then: finish)
                }
            } catch {
                finish(.failure(error), &jobs, &context)
            }
        }
    }

    mutating func readRecord<Record: JobRecord>(
        _ name: String, _ context: inout NodeContext, then finish: @escaping Completion<Record?>
    ) {
        updateRecord(name, &context, { (record: inout Record?, _) in record }, then: finish)
    }

    /// Reads the jobs with these IDs. The result has nil for each job without a record.
    mutating func readJobs(
        _ ids: [String], _ context: inout NodeContext, then finish: @escaping Completion<[Job?]>
    ) {
        guard !ids.isEmpty else { return finish(.success([]), &self, &context) }
        var results = [Result<Job?, Failure>](repeating: .success(nil), count: ids.count)
        var remaining = ids.count
        for (index, id) in ids.enumerated() {
            readRecord(Job.recordName(id), &context) {
                (result: Result<Job?, Failure>, jobs, context) in
                (results[index], remaining) = (result, remaining - 1)
                guard remaining == 0 else { return }
                do throws(Failure) {
                    let found = try results.map { (result) throws(Failure) in try result.get() }
                    finish(.success(found), &jobs, &context)
                } catch {
                    finish(.failure(error), &jobs, &context)
                }
            }
        }
    }

    /// Continues with a running job's query in place of its hash. The job stays redacted if the
    /// query has been deleted or lost.
    mutating func loadQuery(
        of job: Job, _ context: inout NodeContext, then finish: @escaping Completion<Job>
    ) {
        guard !job.isFinished, case .grep(let work) = job.specification, work.isRedacted else {
            return finish(.success(job), &self, &context)
        }
        updateRecord(
            JobSpecification.recordName(job.id), &context,
            { (stored: inout JobSpecification?, _) in
                guard case .grep(var full)? = stored, stored?.describesSameWork(as: job) == true
                else { return job }
                var job = job
                // An earlier try of the same request may have written the record.
                (full.cutoff, full.expectedCount) = (work.cutoff, work.expectedCount)
                job.specification = .grep(full)
                return job
            }, then: finish)
    }

    private mutating func deleteQuery(
        of id: String, _ context: inout NodeContext, then finish: @escaping Completion<Void>
    ) {
        updateRecord(
            JobSpecification.recordName(id), &context,
            { (stored: inout JobSpecification?, _) in stored = nil }, then: finish)
    }

    /// Updates the index for a job that has finished or has no record, and deletes its query and
    /// the jobs that no longer fit. After a failure, the next poll of any node repeats it.
    mutating func settleJob(_ id: String, as job: Job?, _ context: inout NodeContext) {
        guard job?.specification.isRedacted == true else {
            return settleEntry(id, as: job, &context)
        }
        deleteQuery(of: id, &context) { result, jobs, context in
            if case .success = result { jobs.settleEntry(id, as: job, &context) }
        }
    }

    private mutating func settleEntry(_ id: String, as job: Job?, _ context: inout NodeContext) {
        updateRecord(JobIndex.recordName, &context) { (index: inout JobIndex?, now) in
            (index?.settle(id, as: job, now: now) ?? [], index?.unfinished.contains(id) == true)
        } then: { result, jobs, context in
            guard case .success((let excess, let isListed)) = result else { return }
            if job == nil, !isListed {
                jobs.deleteQuery(of: id, &context) { _, _, _ in
                    // The query of a failed creation expires if it cannot be deleted.
                }
            }
            for dropped in excess {
                jobs.updateRecord(Job.recordName(dropped), &context) { (job: inout Job?, _) in
                    if job?.isFinished == true { job = nil }
                } then: { _, _, _ in
                    // A record that could not be deleted expires.
                }
            }
        }
    }

    private static func decode<Record: JobRecord>(_ entry: Entry?, of name: String)
        throws(Failure) -> Record?
    {
        guard let entry else { return nil }
        guard let record = entry.value.withUnsafeBytes({ try? Record(decoding: $0) }) else {
            throw Failure(.dataLoss, "the system record \(name) cannot be decoded")
        }
        return record
    }
}

extension Response {
    fileprivate func recordEntry() throws(Failure) -> Entry? {
        switch self {
        case .entry(let entry): return entry
        case .failure(let failure): throw failure
        default: preconditionFailure("a read of a system record returned \(self)")
        }
    }
}
