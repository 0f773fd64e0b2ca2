import GrepvineDistCore
import Synchronization

/// A request in progress: its target, deadline, retry state and eventual reply.
@safe final class PendingCall: @unchecked Sendable {
    // Sendable: `result` and `waiter` are each written once, before their bit in `handover` is set,
    // and used by the other side only after it. `cancelled` is atomic, and the other mutable
    // properties are accessed only by the dispatcher thread.

    /// The nodes that may receive a request.
    enum Target: Hashable {
        /// An owner of the partition, or any node when no owner can be reached.
        case owner(Partition)
        /// Any node, preferring `first` if it is given.
        case anyNode(first: GrepvineAddress?)
        case node(GrepvineAddress)
        /// Only the connection with this token, on which a stream was opened.
        case connection(UInt64)

        /// The node at `address`, or any node if it is nil.
        init(_ address: GrepvineAddress?) { self = address.map(Self.node) ?? .anyNode(first: nil) }
    }

    /// The result of a call, with the connection and cluster time at which it arrived.
    struct Reply: Sendable {
        var result: Result<Response, GrepvineError>
        /// The token of the connection that delivered the reply, or 0 if there is none.
        var connection: UInt64 = 0
        /// The cluster time at completion; nil if no node has replied yet.
        var time: GrepvineTime?

        /// Returns the response. Throws the failure, or `CancellationError` if the call ended
        /// because the current task was cancelled.
        @inline(__always)
        func response() throws -> Response {
            switch result {
            case .success(let response): return response
            case .failure(let failure):
                if failure.code == .cancelled { try Task.checkCancellation() }
                throw failure
            }
        }
    }

    /// The bits of `handover`. The side that sets the second one resumes the waiting task.
    private enum Handover {
        static let completed: UInt8 = 1
        static let awaited: UInt8 = 2
    }

    /// The request to send. A retried write reuses the version of an attempt that may have been
    /// applied (rule W4), until that attempt turns out to have lost.
    @safe private(set) var request: Request
    /// True if the client, not the application, made the write reuse an earlier attempt's version.
    private(set) var isAutomaticRetry = false
    let target: Target
    /// The partition of the target `owner`; nil for other targets.
    let partition: Partition?
    let timeout: Duration
    let deadline: Instant
    /// True for the client's own requests, such as a topology refresh.
    let isInternal: Bool
    private let handover = Atomic<UInt8>(0)
    @safe private var result: Reply?
    @safe private var waiter: UnsafeContinuation<Void, Never>?
    private let cancelled = Atomic(false)
    /// The operation that made the call, if the client has hooks. It is set before submission.
    @safe var operation: ObservedOperation?
    /// Whether the call fails at once during an outage, because its caller has a fallback. It
    /// is set before submission.
    @safe var failsFast = false
    /// Whether the call is a command that changes nothing. A client has no command table, so the
    /// caller sets this before submission.
    @safe var isReadOnlyCommand = false

    // Accessed only by the dispatcher thread.
    @safe var stage = Stage.unrouted
    @safe private(set) var isFinished = false
    /// Nil until an attempt fails, which keeps most calls small.
    @safe private var attempts: FailedAttempts?
    /// Whether the client may still send this call directly to the replicas and count the quorum.
    @safe var mayFanOut = true
    /// The timestamp of an earlier attempt that an owner may have stored. The next attempt must use
    /// a higher one.
    var timestampFloor: HybridTimestamp?
    /// The number of times the request has been written to a connection.
    @safe var sendCount = 0
    /// Whether the call has waited for the client's own limits.
    @safe var hasWaitedForCapacity = false

    private final class FailedAttempts {
        var tried: [GrepvineAddress] = []
        var connectionFailures: [GrepvineError] = []
        var lastFailure: GrepvineError?
        var unresolvedConnections: [UInt64] = []
    }

    /// The stage that a call has reached in the dispatcher.
    enum Stage {
        case unrouted
        /// The call is waiting for a topology refresh.
        case awaitingTopology(CallQueue.Ticket)
        /// The call is waiting for the link to connect, or to have capacity.
        case queued(NodeLink, CallQueue.Ticket)
        /// The call is waiting for a reply. `start` is the offset of its frame in the connection's
        /// output stream.
        case sent(NodeLink, id: UInt64, start: UInt64)
        /// The client is coordinating the call itself.
        case fannedOut(FanOutRequest)
        case done
    }

    init(
        _ request: consuming Request, to target: Target, timeout: Duration, at now: Instant,
        isInternal: Bool = false
    ) {
        self.request = request
        self.target = target
        if case .owner(let owned) = target { partition = owned } else { partition = nil }
        self.timeout = timeout
        deadline = now + timeout
        self.isInternal = isInternal
    }

    var isCancelled: Bool { cancelled.load(ordering: .acquiring) }

    func markCancelled() { cancelled.store(true, ordering: .releasing) }

    /// Whether the caller may take the reply.
    var isComplete: Bool { handover.load(ordering: .acquiring) & Handover.completed != 0 }

    /// Ends the call. The caller receives the first such reply after `complete`.
    func finish(with reply: consuming Reply) {
        stage = .done
        guard !isFinished else { return }
        isFinished = true
        result = consume reply
    }

