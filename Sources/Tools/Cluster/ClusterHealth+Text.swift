import GrepvineDistCore
import GrepvineReports

extension ClusterHealth {
    private static let limitNote =
        "\nlimit is 7/8 of --max-memory; the rest is reserved for compaction\n"

    func text(_ layout: TextLayout = .standard) -> String {
        var text = isHealthy ? "healthy\n" : "unhealthy\n"
        for line in problems + warnings { text += layout.paragraph(line, prefix: "  ", indent: 4) }
        guard !nodes.isEmpty else { return text }
        let columns = [
            "name", "state", "address", "keys", "memory", "limit", "recovering", "hints",
            "last sync",
        ]
        text += "\n" + layout.paragraph(title)
        return text + layout.table(columns, nodes.map(\.row), leftAligned: 3, split: 3)
            + (nodes.contains { $0.health?.memoryLimit != nil } ? Self.limitNote : "")
            + memoryTable(layout) + compressionTable(layout) + ratios(layout)
    }

    /// Shows those ratios of the whole cluster that are defined.
    private func ratios(_ layout: TextLayout) -> String {
        func line(_ name: String, _ ratio: Double, of whole: String) -> String {
            guard let tenths = Int64(exactly: (ratio * 1000).rounded()) else { return "" }
            return layout.paragraph("\(name): \(tenths.fixedPoint(decimals: 1))% of \(whole)")
        }
        let text =
            line("hit ratio", recentReads.hitRatio, of: "the reads in the last 5 minutes")
            + line("recently evicted", recentReads.evictedMissRatio, of: "the misses")
            + line("indexed", indexedRatio, of: "the stored bytes")
        return text.isEmpty ? "" : "\n" + text
    }

    /// Shows the size of the data on the members that have compressed values.
    private func compressionTable(_ layout: TextLayout) -> String {
        var rows: [[String]] = []
        for node in nodes {
            guard let health = node.health, health.storedBytes < health.originalBytes else {
                continue
            }
            let sizes = [health.storedBytes, health.originalBytes]
            rows.append([node.member.name] + sizes.map { ByteSizeFormat.approximate($0) })
        }
        guard !rows.isEmpty else { return "" }
        return "\n" + layout.table(["data", "stored", "original"], rows, leftAligned: 1, split: 2)
    }

    /// Shows what holds each member's memory. A part of a total is shown only while it is in use.
    private func memoryTable(_ layout: TextLayout) -> String {
        var columns: [String] = []
        for use in nodes.flatMap({ $0.health?.memoryUses ?? [] }) where !columns.contains(use.name)
        {
            if use.bytes > 0 || !use.name.contains(".") { columns.append(use.name) }
        }
        guard columns.count > 1 else { return "" }
        let rows = nodes.map { node in [node.member.name] + columns.map(node.memoryText) }
        let split = columns.firstIndex { $0.contains(".") } ?? columns.count / 2
        return "\n" + layout.table(["memory"] + columns, rows, leftAligned: 1, split: split + 1)
    }
}

extension ClusterHealth.MemberHealth {
    fileprivate var row: [String] {
        [
            member.name, member.liveness.rawValue, "\(member.address)",
            health.map { $0.keys.grouped } ?? "-",
            health.map { ByteSizeFormat.approximate($0.memory) } ?? "-",
            health?.memoryLimit.map { ByteSizeFormat.approximate($0) } ?? "-",
            "\(member.recoveringPartitions)", repair.map { "\($0.hints)" } ?? "-", lastSyncText,
        ]
    }

    fileprivate func memoryText(of name: String) -> String {
        let use = health?.memoryUses.first { $0.name == name }
        return use.map { ByteSizeFormat.approximate($0.bytes) } ?? "-"
    }

    /// How long ago anti-entropy last found the member in sync with its reachable replicas, for the
    /// partition where that is longest ago.
    private var lastSyncText: String {
        guard let repair, repair.partitions > 0 else { return "-" }
        return repair.maxTimeSinceInSync.map { "\($0.wholeMilliseconds / 1000)s ago" } ?? "not yet"
    }
}
