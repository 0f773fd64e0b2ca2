import GrepvineDistCore
import GrepvineTransport

/// One client's attempt to fill or refresh a key (docs/design/client.md). A new placeholder, and
/// after a moment the lease, keep other clients from computing at the same time. The key's version decides whether a result is stored.
///
/// A full cluster still accepts deletes, so its callers share only a computation that began after
/// their call.
struct Computation<Value: Sendable>: Sendable {
    typealias Outcome = FlightTable.Outcome
    typealias Closure = @Sendable @concurrent (inout GrepvineEntryOptions) async throws -> Value?
    /// The result of the closure.
    private typealias Computed = (value: Value?, options: GrepvineEntryOptions)

    /// The right by which a client computes.
    private enum Claim {
        /// It has written the placeholder, and takes the lease if the closure is not quick.
        case placeholder
        case lease(since: Instant)
        /// It has waited long enough for others.
        case none
    }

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
    let compute: Closure
    private let holder = UInt64.random(in: 1 ... .max)
    /// Whether the lease record may name `holder`.
    private(set) var mayHoldLease = false
    /// The marker of the "not found" result that the lease record held at the last attempt.
    private var notFoundMarker: GrepvineVersion?
    /// The other holders that the lease has had while this client waited.
    private var otherHolders: Set<[UInt8]> = []
    /// The time until which this client leaves the key to the writer of a new placeholder.
    private var defersUntil: Instant?
    /// The placeholder that other clients would take for this client's running computation.
    private var ownPlaceholder: GrepvineVersion?
    /// The generations of the keyspace's tags from before `compute` started.
    private var generations: Generations = [:]
    /// The tags of the invalidated value that the computation replaces.
    private var formerTags: [GrepvineKey] = []

    private var operations: KeyOperations { KeyOperations(client) }

    var key: GrepvineKey { lookup.key }

