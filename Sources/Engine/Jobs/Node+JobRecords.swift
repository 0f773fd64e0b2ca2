import GrepvineDistCore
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
extension Node {
    typealias Completion<Value> = (Result<Value, Failure>, inout Node) -> Void

    /// Reads a record, applies `change` and writes the result by compare-and-set if it differs.
    /// After a conflict it starts again, so `change` must tolerate finding its own earlier result.
    mutating func updateRecord<Record: JobRecord, Output>(
        _ name: String, until deadline: Instant? = nil,
        _ change: @escaping (inout Record?, inout Node) throws(Failure) -> Output,
        then finish: @escaping Completion<Output>
    ) {
        let deadline = deadline ?? now.instant + context.timeouts.operation
        issue(.systemRecord(.read(name: name))) { response, node in
            do throws(Failure) {
                let entry = try response.recordEntry()
                let stored: Record? = try Self.decode(entry, of: name)
                var record = stored
                let output = try change(&record, &node)
                guard record != stored else { return finish(.success(output), &node) }
                let write = SystemRecordRequest.write(
                    name: name, value: record?.encoded(), ifVersion: entry?.version,
                    ttl: record?.lifetime, usesReserve: true)
                node.issue(.systemRecord(write)) { response, node in
                    guard case .failure(let failure) = response else {
                        return finish(.success(output), &node)
                    }
                    guard failure.code == .conflict, node.now.instant < deadline else {
                        return finish(.failure(failure), &node)
                    }
                    node.updateRecord(name, until: deadline, change, then: finish)
                }
            } catch {
                finish(.failure(error), &node)
            }
        }
    }

    mutating func readRecord<Record: JobRecord>(
        _ name: String, then finish: @escaping Completion<Record?>
    ) {
        updateRecord(name, { (record: inout Record?, _) in record }, then: finish)
    }

    /// Reads the jobs with these IDs. The result has nil for each job without a record.
    mutating func readJobs(_ ids: [String], then finish: @escaping Completion<[Job?]>) {
        guard !ids.isEmpty else { return finish(.success([]), &self) }
        var results = [Result<Job?, Failure>](repeating: .success(nil), count: ids.count)
        var remaining = ids.count
        for (index, id) in ids.enumerated() {
            readRecord(Job.recordName(id)) { (result: Result<Job?, Failure>, node) in
                (results[index], remaining) = (result, remaining - 1)
                guard remaining == 0 else { return }
                do throws(Failure) {
                    let found = try results.map { (result) throws(Failure) in try result.get() }
                    finish(.success(found), &node)
                } catch {
                    finish(.failure(error), &node)
                }
            }
        }
    }

    /// Updates the index for a job that has finished or has no record, and deletes the jobs that
    /// no longer fit. After a failure, the next poll of any node repeats it.
    mutating func settleJob(_ id: String, as job: Job?) {
        updateRecord(JobIndex.recordName) { (index: inout JobIndex?, node) in
            index?.settle(id, as: job, now: node.now.wall) ?? []
        } then: { result, node in
            for dropped in (try? result.get()) ?? [] {
                node.updateRecord(Job.recordName(dropped)) { (job: inout Job?, _) in
                    if job?.isFinished == true { job = nil }
                } then: { _, _ in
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
