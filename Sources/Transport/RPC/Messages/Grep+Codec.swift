package import GrepvineDistCore

extension GrepSummary: MsgpackStruct {
    package static let msgpack = MsgpackLayout(
        defaults: Self(), required: 13,
        [
            .init {
                $1.write(partitions: $0.missing)
            } read: {
                (summary, reader) throws(MsgpackError) in
                summary.missing = try reader.readPartitions()
            },
            .field(\.reasons), .field(\.limitReached), .field(\.documentsSearched),
            .field(\.bytesSearched), .field(\.nodeStats), .field(\.cursor),
            .field(\.unreadableValues), .field(\.ungrouped), .field(\.counts),
            .field(\.untestedValues), .field(\.untimedValues), .field(\.unrecognizedValues),
            .field(\.doubtfulTimes),
        ])

    package func write(to writer: inout MsgpackWriter) {
        write(to: &writer, fields: doubtfulTimes > 0 ? .max : Self.msgpack.required)
    }
}

/// A bit set. Unknown bits are rejected, because ignoring them would make the result look more
/// complete than it is.
extension Set<GrepSummary.IncompleteReason>: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        writer.write(UInt64(reduce(0) { $0 | 1 << $1.rawValue }))
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        let bits = try reader.read(UInt8.self)
        guard bits < 1 << Element.allCases.count else {
            throw .invalid("known reasons for an incomplete result")
        }
        return Set(Element.allCases.filter { bits & 1 << $0.rawValue != 0 })
    }
}

extension NodeSearchStats: MsgpackStruct {
    package static let msgpack = MsgpackLayout(
        defaults: Self(node: .none, name: "", stats: SearchStats()),
        [.field(\.node), .field(\.name)]
            + SearchStats.counters.map { (counter: WritableKeyPath<SearchStats, UInt64>) in
                let stats: WritableKeyPath<Self, SearchStats> = \.stats
                return .field(stats.appending(path: counter))
            })
}

extension GrepCount: MsgpackStruct {
    package static let msgpack = MsgpackLayout(Self.init(_:count:), \.value, \.count)
}

extension GrepBatch: MsgpackStruct {
    package static let msgpack = MsgpackLayout(Self.init, \.stream, \.hits, \.summary)
}

extension HitList: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) { writer.write(hits: self) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        var hits = Self()
        for _ in 0..<(try reader.readArrayCount()) { try reader.readHit(into: &hits) }
        return hits
    }
}

extension MsgpackWriter {
    fileprivate mutating func write(hits: HitList) {
        writeArray(count: hits.count)
        hits.bytes.withUnsafeBytes { bytes in
            for hit in hits.entries {
                writeArray(count: 8)
                write(binary: hit.key(in: bytes))
                write(hit.version)
                write(count: hit.totals.matchingLines)
                write(count: hit.totals.matches)
                write(binary: hit.lines(in: bytes))
                write(hit.totals.binaryOffset)
                write(UInt64(hit.totals.encodings.rawValue))
                write(UInt64(hit.totals.recordTime.map { $0.nanoseconds + 1 } ?? 0))
            }
        }
    }

    mutating func write(partitions: [Partition]) {
        write(binary: PackedUInt16.encode(partitions.map(\.number)))
    }
}

extension MsgpackReader {
    mutating func readHit(into hits: inout HitList) throws(MsgpackError) {
        try enterArray(8)
        let key = try readSlice()
        guard (1...GrepvineKey.maxLength).contains(key.count) else {
            throw .invalid(GrepvineKey.expected)
        }
        let version = try read(GrepvineVersion.self)
        var totals = HitList.Totals(matchingLines: try readCount(), matches: try readCount())
        let lines = try readSlice()
        totals.binaryOffset = try read()
        guard let encodings = UInt32(exactly: try readUInt()) else {
            throw .invalid("a set of encodings")
        }
        totals.encodings = GrepEncodings(rawValue: encodings)
        guard let time = Int64(exactly: try readUInt()) else { throw .invalid("a record's time") }
        totals.recordTime = RecordTime(nanoseconds: time - 1)
        guard hits.append(key: key, version: version, totals, lines: lines) else {
            throw .invalid("a valid block of matching lines")
        }
    }

    mutating func readKeyPrefix() throws(MsgpackError) -> [UInt8] {
        let prefix = try readBytes()
        guard prefix.count <= GrepvineKey.maxLength else {
            throw .invalid("a key prefix of at most \(GrepvineKey.maxLength) bytes")
        }
        return prefix
    }

    /// Reads a list of partitions, which must be strictly ascending.
    mutating func readPartitions() throws(MsgpackError) -> [Partition] {
        let numbers = try readPackedNumbers()
        guard numbers.allSatisfy({ $0 < Partition.count }),
            zip(numbers, numbers.dropFirst()).allSatisfy({ $0 < $1 })
        else { throw .invalid("ascending partition numbers below \(Partition.count)") }
        return numbers.map(Partition.init(number:))
    }
}
