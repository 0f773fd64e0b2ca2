import GrepvineDistCore
import GrepvineTransport

/// The attempts of one `withLease` call to take its lease, and the release that ends them.
///
/// All attempts name the same holder, so a second one only extends what the first has taken. For
/// that reason nothing is released between them: a delayed release could end the later lease.
struct LeaseClaim: Sendable {
    /// What a release has found.
    enum Release {
        case held, lost
        /// The lease has ended, possibly through a delayed request.
        case unknown
        /// The cluster has not confirmed the release.
        case failed
    }

    private let client: GrepvineClient
    private let name: GrepvineKey
    private let ttl: Duration
    private let description: String
    let holder = UInt64.random(in: 0 ... .max)
    private var mayHoldLease = false
    /// Whether an attempt has gone unanswered, and may still run.
    private var hasUnresolvedAttempt = false

    /// - Parameter description: The holder's description for operators.
    init(_ client: GrepvineClient, _ name: GrepvineKey, ttl: Duration, description: String) {
        self.client = client
        self.name = name
        self.ttl = ttl
        self.description = description
    }

    /// Acquires the lease and returns it with the time at which the successful request was sent.
    /// After an error, the lease has been released.
    mutating func acquire(until deadline: Instant) async throws -> (GrepvineLease, Instant) {
        do {
            return try await poll(until: deadline)
        } catch {
            if mayHoldLease { await release() }
            throw (error as? GrepvineError)?.with(.notApplied) ?? error
        }
    }

    private mutating func poll(until deadline: Instant) async throws -> (GrepvineLease, Instant) {
        defer { keepCallerIsolation() }
        var backoff = Backoff(from: .milliseconds(10), to: .milliseconds(500))
        while true {
            try Task.checkCancellation()
            do {
                return try await attempt()
            } catch let failure as GrepvineError where failure.isRetryable {
                let delay = backoff.next().jittered(by: 0.25)
                guard SystemClock.instant() + delay < deadline else { throw failure }
                try await Task.sleep(for: delay)
            }
        }
    }

    private mutating func attempt() async throws -> (GrepvineLease, Instant) {
        let start = SystemClock.instant()
        let attempt = LockStep.acquire(
            holder: holder, ttl: max(ttl, .milliseconds(1)), client: Array(description.utf8))
        let step = await Self.send(attempt, name, client)
        if step.isUnresolved {
            hasUnresolvedAttempt = true
            mayHoldLease = true
        }
        guard try step.reply.get() != LockStep.lateReply else {
            throw GrepvineError.notApplied(
                .timedOut, "the request for lease \(name) reached its owners too late")
        }
        guard case .status(let text) = try step.reply.get(), let token = GrepvineVersion(text)
        else {
            throw GrepvineError.notApplied(.conflict, "lease \(name) is held by another client")
        }
        mayHoldLease = true
        guard SystemClock.instant() < start + GrepvineClient.usablePart(of: ttl) else {
            throw GrepvineError.notApplied(
                .conflict, "acquiring lease \(name) took too long for TTL \(ttl)")
        }
        return (GrepvineLease(name: name, token: token), start)
    }

    /// Releases the lease, even if the task is cancelled.
    @discardableResult
    func release() async -> Release {
        // A hung node runs its attempt when it resumes, and would take the lease for nobody.
        let command = LockStep.release(holder: holder, voidsAttempts: hasUnresolvedAttempt)
        do {
            return try await client.observe(.releaseLease) { () async throws -> Release in
                var step = await Self.send(command, name, client)
                var isFirst = !step.isUnresolved
                if case .failure(let failure as GrepvineError) = step.reply, failure.isTransient {
                    step = await Self.send(command, name, client)
                    isFirst = isFirst && !step.isUnresolved
                }
                let wasHeld = try step.reply.get() == .ok
                // A delayed request may have released the lease, or taken it again after its loss.
                guard !hasUnresolvedAttempt else { return .unknown }
                return wasHeld ? .held : isFirst ? .lost : .unknown
            }
        } catch {
            keepSending(command)
            return .failed
        }
    }

    /// Repeats a release in the background, until the lease has expired or the client has ended.
    private func keepSending(_ release: LockStep) {
        let expiry = SystemClock.instant() + ttl
        let interval = max(client.configuration.timeout, .seconds(1))
        Task<Void, Never> { [weak client, name] in
            while SystemClock.instant() + interval < expiry {
                try? await Task.sleep(for: interval)
                guard let client else { return }
                let reply = await Self.send(release, name, client).reply
                guard case .failure(let failure as GrepvineError) = reply, failure.isRetryable
                else { return }
            }
        }
    }

    /// Sends a step from an unstructured task. Cancellation must neither prevent a release nor
    /// abandon a request that the release could overtake.
    private static func send(_ command: LockStep, _ name: GrepvineKey, _ client: GrepvineClient)
        async -> (reply: Result<CommandReply, any Error>, isUnresolved: Bool)
    {
        defer { keepCallerIsolation() }
        return await Task {
            var call: PendingCall?
            do {
                let request = TypedRequest.outcome(of: AtomicCommand(lock: command), on: name)
                let typedCall = try client.makeCall(request, for: name, timeout: nil)
                call = typedCall.call
                let reply = try await client.perform(typedCall).reply
                if case .error(let text, let code) = reply {
                    throw GrepvineError(reply: text, code, isDefinite: true)
                }
                return (.success(reply), !typedCall.call.unresolvedConnections.isEmpty)
            } catch {
                return (.failure(error), call?.unresolvedConnections.isEmpty == false)
            }
        }.value
    }
}
