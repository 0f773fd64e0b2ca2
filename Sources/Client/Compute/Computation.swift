import GrepvineDistCore
import GrepvineTransport

/// One client's attempt to fill or refresh a key (docs/design/client.md). The lease keeps other
/// clients from computing at the same time. The key's version decides whether a result is stored.
///
/// A full cluster still accepts deletes, so its callers share only a computation that began after
/// their call.
struct Computation<Value: Sendable>: Sendable {
    typealias Outcome = FlightTable.Outcome

    /// The state of the key at a time no earlier than `sentAt`.
    struct KeyState {
        var version: GrepvineVersion
        var hasValue: Bool
        /// The value's remaining time to live; nil without an expiry.
        var ttl: Duration?
        var sentAt: Instant
    }

    let client: GrepvineClient
    let lookup: TaggedRead
    let rules: ComputeRules<Value>
    /// The time after which `compute` is cancelled.
    let timeLimit: Duration
    let compute: @Sendable @concurrent () async throws -> Value?
    private let holder = UInt64.random(in: 0 ... .max)
    /// Whether the lease record may name `holder`.
    private(set) var mayHoldLease = false
    /// The marker of the "not found" result that the lease record held at the last attempt.
    private var notFoundMarker: GrepvineVersion?
    /// The other holders that the lease has had while this client waited.
    private var otherHolders: Set<[UInt8]> = []
    /// The stamp of the tags from before `compute` started.
    private var stamp: UInt64 = 0

    var key: GrepvineKey { lookup.key }

    init(
        client: GrepvineClient, lookup: TaggedRead, rules: ComputeRules<Value>,
        timeLimit: Duration,
        compute: @escaping @Sendable @concurrent () async throws -> Value?
    ) {
        self.client = client
        self.lookup = lookup
        self.rules = rules
        self.timeLimit = timeLimit
        self.compute = compute
    }

    /// The bounds of the interval at which a client that waits for the lease polls.
    ///
    /// A waiting client notices within half a second that the key has changed.
    private static var pollIntervals: ClosedRange<Duration> {
        .milliseconds(2) ... .milliseconds(100)
    }
    /// The longest pause after a refresh that has stored nothing.
    private static var maxRefreshPause: Duration { .seconds(1) }

    /// Returns the key's value as soon as this or another client has computed it.
    mutating func fill(detach: @escaping FlightTable.Detach) async -> Outcome {
        let outcome: Outcome
        do {
            outcome = try await poll(detach)
        } catch let failure as GrepvineError where client.computes(despite: failure) {
            outcome = Outcome(CacheFailure(cause: failure))
        } catch {
            outcome = Outcome(error)
        }
        await release()
        return outcome
    }

    /// Runs `compute` without a lease, and stores nothing.
    func runUncached(after failure: GrepvineError, until deadline: Instant) async -> Outcome {
        client.instruments?.increment(.uncachedComputations)
        client.log("computed-without-cache", failure)
        // While the cluster accepts deletes, later callers may need a later result.
        let isDown =
            failure.isRetryable && failure.code != .overloaded && failure.code != .rateLimited
        let validAt = isDown ? .distantFuture : SystemClock.instant()
        let (work, result) = start(isStored: false)
        defer { work.cancel() }
        switch await result.wait(until: deadline) ?? .failure(timeLimitFailure) {
        case .success(let value): return Outcome(value, validAt: validAt)
        case .failure(let error): return Outcome(error)
        }
    }

    /// Starts `compute`. The task is never awaited, because the closure may ignore cancellation.
    private func start(isStored: Bool) -> (
        work: Task<Void, Never>, result: OneShot<Result<Value?, any Error>>
    ) {
        let result = OneShot<Result<Value?, any Error>>()
        let work = Task { [client, compute] in
            do {
                result.set(.success(try await client.compute(isStored: isStored, compute)))
            } catch {
                result.set(.failure(error))
            }
        }
        return (work, result)
    }

    private var timeLimitFailure: GrepvineError {
        GrepvineError(.timedOut, "computing \(key) did not end in time", isDefinite: false)
    }

    /// Replaces a stale value, unless another client is doing so. If the value stays stale, pauses
    /// before it returns, so that the reads of a popular key do not repeat the attempt at once.
    mutating func refresh() async {
        do {
            guard try await isStale(inspect(.inspect)) else { return }
            var leasedAt = try await acquire()
            if notFoundMarker != nil { leasedAt = try await acquire() }
            if let leasedAt {
                let state = try await inspect(.inspect)
                if isStale(state) {
                    stamp = try await rules.tags.stampForWrite(client)
                    try await run(from: state, leasedAt: leasedAt, detach: nil).check()
                }
                return await release()
            }
        } catch {
            if !Task.isCancelled { client.log("refresh-failed", error) }
        }
        await release()
        try? await Task.sleep(for: min(Self.maxRefreshPause, rules.staleWindow / 4))
    }

