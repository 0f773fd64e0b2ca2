/// The hottest keys, the largest keys and the largest prefixes, in a form that can be merged.
package struct KeyRanking: Hashable, Sendable {
    package struct Row: Hashable, Sendable {
        /// Bytes, or requests in 1,000 seconds.
        package var amount: UInt64
        /// The number of keys or samples.
        package var count: UInt64
        package var type: GrepvineContentType

        package init(amount: UInt64 = 0, count: UInt64 = 0, type: GrepvineContentType = .bytes) {
            self.amount = amount
            self.count = count
            self.type = type
        }

        package mutating func add(_ other: Row) {
            amount = amount &+ other.amount
            count = count &+ other.count
        }
    }

    package var hot: [GrepvineKey: Row] = [:]
    package var largest: [GrepvineKey: Row] = [:]
    /// The totals by the part of the key that follows the query's prefix, up to a separator.
    package var prefixes: [GrepvineKey: Row] = [:]
    /// The requests in 1,000 seconds for all selected keys.
    package var requestRate: UInt64 = 0
    /// Whether prefixes were dropped, so that the totals of the others may be too low.
    package private(set) var isTruncated = false

    package static let maxPrefixes = 4096

    package init() {}

    static func sorted(_ rows: [GrepvineKey: Row]) -> [(key: GrepvineKey, value: Row)] {
        rows.sorted { ($1.value.amount, $0.key) < ($0.value.amount, $1.key) }
    }

    package static func top(_ limit: Int, of rows: [GrepvineKey: Row]) -> [GrepvineKey: Row] {
        Dictionary(uniqueKeysWithValues: sorted(rows).prefix(limit).map { ($0.key, $0.value) })
    }

    /// Adds the ranking of other partitions, or of another node's requests.
    package mutating func add(_ other: KeyRanking) {
        for (key, row) in other.hot { hot[key, default: Row()].add(row) }
        for (key, row) in other.prefixes { prefixes[key, default: Row()].add(row) }
        for (key, row) in other.largest { largest[key] = row }
        requestRate &+= other.requestRate
        isTruncated = isTruncated || other.isTruncated
        trim()
    }

    /// Drops the smallest keys and prefixes if there are too many.
    package mutating func trim() {
        largest = Self.top(StatisticsQuery.limits.upperBound, of: largest)
        guard prefixes.count > Self.maxPrefixes else { return }
        prefixes = Self.top(Self.maxPrefixes / 16, of: prefixes)
        isTruncated = true
    }

    package mutating func keepTop(_ limit: Int) {
        hot = Self.top(limit, of: hot)
        largest = Self.top(limit, of: largest)
        prefixes = Self.top(limit, of: prefixes)
    }
}

/// Unlike other keys, the name of a prefix may be empty.
extension KeyRanking: WireValue {
    package func write(to body: inout ByteWriter) {
        body.write(requestRate)
        isTruncated.write(to: &body)
        for rows in [hot, largest, prefixes] {
            body.write(UInt32(rows.count))
            for (key, row) in Self.sorted(rows) {
                key.write(to: &body)
                body.write(row.amount, row.count)
                row.type.write(to: &body)
            }
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var ranking = Self()
        ranking.requestRate = try body.read()
        ranking.isTruncated = try body.read()
        for table in [\Self.hot, \.largest, \.prefixes] {
            for _ in 0..<(try body.read(UInt32.self)) {
                let length = Int(try body.read(UInt16.self))
                let key = try body.read(count: length) { GrepvineKey([UInt8](copying: $0)) }
                let row = try Row(amount: body.read(), count: body.read(), type: body.read())
                ranking[keyPath: table][key] = row
            }
        }
        return ranking
    }
}

/// A report embeds the packed form, in which nodes exchange thousands of rows.
extension KeyRanking: Codable {
    package init(from decoder: any Decoder) throws {
        self = try decoder.decode([UInt8].self) { $0.withRawSpan { Self(wireBytes: $0) } }
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(wireBytes)
    }
}
