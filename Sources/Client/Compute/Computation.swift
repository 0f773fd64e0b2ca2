import GrepvineDistCore
import GrepvineTransport

/// One client's attempt to fill or refresh a key (docs/design/client.md). The lease keeps other
/// clients from computing at the same time. The key's version decides whether a result is stored.
struct Computation: Sendable {
    typealias Outcome = FlightTable.Outcome

    /// The arguments of a call that say how its result is stored.
    struct Policy: Sendable {
        let contentType: ContentType
        let expiration: Expiration
        let staleWindow: Duration
        /// Nil if the computation always returns a value.
        let notFoundTTL: Duration?
    }

    /// The state of the key at a time no earlier than `sentAt`.
    struct KeyState {
        var version: Version
        var hasValue: Bool
        /// The value's remaining time to live; nil without an expiry.
        var ttl: Duration?
        var sentAt: Instant
    }

    /// The failure of a request that the closure can do without, as opposed to its own errors.
    struct Outage: Error {
        let cause: Failure
    }

    let client: Client
    let key: Key
    let policy: Policy
    /// The time after which `compute` is cancelled.
    let timeLimit: Duration
    let compute: @Sendable () async throws -> [UInt8]?
    let holder = UInt64.random(in: 0 ... .max)
    /// Whether the lease record may name `holder`.
    var mayHoldLease = false
    /// The fence of the "not found" result that the lease record held at the last attempt.
    var notFoundFence: Version?

    /// The bounds of the interval at which a client that waits for the lease polls.
    private static let pollIntervals = Duration.milliseconds(2)...Duration.milliseconds(100)
    /// The longest pause after a refresh that has stored nothing.
    private static let maxRefreshPause = Duration.seconds(1)

    /// Returns the key's value as soon as this or another client has computed it.
    mutating func fill(detach: @escaping FlightTable.Detach) async -> Outcome {
        let outcome: Outcome
        do {
            outcome = try await poll(detach)
        } catch let failure as Failure where client.computes(despite: failure) {
            outcome = Outcome(Outage(cause: failure))
        } catch {
            outcome = Outcome(error)
        }
        await release()
        return outcome
    }

    /// Runs `compute` without a lease, and stores nothing.
    func runUncached(after failure: Failure) async -> Outcome {
        client.instruments?.increment(.uncachedComputations)
        log("computed-without-cache", failure)
        // A full cluster still accepts deletes, so later callers may need a later result.
        let validAt = failure.code == .overloaded ? SystemClock.instant() : .distantFuture
        let (work, result) = start()
        defer { work.cancel() }
        switch await result.wait(until: SystemClock.instant() + timeLimit)
            ?? .failure(timeLimitFailure)
        {
        case .success(let value): return Outcome(value, validAt: validAt)
        case .failure(let error): return Outcome(error)
        }
    }

    /// Starts `compute`. The task is never awaited, because the closure may ignore cancellation.
    func start() -> (work: Task<Void, Never>, result: OneShot<Result<[UInt8]?, any Error>>) {
        client.instruments?.increment(.computations)
        let result = OneShot<Result<[UInt8]?, any Error>>()
        let work = Task { [client, compute] in
            do {
                result.set(.success(try await client.within(nil) { try await compute() }))
            } catch {
                result.set(.failure(error))
            }
        }
        return (work, result)
    }

    var timeLimitFailure: Failure {
        Failure(.timedOut, "computing \(key) took longer than \(timeLimit)")
    }

    /// Replaces a stale value, unless another client is doing so. If the value stays stale, pauses
    /// before it returns, so that the reads of a popular key do not repeat the attempt at once.
    mutating func refresh() async {
        do {
            guard try await isStale(inspect(.inspect)) else { return }
            var leasedAt = try await acquire()
            if notFoundFence != nil { leasedAt = try await acquire() }
            if let leasedAt {
                let state = try await inspect(.inspect)
                if isStale(state) {
                    _ = try await run(from: state, leasedAt: leasedAt, detach: nil).result.get()
                }
                return await release()
            }
        } catch {
            if !Task.isCancelled { log("refresh-failed", error) }
        }
        await release()
        try? await Task.sleep(for: min(Self.maxRefreshPause, policy.staleWindow / 4))
    }

    /// Returns an interval of an eighth of the time since `start`, within the bounds.
    static func interval(since start: Instant, within bounds: ClosedRange<Duration>) -> Duration {
        min(max((SystemClock.instant() - start) / 8, bounds.lowerBound), bounds.upperBound)
    }

    private func isStale(_ state: KeyState) -> Bool {
        state.ttl.map { $0 <= policy.staleWindow } ?? false
    }

    /// Repeats `attempt` until it has a result. The holder may have died together with a node, so
    /// transient failures are tolerated for the length of the client's timeout.
    private mutating func poll(_ detach: @escaping FlightTable.Detach) async throws -> Outcome {
        let start = SystemClock.instant()
        var failingSince: Instant?
        while true {
            try Task.checkCancellation()
            do {
                if let outcome = try await attempt(detach) { return outcome }
                failingSince = nil
            } catch let failure as Failure where failure.isTransient {
                let since = failingSince ?? SystemClock.instant()
                if SystemClock.instant() - since >= client.configuration.timeout { throw failure }
                failingSince = since
            }
            try await Task.sleep(for: Self.interval(since: start, within: Self.pollIntervals))
        }
    }

    /// Returns nil if the client has to wait and try again.
    private mutating func attempt(_ detach: @escaping FlightTable.Detach) async throws -> Outcome? {
        let state = try await inspect(.inspect)
        if state.hasValue { return try await read() }
        if isNotFound(state) { return Outcome(nil, validAt: state.sentAt) }
        guard let leasedAt = try await acquire() else {
            return isNotFound(state) ? Outcome(nil, validAt: state.sentAt) : nil
        }
        // The previous holder may have stored its value since the key was inspected.
        let fence = try await inspect(.fence)
        if fence.hasValue { return try await read() }
        return await run(from: fence, leasedAt: leasedAt, detach: detach)
    }

    private func isNotFound(_ state: KeyState) -> Bool {
        policy.notFoundTTL != nil && notFoundFence == state.version
    }

    private func read() async throws -> Outcome? {
        let sentAt = SystemClock.instant()
        let entry = try await client.get(key, consistency: .quorum)
        return entry.map { Outcome($0.value, validAt: sentAt) }
    }
}

extension Failure {
    /// Whether a computation repeats the request. It waits for no full or unreachable cluster.
    var isTransient: Bool { isRetryable && code != .overloaded && code != .unreachable }
}
