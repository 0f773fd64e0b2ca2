package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ query: GrepQuery) {
        // The last three fields are omitted if they have their default values.
        let isExtended = query.consistency != .one || query.partitions != nil
        writeArray(count: isExtended ? 20 : query.database == nil ? 17 : 18)
        write(query.pattern)
        write(UInt64(query.options.bits | query.target.rawValue << 6))
        write(UInt64(query.output.rawValue))
        write(UInt64(query.binary.rawValue))
        write(count: query.contextBefore)
        write(count: query.contextAfter)
        write(binary: query.keyPrefix)
        write(optional: query.limit)
        write(optional: query.limitPerDocument)
        write(query.filter)
        if let cursor = query.cursor { write(cursor) } else { writeNil() }
        write(optional: query.maxBytes)
        write(optional: query.maxReplyBytes)
        write(query.atLeast)
        if isExtended || query.database != nil { write(optional: query.database) }
        guard isExtended else { return }
        write(query.consistency == .quorum)
        guard let partitions = query.partitions else { return writeNil() }
        write(binary: PackedUInt16.encode(partitions.elements.map(\.number)))
    }

    /// Writes the versions that the client has already seen as a flat array: key, version, key,
    /// version, …
    private mutating func write(_ seen: [GrepQuery.KeyVersion]) {
        writeArray(count: seen.count * 2)
        for seen in seen {
            write(seen.key)
            write(seen.version)
        }
    }

    private mutating func write(_ filter: DocumentFilter) {
        writeArray(count: filter.globs.count)
        for glob in filter.globs { write(glob) }
        if let type = filter.contentType { write(UInt64(type.rawValue)) } else { writeNil() }
        if let age = filter.newerThan {
            // An absolute time is encoded as a number, a relative age as a one-element array.
            writeArray(count: 1)
            write(count: Int(max(0, age.wholeMilliseconds)))
        } else {
            write(optional: filter.notBefore.map { Int(max(0, $0.milliseconds)) })
        }
        if let path = filter.jsonPath { write(path) } else { writeNil() }
    }

    package mutating func write(_ batch: GrepBatch) {
        writeArray(count: 3)
        write(batch.stream)
        write(batch.hits)
        if let summary = batch.summary { write(summary) } else { writeNil() }
    }

    mutating func write(_ hits: HitList) {
        writeArray(count: hits.count)
        hits.bytes.withUnsafeBytes { bytes in
            for hit in hits.entries {
                writeArray(count: 7)
                write(binary: hit.key(in: bytes))
                write(hit.version)
                write(count: hit.totals.matchingLines)
                write(count: hit.totals.matches)
                write(binary: hit.lines(in: bytes))
                write(optional: hit.totals.binaryOffset)
                write(UInt64(hit.totals.encodings.rawValue))
            }
        }
    }

    mutating func write(_ reasons: Set<GrepSummary.IncompleteReason>) {
        write(UInt64(reasons.reduce(0) { $0 | 1 << $1.rawValue }))
    }

    package mutating func write(_ summary: GrepSummary) {
        writeArray(count: 8)
        write(binary: PackedUInt16.encode(summary.missing.map(\.number)))
        write(summary.reasons)
        write(summary.limitReached)
        write(summary.documentsSearched)
        write(summary.bytesSearched)
        writeArray(count: summary.nodeStats.count)
        for search in summary.nodeStats {
            writeArray(count: 2 + SearchStats.fieldCount)
            write(search.node)
            write(search.name)
            for number in search.stats.fields { write(number) }
        }
        if let cursor = summary.cursor { write(cursor) } else { writeNil() }
        write(count: summary.unreadableValues)
    }
}

