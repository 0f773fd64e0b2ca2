package import GrepvineDistCore
import GrepvineJSON

extension PrefixStatistics {
    /// The totals of each type that occurs, in the order of the types' names.
    package var totalsByName: [(name: String, totals: Totals)] {
        var named: [String: Totals] = [:]
        for (type, totals) in types { named[type.recordName, default: Totals()].add(totals) }
        return named.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// The names of `reasons`, in the order of `IncompleteReason.allCases`.
    package var reasonNames: [String] {
        GrepSummary.IncompleteReason.allCases.filter(reasons.contains).map(\.name)
    }

    /// The output of `grepvine stats --json` and `/v1/stats`.
    package var json: String {
        JSONWriter.line { json in
            json.member("complete", isComplete)
            json.member("missing_partitions", missingPartitions)
            json.member("reasons", reasonNames)
            total.writeMembers(to: &json)
            json.object("types") { json in
                for (name, totals) in totalsByName {
                    json.object(name) { totals.writeMembers(to: &$0) }
                }
            }
        }
    }
}

extension PrefixStatistics.Totals {
    fileprivate func writeMembers(to json: inout JSONWriter) {
        json.member("keys", keys)
        json.member("expiring_keys", expiringKeys)
        json.member("bytes", bytes)
    }
}
