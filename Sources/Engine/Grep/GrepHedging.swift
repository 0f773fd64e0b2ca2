import GrepvineDistCore

/// State for hedging grep searches: the recently slow owners and the budget for duplicate searches
/// (G2).
struct GrepHedging {
    /// Limits the rate of hedged searches; each search that is opened adds credit.
    var budget = HedgeBudget()
    /// For each recently slow owner, the time until which it is chosen last.
    private var slow: [NodeID: Instant] = [:]

    private static let memory = Duration.seconds(10)

    mutating func wasSlow(_ owner: NodeID, now: Instant) { slow[owner] = now + Self.memory }

    mutating func answered(_ owner: NodeID) { slow[owner] = nil }

    func isSlow(_ owner: NodeID, now: Instant) -> Bool { slow[owner].map { now < $0 } ?? false }
}