    /// Returns an interval of an eighth of the time since `start`, within the bounds.
    private static func interval(since start: Instant, within bounds: ClosedRange<Duration>)
        -> Duration
    {
        min(max((SystemClock.instant() - start) / 8, bounds.lowerBound), bounds.upperBound)
    }

    private func isStale(_ state: KeyState) -> Bool {
        state.ttl.map { $0 <= rules.staleWindow } ?? false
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
            } catch let failure as GrepvineError where failure.isDueToClientLimit {
                failingSince = nil
            } catch let failure as GrepvineError where failure.isTransient {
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
        if state.hasValue, let outcome = try await read().outcome { return outcome }
        if try await isNotFound(state) { return notFound(state) }
        let leasedAt = try await acquire()
        // Wait only for the first holder. While a tag keeps changing, none can store a value.
        guard leasedAt != nil || otherHolders.count > 1 else {
            return try await isNotFound(state) ? notFound(state) : nil
        }
        // The previous holder may have stored its value since the key was inspected.
        let placeholder = try await inspect(leasedAt == nil ? .sharedPlaceholder : .placeholder)
        if placeholder.hasValue {
            let (outcome, version) = try await read()
            guard outcome == nil, version == placeholder.version else { return outcome }
        }
        stamp = try await rules.tags.stampForWrite(client)
        return await run(from: placeholder, leasedAt: leasedAt, detach: detach)
    }

    private func notFound(_ state: KeyState) -> Outcome {
        Outcome(Value?.none, validAt: state.sentAt)
    }

    private func isNotFound(_ state: KeyState) async throws -> Bool {
        guard rules.notFoundTTL != nil, let notFoundMarker else { return false }
        let stamp = try await rules.tags.currentStamp(client)
        return notFoundMarker == Self.marker(of: state.version, stamp)
    }

    /// Returns the marker of a "not found" result. A tombstone has no stamp, so the marker depends
    /// on both. Nodes only compare it.
    private static func marker(of placeholder: GrepvineVersion, _ stamp: UInt64) -> GrepvineVersion
    {
        GrepvineVersion(clock: placeholder.clock, origin: placeholder.origin ^ stamp)
    }

    /// Returns the key's version, and its value unless that is unreadable or invalidated.
    private func read() async throws -> (outcome: Outcome?, version: GrepvineVersion?) {
        let sentAt = SystemClock.instant()
        let operations = KeyOperations(client, consistency: .quorum)
        async let stamp = rules.tags.currentStamp(client)
        guard let entry = try await operations.entry(of: key, atLeast: lookup.options.atLeast)
        else {
            return (nil, nil)
        }
        guard !entry.contentType.isCollection else { throw GrepvineError.collection(at: key) }
        guard entry.isCurrent(for: try await stamp), let value = rules.value(of: entry) else {
            return (nil, entry.version)
        }
        return (Outcome(value, entry.version, validAt: sentAt), entry.version)
    }
}

extension GrepvineError {
    /// Whether a computation repeats the request. It waits for no full or unreachable cluster.
    var isTransient: Bool { isRetryable && code != .overloaded && code != .unreachable }
}

/// The work of a client that computes.
extension Computation {
    /// The bounds of the interval at which the holder checks that the key is unchanged.
    private static var checkIntervals: ClosedRange<Duration> {
        .milliseconds(100) ... .milliseconds(500)
    }
    private static var maxStoreAttempts: Int { 3 }

