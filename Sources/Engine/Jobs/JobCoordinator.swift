import GrepvineDistCore

/// A node's state for jobs (design decision 0083).
///
/// Jobs are built from ordinary requests, which the node sends to itself with the origin
/// `RequestOrigin.job`. Their responses are handled at the next wake-up, so a job never runs
/// inside another component, and clients are served between its steps.
struct JobCoordinator {
    typealias Continuation = (Response, inout Node) -> Void

    /// The continuations of the requests in flight, by request number.
    var continuations: [UInt64: Continuation] = [:]
    var lastRequestNumber: UInt64 = 0
    /// Work that waits for the clocks of all nodes to pass a cutoff, earliest first.
    var delayed: [(due: Instant, resume: (inout Node) -> Void)] = []

    /// The IDs of the unfinished jobs at the last poll.
    var unfinished: [String] = []
    /// The number of their parts that needed a worker at the last poll.
    var waitingParts = 0
    /// When the jobs are read next; never while none is unfinished.
    var nextPoll = Instant.distantFuture
    var isPolling = false
    /// The version of the index in the local replica when the node last looked at it.
    var seenIndexVersion: Version?

    /// The part that this node works on.
    var attempt: PartAttempt?
    var isClaiming = false
    var rewrites = RewriteTable()
    /// Whether clients have sent requests since the previous periodic check.
    var isYielding = false
    var clientRequestsAtLastTick: UInt64 = 0
    /// The documents that this node has deleted or expired for jobs.
    var changedDocuments: UInt64 = 0

    /// Clients' requests about jobs are refused while this many requests are in flight.
    static let maxPendingRequests = 4096

    /// Returns the failure for a client's request if the node has no room for `count` more reads.
    func overload(adding count: Int = 0) -> Failure? {
        guard continuations.count + delayed.count + count >= Self.maxPendingRequests else {
            return nil
        }
        let cause = "too many requests about jobs are pending on this node"
        return Failure(.overloaded, cause: cause, outcome: .notApplied)
    }

    /// Whether the cluster may have an unfinished job.
    var isActive: Bool { isPolling || nextPoll != .distantFuture }

    var nextWake: Instant {
        min(
            min(nextPoll, delayed.first?.due ?? .distantFuture), attempt?.nextStep ?? .distantFuture
        )
    }
}

extension Node {
    /// Starts a request for a job. The continuation never runs before this call has returned.
    ///
    /// - Returns: The number of the request.
    @discardableResult
    mutating func issue(
        _ request: Request, timeout: Duration? = nil,
        then continuation: @escaping JobCoordinator.Continuation
    ) -> UInt64 {
        jobs.lastRequestNumber += 1
        jobs.continuations[jobs.lastRequestNumber] = continuation
        let id = RequestID(.job, number: jobs.lastRequestNumber)
        handleRequest(request, id, deadline: timeout)
        dispatchEvents()
        return id.number
    }

    /// When `stepJobs` must run next.
    var nextJobStep: Instant {
        context.replies.components.hasReplies(for: .job) ? now.instant : jobs.nextWake
    }

    /// Handles the responses that have arrived, and starts the work that is due.
    mutating func stepJobs() {
        for case (let number, let response?) in context.replies.components.take(for: .job) {
            jobs.continuations.removeValue(forKey: number)?(response, &self)
        }
        while let first = jobs.delayed.first, first.due <= now.instant {
            jobs.delayed.removeFirst()
            first.resume(&self)
        }
        if jobs.nextPoll <= now.instant { pollJobs() }
        if let next = jobs.attempt?.nextStep, next <= now.instant { continueAttempt() }
    }
}
