import GrepvineDataTypes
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
    mutating func admit(_ work: MemoryBudget.Continuation, _ id: RequestID) -> Bool {
        context.replies.endReservation(of: id, replySize: nil)
        let estimate = estimateReply(to: work)
        return context.admit(work, estimate, id)
    }

    /// Continues the work for which the `MemoryBudget` has room. The runtime calls this when it has
    /// counted all replies, and again after it has taken the new effects.
    package mutating func grantMemory() {
        while context.isDrained, let waiter = context.budget.grantNext(at: context.now.instant) {
            switch waiter.continuation {
            case .effect(let effect): context.effects.append(effect)
            case .event(let event): context.events.append(event)
            case .request(_, let id, _, _), .transaction(_, let id): start(waiter, id)
            }
            dispatchEvents()
            // As after a batch, everything that has become ready is started.
            isBatching = true
            endBatch()
        }
    }

    private mutating func start(_ waiter: MemoryBudget.Waiter, _ id: RequestID) {
        let outer = context.enter(context.spans.span(of: id))
        defer { context.enter(outer) }
        let estimate = estimateReply(to: waiter.continuation)
        context.budget.hold(estimate.bytes, for: waiter.holder)
        if case .transaction(let transaction, _) = waiter.continuation {
            return transactions.run(transaction, id, &context, &replica)
        }
        guard case .request(let request, _, let written, var end) = waiter.continuation else {
            return
        }
        // A write must not start late, because its client may have given up and gone on.
        if case .atomic(_, let command) = request,
            !context.replies.sessionsWithoutDeadlines.contains(id.session),
            (command.batchedCommands ?? [command]).contains(where: \.mayWrite)
        {
            let text = "timed out waiting for memory (client-memory); nothing was written"
            guard context.now.instant < end else {
                return context.reply(.failure(Failure(.overloaded, text)), to: id)
            }
        } else {
            let delay = context.now.instant - waiter.since
            context.replies.order.extendDeadlines(in: id.keyOrderTicket, by: delay)
            end = end + delay
        }
        execute(request, id, after: written, until: end)
    }

    private mutating func estimateReply(to work: MemoryBudget.Continuation)
        -> ReplyEstimate
    {
        var estimate = ReplyEstimate()
        switch work {
        case .request(.get(let key, _, _), _, _, _), .request(.trackedGet(let key, _), _, _, _):
            estimate.bytes = key.bytes.withUnsafeBytes { expectedBytes($0) }
        case .request(.atomic(let key, let command), _, _, _):
            replySizes.add(command, on: key, to: &estimate, &context, &replica)
            estimate.bytes += replica.writeMemory(of: command, on: key)
        case .request, .effect, .event: break
        case .transaction(let transaction, _):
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
