public import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// Atomic read-modify-write commands on one key. Each needs a majority of the key's owners.
extension GrepvineClient {
    /// Atomically adds to the integer stored at a key, like Redis's `INCRBY`.
    ///
    /// The value is stored as decimal text, and a missing key counts as 0. The key keeps its TTL. A
    /// majority of the key's owners must be reachable.
    ///
    /// - Parameters:
    ///   - key: The key, 1 to 65,535 bytes.
    ///   - amount: The amount to add; may be negative.
    ///   - ttl: The time to live of a counter that this call creates, from 1 millisecond to 100
    ///     years. Later increments do not extend it, so it is the window of a rate limit.
    ///   - timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Returns: The value after the increment.
    /// - Throws: `badRequest` if the value is not a 64-bit integer or the result would overflow, or
    ///   if `ttl` is out of range, and `wrongType` for a collection. If a failure's `isDefinite` is
    ///   false, the increment may have been applied, and a retry may apply it twice.
    @discardableResult
    public func increment(
        _ key: some GrepvineKeyConvertible, by amount: Int64 = 1,
        expiringAfter ttl: Duration? = nil,
        timeout: Duration? = nil
    ) async throws -> Int64 {
        var command = AtomicCommand("incrby", "\(amount)")
        if let ttl {
            guard Self.counterLifetimes.contains(ttl) else {
                throw GrepvineFailure(
                    .badRequest,
                    "the time to live is \(ttl.clamped), it must be from 1 millisecond to 100"
                        + " years; nothing was sent")
            }
            command = .increment(
                by: Array("\(amount)".utf8),
                creatingWithMilliseconds: Array("\(ttl.wholeMilliseconds)".utf8))
        }
        return try await observe(.increment) {
            let reply = try await execute(command, on: key, timeout).reply
            guard case .integer(let sum) = ttl == nil ? reply : try reply.lastOfBatch() else {
                throw GrepvineFailure.unexpectedResponse.indefinite
            }
            return sum
        }
    }

    /// The lifetimes that no node rejects. After a rejection the counter would never expire.
    private static let counterLifetimes = Duration.milliseconds(1) ... .seconds(100 * 31_557_600)

    /// Acquires a lease (a distributed lock with a TTL), runs `body`, and releases the lease.
    ///
    /// The lease is renewed every third of `ttl` while `body` runs, and a failed renewal is
    /// retried. Unless a renewal succeeds, `body` is cancelled with a fifth of `ttl` left. The
    /// lease is also released after cancellation and after an attempt to acquire it whose outcome
    /// is unknown. If the cluster is unreachable at that point, the lease expires instead.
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
    ///   - acquireTimeout: How long to wait while another client holds the lease.
    ///   - body: The work to do while holding the lease.
    /// - Returns: The result of `body`.
    /// - Throws: The error thrown by `body`, `CancellationError`, or a `GrepvineFailure`:
    ///   `conflict` if the lease was not acquired in time or was lost before its release, or the
    ///   failure of a request to acquire or renew it.
    public func withLease<Value: Sendable>(
        _ name: some GrepvineKeyConvertible, ttl: Duration = .seconds(30),
        acquireTimeout: Duration = .seconds(60),
        _ body: @escaping @Sendable (GrepvineLease) async throws -> Value
    ) async throws -> Value {
        let ttl = min(ttl.clamped, ComputeCommand.maxLockTTL)
        guard ttl > .zero else {
            throw GrepvineFailure(
                .badRequest, "the time to live is \(ttl), it must be positive; nothing was sent")
        }
        let holder = UInt64.random(in: 0 ... .max)
        let (lease, start) = try await observe(.acquireLease) {
            try await acquire(
                name.grepvineKey, holder, ttl, until: SystemClock.instant() + acquireTimeout)
        }
        let result: Result<(value: Value, validUntil: Instant), any Error>
        do {
            result = .success(try await runWhileRenewing(lease, holder, ttl, from: start, body))
        } catch {
            result = .failure(error)
        }
        let end = SystemClock.instant()
        let wasHeld = await release(lease.name, holder)
        let (value, validUntil) = try result.get()
        guard wasHeld ?? (end < validUntil) else {
            throw GrepvineFailure(.conflict, "lease \(lease.name) was lost before its release")
        }
        return value
    }

    /// Runs `body` while renewing the lease, and cancels `body` before the lease ends. The TTL is
    /// counted from when a request was sent, because the cluster cannot have applied it earlier.
    private func runWhileRenewing<Value: Sendable>(
        _ lease: GrepvineLease, _ holder: UInt64, _ ttl: Duration, from start: Instant,
        _ body: @escaping @Sendable (GrepvineLease) async throws -> Value
    ) async throws -> (value: Value, validUntil: Instant) {
        try Task.checkCancellation()
        let renewal = AtomicCommand(lock: .renew(holder: holder, ttl: max(ttl, .milliseconds(1))))
        guard SystemClock.instant() < start + Self.usablePart(of: ttl) else {
            throw GrepvineFailure(
                .conflict, "acquiring lease \(lease.name) took too long for TTL \(ttl)")
        }
        let renewedAt = Mutex(start)
        // The task is unstructured, because `body` may go on working after a cancellation.
        let renewer = Task<Value, any Error> {
            try await keepRenewing(lease.name, with: renewal, ttl, from: start) { time in
                renewedAt.withLock { $0 = time }
            }
        }
        return try await withThrowingTaskGroup(of: Value.self) { group in
            group.addTask { try await body(lease) }
            group.addTask { try await renewer.value }
            defer {
                renewer.cancel()
                group.cancelAll()
            }
            guard let value = try await group.next() else {
                throw GrepvineFailure.unexpectedResponse
            }
            return (value, renewedAt.withLock { $0 } + ttl)
        }
    }

