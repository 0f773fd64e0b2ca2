package import GrepvineDistCore

/// The state of a restarted node whose client requests wait for its first connections.
///
/// A node that restarts with a stored topology knows the owners of each key before it can reach
/// them. Requests that arrive in between wait in their front ends instead of failing.
package struct StartupWait {
    /// How long requests wait at most.
    package static let limit = Duration.seconds(1)

    package let deadline: Instant
    /// The peers to which a connection attempt has failed.
    package var unreached: Set<NodeID> = []

    package init(deadline: Instant) { self.deadline = deadline }

    /// Whether requests must still wait.
    package func holdsRequests(_ context: NodeContext) -> Bool {
        let others = (context.topology?.members ?? []).map(\.id).filter { $0 != context.id }
        let isConnecting = others.contains {
            !context.isReachable($0) && !unreached.contains($0)
        }
        let awaitsTime = !context.time.isKnown && others.contains { context.isReachable($0) }
        return (isConnecting || awaitsTime) && context.now.instant < deadline
    }
}
