package import GrepvineDistCore

/// The wire code of each `ChangeEvent` case.
private enum EventTag: UInt8 {
    case change = 1
    case hit = 2
    case flush = 3
    case gap = 4
    case endOfExisting = 5
    case move = 6
}

extension MsgpackWriter {
    /// Writes a query without its restriction, which only a front end may set.
    package mutating func write(_ query: ChangeQuery) {
        writeArray(count: 10)
        write(query.start == .existing)
        if case .cursor(let cursor) = query.start { write(cursor) } else { writeNil() }
        write(binary: query.prefix)
        write(query.includesValues)
        write(query.includesExpiries)
        if let grep = query.grep { write(grep) } else { writeNil() }
        write(count: query.maxBatchEvents)
        write(count: query.maxBatchBytes)
        write(query.selectsMoves)
        write(query.hidesStampedValues)
    }

    package mutating func write(_ batch: ChangeBatch) {
        writeArray(count: 5)
        write(batch.stream)
        writeArray(count: batch.events.count)
        for event in batch.events { write(event) }
        if let cursor = batch.cursor { write(cursor) } else { writeNil() }
        write(batch.isCaughtUp)
        write(count: batch.missingPartitions)
    }

    private mutating func write(_ event: ChangeEvent) {
        switch event {
        case .change(let change):
            begin(.change)
            write(change)
        case .hit(let hit):
            begin(.hit)
            write(hit.list)
        case .flush(let version):
            begin(.flush)
            write(version)
        case .move(let move):
            begin(.move)
            writeArray(count: 5)
            write(move.source)
            write(move.sourceClock.rawValue)
            write(move.destination)
            write(move.version)
            write(move.wasAbsent)
        case .gap(let gap):
            begin(.gap)
            writeArray(count: 2)
            write(gap.reason.rawValue)
            write(count: gap.partitions)
        case .endOfExisting:
            begin(.endOfExisting)
            writeNil()
        }
    }

    private mutating func write(_ change: GrepvineChange) {
        writeArray(count: 6)
        write(change.key)
        write(change.version)
        write(UInt64(change.kind.number))
        write(optional: change.contentType.map { Int($0.rawValue) })
        write(change.expiry)
        if let value = change.value { write(binary: value) } else { writeNil() }
    }

    private mutating func begin(_ tag: EventTag) {
        writeArray(count: 2)
        write(UInt64(tag.rawValue))
    }
}

extension MsgpackReader {
    package mutating func readChangeQuery() throws(MsgpackError) -> ChangeQuery {
        let count = try readArrayCount(upTo: 10)
        guard count >= 8 else { throw .invalid("an array of at least 8 elements") }
        var query = ChangeQuery()
        let includesExisting = try readBool()
        if try readNilIfPresent() {
            query.start = includesExisting ? .existing : .now
        } else {
            guard !includesExisting else { throw .invalid("either a cursor or existing keys") }
            query.start = .cursor(try readString())
        }
        query.prefix = try readKeyPrefix()
        query.includesValues = try readBool()
        query.includesExpiries = try readBool()
        if try !readNilIfPresent() { query.grep = try readGrepQuery() }
        query.maxBatchEvents = try readCount()
        query.maxBatchBytes = try readCount()
        if count > 8 { query.selectsMoves = try readBool() }
        if count > 9 { query.hidesStampedValues = try readBool() }
        guard query.maxBatchEvents > 0, query.maxBatchBytes > 0 else {
            throw .invalid("positive limits for a batch")
        }
        return query
    }

    package mutating func readChangeBatch() throws(MsgpackError) -> ChangeBatch {
        try enterArray(5)
        return ChangeBatch(
            stream: try readUInt(),
            events: try readList { (reader) throws(MsgpackError) in try reader.readChangeEvent() },
            cursor: try readNilIfPresent() ? nil : try readString(), isCaughtUp: try readBool(),
            missingPartitions: try readPartitionCount())
    }

    private mutating func readChangeEvent() throws(MsgpackError) -> ChangeEvent {
        try enterArray(2)
        switch EventTag(rawValue: try readUInt8()) {
        case .change: return .change(try readChange())
        case .hit:
            var hits = HitList()
            try enterArray(1)
            try readHit(into: &hits)
            return .hit(PackedHit(0, of: hits))
        case .flush: return .flush(try readVersion())
        case .move:
            try enterArray(5)
            return .move(
                KeyMove(
                    source: try readUInt(), sourceClock: HybridTimestamp(rawValue: try readUInt()),
                    destination: try readKey(), version: try readVersion(),
                    wasAbsent: try readBool()))
        case .gap:
            try enterArray(2)
            guard let reason = FeedGap.Reason(rawValue: try readString()) else {
                throw .invalid("a known reason for a gap")
            }
            return .gap(FeedGap(reason: reason, partitions: try readPartitionCount()))
        case .endOfExisting:
            guard try readNilIfPresent() else { throw .invalid("nil") }
            return .endOfExisting
        // An event that was skipped could be one that invalidates the reader's state.
        case nil: throw .invalid("a known event of a change feed")
        }
    }

    private mutating func readChange() throws(MsgpackError) -> GrepvineChange {
        try enterArray(6)
        return GrepvineChange(
            key: try readKey(), version: try readVersion(),
            kind: try readCase("a known kind of change"),
            contentType: try readNilIfPresent()
                ? nil : GrepvineContentType(rawValue: try readUInt8()),
            expiry: try readOptionalTime(), value: try readNilIfPresent() ? nil : try readBytes())
    }
}