extension MsgpackReader {
    package mutating func readGrepQuery(
        skipsUnknownFields: Bool = true
    ) throws(MsgpackError) -> GrepQuery {
        let count = try readArrayCount(upTo: skipsUnknownFields ? 20 : Int.max)
        guard count == 17 || count == 18 || count == 20 else {
            throw .invalid("an array of 17, 18 or 20 elements")
        }
        var query = GrepQuery(try readString())
        (query.options, query.target) = try readOptions()
        guard let output = GrepQuery.Output(rawValue: try readUInt8()) else {
            throw .invalid("a grep output mode")
        }
        query.output = output
        guard let binary = GrepQuery.BinaryMode(rawValue: try readUInt8()) else {
            throw .invalid("a mode for binary documents")
        }
        query.binary = binary
        query.contextBefore = try readCount()
        query.contextAfter = try readCount()
        query.keyPrefix = try readKeyPrefix()
        query.limit = try readOptionalCount()
        query.limitPerDocument = try readOptionalCount()
        query.filter = try readDocumentFilter()
        if try !readNilIfPresent() { query.cursor = try readString() }
        query.maxBytes = try readOptionalCount()
        query.maxReplyBytes = try readOptionalCount()
        query.atLeast = try readSeen()
        if count == 18 { query.database = try readCount() }
        guard count == 20 else { return query }
        query.database = try readOptionalCount()
        query.consistency = try readBool() ? .quorum : .one
        if try !readNilIfPresent() { query.partitions = PartitionSet(try readPartitions()) }
        return query
    }

    mutating func readKeyPrefix() throws(MsgpackError) -> [UInt8] {
        let prefix = try readBytes()
        guard prefix.count <= Key.maxLength else {
            throw .invalid("a key prefix of at most \(Key.maxLength) bytes")
        }
        return prefix
    }

    mutating func readPartitionCount() throws(MsgpackError) -> Int {
        let count = try readCount()
        guard count <= Partition.count else {
            throw .invalid("at most \(Partition.count) partitions")
        }
        return count
    }

    private mutating func readSeen() throws(MsgpackError) -> [GrepQuery.KeyVersion] {
        let count = try readArrayCount()
        guard count.isMultiple(of: 2), count / 2 <= GrepQuery.maxKeyVersions else {
            throw .invalid("at most \(GrepQuery.maxKeyVersions) key-version pairs")
        }
        var seen: [GrepQuery.KeyVersion] = []
        var bytes = 0
        for _ in 0..<count / 2 {
            let key = try readKey()
            bytes += key.bytes.count
            guard bytes <= GrepQuery.maxKeyVersionBytes else {
                throw .invalid("keys totalling at most \(GrepQuery.maxKeyVersionBytes) bytes")
            }
            seen.append(GrepQuery.KeyVersion(key, try readVersion()))
        }
        return seen
    }

    private mutating func readDocumentFilter() throws(MsgpackError) -> DocumentFilter {
        var filter = DocumentFilter()
        filter.globs = try readList { (reader) throws(MsgpackError) in try reader.readString() }
        if try !readNilIfPresent() {
            filter.contentType = ContentType(rawValue: try readUInt8())
        }
        if try enterSingleElementArrayIfPresent() {
            filter.newerThan = .milliseconds(try readCount())
        } else {
            filter.notBefore = try readOptionalCount().map { WallTime(milliseconds: Int64($0)) }
        }
        if try !readNilIfPresent() { filter.jsonPath = try readString() }
        guard filter.globs.count <= DocumentFilter.maxGlobs,
            (filter.globs + [filter.jsonPath ?? ""]).allSatisfy({
                $0.utf8.count <= DocumentFilter.maxTextLength
            })
        else { throw .invalid("a document filter within the glob count and length limits") }
        return filter
    }

    package mutating func readGrepBatch() throws(MsgpackError) -> GrepBatch {
        try enterArray(3)
        let stream = try readUInt()
        var hits = HitList()
        for _ in 0..<(try readArrayCount()) { try readHit(into: &hits) }
        let summary = try readNilIfPresent() ? nil : try readGrepSummary()
        return GrepBatch(stream: stream, hits: hits, summary: summary)
    }

