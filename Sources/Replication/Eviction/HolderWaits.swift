package import GrepvineDataTypes
package import GrepvineDistCore

/// The component that holds the commands and transactions which need a value whose holder cannot
/// be reached (rule E6, docs/design/witnesses.md). They run again at intervals, until they succeed
/// or their deadline is near.
///
/// They wait on their client's node, without a promise, a lock or a place in a key's queue, so
/// that other clients can go on reading and replacing the key.
package struct HolderWaits {
    /// A request that has had no effect so far.
    package enum Work {
        case command(QueuedCommand)
        case transaction(Transaction, RequestID)

        /// The client's request; nil for a command of the node itself.
        package var request: RequestID? {
            switch self {
            case .command(let queued): queued.requester.clientRequest
            case .transaction(_, let request): request
            }
        }

        /// The end of the wait. A transaction gets one when it first waits.
        fileprivate var deadline: Instant {
            switch self {
            case .command(let queued): queued.deadline
            case .transaction(let transaction, _): transaction.holderDeadline ?? .start
            }
        }
    }

    /// The action that the node must take for some work.
    package enum Step {
        case wait
        case run(Work, GrepvineKey)
        case fail(Work, GrepvineError)
    }

    private struct Waiter {
        let work: Work
        let key: GrepvineKey
        let retryAt: Instant
    }

    /// In the order of `retryAt`.
    private var waiters: [Waiter] = []
    /// When each connection has last had a failure. Its requests in the next retry interval do not
    /// wait, so that a pipeline waits only once.
    private var lastFailures: [UInt64: Instant] = [:]

    /// Each waiter costs two rounds a second, so it counts as this many pending operations.
    private static let operationsPerWaiter = 16

    package init() {}

    package var count: Int { waiters.count }

    /// Handles work that has found only the witness of a value which it needs.
    package mutating func add(_ work: Work, needing key: GrepvineKey, _ context: NodeContext)
        -> Step
    {
        if case .command(let queued) = work, case .clients(let requests) = queued.requester {
            return Self.split(queued, of: requests, on: key, context)
        }
        let failure = Step.fail(work, context.holderUnavailable(of: key))
        let now = context.now.instant
        guard let request = work.request,
            waiters.count < context.limits.maxPendingOperations / Self.operationsPerWaiter
        else { return failure }
        let hasJustFailed = lastFailures[request.session].map { now < $0 + context.timeouts.retry }
        guard hasJustFailed != true, context.canWaitForHolder(until: work.deadline) else {
            lastFailures[request.session] = now
            if hasJustFailed != true {
                context.replies.order.recordHolderTimeout(
                    request.keyOrderTicket, renewing: context.operationDeadline)
            }
            return failure
        }
        waiters.append(Waiter(work: work, key: key, retryAt: now + context.timeouts.retry))
        return .wait
    }

    /// Dissolves a batch of pipelined commands, so that only those which need the value fail.
    private static func split(
        _ batch: QueuedCommand, of requests: [RequestID], on key: GrepvineKey,
        _ context: NodeContext
    ) -> Step {
        let commands = Array(batch.command.parts)
        invariant(commands.count == requests.count, "a batch has one command for each request")
        context.replies.order.putBack(
            Array(zip(commands, requests).dropFirst()), on: key, requests[0].keyOrderTicket,
            deadline: batch.deadline)
        let first = QueuedCommand(commands[0], for: .client(requests[0]), until: batch.deadline)
        return .run(.command(first), key)
    }

    /// Removes the work that is due to run again.
    package mutating func takeDue(_ context: NodeContext) -> [Step] {
        if !lastFailures.isEmpty {
            let oldest = context.now.instant - context.timeouts.retry
            lastFailures = lastFailures.filter { $0.value > oldest }
        }
        let count = waiters.prefix { $0.retryAt <= context.now.instant }.count
        defer { waiters.removeFirst(count) }
        return waiters[..<count].map { .run($0.work, $0.key) }
    }

    /// Removes the work of a client that has disconnected.
    package mutating func takeAll(of session: UInt64, _ context: NodeContext) -> [Step] {
        defer { waiters.removeAll { $0.work.request?.session == session } }
        return waiters.filter { $0.work.request?.session == session }
            .map { .fail($0.work, context.holderUnavailable(of: $0.key)) }
    }
}

extension NodeContext {
    /// Whether a request can pause for the retry interval, and then has as long to run again.
    func canWaitForHolder(until deadline: Instant) -> Bool {
        now.instant + timeouts.retry * 2 <= deadline
    }

    /// The failure of a request that has waited in vain for the value of a key.
    func holderUnavailable(of key: GrepvineKey) -> GrepvineError {
        let holder = topology.map { name(of: $0.holder(of: Partition(of: key))) } ?? "its holder"
        let cause = "the only copy of the value is on \(holder), which cannot supply it now"
        return GrepvineError(.unavailable, cause: cause, outcome: .notApplied)
    }
}
