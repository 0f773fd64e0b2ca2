public import GrepvineDistCore
import GrepvineTransport
import Synchronization

extension GrepvineClient {
    /// Acquires a lease (a distributed lock with a TTL), runs `body`, and releases the lease.
    ///
    /// The lease is renewed while `body` runs, and a failed renewal is retried. Unless a renewal
    /// succeeds, `body` is cancelled with a fifth of `ttl` left. The lease is also released after
    /// cancellation and after an attempt to acquire it whose outcome is unknown. If the cluster is
    /// unreachable at that point, the client repeats the release in the background.
    ///
    /// Cancellation is passed on to `body`. The lease is renewed until `body` has ended, and its
    /// result is returned. <doc:Leases> has the details.
    ///
    /// A paused holder can lose the lease before it notices. Pass the fencing `token` to every
    /// system that `body` writes to, so that the system can reject writes with an older token.
    ///
    /// - Parameters:
    ///   - name: The name of the lease. It needs the permissions of a key with that name, but is
    ///     independent of that key's value, and is never evicted.
    ///   - ttl: How long the lease lasts without renewal, for example after its holder crashes.
    ///     Must be positive, and counts as at most a day.
    ///   - acquireTimeout: How long to keep trying while another client holds the lease, or the
    ///     cluster cannot grant it. With zero, the call tries once.
    ///   - body: The work to do while holding the lease. It runs on the caller's actor, and its
    ///     reads bypass the near cache, so that it sees the writes of the previous holder.
    /// - Returns: The result of `body`.
    /// - Throws: The error thrown by `body`, `CancellationError`, or `leaseLost` if the lease ended
    ///   while `body` ran. After any other ``GrepvineError``, `body` has not run: `conflict` means
    ///   that another client still held the lease, and any other code is that of the last attempt.
    public func withLease<Value: Sendable>(
        _ name: some GrepvineBytesConvertible, ttl: Duration = .seconds(30),
        acquireTimeout: Duration = .seconds(60), _ body: (GrepvineLease) async throws -> Value
    ) async throws -> Value {
        defer { keepCallerIsolation() }
        return try await holdLease(
            GrepvineKey(name.grepvineBytes), ttl: ttl, acquireTimeout: acquireTimeout,
            description: "\(configuration.name) on \(HostName.current)", events: { _ in }, body)
    }

    /// Like `withLease`, for a holder that must know until when it has the lease.
    ///
    /// - Parameter description: The holder's description for operators.
    package func holdLease<Value: Sendable>(
        _ name: GrepvineKey, ttl: Duration, acquireTimeout: Duration, description: String,
        events: @escaping @Sendable (LeaseEvent) -> Void,
        _ body: (GrepvineLease) async throws -> Value
    ) async throws -> Value {
        defer { keepCallerIsolation() }
        let ttl = min(ttl.clamped, ComputeCommand.maxLockTTL)
        guard ttl > .zero else {
            throw GrepvineError.notApplied(
                .badRequest, "the time to live is \(ttl), it must be positive; nothing was sent")
        }
        var claim = LeaseClaim(self, name, ttl: ttl, description: description)
        let (lease, start) = try await observe(.acquireLease) {
            try await claim.acquire(until: SystemClock.instant() + acquireTimeout)
        }
        events(.confirmed(at: start))
        let result: Result<(value: Value, validUntil: Instant), any Error>
        do {
            result = .success(
                try await runWhileRenewing(lease, claim.holder, ttl, from: start, events, body))
        } catch {
            result = .failure(error)
        }
        let end = SystemClock.instant()
        let release = await claim.release()
        if release == .failed { events(.releaseFailed) }
        let (value, validUntil) = try result.get()
        guard release == .held || release != .lost && end < validUntil else {
            throw GrepvineError.leaseLost("lease \(lease.name) was lost before its release")
        }
        return value
    }

    /// Runs `body` while renewing the lease, and cancels `body` before the lease ends. The TTL is
    /// counted from when a request was sent, because the cluster cannot have applied it earlier.
    private func runWhileRenewing<Value: Sendable>(
        _ lease: GrepvineLease, _ holder: UInt64, _ ttl: Duration, from start: Instant,
        _ events: @escaping @Sendable (LeaseEvent) -> Void,
        on caller: isolated (any Actor)? = #isolation, _ body: (GrepvineLease) async throws -> Value
    ) async throws -> (value: Value, validUntil: Instant) {
        try Task.checkCancellation()
        let renewal = AtomicCommand(lock: .renew(holder: holder, ttl: max(ttl, .milliseconds(1))))
        let renewedAt = Mutex(start)
        // The task is unstructured, because `body` may go on working after a cancellation.
        let renewer = Task<Value, any Error> {
            do {
                try await keepRenewing(lease.name, with: renewal, ttl, from: start) { time in
                    renewedAt.withLock { $0 = time }
                    events(.confirmed(at: time))
                }
            } catch let error as GrepvineError {
                throw GrepvineError.leaseLost(error.cause)
            }
        }
        let value = try await withoutActuallyEscaping(body) { body in
            // The closure has the caller's isolation only if it captures this parameter.
            _ = caller
            let work = LeasedWork(body)
            defer { work.body = nil }
            return try await withThrowingTaskGroup(of: Value.self) { group in
                group.addTask { try await work.run(lease, on: caller) }
                group.addTask { try await renewer.value }
                defer {
                    renewer.cancel()
                    group.cancelAll()
                }
                return try await group.next()
            }
        }
        guard let value else { preconditionFailure("a group of two tasks has no result") }
        return (value, renewedAt.withLock { $0 } + ttl)
    }