    private static func usablePart(of ttl: Duration) -> Duration {
        Duration.milliseconds(max(1, ttl.wholeMilliseconds)) * 4 / 5
    }

    /// Renews a lease every third of `ttl`, until the task is cancelled or the lease is lost.
    ///
    /// - Parameters:
    ///   - command: The renewal, which replies OK if the lease was still held.
    ///   - renewed: Receives the time at which each successful renewal was sent.
    func keepRenewing(
        _ name: GrepvineKey, with command: AtomicCommand, _ ttl: Duration, from start: Instant,
        renewed: (Instant) -> Void = { _ in }
    ) async throws -> Never {
        var start = start
        while true {
            try await Task.sleep(for: max(.zero, start + ttl / 3 - SystemClock.instant()))
            start = try await observe(.renewLease) {
                try await renew(name, command, ttl, until: start + Self.usablePart(of: ttl))
            }
            renewed(start)
        }
    }

    /// Acquires the lease and returns it with the time at which the successful request was sent.
    private func acquire(
        _ name: GrepvineKey, _ holder: UInt64, _ ttl: Duration, until deadline: Instant
    ) async throws -> (GrepvineLease, Instant) {
        let command = AtomicCommand(
            lock: .acquire(holder: holder, ttl: max(ttl, .milliseconds(1)), replacing: nil))
        var backoff = Backoff(from: .milliseconds(10), to: .milliseconds(500))
        while true {
            try Task.checkCancellation()
            let start = SystemClock.instant()
            do {
                // Cancellation must not abandon the request, or the release could overtake it.
                let attempt = Task { try await execute(command, on: name, nil) }
                if case .status(let text) = try await attempt.value.reply,
                    let token = GrepvineVersion(text)
                {
                    return (GrepvineLease(name: name, token: token), start)
                }
            } catch let failure as GrepvineFailure where !failure.isDefinite {
                await release(name, holder)
                throw failure
            }
            let delay = backoff.next().jittered(by: 0.25)
            guard SystemClock.instant() + delay < deadline else {
                throw GrepvineFailure(.conflict, "lease \(name) is held by another client")
            }
            try await Task.sleep(for: delay)
        }
    }

    /// Renews the lease, retrying until `deadline`. Returns when the successful request was sent.
    private func renew(
        _ name: GrepvineKey, _ command: AtomicCommand, _ ttl: Duration, until deadline: Instant
    ) async throws -> Instant {
        var reason = ""
        while true {
            let start = SystemClock.instant()
            guard start < deadline else { break }
            // A quarter of the TTL leaves time for a second attempt after a timeout.
            let timeout = min(configuration.timeout, ttl / 4, deadline - start)
            do {
                if try await execute(command, on: name, timeout).reply == .ok { return start }
                break
            } catch let failure as GrepvineFailure where failure.isRetryable {
                reason = ": \(failure.cause)"
            }
            try await Task.sleep(for: min(ttl / 20, max(.zero, deadline - SystemClock.instant())))
        }
        throw GrepvineFailure(
            .conflict, "lease \(name) was lost before it could be renewed\(reason)")
    }

    /// Releases the lease from an unstructured task, which runs even if this one was cancelled.
    /// A second attempt can use another node if the first one fails.
    ///
    /// - Returns: Whether the lease was still held; nil if that is unknown.
    @discardableResult
    private func release(_ name: GrepvineKey, _ holder: UInt64) async -> Bool? {
        let command = AtomicCommand(lock: .release(holder: holder, nil))
        return try? await observe(.releaseLease) {
            try await Task<Bool?, any Error> {
                do {
                    return try await execute(command, on: name, nil).reply == .ok
                } catch let failure as GrepvineFailure where failure.isTransient {
                    let wasHeld = try await execute(command, on: name, nil).reply == .ok
                    return wasHeld || failure.isDefinite ? wasHeld : nil
                }
            }.value
        }
    }

    @discardableResult
    package func execute(
        _ command: AtomicCommand, on key: some GrepvineKeyConvertible, _ timeout: Duration?,
        isReadOnly: Bool = false
    ) async throws -> (reply: CommandReply, version: GrepvineVersion) {
        let key = try validate(key)
        let typedCall = makeCall(
            .outcome(of: command, on: key), to: .owner(Partition(of: key)), timeout: timeout)
        typedCall.call.isReadOnlyCommand = isReadOnly
        let outcome = try await perform(typedCall)
        if case .error(let text, let code) = outcome.reply {
            throw GrepvineFailure(reply: text, code)
        }
        return outcome
    }
}

/// A distributed lock with a TTL, held for the duration of `GrepvineClient.withLease`.
public struct GrepvineLease: Hashable, Sendable {
    /// The name of the lease.
    public let name: GrepvineKey
    /// The fencing token, which is greater than that of every earlier lease with this name.
    public let token: GrepvineVersion
}
