package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineStorage

/// Requests the number of live keys in a set of partitions, a page of their keys, or their totals.
package struct KeyspaceQueryMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.keys
    package static let layout = WireLayout(
        Self.init, \.query, \.allowsStale, \.isForTransaction, \.level)

    enum Query: Equatable, WireValue {
        case count(PartitionSet, database: UInt8 = 0)
        /// Lists about `limit` keys with the prefixes, if any, in those partitions, from `cursor`.
        /// The reply's cursor is 0 if no key is left.
        case page(cursor: UInt64, limit: UInt32, kind: UInt8?, KeyPrefixes?, PartitionSet)
        /// Takes one step of `LocalKeyTotals`. The reply's cursor is 0 if no key is left.
        /// Without partitions, it asks for the hot keys instead.
        case totals(cursor: UInt64, StatisticsQuery, PartitionSet)

        /// The partitions that the receiver must be able to serve.
        var partitions: [Partition] {
            switch self {
            case .count(let set, _), .page(_, _, _, _, let set), .totals(_, _, let set):
                set.elements
            }
        }

        func write(to body: inout ByteWriter) {
            switch self {
            case .count(let partitions, let database): body.write(case: 0, partitions, database)
            case .page(let cursor, let limit, let kind, let prefixes, let partitions):
                body.write(case: 1, cursor, limit, kind, prefixes, partitions)
            case .totals(let cursor, let query, let partitions):
                body.write(case: 2, cursor, query, partitions)
            }
        }

        static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
            switch try body.read(UInt8.self) {
            case 0: try .count(body.read(), database: body.read())
            case 1:
                try .page(
                    cursor: body.read(), limit: body.read(), kind: body.read(), body.read(),
                    body.read())
            case 2: try .totals(cursor: body.read(), body.read(), body.read())
            default: throw MalformedMessage()
            }
        }
    }

    var query: Query
    /// Whether an owner that may have missed writes should reply anyway. Set when no up-to-date
    /// owner is available.
    var allowsStale = false
    /// Whether the keys decide what is written, so that the rules of a read decide who may reply.
    var isForTransaction = false
    /// The level of the read barrier that precedes the answer (rule G5).
    var level = GrepvineConsistency.one
}

/// The reply of an owner whose read barrier has found no quorum for some of the partitions.
package struct KeyspaceDeclineMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.keysDeclined
    package static let layout = WireLayout(Self.init, \.partitions)

    var partitions: PartitionSet
}

extension KeyspaceQueryResult: DecodablePeerMessage, WireStruct {
    package static let kind = PeerMessageKind.keysReply
    package static let layout = WireLayout(
        Self.init, \.count, \.keys, \.cursor, \.totals, \.ranking)

    private init(
        _ count: UInt64, _ keys: [GrepvineKey], _ cursor: UInt64,
        _ totals: [GrepvineContentType: PrefixStatistics.Totals], _ ranking: KeyRanking
    ) {
        self.init(count: count, keys: keys, cursor: cursor)
        self.totals = totals
        self.ranking = ranking
    }
}

extension PrefixStatistics.Totals: WireStruct {
    package static let layout = WireLayout(Self.init, \.keys, \.expiringKeys, \.bytes)
}

extension KeyPrefixes: WireValue {
    package func write(to body: inout ByteWriter) { encoded.write(to: &body) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read([UInt8].self, Self.init(encoded:))
    }
}

extension StatisticsQuery: WireValue {
    package var isValid: Bool { prefix.count <= GrepvineKey.maxLength }

    package func write(to body: inout ByteWriter) {
        body.write(fields: prefix, UInt8(clamping: limit), restriction?.scope)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var query = try Self(prefix: body.read(), limit: Int(body.read(UInt8.self)))
        query.restriction = try body.read(KeyScope?.self).map(GrepRestriction.init(onReplicas:))
        return query
    }
}