    /// Runs `compute` while renewing the lease, and stores the result if the key is unchanged.
    ///
    /// The loss of the lease does not end the computation. A successor writes its own placeholder
    /// or its own value, after which this holder can store nothing.
    ///
    /// - Parameters:
    ///   - leasedAt: Nil without the lease. Only the holder then replaces the placeholder, because
    ///     each replacement keeps all other computations from storing.
    ///   - detach: Nil for a refresh, which ends as soon as its result is outdated.
    private mutating func run(from state: KeyState, leasedAt: Instant?, detach: FlightTable.Detach?)
        async
        -> Outcome
    {
        guard !Task.isCancelled else { return Outcome(CancellationError()) }
        let (work, result) = self.start(isStored: true)
        let renewal = leasedAt.map { start in Task { [self] in try await keepRenewing(from: start) }
        }
        defer {
            work.cancel()
            renewal?.cancel()
        }
        let start = SystemClock.instant()
        var isOutdated = false
        var placedAt = state.hasValue ? nil : state.sentAt
        var state = state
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
            guard !isOutdated, await !isUnchanged(&state, &placedAt) else { continue }
            isOutdated = true
            client.instruments?.increment(.unstoredComputations)
            renewal?.cancel()
            await release()
            guard let detach else { return notFound(state) }
            detach(state.sentAt)
        }
    }

    private func areTagsUnchanged() async throws -> Bool {
        try await rules.tags.currentStamp(client) == stamp
    }

    /// Checks the tags and the key's version, and replaces a placeholder before it can be purged.
    /// Returns true if the cluster does not reply, because `store` checks both again.
    private func isUnchanged(_ state: inout KeyState, _ placedAt: inout Instant?) async -> Bool {
        let checkedAt = SystemClock.instant()
        guard let areTagsUnchanged = try? await areTagsUnchanged() else { return true }
        guard areTagsUnchanged else { return false }
        let age = placedAt.map { SystemClock.instant() - $0 } ?? ComputeCommand.maxPlaceholderAge
        if mayHoldLease, !state.hasValue, age >= ComputeCommand.maxPlaceholderAge {
            guard let step = try? await send(.fill(ifVersion: state.version, nil)) else {
                return true
            }
            guard step.reply == .ok else { return false }
            state.version = step.version
            state.sentAt = checkedAt
            placedAt = step.sentAt
            return true
        }
        guard let current = try? await inspect(.inspect, timeout: ComputeCommand.maxPlaceholderAge)
        else {
            return true
        }
        guard current.version == state.version else { return false }
        state = current
        state.sentAt = checkedAt
        return true
    }

    /// Stores a result if the key still has the version in `state`. The callers receive the result
    /// whatever happens.
    private mutating func store(_ value: Value?, over state: KeyState) async -> Outcome {
        for attempt in 1...Self.maxStoreAttempts {
            do {
                let checkedAt = SystemClock.instant()
                let stored = try value.map { try rules.stored($0, stamp: stamp) }
                guard try await areTagsUnchanged() else { break }
                // Only the holder can record "not found", and a new placeholder would prevent that.
                guard value != nil || mayHoldLease else { break }
                let step = try await send(.fill(ifVersion: state.version, stored))
                guard step.reply == .ok else { break }
                guard value == nil else { return Outcome(value, step.version, validAt: checkedAt) }
                if let ttl = rules.notFoundTTL {
                    let marker = Self.marker(of: step.version, stamp)
                    await release(leaving: .init(placeholder: marker, ttl: ttl))
                }
                return Outcome(value, validAt: checkedAt)
            } catch {
                guard (error as? GrepvineError)?.isTransient == true,
                    attempt < Self.maxStoreAttempts
                else {
                    client.log("computed-value-not-stored", error)
                    break
                }
                try? await client.backOff(5 + attempt)
            }
        }
        client.instruments?.increment(.unstoredComputations)
        return Outcome(value, validAt: state.sentAt)
    }
}

/// The requests of a computation. All of them need a majority of the key's owners.
extension Computation {
    private var leaseTTL: Duration { client.configuration.computeLeaseTTL }

    /// Sends `inspect` or `placeholder`.
    func inspect(_ command: ComputeCommand, timeout: Duration? = nil) async throws -> KeyState {
        let step = try await send(command, timeout: timeout)
        var state = KeyState(version: step.version, hasValue: false, sentAt: step.sentAt)
        if case .integer(let ttl) = step.reply {
            state.hasValue = true
            state.ttl = ttl < 0 ? nil : .milliseconds(ttl)
        }
        return state
    }

    /// Tries to take the lease, and returns when the request was sent if it succeeded.
    mutating func acquire() async throws -> Instant? {
        mayHoldLease = true
        let step = try await send(
            .acquire(holder: holder, ttl: leaseTTL, replacing: notFoundMarker))
        mayHoldLease = step.reply == .ok
        notFoundMarker = nil
        if case .bytes(let text) = step.reply {
            notFoundMarker = GrepvineVersion(String(decoding: text, as: UTF8.self))
            if notFoundMarker == nil { otherHolders.insert(text) }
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
        -> (reply: CommandReply, version: GrepvineVersion, sentAt: Instant)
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
        if case .error(let text, let code) = outcome.reply {
            throw GrepvineError(reply: text, code, isDefinite: true)
        }
        return (outcome.reply, outcome.version, sentAt)
    }
}
