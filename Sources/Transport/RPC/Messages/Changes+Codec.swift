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

/// A query is encoded without its restriction, which only a front end may set.
extension ChangeQuery: MsgpackStruct {
    package static let msgpack = MsgpackLayout(
        defaults: Self(), required: 8,
        [
            .field(\.startsWithExisting),
            .derived("either a cursor or existing keys", get: \.startCursor) { query, cursor in
                guard let cursor else { return true }
                return exchange(&query.start, with: .cursor(cursor)) == .now
            },
            .keyPrefix(\.prefix), .field(\.includesValues), .field(\.includesExpiries),
            .field(\.grep), .field(\.maxBatchEvents), .field(\.maxBatchBytes),
            .field(\.selectsMoves), .field(\.hidesStampedValues),
        ])

    private var startsWithExisting: Bool {
        get { start == .existing }
        set { start = newValue ? .existing : .now }
    }

    private var startCursor: String? { if case .cursor(let cursor) = start { cursor } else { nil } }

    package func checkBounds() throws(MsgpackError) {
        guard maxBatchEvents > 0, maxBatchBytes > 0 else {
            throw .invalid("positive limits for a batch")
        }
    }
}

/// Clients receive a move as msgpack, and peers as a wire value.
extension KeyMove: MsgpackStruct, WireStruct {
    package static let (msgpack, layout) = layouts(
        Self.init, \.source, \.sourceClock, \.destination, \.version, \.wasAbsent)
}

extension FeedGap: MsgpackStruct {
    package static let msgpack = MsgpackLayout(Self.init, \.reason, \.partitions)

    package func checkBounds() throws(MsgpackError) { _ = try checked(partitionCount: partitions) }
}

extension FeedGap.Reason: MsgpackValue { package static let expected = "a known reason for a gap" }
extension GrepvineChange.Kind: MsgpackValue {
    package static let expected = "a known kind of change"
}

private func checked(partitionCount count: Int) throws(MsgpackError) -> Int {
    guard count <= Partition.count else { throw .invalid("at most \(Partition.count) partitions") }
    return count
}

extension MsgpackWriter {
    package mutating func write(_ batch: ChangeBatch) {
        writeArray(count: 5)
        write(batch.stream)
        writeArray(count: batch.events.count)
        for event in batch.events { write(event) }
        write(batch.cursor)
        write(batch.isCaughtUp)
        write(count: batch.missingPartitions)
    }

    private mutating func write(_ event: ChangeEvent) {
        switch event {
        case .change(let change):
            begin(.change)
            write(change)
        case .hit(let hit): begin(.hit, hit.list)
        case .flush(let version): begin(.flush, version)
        case .move(let move): begin(.move, move)
        case .gap(let gap): begin(.gap, gap)
        case .endOfExisting:
            begin(.endOfExisting)
            writeNil()
        }
    }

    private mutating func write(_ change: GrepvineChange) {
        writeArray(count: 6)
        write(change.key)
        write(change.version)
        write(change.kind)
        write(change.contentType)
        write(change.expiry)
        if let value = change.value { write(binary: value) } else { writeNil() }
    }

    private mutating func begin(_ tag: EventTag) {
        writeArray(count: 2)
        write(UInt64(tag.rawValue))
    }

    private mutating func begin(_ tag: EventTag, _ payload: some MsgpackValue) {
        begin(tag)
        write(payload)
    }
}

extension MsgpackReader {
    package mutating func readChangeBatch() throws(MsgpackError) -> ChangeBatch {
        try enterArray(5)
        return ChangeBatch(
            stream: try readUInt(),
            events: try readList { (reader) throws(MsgpackError) in try reader.readChangeEvent() },
            cursor: try read(), isCaughtUp: try readBool(),
            missingPartitions: try checked(partitionCount: readCount()))
    }

    private mutating func readChangeEvent() throws(MsgpackError) -> ChangeEvent {
        try enterArray(2)
        switch EventTag(rawValue: try read()) {
        case .change: return .change(try readChange())
        case .hit:
            var hits = HitList()
            try enterArray(1)
            try readHit(into: &hits)
            return .hit(PackedHit(0, of: hits))
        case .flush: return .flush(try read())
        case .move: return .move(try read())
        case .gap: return .gap(try read())
        case .endOfExisting:
            guard try readNilIfPresent() else { throw .invalid("nil") }
            return .endOfExisting
        // An event that was skipped could be one that invalidates the reader's state.
        case nil: throw .invalid("a known event of a change feed")
        }
    }

    private mutating func readChange() throws(MsgpackError) -> GrepvineChange {
        try enterArray(6)
        return try GrepvineChange(
            key: read(), version: read(), kind: read(), contentType: read(), expiry: read(),
            value: readNilIfPresent() ? nil : readBytes())
    }
}
