package import GrepvineDistCore

/// The flushes for which a replica has reported its clock but has not yet received the limit. The
/// replica makes no Paxos promise meanwhile, because a ballot above the limit could read flushed
/// data and write it back.
package struct FlushFences {
    private struct Fence {
        let coordinator: NodeID
        let flushID: UInt64
        /// When the coordinator has certainly given up.
        let deadline: Instant
        /// A lifted fence is kept until its deadline, so that a duplicate frame cannot raise it.
        var isRaised: Bool
    }

    private var fences: [Fence] = []
    /// The highest timestamp up to which this replica has flushed since the node started.
    var flushedUpTo = HybridTimestamp(rawValue: 0)

    func isRaised(at now: Instant) -> Bool {
        fences.contains { $0.isRaised && now < $0.deadline }
    }

    /// Raises or lifts the fence of one flush.
    package mutating func set(
        isRaised: Bool, _ flushID: UInt64, of coordinator: NodeID, _ context: NodeContext
    ) {
        let now = context.now.instant
        fences.removeAll { $0.deadline <= now }
        let known = fences.lastIndex { $0.flushID == flushID && $0.coordinator == coordinator }
        if let known {
            if !isRaised { fences[known].isRaised = false }
            return
        }
        let deadline = now + context.timeouts.operation
        fences.append(
            Fence(
                coordinator: coordinator, flushID: flushID, deadline: deadline, isRaised: isRaised))
    }

    /// Lifts the fences of a disconnected coordinator, which no longer counts on this replica.
    package mutating func liftAll(of coordinator: NodeID) {
        for index in fences.indices where fences[index].coordinator == coordinator {
            fences[index].isRaised = false
        }
    }
}
