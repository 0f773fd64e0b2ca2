import CLinux
import GrepvineDistCore
import GrepvineScan
import GrepvineTransport

/// Worker thread that runs a node's grep searches, one batch at a time, on immutable snapshots. It
/// communicates with the node's thread through two bounded queues.
final class SearchThread: @unchecked Sendable {
    // Sendable: only the worker uses `scheduler` and `timer`; other mutable state is shared
    // through mailboxes or guarded by `lock`.
    /// A request to start a search or to produce its next batch.
    private typealias Command = @Sendable (inout SearchScheduler) -> Void

    private let commands: Mailbox<Command>
    private let reports: Mailbox<SearchResultBatch>
    private let lock = Lock()
    /// IDs of the searches to cancel. Guarded by `lock`.
    private var cancelledIDs: Set<UInt64> = []
    private var isStopping = false
    private let pool: SearchPool?
    private var scheduler: SearchScheduler
    private var worker: WorkerThread?
    private var timer = YieldTimer()

    init(reports: Mailbox<SearchResultBatch>, capacity: Int, pool: SearchPool?) throws(SocketError)
    {
        self.reports = reports
        self.pool = pool
        scheduler = SearchScheduler(workers: pool)
        commands = Mailbox(capacity: capacity * 4, wakeup: try Wakeup())
    }

    func start(name: String) throws(ThreadShortage) {
        worker = try WorkerThread.start("\(name)-search") { self.run() }
    }

    /// Queues a new search. Returns false if the queue is full.
    func open(_ task: SearchTask) -> Bool {
        commands.post { $0.submit(task, now: SystemClock.instant()) }
    }

    func next(_ id: UInt64, allowance: Int?) -> Bool {
        commands.post { $0.requestBatch(id, allowance: allowance) }
    }

    /// Cancels a search, even in the middle of a batch.
    func cancel(_ id: UInt64) {
        lock.withLock { _ = cancelledIDs.insert(id) }
        commands.wakeup.signal()
    }

    func stop() {
        lock.withLock { isStopping = true }
        commands.close()
        worker?.join()
        pool?.stop()
    }

    private func run() {
        // Use a short time slice, because each yield forfeits the rest of the slice.
        grepvine_lower_thread_priority()
        grepvine_shorten_time_slice()
        var batch: [Command] = []
        while !lock.withLock({ isStopping }) {
            if !scheduler.hasWork { commands.wakeup.wait(for: .seconds(1)) }
            // Fetch the cancellations before the queued commands. Otherwise a cancellation could be
            // handled before the command that starts its search.
            let cancelled = lock.withLock { exchange(&cancelledIDs, with: []) }
            commands.drain(into: &batch)
            for command in batch { command(&scheduler) }
            batch.removeAll(keepingCapacity: true)
            for id in cancelled {
                if let report = scheduler.cancel(id) { _ = reports.post(report) }
            }
            let produced = scheduler.advance(clock: clock, isCancelled: isCancelled)
            for report in produced { _ = reports.post(report) }
        }
    }

    /// Returns the current time. Searches call this frequently, so it is also where the thread
    /// yields the CPU.
    private func clock() -> Instant { timer.yieldIfDue() }

    private func isCancelled(_ id: UInt64) -> Bool {
        lock.withLock { isStopping || cancelledIDs.contains(id) }
    }
}
