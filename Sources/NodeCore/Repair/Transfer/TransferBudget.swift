import GrepvineDistCore
import GrepvineGossip

/// Limits the pages that are in flight from a peer whose link is slow, because all other messages
/// wait behind them. A late page halves the peer's window, and prompt ones reopen it gradually.
final class TransferBudget {
    /// The window at which a link no longer counts as slow.
    private static let maxWindow = 8.0
    /// The growth of a window with each prompt page.
    private static let windowStep = 0.25

    /// The pages in flight of all transfers, for each peer that has any.
    private var pagesInFlight: [NodeID: Int] = [:]
    /// The number of pages that may be in flight, for each peer that has a limit.
    private var windows: [NodeID: Double] = [:]

    func isLimited(_ peer: NodeID) -> Bool { windows[peer] != nil }

    /// The peers whose windows are full.
    var exhaustedPeers: Set<NodeID> {
        Set(windows.filter { pagesInFlight[$0.key] ?? 0 >= Int($0.value) }.keys)
    }

    func beginPage(from peer: NodeID) { pagesInFlight[peer, default: 0] += 1 }

    func endPage(from peer: NodeID) {
        guard let count = pagesInFlight[peer] else {
            invariantFailure("no page from \(peer) is in flight")
        }
        pagesInFlight[peer] = count > 1 ? count - 1 : nil
    }

    /// Adjusts the window for a page that has arrived, and that still counts as in flight.
    ///
    /// - Parameter isUrgent: Such a page is usually small, so its speed does not reopen the window.
    func adjustWindow(of peer: NodeID, latency: Duration, isUrgent: Bool, _ context: NodeContext) {
        let allowance = context.timeouts.retry / 2
        if latency > allowance, context.isDelivering(peer),
            latency > allowance + (context.gossip.member(peer)?.roundTrip ?? .zero)
        {
            let used = min(windows[peer] ?? .infinity, Double(pagesInFlight[peer] ?? 0))
            windows[peer] = max(1, used / 2)
        } else if let window = windows[peer], !isUrgent {
            windows[peer] = window < Self.maxWindow ? window + Self.windowStep : nil
        }
    }

    /// Forgets the speed of a link that was lost.
    func resetWindow(of peer: NodeID) { windows[peer] = nil }
}
