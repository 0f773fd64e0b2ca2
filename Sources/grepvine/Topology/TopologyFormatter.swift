import GrepvineDistCore
import GrepvineFrontends

/// The text forms of a topology report.
extension TopologyFormatter {
    var text: String {
        var text =
            "cluster \(topology.cluster), epoch \(topology.epoch), replicas \(topology.replicas)\n"
        if let plan = topology.plan {
            text +=
                "\(plan.isRollback ? "rolling back" : "rebalancing"): \(topology.remainingMoves) of"
                + " \(plan.moveCount) moves left, \(topology.rebalance.moves.count) in the joint"
                + " phase\n"
        } else {
            text += "nothing is moving\n"
        }
        for obstacle in report.obstacles { text += "  held up: \(obstacle)\n" }
        text += "\n" + table
        if !report.waiting.isEmpty { text += "\nwaiting to join:\n" }
        for node in report.waiting { text += "  \(node.name) at \(node.address): \(node.reason)\n" }
        return text
    }

    /// The text for the report of a change that was not made.
    var previewText: String {
        "the change needs \(topology.remainingMoves) moves, which copy about"
            + " \(ByteSizeFormat.approximate(remainingBytes)); nothing was changed\n\n" + table
    }

    private var table: String {
        let columns = [
            "name", "state", "condition", "address", "zone", "council", "weight", "partitions",
            "share", "target", "share", "data",
        ]
        let (current, target) = (rows.map(\.current).reduce(0, +), rows.map(\.target).reduce(0, +))
        let cells = rows.map { row -> [String] in
            [
                row.state.name, "\(row.member.state)", row.state.condition.rawValue,
                "\(row.member.address)", row.member.zone.isEmpty ? "-" : row.member.zone,
                row.isInCouncil ? "yes" : "no", "\(row.member.weight)", "\(row.current)",
                Self.percent(row.current, of: current), "\(row.target)",
                Self.percent(row.target, of: target),
                row.state.dataBytes.map(ByteSizeFormat.approximate) ?? "-",
            ]
        }
        return TextTable.text([columns] + cells, leftAligned: 6)
    }

    private static func percent(_ part: Int, of whole: Int) -> String {
        let tenths = (part * 1000 + whole / 2) / whole
        return "\(tenths / 10).\(tenths % 10)%"
    }

}
