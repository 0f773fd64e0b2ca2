package import GrepvineDistCore
import GrepvineReplication
import GrepvineStorage

/// Backpressure for front ends, so that valid requests wait instead of being rejected. A front end
/// starts a request only while the node has capacity, and no faster than its client reads the
/// replies.
extension Node {
    /// Whether front ends may start more requests.
    package var canAcceptRequests: Bool {
        !isHoldingRequests && context.hasCapacity(reads, writes, atomicCommands)
    }

    /// Estimated bytes that a read will return.
    package func expectedBytes(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Int {
        reads.expectedBytes(key, hash, context, replica)
    }

    /// Estimated bytes that a read will return, for a key that has not been hashed yet.
    package func expectedBytes(_ key: UnsafeRawBufferPointer) -> Int {
        expectedBytes(key, replica.store.hash(of: key, partition: Slot(of: key.bytes).partition))
    }

    /// Whether a request for the key would start immediately, because the connection has no earlier
    /// request for it in flight.
    package func isKeyIdle(_ key: UnsafeRawBufferPointer, for session: UInt64) -> Bool {
        context.replies.order.isIdle(PerKeySequencer.queueID(of: session, key.bytes))
    }

    /// Estimates the bytes that a request holds until its reply is sent; nil if the request
    /// involves no value.
    package func expectedBytes(_ request: Request) -> Int? {
        switch request {
        case .set(_, let value, _, _, _, _): value.count
        case .ingest(let batch): batch.documents.size
        case .atomic(_, let command) where command.isCollectionRead:
            command.size + CollectionPageRequest.maxPageSize
        case .atomic(let key, let operation):
            operation.size + key.bytes.withUnsafeBytes { expectedBytes($0) }
        case .get(let key, _, _), .delete(let key, _, _), .expire(let key, _, _),
            .trackedGet(let key, _):
            key.bytes.withUnsafeBytes { expectedBytes($0) }
        default: nil
        }
    }

    /// Holds back client requests until the node has tried to connect to each member and has
    /// learned the cluster time, for at most `StartupWait.limit`.
    package mutating func holdRequestsWhileConnecting() {
        startupWait = StartupWait(deadline: context.now.instant + StartupWait.limit)
        updateStartupWait(after: .wake)
    }

    /// Ends the wait if it is over. The periodic work wakes the node in time for the deadline.
    mutating func updateStartupWait(after event: NodeEvent) {
        if case .linkDown(let peer) = event { startupWait?.unreached.insert(peer) }
        guard let wait = startupWait else { return }
        isHoldingRequests = wait.holdsRequests(context)
        if !isHoldingRequests { startupWait = nil }
    }

    /// Reserves memory for the reply and returns true, or queues the work and returns false.
    mutating func admit(_ work: ReplyBudget.WaitingRead.Work, _ id: RequestID) -> Bool {
        context.replies.budget.release(id, replySize: nil)
        let estimate = estimateReply(to: work)
        return context.admit(work, estimate, id)
    }

    /// Starts the oldest waiting read. The caller has checked `canStartWaitingRead`.
    mutating func startWaitingRead() {
        guard let read = context.replies.budget.dequeue() else { return }
        let outer = context.enter(context.spans.span(of: read.id))
        defer { context.enter(outer) }
        let estimate = estimateReply(to: read.work)
        if estimate.bytes > 0 { context.replies.budget.reserve(estimate, for: read.id) }
        switch read.work {
        case .request(let request, let written, let deadline):
            let delay = context.now.instant - read.since
            context.replies.order.extendDeadlines(in: read.id.keyOrderTicket, by: delay)
            execute(request, read.id, after: written, until: deadline + delay)
        case .transaction(let transaction):
            atomicCommands.run(transaction, read.id, &context, &replica)
        }
        dispatchEvents()
    }

    private mutating func estimateReply(to work: ReplyBudget.WaitingRead.Work)
        -> ReplyBudget.Estimate
    {
        var estimate = ReplyBudget.Estimate()
        switch work {
        case .request(.get(let key, _, _), _, _), .request(.trackedGet(let key, _), _, _):
            estimate.bytes = key.bytes.withUnsafeBytes { expectedBytes($0) }
        case .request(.atomic(let key, let command), _, _):
            replySizes.add(command, on: key, to: &estimate, &context, &replica)
        case .request: break
        case .transaction(let transaction):
            return replySizes.estimate(transaction, &context, &replica)
        }
        return estimate
    }

    package mutating func expectedReplySize(of command: AtomicCommand, on key: Key) -> Int {
        replySizes.expectedReplySize(of: command, on: key, &context, &replica)
    }

    package func mayBeChunked(_ key: UnsafeRawBufferPointer, readBy session: UInt64) -> Bool {
        replySizes.mayBeChunked(key, readBy: session, context, replica)
    }

    package mutating func recordChunkedKey(_ key: Key) {
        replySizes.recordChunkedKey(key, context, replica)
    }
}
