import GrepvineDistCore
import GrepvineTransport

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
    func keepRenewing(from start: Instant) async throws -> Never {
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
