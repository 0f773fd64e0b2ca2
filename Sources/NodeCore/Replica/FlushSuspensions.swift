package import GrepvineDistCore

/// The flushes for which a replica has reported its clock but has not yet received the limit. The
/// replica makes no Paxos promise meanwhile, because a ballot above the limit could read flushed
/// data and write it back.
package struct FlushSuspensions {
    private struct Suspension {
        let coordinator: NodeID
        let flushID: UInt64
        /// When the coordinator has certainly given up.
        let deadline: Instant
        /// An ended suspension stays until its deadline, so that no duplicate frame renews it.
        var isActive: Bool
    }

    private var suspensions: [Suspension] = []
    /// The highest timestamp up to which this replica has flushed since the node started.
    var flushedUpTo = HybridTimestamp(rawValue: 0)

    func isActive(at now: Instant) -> Bool {
        suspensions.contains { $0.isActive && now < $0.deadline }
    }

    /// Begins or ends the suspension of one flush.
    package mutating func set(
        isActive: Bool, _ flushID: UInt64, of coordinator: NodeID, _ context: NodeContext
    ) {
        let now = context.now.instant
        suspensions.removeAll { $0.deadline <= now }
        let known = suspensions.lastIndex { $0.flushID == flushID && $0.coordinator == coordinator }
        if let known {
            if !isActive { suspensions[known].isActive = false }
            return
        }
        let deadline = now + context.timeouts.operation
        suspensions.append(
            Suspension(
                coordinator: coordinator, flushID: flushID, deadline: deadline, isActive: isActive))
    }

    /// Ends the suspensions of a disconnected coordinator, which no longer counts on this replica.
    package mutating func endAll(of coordinator: NodeID) {
        for index in suspensions.indices where suspensions[index].coordinator == coordinator {
            suspensions[index].isActive = false
        }
    }
}