    /// Resumes the caller of a finished call. Any thread may call this, and more than once.
    func complete() {
        let earlier = handover.bitwiseOr(Handover.completed, ordering: .acquiringAndReleasing)
        if earlier.oldValue == Handover.awaited { unsafe waiter?.resume() }
    }

    /// Waits until the call is complete. At most one task may wait.
    @inline(__always)
    func waitUntilComplete() async {
        unsafe await withUnsafeContinuation { continuation in
            waiter = unsafe continuation
            let earlier = handover.bitwiseOr(Handover.awaited, ordering: .acquiringAndReleasing)
            if earlier.oldValue == Handover.completed { unsafe continuation.resume() }
        }
    }

    func takeReply() -> Reply {
        guard let reply = result.take() else { preconditionFailure("the call has no reply") }
        return reply
    }
}

extension PendingCall {
    /// The nodes that this call has tried and must not try again. A feed's reader sets them before
    /// it submits the call that opens a stream, and afterwards finds the stream's node at the end.
    var tried: [GrepvineAddress] {
        get { attempts?.tried ?? [] }
        set { failedAttempts().tried = newValue }
    }

    /// The connection failures of the tried nodes that could not be reached.
    var connectionFailures: [GrepvineError] {
        get { attempts?.connectionFailures ?? [] }
        set { failedAttempts().connectionFailures = newValue }
    }

    /// The most recent failure, which is reported if no attempts remain.
    var lastFailure: GrepvineError? {
        get { attempts?.lastFailure }
        set { failedAttempts().lastFailure = newValue }
    }

    private func failedAttempts() -> FailedAttempts {
        let existing = attempts ?? FailedAttempts()
        attempts = existing
        return existing
    }

    /// Whether the call changes nothing, so that its failure is always definite.
    var isReadOnly: Bool { isReadOnlyCommand || request.isReadOnly }

    /// Whether the call may be sent again although it may have been applied.
    var isRepeatable: Bool { isReadOnlyCommand || request.isRepeatable }

    /// Whether the call is exempt from `maxInFlight`. A peak of other calls must not make the client
    /// lose a lease, or keep one too long.
    var skipsQueue: Bool {
        guard case .atomic(_, let command) = request, command.operation.isCompute else {
            return isInternal
        }
        switch (ComputeCommand(command), LockStep(command)) {
        case (.renew?, _), (.release?, _), (_, .renew?), (_, .release?): return true
        default: return isInternal
        }
    }

    /// The connections that have an attempt of this write which may still take effect, or already
    /// has. The caller may read them once the call is complete.
    var unresolvedConnections: [UInt64] { attempts?.unresolvedConnections ?? [] }

    /// Whether an attempt of this write is in flight, or has ended with an unknown outcome.
    var mayHaveBeenApplied: Bool {
        switch stage {
        case .sent, .fannedOut: !isReadOnly
        default: timestampFloor != nil || !unresolvedConnections.isEmpty
        }
    }

    /// Records that the outcome of the attempt on a connection is unknown (rule W4).
    func recordUnresolvedAttempt(on connection: UInt64) {
        if !isReadOnly { failedAttempts().unresolvedConnections.append(connection) }
    }

    /// Turns a set or a delete into an idempotent retry of the attempt with this version. Has no
    /// effect on other requests, or on one that is already a retry.
    func pinVersion(_ version: GrepvineVersion) {
        switch request {
        case .set(_, _, _, _, _, nil), .delete(_, _, nil, _):
            setVersion(version)
            isAutomaticRetry = true
        default: break
        }
    }

    /// Stops a retried write from reusing the version of an earlier attempt, once that attempt is
    /// known to have lost. Returns true if the call is a new write again. A failure of it is still
    /// indefinite, because an owner may have stored that attempt (rule W4).
    func unpinVersion() -> Bool {
        guard isAutomaticRetry else { return false }
        setVersion(nil)
        isAutomaticRetry = false
        return true
    }

    private func setVersion(_ version: GrepvineVersion?) {
        switch request {
        case .set(let key, let value, let type, let expiration, let level, _):
            request = .set(key, value: value, type, expiration, level, retrying: version)
        case .delete(let key, let level, _, let reportsExistence):
            request = .delete(key, level, retrying: version, reportsExistence: reportsExistence)
        default: preconditionFailure("only a set or a delete can reuse a version")
        }
    }

    func setLevel(_ level: GrepvineConsistency) {
        switch request {
        case .get(let key, _, let atLeast, let mode):
            request = .get(key, level, atLeast: atLeast, mode: mode)
        case .set(let key, let value, let type, let expiration, _, let version):
            request = .set(key, value: value, type, expiration, level, retrying: version)
        case .delete(let key, _, let version, let reportsExistence):
            request = .delete(key, level, retrying: version, reportsExistence: reportsExistence)
        case .expire(let key, let expiration, _): request = .expire(key, expiration, level)
        default: break
        }
    }

    var opensGrep: Bool { if case .grep = request { true } else { false } }

    var opensFeed: Bool { if case .changes = request { true } else { false } }
}
