/// The keys that a request for statistics counts.
package struct StatisticsQuery: Hashable, Sendable {
    package var prefix: [UInt8]
    /// The limits of the user who sent the query; nil if there are none.
    package var restriction: GrepRestriction?
    /// The number of rows in each table of the ranking; 0 for no ranking.
    package var limit: Int
    /// Whether the stored keys are counted. If not, the result has only the hot keys.
    package var includesSizes: Bool

    package static let limits = 1...100

    package init(prefix: [UInt8], limit: Int = 0, includesSizes: Bool = true) {
        self.prefix = prefix
        self.includesSizes = includesSizes
        self.limit = min(limit, Self.limits.upperBound)
    }
}

/// The number and size of the live keys with a prefix. Each key is counted on one replica.
package struct PrefixStatistics: Hashable, Sendable, Validated {
    /// The sums over a group of keys. They saturate instead of overflowing.
    package struct Totals: Hashable, Sendable, Codable {
        package var keys: UInt64
        package var expiringKeys: UInt64
        /// The lengths of the keys and of their stored values.
        package var bytes: UInt64

        package init(keys: UInt64 = 0, expiringKeys: UInt64 = 0, bytes: UInt64 = 0) {
            self.keys = keys
            self.expiringKeys = expiringKeys
            self.bytes = bytes
        }

        package mutating func add(_ other: Totals) {
            keys += min(other.keys, .max - keys)
            expiringKeys += min(other.expiringKeys, .max - expiringKeys)
            bytes += min(other.bytes, .max - bytes)
        }
    }

    /// The totals of each content type that occurs, without distinction of chunked collections.
    package var types: [GrepvineContentType: Totals] = [:]
    package var ranking = KeyRanking()
    /// The number of partitions, out of 1,024, whose keys were not counted.
    package var missingPartitions = 0
    /// The reasons that the totals are incomplete; empty if they are complete.
    package var reasons: Set<GrepSummary.IncompleteReason> = []

    package init() {}

    package var isComplete: Bool { missingPartitions == 0 && reasons.isEmpty }

    package var total: Totals { types.values.reduce(into: Totals()) { $0.add($1) } }

    package mutating func add(_ others: [GrepvineContentType: Totals]) {
        for (type, totals) in others { types[type, default: Totals()].add(totals) }
    }

    package var isValid: Bool { missingPartitions <= Partition.count }
}