    init(
        client: GrepvineClient, lookup: TaggedRead, rules: ComputeRules<Value>,
        timeLimit: Duration,
        compute: @escaping Closure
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

    /// How long a computation runs without the lease.
    private static var leaseDelay: Duration { .milliseconds(50) }
    /// The holder under which a client looks at the lease record, with a lease of no length.
    private static var onlooker: UInt64 { 0 }

    /// Returns the key's value as soon as this or another client has computed it.
    ///
    /// - Parameter found: The record that the caller has found and cannot use, if there was one.
    mutating func fill(replacing found: CheckedEntry?, detach: @escaping FlightTable.Detach) async
        -> Outcome
    {
        formerTags = found?.formerTags ?? []
        let outcome: Outcome
        do {
            outcome = try await poll(isAbsent: found == nil, detach)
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
        case .success(let computed): return Outcome(computed.value, validAt: validAt)
        case .failure(let error): return Outcome(error)
        }
    }

    /// Starts `compute`. The task is never awaited, because the closure may ignore cancellation.
    private func start(isStored: Bool) -> (
        work: Task<Void, Never>, result: OneShot<Result<Computed, any Error>>
    ) {
        let result = OneShot<Result<Computed, any Error>>()
        let work = Task { [client, compute] in
            do {
                var options = GrepvineEntryOptions()
                let value = try await client.compute(isStored: isStored) {
                    try await compute(&options)
                }
                result.set(.success((value, options)))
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
    ///
    /// - Parameter grace: The time by which the record outlives the value.
    mutating func refresh(grace: Duration) async {
        let limit = rules.staleWindow + grace
        func isStale(_ state: KeyState) -> Bool { state.ttl.map { $0 <= limit } ?? false }
        do {
            guard try await isStale(inspect(.inspect)) else { return }
            var leasedAt = try await acquire()
            if notFoundMarker != nil { leasedAt = try await acquire() }
            if let leasedAt {
                let state = try await inspect(.inspect)
                if isStale(state) {
                    try await run(from: state, .lease(since: leasedAt), detach: nil).check()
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

    /// Repeats `attempt` until it has a result. The holder may have died together with a node, so
    /// transient failures are tolerated for the length of the client's timeout.
    private mutating func poll(isAbsent: Bool, _ detach: @escaping FlightTable.Detach) async throws
        -> Outcome
    {
        var mayClaim = isAbsent
        let start = SystemClock.instant()
        var failingSince: Instant?
        while true {
            try Task.checkCancellation()
            do {
                if mayClaim {
                    mayClaim = false
                    if let placeholder = try await claim() {
                        return try await run(from: placeholder, .placeholder, detach: detach)
                    }
                }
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

    /// Writes a placeholder and returns it, unless another computation may depend on the key's state.
    private func claim() async throws -> KeyState? {
        var step = try await send(.sharedPlaceholder)
        if step.reply == .null {
            // The version is that of a delete, an expired value or a placeholder. A holder renews its
            // placeholder, but a refresh and a "not found" result leave the key as it is.
            let maxAge = max(leaseTTL, ComputeCommand.maxPlaceholderAge * 2)
            let isAbandoned =
                age(of: step.version) > maxAge && rules.notFoundTTL == nil
                && rules.staleWindow == .zero
            guard isAbandoned || !step.version.isComputeBallot else { return nil }
            step = try await send(.fill(ifVersion: step.version, nil))
        }
        guard step.reply == .ok else { return nil }
        return KeyState(version: step.version, hasValue: false, sentAt: step.sentAt)
    }

    private func age(of version: GrepvineVersion) -> Duration {
        client.clusterTime - version.clock.wall
    }

    /// Whether the writer of a new placeholder may be computing, and have yet to take the lease.
    private mutating func isClaimed(_ state: KeyState) async throws -> Bool {
        guard !state.hasValue, state.version.isComputeBallot, otherHolders.isEmpty,
            age(of: state.version) < PlaceholderClaim.lifetime
        else { return false }
        let limit = defersUntil ?? SystemClock.instant() + PlaceholderClaim.lifetime
        defersUntil = limit
        guard SystemClock.instant() < limit else { return false }
        let step = try await send(.acquire(holder: Self.onlooker, ttl: .zero, replacing: nil))
        note(step.reply)
        return otherHolders.isEmpty && notFoundMarker?.clock != state.version.clock
    }

    /// Returns nil if the client has to wait and try again.
    private mutating func attempt(_ detach: @escaping FlightTable.Detach) async throws -> Outcome? {
        let state = try await inspect(.inspect)
        if state.hasValue, let outcome = try await read().outcome { return outcome }
        if try await isClaimed(state) { return nil }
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
        let claim = leasedAt.map { Claim.lease(since: $0) } ?? Claim.none
        return try await run(from: placeholder, claim, detach: detach)
    }

    private func notFound(_ state: KeyState) -> Outcome {
        Outcome(Value?.none, validAt: state.sentAt)
    }

    private func isNotFound(_ state: KeyState) async throws -> Bool {
        guard rules.notFoundTTL != nil, let notFoundMarker else { return false }
        let generations = try await operations.generations(of: rules.tags.keys)
        return notFoundMarker == Self.marker(of: state.version, generations)
    }

    /// Returns the marker of a "not found" result. A tombstone has no tags, so the marker depends on
    /// both. Nodes only compare it.
    private static func marker(of placeholder: GrepvineVersion, _ generations: Generations)
        -> GrepvineVersion
    {
        let origin = generations.values.sorted().reduce(placeholder.origin) { hash, generation in
            let key = SipHash.Key(low: generation.clock.rawValue, high: generation.origin)
            return SipHash.hash(hash.grepvineBytes, key).low
        }
        return GrepvineVersion(clock: placeholder.clock, origin: origin)
    }

    /// Returns the key's version, and its value unless that is unreadable or invalid.
    private func read() async throws -> (outcome: Outcome?, version: GrepvineVersion?) {
        let sentAt = SystemClock.instant()
        let options = KeyOperations.ReadOptions(level: .quorum, atLeast: lookup.options.atLeast)
        let read = TaggedRead(key: key, tags: rules.tags, options: options)
        guard let found = try await read.entry(operations) else { return (nil, nil) }
        let version = found.entry.version
        guard !found.entry.contentType.isCollection else { throw GrepvineError.collection(at: key) }
        guard let value = found.current.flatMap(rules.value(of:)) else { return (nil, version) }
        return (Outcome(value, version, validAt: sentAt), version)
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
    ///   - claim: Only the holder of the lease replaces the placeholder, because each replacement
    ///     keeps all other computations from storing.
    ///   - detach: Nil for a refresh, which ends as soon as its result is outdated.
    private mutating func run(from state: KeyState, _ claim: Claim, detach: FlightTable.Detach?)
        async throws -> Outcome
    {
        if case .none = claim {} else if !state.hasValue { ownPlaceholder = state.version }
        generations = try await operations.generationsForWrite(of: rules.tags.keys)
        await operations.anticipate(formerTags, besides: generations)
        guard !Task.isCancelled else { return Outcome(CancellationError()) }
        let start = SystemClock.instant()
        let (work, result) = self.start(isStored: true)
        defer { work.cancel() }
        var renewal: Task<Never, any Error>?
        defer { renewal?.cancel() }
        var needsLease = false
        switch claim {
        case .lease(let since): renewal = startRenewing(from: since)
        case .placeholder: needsLease = await result.wait(until: start + Self.leaseDelay) == nil
        case .none: break
        }
        var isOutdated = false
        var placedAt = state.hasValue ? nil : state.sentAt
        let firstRead = state.sentAt
        var state = state
        while true {
            // An attempt can fail, or meet the record of an onlooker whose node's clock is ahead.
            if needsLease, !isOutdated, !Task.isCancelled {
                renewal = await acquireLate().map { startRenewing(from: $0) }
                needsLease = renewal == nil && otherHolders.isEmpty
            }
            let check =
                SystemClock.instant() + Self.interval(since: start, within: Self.checkIntervals)
            switch await result.wait(until: min(check, start + timeLimit)) {
            case .success(let computed)?:
                if !isOutdated, let stored = await store(computed, over: state, since: start) {
                    return stored
                }
                // The checks during the computation did not know the tags that it has added.
                let validAt = computed.options.tags.isEmpty ? state.sentAt : firstRead
                return Outcome(computed.value, validAt: validAt)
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

    /// Takes the lease for a computation that has begun without it, in place of an earlier result.
    private mutating func acquireLate() async -> Instant? {
        if let leasedAt = try? await acquire() { return leasedAt }
        return notFoundMarker == nil ? nil : try? await acquire()
    }

    private func areTagsUnchanged() async throws -> Bool {
        try await operations.generations(of: rules.tags.keys) == generations
    }

    /// Checks the tags and the key's version, and replaces a placeholder before it can be purged.
    /// Returns true if the cluster does not reply, because `store` checks both again.
    private mutating func isUnchanged(_ state: inout KeyState, _ placedAt: inout Instant?) async
        -> Bool
    {
        let checkedAt = SystemClock.instant()
        guard let areTagsUnchanged = try? await areTagsUnchanged() else { return true }
        guard areTagsUnchanged else { return false }
        let age = placedAt.map { SystemClock.instant() - $0 } ?? ComputeCommand.maxPlaceholderAge
        if mayHoldLease, !state.hasValue, age >= ComputeCommand.maxPlaceholderAge {
            guard let step = try? await send(.fill(ifVersion: state.version, nil)) else {
                return true
            }
            guard step.reply == .ok else { return false }
            ownPlaceholder = step.version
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

    /// Stores a result if the key still has the version in `state`, and no tag has been invalidated
    /// since `start`. Returns nil if it has not.
    private mutating func store(_ computed: Computed, over state: KeyState, since start: Instant)
        async -> Outcome?
    {
        let (value, options) = computed
        let added = TagSet(options.tags).keys.filter { generations[$0] == nil }
        guard value != nil || added.isEmpty else { return nil }
        for attempt in 1...Self.maxStoreAttempts {
            do {
                let checkedAt = SystemClock.instant()
                let late = try await operations.generations(of: added, unchangedSince: start)
                let stored = try value.map {
                    try rules.stored(
                        $0, generations.merging(late) { $1 }, freshness: options.expiration)
                }
                guard late.count == added.count, try await areTagsUnchanged() else { break }
                // Only the holder can record "not found", and a new placeholder would prevent that.
                if value == nil, !mayHoldLease, ownPlaceholder != nil { _ = await acquireLate() }
                guard value != nil || mayHoldLease else { break }
                let step = try await send(.fill(ifVersion: state.version, stored))
                guard step.reply == .ok else { break }
                let isClaim = PlaceholderClaim.remains(after: stored, at: client.clusterTime)
                ownPlaceholder = isClaim ? step.version : nil
                guard value == nil else { return Outcome(value, step.version, validAt: checkedAt) }
                if let ttl = rules.notFoundTTL {
                    let marker = Self.marker(of: step.version, generations)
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
        return nil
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
        note(step.reply)
        return mayHoldLease ? step.sentAt : nil
    }

    /// Notes the holder or the result that the reply to `acquire` has found in the lease record.
    private mutating func note(_ reply: CommandReply) {
        notFoundMarker = nil
        guard case .bytes(let text) = reply, text != Self.onlooker.grepvineBytes else { return }
        notFoundMarker = GrepvineVersion(String(decoding: text, as: UTF8.self))
        if notFoundMarker == nil { otherHolders.insert(text) }
    }

    /// Renews the lease until the task is cancelled or the lease is lost.
    private func startRenewing(from start: Instant) -> Task<Never, any Error> {
        let command = AtomicCommand(.renew(holder: holder, ttl: leaseTTL))
        return Task { try await client.keepRenewing(key, with: command, leaseTTL, from: start) }
    }

    /// Releases the lease if this client may hold it. After two failures, the lease expires.
    ///
    /// If a new placeholder of this client remains, the record gets a marker that matches no "not
    /// found" result. It tells others that they need not wait for the placeholder's writer.
    mutating func release(leaving result: ComputeCommand.NotFound? = nil) async {
        var result = result
        if result == nil, let own = ownPlaceholder, age(of: own) < PlaceholderClaim.lifetime {
            if !mayHoldLease { _ = await acquireLate() }
            result = PlaceholderClaim.end(of: own)
        }
        ownPlaceholder = nil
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
        if let time = reply.time { client.flights.noteClusterTime(time) }
        let outcome = try request.output(in: try reply.response())
        if case .error(let text, let code) = outcome.reply {
            throw GrepvineError(reply: text, code, isDefinite: true)
        }
        return (outcome.reply, outcome.version, sentAt)
    }
}
