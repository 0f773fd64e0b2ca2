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
    private let holder = UInt64.random(in: 0 ... .max)
    /// Whether the lease record may name `holder`.
    private(set) var mayHoldLease = false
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

    private var timeLimitFailure: Failure {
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
    private static func interval(since start: Instant, within bounds: ClosedRange<Duration>)
        -> Duration
    {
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

/// The work of the client that holds the lease.
extension Computation {
    /// The bounds of the interval at which the holder checks that the key is unchanged.
    private static let checkIntervals = Duration.milliseconds(100)...Duration.milliseconds(500)
    /// The age at which a fence is replaced. Under memory pressure, a tombstone can be purged after
    /// two seconds.
    private static let maxFenceAge = Duration.seconds(1)
    private static let maxStoreAttempts = 3

    /// Runs `compute` while renewing the lease, and stores the result if the key is unchanged.
    ///
    /// The loss of the lease does not end the computation. A successor writes its own fence or its
    /// own value, after which this holder can store nothing.
    ///
    /// - Parameter detach: Nil for a refresh, which ends as soon as its result is outdated.
    mutating func run(from state: KeyState, leasedAt: Instant, detach: FlightTable.Detach?) async
        -> Outcome
    {
        guard !Task.isCancelled else { return Outcome(CancellationError()) }
        let (work, result) = self.start()
        let renewal = Task { [self] in try await keepRenewing(from: leasedAt) }
        defer {
            work.cancel()
            renewal.cancel()
        }
        let start = SystemClock.instant()
        var (state, fencedAt, isOutdated) = (state, state.hasValue ? nil : state.sentAt, false)
        while true {
            let check =
                SystemClock.instant() + Self.interval(since: start, within: Self.checkIntervals)
            switch await result.wait(until: min(check, start + timeLimit)) {
            case .success(let value)?:
                return isOutdated
                    ? Outcome(value, validAt: state.sentAt) : await store(value, over: state)
            case .failure(let error)?: return Outcome(error)
            case nil: break
            }
            guard !Task.isCancelled else { return Outcome(CancellationError()) }
            guard SystemClock.instant() < start + timeLimit else {
                return Outcome(timeLimitFailure)
            }
            guard !isOutdated, await !isUnchanged(&state, &fencedAt) else { continue }
            isOutdated = true
            client.instruments?.increment(.unstoredComputations)
            renewal.cancel()
            await release()
            guard let detach else { return Outcome(nil, validAt: state.sentAt) }
            detach(state.sentAt)
        }
    }

    /// Checks the key's version, and replaces a fence before it can be purged. Returns true if the
    /// cluster does not reply, because `store` checks the version again.
    private func isUnchanged(_ state: inout KeyState, _ fencedAt: inout Instant?) async -> Bool {
        let age = fencedAt.map { SystemClock.instant() - $0 } ?? Self.maxFenceAge
        if !state.hasValue, age >= Self.maxFenceAge {
            guard let step = try? await send(.fill(ifVersion: state.version, nil)) else {
                return true
            }
            guard step.reply == .ok else { return false }
            (state.version, state.sentAt, fencedAt) = (step.version, step.sentAt, step.sentAt)
            return true
        }
        guard let current = try? await inspect(.inspect, timeout: Self.maxFenceAge) else {
            return true
        }
        guard current.version == state.version else { return false }
        state = current
        return true
    }

    /// Stores a result if the key still has the version in `state`. The callers receive the result
    /// even if the cluster is unavailable or full.
    private mutating func store(_ bytes: [UInt8]?, over state: KeyState) async -> Outcome {
        let value = bytes.map { ComputeCommand.Value($0, policy.contentType, storedExpiration) }
        for attempt in 1...Self.maxStoreAttempts {
            do {
                let step = try await send(.fill(ifVersion: state.version, value))
                guard step.reply == .ok else { break }
                if bytes == nil, let ttl = policy.notFoundTTL {
                    let ttl = min(ttl, ComputeCommand.maxNotFoundTTL)
                    await release(leaving: .init(fence: step.version, ttl: ttl))
                }
                return Outcome(bytes, validAt: step.sentAt)
            } catch let failure as Failure where failure.isRetryable {
                guard failure.isTransient, attempt < Self.maxStoreAttempts else {
                    log("computed-value-not-stored", failure)
                    break
                }
                try? await client.backOff(5 + attempt)
            } catch {
                return Outcome(error)
            }
        }
        client.instruments?.increment(.unstoredComputations)
        return Outcome(bytes, validAt: state.sentAt)
    }

    /// The expiry of the stored value, which includes the time for which it is served stale.
    private var storedExpiration: Expiration {
        switch policy.expiration {
        case .never, .keep: .never
        case .after(let ttl): .after(max(.milliseconds(1), ttl.clamped + policy.staleWindow))
        case .at(let time): .at(time + policy.staleWindow)
        }
    }
}

/// The requests of a computation. All of them need a majority of the key's owners.
extension Computation {
    private var leaseTTL: Duration { client.configuration.computeLeaseTTL }

    /// Sends `inspect` or `fence`.
    func inspect(_ command: ComputeCommand, timeout: Duration? = nil) async throws -> KeyState {
        let step = try await send(command, timeout: timeout)
        var state = KeyState(version: step.version, hasValue: false, sentAt: step.sentAt)
        if case .integer(let ttl) = step.reply {
            (state.hasValue, state.ttl) = (true, ttl < 0 ? nil : .milliseconds(ttl))
        }
        return state
    }

    /// Tries to take the lease, and returns when the request was sent if it succeeded.
    mutating func acquire() async throws -> Instant? {
        mayHoldLease = true
        let step = try await send(.acquire(holder: holder, ttl: leaseTTL, replacing: notFoundFence))
        (mayHoldLease, notFoundFence) = (step.reply == .ok, nil)
        if case .bytes(let text) = step.reply {
            notFoundFence = Version(String(decoding: text, as: UTF8.self))
        }
        return mayHoldLease ? step.sentAt : nil
    }

    /// Renews the lease until the task is cancelled or the lease is lost.
    private func keepRenewing(from start: Instant) async throws -> Never {
        let command = AtomicCommand(.renew(holder: holder, ttl: leaseTTL))
        try await client.keepRenewing(key, with: command, leaseTTL, from: start)
    }

    /// Releases the lease if this client may hold it. After two failures, the lease expires.
    mutating func release(leaving result: ComputeCommand.NotFound? = nil) async {
        guard mayHoldLease else { return }
        mayHoldLease = false
        let timeout = min(client.configuration.timeout, leaseTTL)
        let command = ComputeCommand.release(holder: holder, result)
        guard (try? await send(command, timeout: timeout)) == nil else { return }
        // Callers do not wait for the end of an outage, but the lease would delay those after it.
        Task { [self] in _ = try? await send(command, timeout: leaseTTL, failsFast: false) }
    }

    /// Sends a command from an unstructured task. Cancellation must neither prevent a release nor
    /// abandon a request that the release could overtake.
    func send(_ command: ComputeCommand, timeout: Duration? = nil, failsFast: Bool = true)
        async throws
        -> (reply: CommandReply, version: Version, sentAt: Instant)
    {
        let request = TypedRequest.outcome(of: AtomicCommand(command), on: key)
        let sentAt = SystemClock.instant()
        let reply = try await Task { [client, key] in
            try await client.reply(
                to: request.request, from: .owner(Partition(of: key)), timeout: timeout,
                failsFast: failsFast && client.configuration.computesDuringOutage)
        }.value
        if let time = reply.time { client.flights.clockOffset = time - SystemClock.wall() }
        let outcome = try request.output(in: try reply.response())
        guard case .error(let text, _) = outcome.reply else {
            return (outcome.reply, outcome.version, sentAt)
        }
        guard case .fill(_, _?) = command else { throw Failure(.badRequest, text) }
        throw Failure(.tooLarge, String(text.trimmingPrefix("ERR ")))
    }

    /// Logs an error that no caller receives. Its text is left out, because it may contain a key.
    func log(_ name: String, _ error: any Error) {
        client.instruments?.log(
            .warning, name, ["error": (error as? Failure)?.code.rawValue ?? "\(type(of: error))"])
    }
}
