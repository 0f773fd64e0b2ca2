import GrepvineDistCore
import GrepvineTransport

/// The attempts of one `withLease` call to take its lease, and the release that ends them.
///
/// All attempts name the same holder, so a second one only extends what the first has taken. For
/// that reason nothing is released between them: a delayed release could end the later lease.
struct LeaseClaim: Sendable {
    private let client: GrepvineClient
    private let name: GrepvineKey
    private let ttl: Duration
    let holder = UInt64.random(in: 0 ... .max)
    private var mayHoldLease = false
    /// The connections on which an attempt has gone unanswered.
    private var unresolvedConnections: Set<UInt64> = []

    init(_ client: GrepvineClient, _ name: GrepvineKey, ttl: Duration) {
        self.client = client
        self.name = name
        self.ttl = ttl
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
        let step = await send(
            .acquire(holder: holder, ttl: max(ttl, .milliseconds(1)), replacing: nil))
        unresolvedConnections.formUnion(step.unresolvedConnections)
        if !step.unresolvedConnections.isEmpty { mayHoldLease = true }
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
    ///
    /// - Returns: Whether the lease was still held; nil if that is unknown.
    @discardableResult
    func release() async -> Bool? {
        let command = ComputeCommand.release(holder: holder, nil)
        // A hung node runs its attempt when it resumes, and would take the lease for nobody.
        for connection in unresolvedConnections {
            client.sendAndForget(.atomic(name, AtomicCommand(lock: command)), on: connection)
        }
        return try? await client.observe(.releaseLease) {
            var step = await send(command)
            var isFirst = step.unresolvedConnections.isEmpty
            if case .failure(let failure as GrepvineError) = step.reply, failure.isTransient {
                step = await send(command)
                isFirst = isFirst && step.unresolvedConnections.isEmpty
            }
            let wasHeld = try step.reply.get() == .ok
            // A delayed request may have released the lease, or taken it again after its loss.
            guard unresolvedConnections.isEmpty else { return nil }
            return wasHeld || isFirst ? wasHeld : nil
        }
    }

    /// Sends a command from an unstructured task. Cancellation must neither prevent a release nor
    /// abandon a request that the release could overtake.
    private func send(_ command: ComputeCommand) async -> (
        reply: Result<CommandReply, any Error>, unresolvedConnections: [UInt64]
    ) {
        defer { keepCallerIsolation() }
        return await Task { [client, name] in
            var call: PendingCall?
            do {
                let request = TypedRequest.outcome(of: AtomicCommand(lock: command), on: name)
                let typedCall = try client.makeCall(request, for: name, timeout: nil)
                call = typedCall.call
                let reply = try await client.perform(typedCall).reply
                if case .error(let text, let code) = reply {
                    throw GrepvineError(reply: text, code, isDefinite: true)
                }
                return (.success(reply), typedCall.call.unresolvedConnections)
            } catch {
                return (.failure(error), call?.unresolvedConnections ?? [])
            }
        }.value
    }
}
