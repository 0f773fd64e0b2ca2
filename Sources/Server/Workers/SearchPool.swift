import Glibc
import GrepvineScan
import GrepvineTransport
import Synchronization

/// Fork-join pool of the threads that help a `SearchThread` (docs/design/grep.md). The first `run`
/// starts them, so they inherit the nice value and the time slice of the search thread.
final class SearchPool: SearchWorkers, @unchecked Sendable {
    // Sendable: `lock` guards `unclaimed`, `unfinished` and `isStopping`. `body` changes only while
    // no job is unfinished. Each worker has its own timer, and no pool thread uses `threads`.
    let count: Int
    let minBytes = 1 << 20
    private let name: String
    private let lock = Lock()
    private let hasJobs = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)
    private let hasFinished: Wakeup
    private let timers: UnsafeMutablePointer<YieldTimer>
    private var threads: [WorkerThread] = []
    private var body: ((Int, Int) -> Void)?
    private var unclaimed = 0..<0
    private var unfinished = 0
    private var isStopping = false
    private let rawSignal = Atomic<UInt8>(0)

    var signal: SearchSignal {
        get { SearchSignal(rawValue: rawSignal.load(ordering: .relaxed)) ?? .stop }
        set { rawSignal.store(newValue.rawValue, ordering: .relaxed) }
    }

    /// The distance between the timers of two workers, which must not share a cache line.
    private static let spacing = 128 / MemoryLayout<YieldTimer>.stride

    init(name: String, count: Int) throws(SocketError) {
        hasFinished = try Wakeup()
        self.name = name
        self.count = count
        timers = .allocate(capacity: count * Self.spacing)
        timers.initialize(repeating: YieldTimer(), count: count * Self.spacing)
        sem_init(hasJobs, 0, 0)
    }

    deinit {
        sem_destroy(hasJobs)
        hasJobs.deallocate()
        timers.deallocate()
    }

    func run(jobs: Int, _ body: (_ job: Int, _ worker: Int) -> Void, whileWaiting: () -> Void) {
        for worker in (threads.count + 1)..<count {
            // If the system has no thread to spare, the others do its jobs.
            let thread = WorkerThread(ifPossible: "\(name)-search\(worker)") {
                self.serve(as: worker)
            }
            guard let thread else { break }
            threads.append(thread)
        }
        withoutActuallyEscaping(body) { body in
            self.body = body
            lock.withLock {
                unclaimed = 0..<jobs
                unfinished = jobs
            }
            for _ in 0..<max(0, min(threads.count + 1, jobs) - 1) { sem_post(hasJobs) }
            runJobs(as: 0)
            var entry = pollfd(fd: hasFinished.descriptor, events: Int16(POLLIN), revents: 0)
            while lock.withLock({ unfinished > 0 }) {
                if poll(&entry, 1, 1) > 0 { hasFinished.clear() } else { whileWaiting() }
            }
            self.body = nil
        }
    }

    func yield(worker: Int) { _ = timers[worker * Self.spacing].yieldIfDue() }

    /// Joins the threads. Call it after the last `run` has returned.
    func stop() {
        lock.withLock { isStopping = true }
        for _ in threads { sem_post(hasJobs) }
        while let thread = threads.popLast() { thread.join() }
    }

    private func serve(as worker: Int) {
        while !lock.withLock({ isStopping }) {
            if sem_wait(hasJobs) == 0 { runJobs(as: worker) }
        }
    }

    private func runJobs(as worker: Int) {
        while let job = lock.withLock({ unclaimed.popFirst() }) {
            callBody(job, worker)
            lock.lock()
            unfinished -= 1
            let isLast = unfinished == 0
            lock.unlock()
            if isLast, worker != 0 { hasFinished.signal() }
        }
    }

    /// Not inlined, so that the worker has released the closure before its job counts as finished.
    /// Otherwise `withoutActuallyEscaping` could trap.
    @inline(never)
    private func callBody(_ job: Int, _ worker: Int) { body?(job, worker) }
}
