import Grepvine
import GrepvineDistCore
import GrepvineReports

extension Command {
    package static let stats = Command(
        "stats", arguments: "[PREFIX]", arity: 0...1,
        summary: "Count the keys with a prefix, and their bytes.",
        details: [
            "Shows for each type the number of keys, those with an expiry, and the bytes of keys"
                + " and values. Each key is counted once, however many replicas it has. Exit code"
                + " 3 means that the totals are incomplete."
        ]
    ) { invocation in
        let prefix = try GrepvineKey.checkedPrefix(invocation.arguments.first?.bytes ?? [])
        let query = StatisticsQuery(prefix: prefix)
        let statistics = try await invocation.cluster.use { try await $0.statistics(query) }
        invocation.print(statistics.table, json: statistics.json)
        guard let warning = statistics.warning else { return .success }
        invocation.console.warn(warning)
        return .partial
    }
}

extension PrefixStatistics {
    var table: String {
        let rows = (totalsByName + [(name: "total", totals: total)]).map { name, totals in
            [name, "\(totals.keys)", "\(totals.expiringKeys)", "\(totals.bytes)"]
        }
        return TextTable.text([["type", "keys", "expiring", "bytes"]] + rows, leftAligned: 1)
    }

    /// The explanation of incomplete totals; nil if they are complete.
    var warning: String? {
        guard !isComplete else { return nil }
        let causes = GrepSummary.IncompleteReason.allCases.filter(reasons.contains).map { reason in
            switch reason {
            case .unreachable where missingPartitions == 0: "the requests of a node are missing"
            case .unreachable: "too few replicas are reachable"
            case .deadline: "timed out (--timeout)"
            case .stale: "some keys were counted on replicas that may have missed writes"
            case .groups: "too many prefixes, so their totals may be too low"
            case .bytes, .overloaded, .unreadable: reason.name
            }
        }
        let missing = "\(missingPartitions) of \(Partition.count) partitions not counted: "
        return "incomplete: " + (missingPartitions > 0 ? missing : "")
            + causes.joined(separator: "; ")
    }
}
