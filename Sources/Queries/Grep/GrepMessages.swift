package import GrepvineDistCore
package import GrepvineNodeCore
package import GrepvineScan
import GrepvineTransport

/// Starts a search of the given partitions on a replica, which replies with the first batch.
package struct GrepOpenMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.grepOpen
    package static let layout = WireLayout(
        Self.init, \.partitions, \.after, \.position, \.query, \.allowsStale, \.level,
        \.allowsBehind, \.allowance, \.charge)

    var partitions: PartitionSet
    var after: GrepPosition?
    /// The position at which the previous page of the query ended.
    var position: GrepPosition?
    var query: GrepQuery
    /// Whether the replica should also search partitions in which it may have missed writes. Set
    /// when no better replica is available.
    var allowsStale = false
    /// The level of the read barrier that precedes the search (rule G5).
    var level = GrepvineConsistency.one
    /// Whether that barrier should also cover partitions in which the replica has missed writes.
    var allowsBehind = false
    /// The maximum size of the first batch; nil for no limit.
    var allowance: Int?
    var charge = QueryCharge()
}

/// A batch of one replica's hits in order, with the partitions that it did not search.
package struct GrepBatchMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.grepBatch
    package static let layout = WireLayout(
        Self.init, \.number, \.state, \.skipped, \.work, \.isTruncated, \.isBudgetExhausted,
        \.neededBytes, \.hits)

    /// Sequence number of the batch, starting at 0.
    var number: UInt64 = 0
    var state: SearchState
    var skipped = SkippedPartitions()
    /// Search statistics; sent with the last batch.
    var work = SearchStats()
    /// Whether lines of the last document were dropped to fit the batch into a frame.
    var isTruncated = false
    /// Whether a search in progress has used up its byte budget.
    var isBudgetExhausted = false
    /// The size of the next hit if it did not fit into the allowance, or else 0.
    var neededBytes = 0
    var hits: HitList = []

    package var isValid: Bool { neededBytes <= FrameHeader.maxFrameSize }
}

/// Requests the batch with the given sequence number.
package struct GrepNextMessage: DecodablePeerMessage, WireStruct {
    package static let kind = PeerMessageKind.grepNext
    package static let layout = WireLayout(Self.init, \.batch, \.allowance)

    package var batch: UInt64
    /// The maximum size of the following batches; nil for no limit.
    var allowance: Int?
}

extension SearchState: WireValue {}

extension GrepvineConsistency: WireValue {}

extension GrepPosition: WireValue {
    package func write(to body: inout ByteWriter) {
        body.write(fields: key, rank, line, matchingLines)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        // Unlike other keys, this one may be empty: that position precedes all documents.
        let length = Int(try body.read(UInt16.self))
        let key = try body.read(count: length) { GrepvineKey([UInt8](copying: $0)) }
        return try Self(key: key, rank: body.read(), line: body.read(), matchingLines: body.read())
    }
}

extension SearchStats: WireValue {
    package func write(to body: inout ByteWriter) { fields.write(to: &body) }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read([UInt64].self) { $0.count == fieldCount ? Self(fields: $0) : nil }
    }
}

/// A query keeps the encoding of a client's request, followed by the keys that its user may read.
extension GrepQuery: WireValue {
    package func write(to body: inout ByteWriter) {
        Request.grep(self).encoded().write(to: &body)
        scope.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var query = try body.read([UInt8].self) { bytes -> Self? in
            let request = bytes.withUnsafeBytes { try? Request(decoding: $0) }
            return if case .grep(let query)? = request { query } else { nil }
        }
        query.restriction = try body.read(KeyScope?.self).map(GrepRestriction.init(onReplicas:))
        return query
    }
}

/// A list of hits has no length, so it must be the last field of its message.
extension HitList: WireValue {
    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        try body.read(count: body.byteCount) { $0.withUnsafeBytes(Self.init(decoding:)) }
    }
}
