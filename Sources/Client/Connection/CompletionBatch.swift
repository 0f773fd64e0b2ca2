import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// A finished call and the reply for its caller.
typealias Completion = (call: PendingCall, reply: PendingCall.Reply)

extension [Completion] {
    /// Hands each reply to its caller. Repeating this has no effect.
    func resumeCallers() { for (call, reply) in self { call.complete(reply) } }
}

/// Calls that completed together. Their callers are resumed together, and the calls that they make
/// next are sent together (design decision 0094).
///
/// The first of those calls would otherwise wake the event loop, which can preempt the remaining
/// callers and send that call alone, at the cost of a system call and a wakeup for every owner.
final class CompletionBatch: Sendable {
    /// The number of waiting calls that are sent without waiting for more. Larger batches save
    /// little, and leave the nodes idle while the callers run.
    static let maxDeferredCalls = 32
    /// How long the event loop waits for `run`, which a busy thread pool can delay indefinitely.
    static let timeout = Duration.milliseconds(2)

    let deadline: Instant
    private let completions: [Completion]
    private let submissions: Mailbox<PendingCall>
    private let isDeferring = Atomic(true)
    private let didRun = Atomic(false)

    fileprivate init(
        _ completions: [Completion], _ submissions: Mailbox<PendingCall>, at now: Instant
    ) {
        self.completions = completions
        self.submissions = submissions
        deadline = now + Self.timeout
        submissions.deferWakeups()
    }

    fileprivate var hasRun: Bool { didRun.load(ordering: .acquiring) }

    /// Resumes the callers and ends the deferral once the thread pool has started all of them.
    /// This adds no idle time: the yield returns as soon as a thread has nothing earlier to run.
    func run() async {
        completions.resumeCallers()
        await Task.yield()
        endDeferral()
        didRun.store(true, ordering: .releasing)
    }

    /// Does the work of `run` at once, on the event loop's thread.
    fileprivate func expire() {
        completions.resumeCallers()
        endDeferral()
    }

    private func endDeferral() {
        if isDeferring.exchange(false, ordering: .relaxed) { submissions.endDeferral() }
    }
}

/// The completion batches that wait for the thread pool: at most those of the last
/// `CompletionBatch.timeout`. Accessed only by the dispatcher thread.
struct CompletionBatches {
    /// The batches that have not expired, oldest first.
    private var waiting: [CompletionBatch] = []
    /// The last batch that expired. The thread pool is bypassed until it has run that batch.
    private var overdue: CompletionBatch?

    /// The time at which `expire` must next be called.
    var nextDeadline: Instant { waiting.first?.deadline ?? .distantFuture }

    /// Empties `completed`, and either resumes the callers or returns a batch for a task to run.
    mutating func resume(
        _ completed: inout [Completion], _ submissions: Mailbox<PendingCall>, at now: Instant
    ) -> CompletionBatch? {
        defer { completed.removeAll(keepingCapacity: true) }
        guard completed.count > 1, overdue == nil else {
            completed.resumeCallers()
            return nil
        }
        let batch = CompletionBatch(completed, submissions, at: now)
        waiting.append(batch)
        return batch
    }

    /// Forgets the batches that have run, and finishes those whose deadline has passed.
    mutating func expire(at now: Instant) {
        if overdue?.hasRun == true { overdue = nil }
        waiting.removeAll { $0.hasRun }
        while let batch = waiting.first, batch.deadline <= now {
            batch.expire()
            overdue = waiting.removeFirst()
        }
    }
}
