import GrepvineDistCore
import GrepvineTransport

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
