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

    /// Updates the index for a job that has finished or has no record, and deletes the jobs that
    /// no longer fit. After a failure, the next poll of any node repeats it.
    mutating func settleJob(_ id: String, as job: Job?, _ context: inout NodeContext) {
        updateRecord(JobIndex.recordName, &context) { (index: inout JobIndex?, now) in
            index?.settle(id, as: job, now: now) ?? []
        } then: { result, jobs, context in
            for dropped in (try? result.get()) ?? [] {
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
