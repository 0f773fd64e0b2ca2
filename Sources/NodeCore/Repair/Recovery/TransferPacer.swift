import GrepvineDistCore

/// Limits the rate at which a node requests pages of moving partitions. A request is charged the
/// size of the previous page, and the difference is settled when its reply arrives. Nothing is
/// charged while a member leaves, because its operator or supervisor waits for it.
package struct TransferPacer {
    /// The rate and the page size in bytes while the sender or the receiver serves clients.
    static let limitsUnderLoad = (bytesPerSecond: 64 << 20, pageBytes: 64 << 10)
    static let idlePageBytes = 512 << 10

    private var paidUntil = Instant.start
    private var pageEstimate = 0
    /// When a source last reported that it serves clients.
    private var sourceBusyAt: Instant?

    /// Whether this node or one of its sources serves clients.
    package func isUnderLoad(_ context: NodeContext) -> Bool {
        let now = context.now.instant
        return context.isServingClients || sourceBusyAt.map { now - $0 < .seconds(1) } ?? false
    }

    /// When the next page may be requested. An idle node may run ahead, as timers are coarse.
    func readyAt(_ context: NodeContext) -> Instant {
        guard !context.hasLeavingMember else { return .start }
        return isUnderLoad(context) ? paidUntil : paidUntil - .milliseconds(5)
    }

    /// Charges a request, and returns the amount in bytes.
    mutating func recordRequest(_ context: NodeContext) -> Int {
        paidUntil = max(paidUntil, context.now.instant) + time(for: pageEstimate, context)
        return pageEstimate
    }

    mutating func recordReply(
        bytes: Int, charged: Int, isSourceBusy: Bool, _ context: NodeContext
    ) {
        if isSourceBusy { sourceBusyAt = context.now.instant }
        paidUntil = paidUntil + time(for: bytes - charged, context)
        pageEstimate = bytes
    }

    private func time(for bytes: Int, _ context: NodeContext) -> Duration {
        guard !context.hasLeavingMember else { return .zero }
        var rate = max(1, context.configuration.rebalance.bandwidth)
        if isUnderLoad(context) { rate = min(rate, Self.limitsUnderLoad.bytesPerSecond) }
        return .nanoseconds(Int64(bytes) * 1_000_000_000 / Int64(rate))
    }
}

extension NodeContext {
    /// Whether a member waits for the current plan before it exits: the plan drains it, or it is
    /// shutting down and can be drained only by the next plan.
    var hasLeavingMember: Bool {
        topology?.members.contains { $0.state == .leaving } == true
            || peers.all.contains { $0.isStopping && $0.isConnected }
    }
}
