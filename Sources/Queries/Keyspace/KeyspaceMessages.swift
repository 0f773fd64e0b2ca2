import GrepvineDistCore
package import GrepvineReplication
import GrepvineStorage

/// Requests the number of live keys in a set of partitions, a page of their keys, or their totals.
package struct KeyspaceQueryMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.keys

    enum Query: Equatable {
        case count(PartitionSet)
        /// Lists about `limit` keys with the prefixes, if any, in those partitions, from `cursor`.
        /// The reply's cursor is 0 if no key is left.
        case page(cursor: UInt64, limit: UInt32, kind: UInt8?, KeyPrefixes?, PartitionSet)
        /// Takes one step of `LocalKeyTotals`. The reply's cursor is 0 if no key is left.
        /// Without partitions, it asks for the hot keys instead.
        case totals(cursor: UInt64, StatisticsQuery, PartitionSet)

        /// The partitions that the receiver must be able to serve.
        var partitions: [Partition] {
            switch self {
            case .count(let partitions), .page(_, _, _, _, let partitions): partitions.elements
            case .totals(_, _, let partitions): partitions.elements
            }
        }
    }

    var query: Query
    /// Whether an owner that may have missed writes should reply anyway. Set when no up-to-date
    /// owner is available.
    var allowsStale = false
    /// Whether the reply counts towards a quorum, so that the rules of a read decide who may reply.
    var isForQuorum = false

    private static let allowsStale: UInt8 = 0x80
    private static let isForQuorum: UInt8 = 0x40

    init(_ query: Query, allowsStale: Bool = false, isForQuorum: Bool = false) {
        self.isForQuorum = isForQuorum
        self.query = query
        self.allowsStale = allowsStale
    }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 144)
        let flag = (allowsStale ? Self.allowsStale : 0) | (isForQuorum ? Self.isForQuorum : 0)
        switch query {
        case .count(let partitions):
            body.write(0 | flag)
            partitions.write(to: &body)
        case .page(let cursor, let limit, let kind, let prefixes, let partitions):
            body.write((prefixes == nil ? 4 : 2) | flag)
            body.write(cursor)
            body.write(limit)
            partitions.write(to: &body)
            if let prefixes { body.write(uint16Prefixed: prefixes.encoded) }
            if let kind { body.write(kind) }
        case .totals(let cursor, let query, let partitions):
            body.write(3 | flag)
            body.write(cursor)
            partitions.write(to: &body)
            body.write(uint16Prefixed: query.prefix)
            body.write(UInt8(clamping: query.limit))
            // The flag keeps a truncated message from selecting all keys.
            body.write(UInt8(query.restriction?.scope == nil ? 0 : 1))
            query.restriction?.scope?.write(to: &body)
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let kind = reader.readUInt8() else { return nil }
        allowsStale = kind & Self.allowsStale != 0
        isForQuorum = kind & Self.isForQuorum != 0
        let form = kind & ~(Self.allowsStale | Self.isForQuorum)
        switch form {
        case 0:
            guard let partitions = PartitionSet(reading: &reader) else { return nil }
            query = .count(partitions)
        case 2, 4:
            guard let cursor = reader.readUInt64(), let limit = reader.readUInt32(),
                let partitions = PartitionSet(reading: &reader)
            else { return nil }
            let encoded = form == 2 ? reader.readUInt16Prefixed() : nil
            let prefixes = encoded.flatMap { KeyPrefixes(encoded: Array($0)) }
            guard prefixes != nil || form == 4 else { return nil }
            query = .page(
                cursor: cursor, limit: limit, kind: reader.readUInt8(), prefixes, partitions)
        case 3:
            guard let cursor = reader.readUInt64(), let partitions = PartitionSet(reading: &reader),
                let prefix = reader.readUInt16Prefixed(), let limit = reader.readUInt8(),
                let hasScope = reader.readUInt8()
            else { return nil }
            var statistics = StatisticsQuery(prefix: Array(prefix), limit: Int(limit))
            if hasScope != 0 {
                guard let scope = KeyScope(reading: &reader) else { return nil }
                statistics.restriction = GrepRestriction(onReplicas: scope)
            }
            query = .totals(cursor: cursor, statistics, partitions)
        default: return nil
        }
        guard reader.remaining == 0 else { return nil }
    }
}

extension KeyspaceQueryResult: DecodablePeerMessage {
    package static let kind = PeerMessageKind.keysReply

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 24 + keys.count * 24)
        body.write(count)
        body.write(cursor)
        body.write(UInt32(keys.count))
        for key in keys { body.write(uint16Prefixed: key.bytes) }
        body.write(raw: ranking.encoded)
        for (type, totals) in totals.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
            body.write(type.rawValue)
            for number in [totals.keys, totals.expiringKeys, totals.bytes] { body.write(number) }
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        self.init()
        var reader = ByteReader(Array(body))
        guard let count = reader.readUInt64(), let cursor = reader.readUInt64(),
            let keys = reader.readUInt32(), Int(keys) <= reader.remaining / 2
        else { return nil }
        self.count = count
        self.cursor = cursor
        for _ in 0..<keys {
            guard let key = reader.readUInt16Prefixed() else { return nil }
            self.keys.append(GrepvineKey(Array(key)))
        }
        guard let ranking = KeyRanking(reading: &reader) else { return nil }
        self.ranking = ranking
        while let type = reader.readUInt8() {
            guard let keys = reader.readUInt64(), let expiring = reader.readUInt64(),
                let bytes = reader.readUInt64()
            else { return nil }
            totals[GrepvineContentType(rawValue: type)] = PrefixStatistics.Totals(
                keys: keys, expiringKeys: expiring, bytes: bytes)
        }
    }
}
