package import GrepvineDistCore

/// The state of a node that has just started, and whose client requests wait in their front ends
/// instead of failing (docs/design/membership.md).
///
/// Requests wait while the node looks for its cluster, while it is about to be admitted, and then
/// while it connects to the members. Each wait is bounded, so a node that cannot join says why.
package struct StartupWait {
    /// How long requests wait for a first sign of the cluster, and for the first connections.
    package static let limit = Duration.seconds(1)

    private enum Stage: Equatable {
        case searching
        case joining(ClusterFormation.Admission)
        case connecting
    }

    private var stage: Stage
    private var deadline: Instant
    /// The peers to which a connection attempt has failed.
    package var unreached: Set<NodeID> = []

    package init(_ context: NodeContext) {
        stage = context.topology == nil ? .searching : .connecting
        deadline = context.now.instant + Self.limit
    }

    /// Advances the wait, and returns whether requests must still wait.
    ///
    /// - Parameter admission: The admission that the node can expect; nil if there is none.
    package mutating func holdsRequests(
        expecting admission: ClusterFormation.Admission?, _ context: NodeContext
    ) -> Bool {
        let now = context.now.instant
        guard let topology = context.topology else {
            advance(expecting: admission, at: now, timeout: context.timeouts.operation)
            return now < deadline
        }
        if stage != .connecting { self = StartupWait(context) }
        let others = topology.members.map(\.id).filter { $0 != context.id }
        let isConnecting = others.contains {
            !context.isReachable($0) && !unreached.contains($0)
        }
        let awaitsTime = !context.time.isKnown && others.contains { context.isReachable($0) }
        return (isConnecting || awaitsTime) && now < deadline
    }

    /// A step towards the admission begins a new wait, but prolongs none beyond the timeout.
    private mutating func advance(
        expecting admission: ClusterFormation.Admission?, at now: Instant, timeout: Duration
    ) {
        switch (stage, admission) {
        case (.joining, nil): deadline = min(deadline, now)
        case (_, nil): break
        case (.joining(let old), let new?):
            stage = .joining(new)
            if old != new, deadline <= now { deadline = now + timeout }
        case (_, let new?):
            stage = .joining(new)
            deadline = now + timeout
        }
    }
}
