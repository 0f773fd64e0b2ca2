import GrepvineDistCore
import GrepvineReports

extension ClusterHealth {
    private static let limitNote =
        "\nlimit is 3/4 of --max-memory; the rest is reserved for compaction\n"

    func text(_ layout: TextLayout = .standard) -> String {
        var text = isHealthy ? "healthy\n" : "unhealthy\n"
        for line in problems + warnings { text += layout.paragraph(line, prefix: "  ", indent: 4) }
        guard !nodes.isEmpty else { return text }
        let columns = [
            "name", "state", "address", "keys", "memory", "limit", "recovering", "hints",
            "last sync",
        ]
        return text + "\n" + layout.paragraph(title)
            + layout.table(columns, nodes.map(\.row), leftAligned: 3, split: 3)
            + (nodes.contains { $0.health?.memoryLimit != nil } ? Self.limitNote : "")
    }
}

extension ClusterHealth.MemberHealth {
    fileprivate var row: [String] {
        [
            member.name, member.liveness.rawValue, "\(member.address)",
            health.map { BenchReport.grouped($0.keys) } ?? "-",
            health.map { ByteSizeFormat.approximate($0.memory) } ?? "-",
            health?.memoryLimit.map { ByteSizeFormat.approximate($0) } ?? "-",
            "\(member.recoveringPartitions)", repair.map { "\($0.hints)" } ?? "-", lastSyncText,
        ]
    }

    /// How long ago anti-entropy last found the member in sync with its reachable replicas, for the
    /// partition where that is longest ago.
    private var lastSyncText: String {
        guard let repair, repair.partitions > 0 else { return "-" }
        return repair.maxTimeSinceInSync.map { "\($0.wholeMilliseconds / 1000)s ago" } ?? "not yet"
    }
}
