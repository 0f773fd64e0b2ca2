import GrepvineDistCore

/// State for hedging grep searches: the recently slow owners and the budget for duplicate searches
/// (rule G2).
struct GrepHedging {
    /// Limits the rate of hedged searches; each search that is opened adds credit.
    var budget = HedgeBudget()
    /// For each recently slow owner, the time until which it is chosen last.
    private var slowUntil: [NodeID: Instant] = [:]

    private static let penaltyDuration = Duration.seconds(10)

    mutating func markSlow(_ owner: NodeID, now: Instant) {
        slowUntil[owner] = now + Self.penaltyDuration
    }

    mutating func recordReply(_ owner: NodeID) { slowUntil[owner] = nil }

    func isSlow(_ owner: NodeID, now: Instant) -> Bool {
        slowUntil[owner].map { now < $0 } ?? false
    }
}
