/// The hottest keys, the largest keys and the largest prefixes of a cluster, in descending order.
package struct TopKeys: Sendable {
    /// Estimates for about the last minute. `share` is the fraction, from 0 to 1, of the requests
    /// for all selected keys.
    package let hot: [(key: GrepvineKey, requestsPerSecond: Double, share: Double)]
    /// The size of each key with its value, without compression and replicas.
    package let largest: [(key: GrepvineKey, contentType: GrepvineContentType, bytes: Int)]
    /// The totals by the next `:` or `/` after the selected prefix. Keys that have neither are
    /// counted under the selected prefix itself.
    package let prefixes: [(prefix: GrepvineKey, keys: Int, bytes: Int)]
    /// Whether all nodes, partitions and prefixes were counted.
    package let isComplete: Bool

    package init(_ statistics: PrefixStatistics, prefix: [UInt8]) {
        let ranking = statistics.ranking
        let total = Double(max(1, ranking.requestRate))
        hot = KeyRanking.sorted(ranking.hot).map { key, row in
            let rate = Double(row.amount)
            return (key, rate / 1000, rate / total)
        }
        largest = KeyRanking.sorted(ranking.largest).map { key, row in
            (key, row.type, Int(clamping: row.amount))
        }
        prefixes = KeyRanking.sorted(ranking.prefixes).map { name, row in
            (GrepvineKey(prefix + name.bytes), Int(clamping: row.count), Int(clamping: row.amount))
        }
        isComplete = statistics.isComplete
    }
}
