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
            json.members(of: self, except: ["types", "ranking", "reasons"])
            json.member("reasons", reasonNames)
            json.members(of: total)
            json.object("types") { json in
                for (name, totals) in totalsByName { json.member(name, encoding: totals) }
            }
        }
    }
}

extension TopKeys {
    /// The output of `grepvine top --json` and `/v1/top`.
    package var json: String {
        JSONWriter.line { json in
            json.member("complete", isComplete)
            json.objects("hot", of: hot) { json, row in
                json.member("key", orBase64: "key_bytes", row.key.bytes)
                json.member("requests_per_second", row.requestsPerSecond)
                json.member("share", row.share)
            }
            json.objects("largest", of: largest) { json, row in
                json.member("key", orBase64: "key_bytes", row.key.bytes)
                json.member("type", row.contentType.recordName)
                json.member("bytes", row.bytes)
            }
            json.objects("prefixes", of: prefixes) { json, row in
                json.member("prefix", orBase64: "prefix_bytes", row.prefix.bytes)
                json.member("keys", row.keys)
                json.member("bytes", row.bytes)
            }
        }
    }
}
