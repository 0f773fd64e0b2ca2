import GrepvineDistCore
package import GrepvineReplication
import GrepvineScan
import GrepvineTransport

/// Starts a search of the given partitions on a replica, which replies with the first batch.
package struct GrepOpenMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.grepOpen

    var partitions: PartitionSet
    var after: GrepPosition?
    /// The position at which the previous page of the query ended.
    var position: GrepPosition?
    var query: GrepQuery
    /// Whether the replica should also search partitions in which it may have missed writes. Set
    /// when no up-to-date replica is available.
    var allowsStale = false
    /// For a confirmation, the hits to confirm, in order. The replica replies only for keys of
    /// which it has a newer version (rule G5).
    var unconfirmed: [UnconfirmedHit]?
    /// The maximum size of the first batch; nil for no limit.
    var allowance: Int?

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 256)
        partitions.write(to: &body)
        var flags: UInt8 = (after == nil ? 0 : 1) | (position == nil ? 0 : 2)
        if unconfirmed != nil { flags |= 16 }
        if allowance != nil { flags |= 32 }
        body.write(flags | (allowsStale ? 4 : 0) | (query.scope == nil ? 0 : 8))
        after?.write(to: &body)
        position?.write(to: &body)
        query.scope?.write(to: &body)
        unconfirmed?.write(to: &body)
        if let allowance { body.write(UInt64(allowance)) }
        body.write(raw: Request.grep(query).encoded())
        return body.bytes
    }

    init(
        partitions: PartitionSet, after: GrepPosition?, position: GrepPosition? = nil,
        query: GrepQuery
    ) {
        self.partitions = partitions
        self.after = after
        self.position = position
        self.query = query
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let partitions = PartitionSet(reading: &reader),
            let flags = reader.readUInt8(), flags < 64
        else { return nil }
        let after = flags & 1 == 0 ? nil : GrepPosition(reading: &reader)
        let position = flags & 2 == 0 ? nil : GrepPosition(reading: &reader)
        guard flags & 1 == 0 || after != nil, flags & 2 == 0 || position != nil else { return nil }
        var scope: KeyScope?
        if flags & 8 != 0 {
            guard let read = KeyScope(reading: &reader) else { return nil }
            scope = read
        }
        let unconfirmed = flags & 16 == 0 ? nil : [UnconfirmedHit](reading: &reader)
        guard flags & 16 == 0 || unconfirmed != nil else { return nil }
        let allowance = flags & 32 == 0 ? nil : reader.readCount()
        guard flags & 32 == 0 || allowance != nil else { return nil }
        guard let rest = reader.read(count: reader.remaining),
            case .grep(let query)? = try? Array(rest).withUnsafeBytes({ try Request(decoding: $0) })
        else { return nil }
        self.init(
            partitions: partitions, after: after, position: position, query: query)
        allowsStale = flags & 4 != 0
        self.unconfirmed = unconfirmed
        self.allowance = allowance
        self.query.restriction = scope.map(GrepRestriction.init(onReplicas:))
    }
}

extension KeyScope {
    func write(to body: inout ByteWriter) {
        body.write(UInt32(entries.count))
        for entry in entries {
            body.write(entry.databases.rawValue)
            body.write(UInt32(entry.pattern.glob.count))
            body.write(raw: entry.pattern.glob)
        }
    }

    init?(reading reader: inout ByteReader) {
        guard let count = reader.readUInt32() else { return nil }
        var entries: [Entry] = []
        for _ in 0..<count {
            guard let databases = reader.readUInt16(), let length = reader.readUInt32(),
                let glob = reader.read(count: Int(length))
            else { return nil }
            entries.append(
                Entry(pattern: KeyPattern(Array(glob)), databases: DatabaseSet(rawValue: databases))
            )
        }
        self.init(entries)
    }
}

extension [UnconfirmedHit] {
    fileprivate func write(to body: inout ByteWriter) {
        body.write(UInt32(count))
        for item in self {
            body.write(uint16Prefixed: item.key.bytes)
            body.write(item.version)
            body.write(UInt64(item.recordTime.map { $0.nanoseconds + 1 } ?? 0))
        }
    }

