/// The hottest keys, the largest keys and the largest prefixes, in a form that can be merged.
package struct KeyRanking: Hashable, Sendable {
    package struct Row: Hashable, Sendable {
        /// Bytes, or requests in 1,000 seconds.
        package var amount: UInt64
        /// The number of keys or samples.
        package var count: UInt64
        package var type: GrepvineContentType

        package init(amount: UInt64 = 0, count: UInt64 = 0, type: GrepvineContentType = .bytes) {
            (self.amount, self.count, self.type) = (amount, count, type)
        }

        package mutating func add(_ other: Row) {
            (amount, count) = (amount &+ other.amount, count &+ other.count)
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
        (prefixes, isTruncated) = (Self.top(Self.maxPrefixes / 16, of: prefixes), true)
    }

    package mutating func keepTop(_ limit: Int) {
        hot = Self.top(limit, of: hot)
        largest = Self.top(limit, of: largest)
        prefixes = Self.top(limit, of: prefixes)
    }

    package var encoded: [UInt8] {
        var body = ByteWriter()
        body.write(requestRate)
        body.write(UInt8(isTruncated ? 1 : 0))
        for rows in [hot, largest, prefixes] {
            body.write(UInt32(rows.count))
            for (key, row) in Self.sorted(rows) {
                body.write(uint16Prefixed: key.bytes)
                body.write(row.amount, row.count)
                body.write(row.type.rawValue)
            }
        }
        return body.bytes
    }

    package init?(reading reader: inout ByteReader) {
        guard let rate = reader.readUInt64(), let flag = reader.readUInt8(),
            let hot = Self.readRows(&reader), let largest = Self.readRows(&reader),
            let prefixes = Self.readRows(&reader)
        else { return nil }
        (self.hot, self.largest, self.prefixes) = (hot, largest, prefixes)
        (requestRate, isTruncated) = (rate, flag != 0)
    }

    private static func readRows(_ reader: inout ByteReader) -> [GrepvineKey: Row]? {
        guard let length = reader.readUInt32() else { return nil }
        var rows: [GrepvineKey: Row] = [:]
        for _ in 0..<length {
            guard let key = reader.readUInt16Prefixed(), let amount = reader.readUInt64(),
                let count = reader.readUInt64(), let type = reader.readUInt8()
            else { return nil }
            rows[GrepvineKey(Array(key))] = Row(
                amount: amount, count: count, type: .init(rawValue: type))
        }
        return rows
    }
}

/// A report embeds the packed form, in which nodes exchange thousands of rows.
extension KeyRanking: Codable {
    package init(from decoder: any Decoder) throws {
        self = try decoder.decode([UInt8].self) { bytes in
            var reader = ByteReader(bytes)
            return Self(reading: &reader)
        }
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(encoded)
    }
}