    /// The part of a lease's TTL after which its holder must stop working.
    static func usablePart(of ttl: Duration) -> Duration {
        Duration.milliseconds(max(1, ttl.wholeMilliseconds)) * 4 / 5
    }

    /// The longest interval between renewals, unless a call may take longer. A renewal tells the
    /// holder of a long lease that it was broken.
    private static let maxRenewalInterval = Duration.seconds(10)

    /// Renews a lease at least every third of `ttl`, until the task is cancelled or the lease is
    /// lost.
    ///
    /// - Parameters:
    ///   - command: The renewal, which replies OK if the lease was still held.
    ///   - renewed: Receives the time at which each successful renewal was sent.
    func keepRenewing(
        _ name: GrepvineKey, with command: AtomicCommand, _ ttl: Duration, from start: Instant,
        renewed: (Instant) -> Void = { _ in }
    ) async throws -> Never {
        var start = start
        let interval = min(ttl / 3, max(Self.maxRenewalInterval, configuration.timeout))
        while true {
            try await Task.sleep(for: max(.zero, start + interval - SystemClock.instant()))
            start = try await observe(.renewLease) {
                try await renew(name, command, ttl, until: start + Self.usablePart(of: ttl))
            }
            renewed(start)
        }
    }

    /// Renews the lease, retrying until `deadline`. Returns when the successful request was sent.
    private func renew(
        _ name: GrepvineKey, _ command: AtomicCommand, _ ttl: Duration, until deadline: Instant
    ) async throws -> Instant {
        var reason = ""
        var operations = KeyOperations(self)
        while true {
            let start = SystemClock.instant()
            guard start < deadline else { break }
            // A quarter of the TTL leaves time for a second attempt after a timeout.
            operations.timeout = min(configuration.timeout, ttl / 4, deadline - start)
            do {
                let reply = try await operations.execute(command, on: name).reply
                if reply == .ok { return start }
                if reply == LockStep.brokenReply { reason = ": an operator has broken it" }
                break
            } catch let failure as GrepvineError where failure.isRetryable {
                reason = ": \(failure.cause)"
            }
            let delay = min(ttl / 20, Self.maxRenewalInterval)
            try await Task.sleep(for: min(delay, max(.zero, deadline - SystemClock.instant())))
        }
        throw GrepvineError.notApplied(
            .conflict, "lease \(name) was lost before it could be renewed\(reason)")
    }
}

/// What the caller of `holdLease` learns about its lease.
package enum LeaseEvent: Sendable {
    /// The lease lasts for its TTL from this time.
    case confirmed(at: Instant)
    /// The lease may stay taken until it expires.
    case releaseFailed
}

/// The closure of `withLease`. It runs in a child task, so that it can be cancelled without its
/// caller.
private final class LeasedWork<Value: Sendable>: @unchecked Sendable {
    // Sendable: the caller is suspended while the closure runs, and the closure runs on its actor.

    /// Nil afterwards, because the child task may be freed only after its caller has returned.
    var body: ((GrepvineLease) async throws -> Value)?

    init(_ body: @escaping (GrepvineLease) async throws -> Value) { self.body = body }

    func run(_ lease: GrepvineLease, on actor: isolated (any Actor)?) async throws -> Value {
        guard let body else { preconditionFailure("the work of a lease has outlived its caller") }
        // The lease may have been lost while this task waited for the actor.
        try Task.checkCancellation()
        let fences = KeyOperations.fences.union(.lease)
        return try await KeyOperations.$fences.withValue(fences) { try await body(lease) }
    }
}

extension GrepvineError {
    fileprivate static func leaseLost(_ cause: String) -> Self {
        Self(.leaseLost, "\(cause); the work has run, at least in part", isDefinite: false)
    }
}

/// A distributed lock with a TTL, held for the duration of `GrepvineClient.withLease`.
public struct GrepvineLease: Hashable, Sendable {
    let name: GrepvineKey
    /// The fencing token, which is greater than that of every earlier lease with this name.
    public let token: GrepvineVersion
}
