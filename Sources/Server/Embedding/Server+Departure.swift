import GrepvineClient
import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication

/// The way in which an embedded node shuts down when the task that runs it is cancelled.
public enum GrepvineShutdown: Hashable, Sendable {
    /// The node stops and remains a member, as for a restart. No partition moves.
    case stop
    /// The node hands its partitions to the other members and then stops. If that is refused or
    /// takes longer than `timeout`, it logs `leave-failed` and stops as with `stop`.
    case leave(timeout: Duration)
}

/// Leaving the cluster at the request of the application.
extension Server {
    /// The session in whose name the node proposes its own leave. No connection has this ID.
    static let departureSession: UInt64 = 1

    /// Hands the node's partitions to the other members, removes it from the cluster and stops it,
    /// like `grepvine leave`. Returns when the node has stopped.
    ///
    /// Nodes that leave at the same time take turns. A node that has not joined a cluster only
    /// stops. The call ignores cancellation, so that a cancelled task can use it to clean up.
    ///
    /// - Parameter timeout: The time limit, including any wait for another rebalance.
    /// - Throws: A `GrepvineFailure`, after which the node keeps running: `badRequest` if too few
    ///   members would remain for the replication factor, `overloaded` if they lack the space,
    ///   `conflict` if an operator aborts the leave, or `timedOut`. A leave that has begun
    ///   continues after a timeout. The code is `notRunning` if the node is not running, or is
    ///   stopped before it has left.
    public func leave(timeout: Duration = .seconds(60)) async throws {
        try await perform { $0.beginDeparture(timeout: timeout, caller: $1) }
    }

    /// Shuts the node down as its configuration says.
    func shutDownAsConfigured() {
        guard case .leave(let timeout) = configuration.shutdown, stopDeadline == nil else {
            return beginShutdown()
        }
        beginDeparture(timeout: timeout, caller: nil)
    }

    private func beginDeparture(timeout: Duration, caller: CheckedContinuation<Void, any Error>?) {
        let limit = min(max(timeout, .zero), .seconds(365 * 86_400))
        departure.add(
            Departure.Request(timeout: limit, deadline: now.instant + limit, caller: caller))
        guard stopDeadline == nil else { return }
        logEvent(LogEvent(.info, "leave-requested", ["timeout": .duration(limit)]))
        advanceDeparture()
    }

    func advanceDeparture() {
        guard !departure.requests.isEmpty, stopDeadline == nil else { return }
        guard let topology = node.topology else { return beginShutdown() }
        take(departure.advance(state: topology.member(node.id)?.state, now: now.instant))
    }

    func handleDepartureReply(_ response: Response) {
        let failure: Failure? = if case .failure(let failure) = response { failure } else { nil }
        take(departure.handleReply(failure, now: now.instant))
    }

    /// Whether the node has left its cluster, or never joined one.
    var isOutside: Bool { hasLeft || node.topology?.member(node.id) == nil }

    /// Answers the callers that still wait when the node has stopped.
    func endDeparture() {
        let reason = failure ?? "the node was stopped before it had left"
        for request in departure.takeRequests() {
            request.caller?.resume(
                with: isOutside ? .success(()) : .failure(Failure(.notRunning, reason)))
        }
    }

    private func take(_ step: Departure.Step) {
        switch step {
        case .wait: break
        case .propose:
            let id = RequestID(session: Self.departureSession, number: 0)
            node.submit(.leave([configuration.node.name]), id)
        case .stop: beginShutdown()
        case .fail(let requests, var failure):
            guard !requests.isEmpty else { return }
            if failure.code == .timedOut {
                failure.message += node.rebalanceObstacles.map { "; \($0)" }.joined()
            }
            logEvent(LogEvent(.warning, "leave-failed", ["reason": .text(failure.message)]))
            for request in requests {
                if let caller = request.caller {
                    caller.resume(throwing: failure)
                } else {
                    beginShutdown()
                }
            }
        }
    }
}
