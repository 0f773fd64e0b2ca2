import GrepvineDistCore
import GrepvineGossip

/// Limits the pages that are in flight from a source whose link is slow, because all other messages
/// wait behind them. A late page halves the source's window, and prompt ones reopen it gradually.
struct PullWindows {
    /// The number of pages that may be in flight, for each source that has a limit.
    private var sizes: [NodeID: Double] = [:]

    func isLimited(_ peer: NodeID) -> Bool { sizes[peer] != nil }

    /// The sources that may not be asked for another page.
    func closed(_ inFlight: (NodeID) -> Int) -> Set<NodeID> {
        Set(sizes.filter { inFlight($0.key) >= Int($0.value) }.keys)
    }

    /// Adjusts the window after a reply.
    ///
    /// - Parameter inFlight: The pages that were in flight from the source, including this one.
    mutating func recordReply(
        to pull: ReplicaRecovery.PartitionPull, inFlight: Int, _ context: NodeContext
    ) {
        let peer = pull.peer
        let latency = context.now.instant - pull.requestedAt
        let allowance = context.timeouts.retry / 2
        if latency > allowance, context.isDelivering(peer),
            latency > allowance + (context.gossip.member(peer)?.roundTrip ?? .zero)
        {
            sizes[peer] = max(1, min(sizes[peer] ?? .infinity, Double(inFlight)) / 2)
        } else if let size = sizes[peer], !pull.isUrgent {
            sizes[peer] = size < Double(ReplicaRecovery.maxConcurrentPulls) ? size + 0.25 : nil
        }
    }

    mutating func remove(_ peer: NodeID) { sizes[peer] = nil }
}
