import GrepvineDistCore

/// Limits the rate at which a node requests pages from all peers together. A request is charged the
/// size of the previous page, and the difference is settled when its reply arrives.
struct TransferPacer {
    /// The setting that gives the rate.
    enum Limit {
        /// `--repair-bandwidth`.
        case repair
        /// `rebalance-bandwidth`. It does not apply while a member leaves, because its operator or
        /// supervisor waits for it.
        case rebalance
    }

    /// The highest rate of a move in bytes per second while the sender or the receiver serves clients.
    private static let moveRateUnderLoad = 64 << 20
    /// The longest that one large record holds up the repair of all others.
    private static let maxRepairPause = Duration.seconds(60)

    let limit: Limit
    private var paidUntil = Instant.start
    private var pageEstimate = 0
    /// When a source last reported that it serves clients.
    private var sourceBusyAt: Instant?

    init(limit: Limit) { self.limit = limit }

    /// Whether this node or one of its sources serves clients.
    func isUnderLoad(_ context: NodeContext) -> Bool {
        let now = context.now.instant
        return context.isServingClients || sourceBusyAt.map { now - $0 < .seconds(1) } ?? false
    }

    /// When the next page may be requested. An idle node may run ahead, as timers are coarse.
    func readyAt(_ context: NodeContext) -> Instant {
        guard !isSuspended(context) else { return .start }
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
        paidUntil = paidUntil + (time(for: bytes, context) - time(for: charged, context))
        pageEstimate = bytes
    }

    private func isSuspended(_ context: NodeContext) -> Bool {
        limit == .rebalance && context.hasLeavingMember
    }

    private func time(for bytes: Int, _ context: NodeContext) -> Duration {
        func time(at rate: Int) -> Duration {
            .nanoseconds(Int64(bytes) * 1_000_000_000 / Int64(max(1, rate)))
        }
        guard !isSuspended(context) else { return .zero }
        switch limit {
        case .repair:
            return min(time(at: context.configuration.repair.bandwidth), Self.maxRepairPause)
        case .rebalance:
            let rate = context.configuration.rebalance.bandwidth
            return time(at: isUnderLoad(context) ? min(rate, Self.moveRateUnderLoad) : rate)
        }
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