    fileprivate init?(reading reader: inout ByteReader) {
        guard let count = reader.readUInt32(), count <= GrepQuery.maxKeyVersions else { return nil }
        self = []
        for _ in 0..<count {
            guard let key = reader.readUInt16Prefixed(),
                (1...GrepvineKey.maxLength).contains(key.count),
                let version = reader.readVersion(),
                let time = reader.readUInt64().flatMap(Int64.init(exactly:))
            else { return nil }
            let recordTime = RecordTime(nanoseconds: time - 1)
            append(
                UnconfirmedHit(
                    key: GrepvineKey([UInt8](key)), version: version, recordTime: recordTime))
        }
    }
}

extension GrepPosition {
    func write(to body: inout ByteWriter) {
        body.write(uint16Prefixed: key.bytes)
        body.write(rank)
        body.write(UInt64(line))
        body.write(UInt64(matchingLines))
    }

    init?(reading reader: inout ByteReader) {
        guard let key = reader.readUInt16Prefixed(), let rank = reader.readUInt64(),
            let line = reader.readCount(),
            let matchingLines = reader.readCount()
        else { return nil }
        self.init(
            key: GrepvineKey(Array(key)), rank: rank, line: line, matchingLines: matchingLines)
    }
}

/// A batch of one replica's hits in order, with the partitions that it did not search.
package struct GrepBatchMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.grepBatch

    /// Sequence number of the batch, starting at 0.
    var number: UInt64
    var state: SearchState
    var skipped: SkippedPartitions
    /// Search statistics; sent with the last batch.
    var work: SearchStats
    var hits: HitList
    /// Whether lines of the last document were dropped to fit the batch into a frame.
    var isTruncated = false
    /// Whether a search in progress has used up its byte budget.
    var isBudgetExhausted = false
    /// The size of the next hit if it did not fit into the allowance, or else 0.
    var neededBytes = 0

    init(
        number: UInt64 = 0, _ state: SearchState, skipped: SkippedPartitions = SkippedPartitions(),
        work: SearchStats = SearchStats(), hits: HitList = []
    ) {
        self.number = number
        self.state = state
        self.skipped = skipped
        self.work = work
        self.hits = hits
    }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 512 + 32 * hits.count + hits.bytes.count)
        var flags = isTruncated ? Self.truncatedFlag : 0
        if neededBytes > 0 { flags |= Self.neededFlag }
        body.write(state.rawValue | flags | (isBudgetExhausted ? Self.budgetFlag : 0))
        body.write(number)
        skipped.write(to: &body)
        for number in work.fields { body.write(number) }
        if neededBytes > 0 { body.write(UInt64(neededBytes)) }
        hits.write(to: &body)
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let flags = reader.readUInt8(),
            let state = SearchState(rawValue: flags & ~Self.allFlags),
            let number = reader.readUInt64(),
            let skipped = SkippedPartitions(reading: &reader),
            let work = SearchStats(reading: &reader)
        else { return nil }
        self.init(number: number, state, skipped: skipped, work: work)
        isTruncated = flags & Self.truncatedFlag != 0
        isBudgetExhausted = flags & Self.budgetFlag != 0
        if flags & Self.neededFlag != 0 {
            guard let bytes = reader.readCount(), (1...FrameHeader.maxFrameSize).contains(bytes)
            else { return nil }
            neededBytes = bytes
        }
        let rest = UnsafeRawBufferPointer(rebasing: body.suffix(reader.remaining))
        guard let list = HitList(decoding: rest) else { return nil }
        hits = list
    }

    private static let truncatedFlag: UInt8 = 0x80
    private static let budgetFlag: UInt8 = 0x20
    private static let neededFlag: UInt8 = 0x10
    private static let allFlags = truncatedFlag | budgetFlag | neededFlag
}

extension SearchStats {
    fileprivate init?(reading reader: inout ByteReader) {
        var numbers: [UInt64] = []
        for _ in 0..<Self.fieldCount {
            guard let number = reader.readUInt64() else { return nil }
            numbers.append(number)
        }
        self.init(fields: numbers)
    }
}

/// Requests the batch with the given sequence number.
package struct GrepNextMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.grepNext

    package var batch: UInt64
    /// The maximum size of the following batches; nil for no limit.
    var allowance: Int?

    init(batch: UInt64, allowance: Int? = nil) { (self.batch, self.allowance) = (batch, allowance) }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16)
        body.write(batch)
        if let allowance { body.write(UInt64(allowance)) }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 8 else { return nil }
        batch = body.word(at: 0)
        if body.count >= 16 { allowance = Int(clamping: body.word(at: 8)) }
    }
}

/// Cancels a search on a replica.
package struct GrepCancelMessage: EmptyMessage {

    package init() {}
    package static let kind = PeerMessageKind.grepCancel
}
