import GrepvineDistCore
import GrepvineTransport

/// Readiness and health, for the start of a service and for its probes.
extension GrepvineClient {
    /// Throws unless the client can use the cluster: a node accepts it, and that node sees a quorum
    /// of the owners of every partition as alive. A node notices a failure within a few seconds.
    ///
    /// - Parameter timeout: The time limit for the call, or nil for the configuration's `timeout`.
    /// - Throws: `unavailable` if keys have no quorum, or the error that other calls would get, such
    ///   as `unreachable`, `unauthenticated` or `notRunning`.
    public func checkHealth(timeout: Duration? = nil) async throws {
        defer { keepCallerIsolation() }
        let deadline = SystemClock.instant() + (timeout?.clamped ?? configuration.timeout)
        try await observe(.members) {
            let members = try await memberStatuses(timeout: deadline - SystemClock.instant())
            guard memory == nil else { return }
            let request = TypedRequest<Topology>(.topology) {
                if case .topology(let topology) = $0 { topology } else { nil }
            }
            let topology = try await send(
                request, of: PendingCall.Target(nil), timeout: deadline - SystemClock.instant())
            let alive = Set(members.filter { $0.liveness == .alive }.map(\.id))
            let lost = topology.partitionsWithoutQuorum(among: alive.contains).count
            guard lost > 0 else { return }
            let down = topology.members.filter { !alive.contains($0.id) }.map(\.name)
            throw GrepvineError.notApplied(
                .unavailable,
                "\(lost) of \(Partition.count) partitions have no quorum without "
                    + down.joined(separator: ", "))
        }
    }

    /// Waits until the client is running and ``checkHealth(timeout:)`` succeeds.
    ///
    /// - Parameter timeout: The time limit for the call.
    /// - Throws: At once, an error that waiting cannot cure, such as `unauthenticated` or
    ///   `wrong-cluster`. After the timeout, `notRunning`, or `timedOut` with the last reason.
    public func waitUntilReady(timeout: Duration = .seconds(30)) async throws {
        defer { keepCallerIsolation() }
        let deadline = SystemClock.instant() + timeout.clamped
        var remaining: Duration { deadline - SystemClock.instant() }
        while !isStarted, remaining > .zero { try await backOff(4) }
        var reason: GrepvineError?
        repeat {
            do {
                return try await checkHealth(timeout: min(remaining, configuration.timeout))
            } catch let failure as GrepvineError where failure.isRetryable {
                // The last attempt may have had too little time to learn anything.
                if reason == nil || failure.code != .timedOut { reason = failure }
            }
            try await Task.sleep(for: max(.zero, min(remaining, .milliseconds(100))))
        } while remaining > .zero
        throw GrepvineError.notApplied(
            .timedOut, "the cluster is not ready after \(timeout.clamped): \(reason?.cause ?? "")")
    }
}
