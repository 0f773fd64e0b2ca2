import GrepvineDistCore

/// Estimates the rate and the remaining time of a rebalance from successive reports.
struct RebalanceProgress {
    /// The plan, and its moves left when it was first seen.
    private var start: (plan: UInt64, remaining: Int, at: Duration)?
    /// Each member's count of received bytes in the previous report.
    private var counts: [NodeID: Int] = [:]
    /// The bytes received since `start`.
    private var bytes = 0

    /// Returns a line of progress; nil if nothing is moving or about to.
    mutating func line(for report: TopologyReport, at now: Duration) -> String? {
        guard let plan = report.topology.plan else {
            let names = report.waiting.filter { $0.admission == .automatic }.map(\.name)
            return names.isEmpty ? nil : "about to join: \(names.joined(separator: ", "))"
        }
        guard plan.moveCount > 0 else { return nil }
        let remaining = report.topology.remainingMoves
        if start?.plan != plan.epoch {
            start = (plan.epoch, remaining, now)
            counts = [:]
            bytes = 0
        }
        for (member, state) in zip(report.topology.members, report.members) {
            // A count begins again at 0 with a new plan or a restart.
            let previous = counts.updateValue(state.receivedBytes, forKey: member.id)
            bytes.add(reported: max(0, state.receivedBytes - (previous ?? state.receivedBytes)))
        }
        var line = "\(max(0, plan.moveCount - remaining)) of \(plan.moveCount.counted("move")) done"
        guard report.obstacles.isEmpty else {
            return line + "; held up: " + report.obstacles.joined(separator: "; ")
        }
        guard let start, now > start.at else { return line }
        let seconds = (now - start.at) / .seconds(1)
        let rate = Int(exactly: (Double(bytes) / seconds).rounded(.down)) ?? Int.max
        line += ", \(ByteSizeFormat.approximate(rate))/s"
        guard remaining > 0, start.remaining > remaining else { return line }
        let left = Int(
            (seconds * Double(remaining) / Double(start.remaining - remaining)).rounded(.up))
        return line + ", about \(left < 120 ? "\(left)s" : "\(left / 60)m") left"
    }
}

/// Decides when `grepvine topology --wait` ends.
struct QuietCondition {
    /// When each node was first seen that has not asked to join.
    private var firstSeen: [String: Duration] = [:]
    /// When each node was last about to join. A node that learns of its admission before the
    /// reporting member does is briefly neither waiting nor a member.
    private var expected: [String: Duration] = [:]

    /// The time that a node that was started just before the command has to appear in gossip.
    private static let discoveryTime = Duration.seconds(3)
    /// The time that a node has from then on to ask for admission.
    private static let requestTime = Duration.seconds(10)

    /// Whether nothing is moving, and no node is about to join.
    mutating func holds(in report: TopologyReport, at elapsed: Duration) -> Bool {
        var isQuiet = report.topology.plan == nil && elapsed >= Self.discoveryTime
        for node in report.waiting {
            expected[node.name] = node.admission == .automatic ? elapsed : nil
            switch node.admission {
            case .automatic: isQuiet = false
            case .manual, .refused: break
            case .notRequested:
                let since = firstSeen[node.name] ?? elapsed
                firstSeen[node.name] = since
                if elapsed - since < Self.requestTime { isQuiet = false }
            }
        }
        for member in report.topology.members { expected[member.name] = nil }
        return isQuiet && expected.values.allSatisfy { elapsed - $0 >= Self.requestTime }
    }
}
