import CLinux
import GrepvineScan
import GrepvineStorage
import GrepvineTransport

/// A worker thread with a queue of jobs from the node's thread, and a queue of reports to it.
final class Worker<Job: Sendable, Report: Sendable>: @unchecked Sendable {
    // Sendable: all state is immutable except `thread`, which only the node's thread uses.
    typealias Body = @Sendable (_ jobs: Mailbox<Job>, _ reports: Mailbox<Report>) -> Void

    private let name: String
    private let jobs: Mailbox<Job>
    private let reports: Mailbox<Report>
    private let body: Body
    private var thread: WorkerThread?

    /// - Parameters:
    ///   - capacity: The maximum number of queued jobs, unless the node bounds them itself.
    ///   - wakeup: Wakes the event loop when there is a report.
    ///   - body: Serves the jobs until their queue is closed.
    init(_ name: String, capacity: Int = .max, wakeup: Wakeup, body: @escaping Body)
        throws(SocketError)
    {
        jobs = Mailbox(capacity: capacity, wakeup: try Wakeup())
        reports = Mailbox(capacity: .max, wakeup: wakeup)
        self.name = name
        self.body = body
    }

    /// Starts the thread. The node does so before it serves, so that no job can lack one.
    func start() throws(ThreadShortage) {
        thread = try WorkerThread.start(name) { [self] in
            body(jobs, reports)
            precondition(jobs.hasClosed, "the worker \(name) has ended before its node")
        }
    }

    /// Queues a job, or returns false if the queue is full.
    func post(_ job: Job) -> Bool { jobs.post(job) }

    func takeReports() -> [Report] { reports.takeAll() }

    /// Whether `stop` has been called, so that a long job should end.
    var isStopping: Bool { jobs.hasClosed }

    func stop() {
        jobs.close()
        thread?.join()
    }
}

/// A worker for computations that would stall the node's thread. Password hashes, decoded reads,
/// compression and indexing have one each, so that none delays another.
typealias TaskThread<Output: Sendable> = Worker<@Sendable () -> Output, Output>

extension Worker where Job == @Sendable () -> Report {
    /// - Parameter isBackground: Whether the thread lowers its priority, and releases its free
    ///   memory when idle.
    convenience init(
        _ name: String, capacity: Int = .max, isBackground: Bool = false, wakeup: Wakeup
    ) throws(SocketError) {
        try self.init(name, capacity: capacity, wakeup: wakeup) { tasks, results in
            if isBackground { grepvine_lower_thread_priority() }
            var hasWorked = false
            func trimHeap() {
                if hasWorked, isBackground { grepvine_trim_heap() }
                hasWorked = false
            }
            tasks.serve(idle: trimHeap) { batch in
                hasWorked = true
                for task in batch where !tasks.hasClosed { _ = results.post(task()) }
            }
        }
    }
}

/// A worker that pages in the cold values (those spilled to disk) that a session waits for, and
/// reports the ID of that session.
typealias ColdReadThread = Worker<(session: UInt64, values: [ColdValueLocation]), UInt64>

extension ColdReadThread {
    /// Maximum number of queued jobs. Further sessions read their values on the node's thread.
    static let capacity = 4096

    static func readValues(_ jobs: Mailbox<Job>, _ reports: Mailbox<Report>) {
        jobs.serve { batch in
            // Start all reads before waiting for any, so that the disk serves them concurrently.
            for job in batch { for value in job.values { value.fetch() } }
            for job in batch where !jobs.hasClosed {
                for value in job.values { value.wait() }
                _ = reports.post(job.session)
            }
        }
    }
}

/// A worker that matches changed documents for followed greps. It is separate from the search
/// thread, so that neither waits for the other (docs/design/change-feed.md).
///
/// The queues need no capacity: a node has a limited number of followers, and each is in one task
/// at a time. A dropped message would stall a follower.
typealias MatchThread = Worker<ChangeMatchCommand, [ChangeMatchReport]>

extension MatchThread {
    static func matchChanges(_ commands: Mailbox<Job>, _ reports: Mailbox<Report>) {
        // A short time slice lets the thread run soon after it wakes. At the search thread's
        // priority, an expensive pattern takes only a part of a busy core from the node's thread.
        grepvine_lower_thread_priority()
        grepvine_shorten_time_slice()
        let matcher = ChangeMatcher()
        var arrived: [ChangeMatchCommand] = []
        func exchange(_ ready: [ChangeMatchReport]) {
            if !ready.isEmpty { _ = reports.post(ready) }
            if commands.hasClosed { matcher.shutDown() }
            commands.drain(into: &arrived)
            for command in arrived { matcher.submit(command) }
            arrived.removeAll(keepingCapacity: true)
        }
        commands.serve { batch in
            for command in batch { matcher.submit(command) }
            while matcher.hasWork, !commands.hasClosed {
                matcher.advance(clock: { SystemClock.instant() }, exchange: exchange)
            }
        }
    }
}
