package import GrepvineDistCore
package import GrepvineReplication

/// Work that `JobCoordinator` asks of other components.
package enum JobAction {
    case request(Request, RequestID, timeout: Duration?)
    /// Closes the grep streams of jobs.
    case closeGreps
}

/// The component that serves requests about jobs and works on their parts (docs/design/jobs.md).
///
/// Jobs are built from ordinary requests, which the node sends to itself with the origin
/// `RequestOrigin.job`. Their responses are handled at the next wake-up, so a job never runs
/// inside another component, and clients are served between its steps.
package struct JobCoordinator {
    typealias Continuation = (Response, inout JobCoordinator, inout NodeContext) -> Void
    typealias Step = (inout JobCoordinator, inout NodeContext) -> Void

    enum Output {
        case action(JobAction)
        case step(Step)
    }

    /// The queue of pending output for `takeAction`. The node drains it after each call.
    var outbox: ArraySlice<Output> = []
    /// The continuations of the requests in flight, by request number.
    var continuations: [UInt64: Continuation] = [:]
    private(set) var lastRequestNumber: UInt64 = 0
    /// Work that waits for the clocks of all nodes to pass a cutoff, earliest first.
    var delayed: [(due: Instant, resume: Step)] = []

    /// The IDs of the unfinished jobs at the last poll.
    package var unfinished: [String] = []
    /// The number of their parts that needed a worker at the last poll.
    package var waitingParts = 0
    /// When the jobs are read next; never while none is unfinished.
    var nextPoll = Instant.distantFuture
    var isPolling = false
    /// The version of the index in the local replica when the node last looked at it.
    var seenIndexVersion: Version?

    /// The part that this node works on.
    var attempt: PartAttempt?
    var compaction: CompactionAttempt?
    var isClaiming = false
    var rewrites = RewriteTable()
    /// Whether clients have sent requests since the previous periodic check.
    var isYielding = false
    var clientRequestsAtLastTick: UInt64 = 0
    /// The documents that this node has deleted or expired for jobs.
    package var changedDocuments: UInt64 = 0

    package init() {}

    /// Clients' requests about jobs are refused while this many requests are in flight.
    static let maxPendingRequests = 4096

    /// Returns the failure for a client's request if the node has no room for `count` more reads.
    package func overload(adding count: Int = 0) -> Failure? {
        guard continuations.count + delayed.count + count >= Self.maxPendingRequests else {
            return nil
        }
        let cause = "too many requests about jobs are pending on this node"
        return Failure(.overloaded, cause: cause, outcome: .notApplied)
    }

    /// Whether the cluster may have an unfinished job.
    var isActive: Bool { isPolling || nextPoll != .distantFuture }

    package func nextWake(_ context: borrowing NodeContext) -> Instant {
        if context.replies.components.hasReplies(for: .job) { return context.now.instant }
        let next = min(nextPoll, delayed.first?.due ?? .distantFuture)
        return min(next, attempt?.nextStep ?? .distantFuture)
    }

    /// Queues a request, and returns its number.
    @discardableResult
    mutating func issue(
        _ request: Request, timeout: Duration? = nil, then continuation: @escaping Continuation
    ) -> UInt64 {
        lastRequestNumber += 1
        continuations[lastRequestNumber] = continuation
        let id = RequestID(.job, number: lastRequestNumber)
        outbox.append(.action(.request(request, id, timeout: timeout)))
        return id.number
    }

    /// Runs a step once the node has started the requests that have been issued so far.
    mutating func afterIssuing(_ step: @escaping Step) { outbox.append(.step(step)) }

    /// Returns the next action. The node has performed the previous one.
    package mutating func takeAction(_ context: inout NodeContext) -> JobAction? {
        while let output = outbox.popFirst() {
            switch output {
            case .action(let action): return action
            case .step(let step): step(&self, &context)
            }
        }
        outbox = []
        return nil
    }

    package mutating func receive(
        _ response: Response, to number: UInt64, _ context: inout NodeContext
    ) {
        guard let continuation = continuations.removeValue(forKey: number) else { return }
        continuation(response, &self, &context)
    }

    /// Resumes the earliest delayed work. Returns false if none is due.
    package mutating func resumeDelayed(_ context: inout NodeContext) -> Bool {
        guard let first = delayed.first, first.due <= context.now.instant else { return false }
        delayed.removeFirst()
        first.resume(&self, &context)
        return true
    }
}