    mutating func readHit(into hits: inout HitList) throws(MsgpackError) {
        try enterArray(7)
        let key = try readSlice()
        guard (1...Key.maxLength).contains(key.count) else {
            throw .invalid("a key of 1 to \(Key.maxLength) bytes")
        }
        let version = try readVersion()
        var totals = HitList.Totals(matchingLines: try readCount(), matches: try readCount())
        let lines = try readSlice()
        totals.binaryOffset = try readOptionalCount()
        guard let encodings = UInt16(exactly: try readUInt()) else {
            throw .invalid("a set of encodings")
        }
        totals.encodings = GrepEncodings(rawValue: encodings)
        guard hits.append(key: key, version: version, totals, lines: lines) else {
            throw .invalid("a valid block of matching lines")
        }
    }

    package mutating func readGrepSummary() throws(MsgpackError) -> GrepSummary {
        try enterArray(8)
        var summary = GrepSummary()
        summary.missing = try readPartitions()
        summary.reasons = try readReasons()
        summary.limitReached = try readBool()
        summary.documentsSearched = try readUInt()
        summary.bytesSearched = try readUInt()
        summary.nodeStats = try readList { (reader) throws(MsgpackError) in
            try reader.readNodeSearch()
        }
        if try !readNilIfPresent() { summary.cursor = try readString() }
        summary.unreadableValues = try readCount()
        return summary
    }

    /// Reads the bit set of reasons why a grep result is incomplete. Unknown bits are rejected,
    /// because ignoring them would make the result look more complete than it is.
    mutating func readReasons() throws(MsgpackError) -> Set<GrepSummary.IncompleteReason> {
        let bits = try readUInt8()
        let reasons = GrepSummary.IncompleteReason.allCases
        guard bits < 1 << reasons.count else {
            throw .invalid("known reasons for an incomplete result")
        }
        return Set(reasons.filter { bits & 1 << $0.rawValue != 0 })
    }

    private mutating func readNodeSearch() throws(MsgpackError) -> NodeSearchStats {
        try enterArray(2 + SearchStats.fieldCount)
        let (node, name) = (try readNodeID(), try readString())
        var numbers: [UInt64] = []
        for _ in 0..<SearchStats.fieldCount { numbers.append(try readUInt()) }
        return NodeSearchStats(node: node, name: name, stats: SearchStats(fields: numbers))
    }

    /// Reads a list of partitions, which must be strictly ascending.
    private mutating func readPartitions() throws(MsgpackError) -> [Partition] {
        let numbers = try readPackedNumbers()
        guard numbers.allSatisfy({ $0 < Partition.count }),
            zip(numbers, numbers.dropFirst()).allSatisfy({ $0 < $1 })
        else { throw .invalid("ascending partition numbers below \(Partition.count)") }
        return numbers.map(Partition.init(number:))
    }

    /// Reads six bits of grep options, and the target above them. Unknown bits are rejected,
    /// because ignoring them would change the meaning of the query.
    private mutating func readOptions() throws(MsgpackError) -> (
        GrepQuery.Options, GrepQuery.Target
    ) {
        let bits = try readUInt()
        guard let target = GrepQuery.Target(rawValue: UInt8(clamping: bits >> 6)) else {
            throw .invalid("known grep options")
        }
        return (GrepQuery.Options(bits: UInt8(bits & 63)), target)
    }
}

extension GrepQuery.Options {
    fileprivate var bits: UInt8 {
        let matching: UInt8 =
            (isLiteral ? 1 : 0) | (ignoresCase ? 2 : 0) | (wholeWords ? 4 : 0) | (inverted ? 8 : 0)
            | (endsLinesWithCRLF ? 16 : 0)
        return searchesAllOwners ? matching | 32 : matching
    }

    fileprivate init(bits: UInt8) {
        self.init()
        isLiteral = bits & 1 != 0
        ignoresCase = bits & 2 != 0
        wholeWords = bits & 4 != 0
        inverted = bits & 8 != 0
        endsLinesWithCRLF = bits & 16 != 0
        searchesAllOwners = bits & 32 != 0
    }
}
