import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// Calls that completed together. Their callers are resumed together, and the calls that they make
/// next are sent together (docs/design/client.md).
///
/// The first of those calls would otherwise wake the event loop, which can preempt the remaining
/// callers and send that call alone, at the cost of a system call and a wakeup for every owner.
final class CompletionBatch: @unchecked Sendable {
    // Sendable: `calls` is guarded by the lock, and the other mutable properties are atomic.

    /// The number of waiting calls that are sent without waiting for more: a full frame. Larger
    /// batches would leave the nodes idle while the callers run.
    static let maxDeferredCalls = ClientRequestBatcher.maxItems
    /// The longest time for which a call waits for `run`.
    static let maxDelay = Duration.milliseconds(2)
    /// The time without `run` after which the thread pool counts as blocked. A pool that is only
    /// busy must keep its batches, or the calls that are sent alone would make it busier.
    static let stallTimeout = Duration.milliseconds(50)

    fileprivate let createdAt: Instant
    private let lock = Lock()
    /// Emptied once all are resumed, so that each call is freed by the thread that allocated it.
    private var calls: [PendingCall]
    private let submissions: Mailbox<PendingCall>
    private let isDeferring = Atomic(true)
    private let didRun = Atomic(false)

    fileprivate init(_ calls: [PendingCall], _ submissions: Mailbox<PendingCall>, at now: Instant) {
        self.calls = calls
        self.submissions = submissions
        createdAt = now
        submissions.deferWakeups()
    }

    fileprivate var hasRun: Bool { didRun.load(ordering: .acquiring) }

    /// Resumes the callers and ends the deferral once the thread pool has started all of them.
    /// This adds no idle time: the yield returns as soon as a thread has nothing earlier to run.
    func run() async {
        resumeCallers()
        await Task.yield()
        endDeferral()
        didRun.store(true, ordering: .releasing)
    }

    /// Resumes the callers and has the waiting calls sent, without ending the deferral.
    fileprivate func expedite() {
        resumeCallers()
        submissions.wakeup.signal()
    }

    private func resumeCallers() {
        for call in lock.withLock({ calls }) { call.complete() }
        lock.withLock { calls = [] }
    }

    fileprivate func endDeferral() {
        guard isDeferring.exchange(false, ordering: .acquiringAndReleasing) else { return }
        submissions.endDeferral()
    }
}

/// The completion batches that wait for the thread pool: at most those of the last
/// `CompletionBatch.stallTimeout`. Accessed only by the dispatcher thread.
struct CompletionBatches {
    /// The batches that have not run, oldest first.
    private var waiting: [CompletionBatch] = []
    private var expeditedAt = Instant.start
    /// The last batch that was abandoned. The thread pool is bypassed until it has run that batch.
    private var abandoned: CompletionBatch?

    /// The time at which `update` must next be called.
    var nextDeadline: Instant {
        waiting.first.map { max($0.createdAt, expeditedAt) + CompletionBatch.maxDelay }
            ?? .distantFuture
    }

    /// Empties `completed`, and either resumes the callers or returns a batch for a task to run.
    mutating func resume(
        _ completed: inout [PendingCall], _ submissions: Mailbox<PendingCall>, at now: Instant
    ) -> CompletionBatch? {
        defer { completed.removeAll(keepingCapacity: true) }
        guard completed.count > 1, abandoned == nil else {
            for call in completed { call.complete() }
            return nil
        }
        let batch = CompletionBatch(completed, submissions, at: now)
        waiting.append(batch)
        return batch
    }

    /// Forgets the batches that have run, and does the work of the others if they are late.
    mutating func update(at now: Instant) {
        if abandoned?.hasRun == true { abandoned = nil }
        waiting.removeAll { $0.hasRun }
        guard let oldest = waiting.first, nextDeadline <= now else { return }
        guard now < oldest.createdAt + CompletionBatch.stallTimeout else { return abandonAll() }
        expeditedAt = now
        for batch in waiting { batch.expedite() }
    }

    /// Resumes all callers and ends all deferrals, without waiting for the thread pool.
    mutating func abandonAll() {
        for batch in waiting {
            batch.expedite()
            batch.endDeferral()
            abandoned = batch
        }
        waiting = []
    }
}
