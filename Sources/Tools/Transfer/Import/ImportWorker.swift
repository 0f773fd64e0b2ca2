import Glibc
import Grepvine
import GrepvineDistCore
import GrepvineDocuments
import GrepvineTransport

/// One importer of a file's job: claims parts, imports their lines and writes checkpoints, until
/// the job has ended (docs/design/jobs.md).
final class ImportWorker {
    private static let checkpointInterval = Duration.seconds(1)
    private static let pollInterval = Duration.milliseconds(250)

    /// The job, as of the latest reply.
    private(set) var job: Job
    private let file: ImportFile
    private let syntax: DocumentSplitter.Syntax
    private let run: ImportRun
    private let jobs: JobCalls
    /// The start of the names of this host's workers, which end with their process IDs.
    private let hostPrefix: String
    private let name: String

    init(
        _ job: Job, file: ImportFile, isText: Bool, run: ImportRun, jobs: JobCalls, hostName: String
    ) {
        self.job = job
        self.file = file
        syntax = isText ? .text : .jsonLines
        self.run = run
        self.jobs = jobs
        hostPrefix = String(decoding: hostName.utf8.prefix(40), as: UTF8.self) + ":"
        // Containers can have the same host name and process ID.
        name = "\(hostPrefix)\(getpid()):\(String(UInt32.random(in: 0...0xffffff), radix: 16))"
    }

    /// Works until the job has ended or the process is interrupted.
    ///
    /// - Parameter inOrder: Whether a part may start only after all earlier ones are done.
    func work(inOrder: Bool) async throws {
        try await releasePartsOfDeadProcesses()
        var hasWaited = false
        while !job.isFinished, !jobs.retries.isStopped() {
            run.report.showProgress(documents: job.counts.applied, bytes: job.position)
            if let lease = try await send(.claim(job.id, worker: name)) {
                let isNext = job.parts.prefix(lease.part).allSatisfy { $0.state == .done }
                guard inOrder, !isNext, lease.part < job.parts.count else {
                    try await work(under: lease)
                    continue
                }
                let progress = JobProgress(counts: job.parts[lease.part].counts)
                try await send(.report(lease, progress, .release))
            }
            if !job.isFinished {
                if !hasWaited { run.report.note("waiting for the parts that other importers hold") }
                hasWaited = true
                try await Task.sleep(for: Self.pollInterval)
            }
        }
    }

    /// Releases the parts of importers on this host that were killed. The import then continues at
    /// once and in the order of the file. A wrong guess only causes work to be repeated.
    private func releasePartsOfDeadProcesses() async throws(GrepvineError) {
        for (index, part) in job.parts.enumerated()
        where part.state == .claimed && part.worker.hasPrefix(hostPrefix) {
            let digits = part.worker.dropFirst(hostPrefix.count).prefix { $0 != ":" }
            guard let process = pid_t(digits), process > 0, kill(process, 0) != 0, errno == ESRCH
            else { continue }
            let lease = JobLease(job: job.id, part: index, token: part.token)
            try await send(.report(lease, JobProgress(counts: part.counts), .release))
        }
    }

    private func work(under lease: JobLease) async throws {
        try require(
            job.parts.indices.contains(lease.part),
            "the node assigned part \(lease.part), which the job does not have")
        let part = job.parts[lease.part]
        var position = ImportRun.Position(offset: part.cursor, counts: part.counts)
        var isHeld = true
        var isDone = true
        do {
            if var lines = try file.lines(startingIn: part.cursor..<part.range.upperBound) {
                position.offset = lines.offset
                defer { position = run.position }
                var due = SystemClock.instant() + Self.checkpointInterval
                isDone = try await run.load(&lines, as: syntax, from: position, line: lines.line) {
                    showProgress(of: lease)
                    if SystemClock.instant() >= due {
                        isHeld = try await report(run.position, .checkpoint, under: lease)
                        due = SystemClock.instant() + Self.checkpointInterval
                    }
                    return isHeld && !jobs.retries.isStopped()
                }
            }
        } catch {
            // One attempt is enough: if it fails, the lease expires.
            let progress = JobProgress(cursor: position.offset, counts: position.counts)
            let reply = try? await jobs.client.job(.report(lease, progress, .release))
            job = reply?.job ?? job
            throw error
        }
        guard isHeld else { return }
        // A release with errors would count as a failed attempt and delay the next one.
        if !isDone { try await report(position, .checkpoint, under: lease) }
        try await report(position, isDone ? .complete : .release, under: lease)
    }

    /// Returns whether this worker still holds the part.
    @discardableResult
    private func report(
        _ position: ImportRun.Position, _ transition: Job.Transition, under lease: JobLease
    ) async throws(GrepvineError) -> Bool {
        let progress = JobProgress(
            cursor: position.offset, counts: position.counts, errors: run.report.takeErrors())
        return try await send(.report(lease, progress, transition)) != nil
    }

    @discardableResult
    private func send(_ request: JobRequest) async throws(GrepvineError) -> JobLease? {
        let reply = try await jobs.send(request)
        job = reply.job
        return reply.lease
    }

    /// Shows the job's totals, with this worker's part as far as it is acknowledged.
    private func showProgress(of lease: JobLease) {
        let stored = job.parts[lease.part]
        let current = run.position
        run.report.showProgress(
            documents: job.counts.applied - stored.counts.applied + current.counts.applied,
            bytes: job.position - stored.cursor + current.offset)
    }
}
