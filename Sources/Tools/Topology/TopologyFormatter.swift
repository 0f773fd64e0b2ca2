import GrepvineDistCore
import GrepvineReports

extension TopologyFormatter {
    func text(_ layout: TextLayout = .standard) -> String {
        var text = layout.paragraph(
            "cluster \(topology.cluster), epoch \(topology.epoch), replicas \(topology.replicas)")
        if let plan = topology.plan {
            text += layout.paragraph(
                "\(plan.isRollback ? "rolling back" : "rebalancing"): \(topology.remainingMoves) of"
                    + " \(plan.moveCount.counted("move")) left, \(topology.rebalance.moves.count)"
                    + " in the joint phase")
        } else {
            text += "nothing is moving\n"
        }
        func item(_ line: String) -> String { layout.paragraph(line, prefix: "  ", indent: 4) }
        for obstacle in report.obstacles { text += item("held up: \(obstacle)") }
        text += "\n" + table(layout)
        if !report.waiting.isEmpty { text += "\nwaiting to join:\n" }
        for node in report.waiting {
            text += item("\(node.name) at \(node.address): \(node.reason)")
        }
        return text
    }

    /// Returns the text for the report of a change that was not made.
    func previewText(_ layout: TextLayout = .standard) -> String {
        let moves = topology.remainingMoves.counted("move, which copies", "moves, which copy")
        let summary =
            "the change needs \(moves) about"
            + " \(ByteSizeFormat.approximate(remainingBytes)); nothing was changed"
        return layout.paragraph(summary) + "\n" + table(layout)
    }

    private func table(_ layout: TextLayout) -> String {
        let columns = [
            "name", "state", "condition", "address", "zone", "council", "weight", "partitions",
            "share", "target", "share", "data",
        ]
        let current = rows.map(\.partitions).reduce(0, +)
        let target = rows.map(\.targetPartitions).reduce(0, +)
        let cells = rows.map { row -> [String] in
            [
                row.reported.name, row.state, row.reported.condition.rawValue,
                "\(row.address)", row.zone.isEmpty ? "-" : row.zone,
                row.council ? "yes" : "no", "\(row.weight)", "\(row.partitions)",
                Self.percent(row.partitions, of: current), "\(row.targetPartitions)",
                Self.percent(row.targetPartitions, of: target),
                row.reported.dataBytes.map(ByteSizeFormat.approximate) ?? "-",
            ]
        }
        return layout.table(columns, cells, leftAligned: 6, split: 6)
    }

    private static func percent(_ part: Int, of whole: Int) -> String {
        Int64((part * 1000 + whole / 2) / max(1, whole)).fixedPoint(decimals: 1) + "%"
    }
}
