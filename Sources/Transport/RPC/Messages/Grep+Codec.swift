package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ query: GrepQuery) {
        writeArray(count: GrepQuery.fieldCount)
        write(query.pattern)
        var options = UInt64(query.options.bits | query.target.rawValue << 6)
        if query.options.decodesMatches { options |= 512 }
        if query.options.selectsWholeKeys { options |= 1024 }
        write(options | (query.renewsTimeout ? 256 : 0))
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
        write(optional: query.database)
        write(query.consistency == .quorum)
        write(UInt64(query.order.rawValue))
        write(grouping: query.grouping)
        guard let partitions = query.partitions else { return writeNil() }
        write(binary: PackedUInt16.encode(partitions.elements.map(\.number)))
    }

    /// Writes nil, or an array of the kind and its argument.
    private mutating func write(grouping: GrepGrouping?) {
        guard let grouping else { return writeNil() }
        let (kind, argument): (Int, String) =
            switch grouping {
            case .total: (0, "")
            case .jsonPath(let path): (1, path)
            case .match: (2, "")
            case .prefix: (3, "")
            case .interval(let length): (4, String(length.wholeMilliseconds))
            }
        writeArray(count: 2)
        write(count: kind)
        write(argument)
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
        for texts in [filter.globs, filter.required, filter.excluded] {
            writeArray(count: texts.count)
            for text in texts { write(text) }
        }
        if let type = filter.contentType { write(UInt64(type.rawValue)) } else { writeNil() }
        writeBound(age: filter.newerThan, time: filter.notBefore)
        writeBound(age: filter.olderThan, time: filter.before)
        if let path = filter.jsonPath { write(path) } else { writeNil() }
    }

    /// Writes an absolute time as a number, and a relative age as a one-element array.
    private mutating func writeBound(age: Duration?, time: WallTime?) {
        guard let age else { return write(optional: time.map { Int(max(0, $0.milliseconds)) }) }
        writeArray(count: 1)
        write(count: Int(max(0, age.wholeMilliseconds)))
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
        writeArray(count: 11)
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
        write(count: summary.ungrouped)
        writeArray(count: summary.counts.count)
        for group in summary.counts {
            writeArray(count: 2)
            write(binary: group.value)
            write(count: group.count)
        }
        write(count: summary.untestedValues)
    }
}

extension GrepQuery {
    fileprivate static let fieldCount = 25
}

extension MsgpackReader {
    package mutating func readGrepQuery(
        skipsUnknownFields: Bool = true
    ) throws(MsgpackError) -> GrepQuery {
        let count = GrepQuery.fieldCount
        guard try readArrayCount(upTo: skipsUnknownFields ? count : Int.max) == count else {
            throw .invalid("an array of \(count) elements")
        }
        var query = GrepQuery(try readString())
        try readOptions(into: &query)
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
        query.database = try readOptionalCount()
        query.consistency = try readBool() ? .quorum : .one
        guard let order = GrepQuery.Order(rawValue: try readUInt8()) else {
            throw .invalid("an order of hits")
        }
        (query.order, query.grouping) = (order, try readGrouping())
        if try !readNilIfPresent() { query.partitions = PartitionSet(try readPartitions()) }
        return query
    }

    private mutating func readGrouping() throws(MsgpackError) -> GrepGrouping? {
        if try readNilIfPresent() { return nil }
        try enterArray(2)
        let (kind, argument) = (try readCount(), try readString())
        switch (kind, Int64(argument)) {
        case (0, _): return .total
        case (1, _): return .jsonPath(argument)
        case (2, _): return .match
        case (3, _): return .prefix
        case (4, let length?): return .interval(.milliseconds(length))
        default: throw .invalid("a grouping")
        }
    }

    private mutating func readBound() throws(MsgpackError) -> (Duration?, WallTime?) {
        if try enterSingleElementArrayIfPresent() { return (.milliseconds(try readCount()), nil) }
        return (nil, try readOptionalCount().map { WallTime(milliseconds: Int64($0)) })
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
        filter.required = try readList { (reader) throws(MsgpackError) in try reader.readString() }
        filter.excluded = try readList { (reader) throws(MsgpackError) in try reader.readString() }
        if try !readNilIfPresent() {
            filter.contentType = ContentType(rawValue: try readUInt8())
        }
        (filter.newerThan, filter.notBefore) = try readBound()
        (filter.olderThan, filter.before) = try readBound()
        if try !readNilIfPresent() { filter.jsonPath = try readString() }
        guard filter.sizeProblem == nil
        else { throw .invalid("a document filter within the count and length limits") }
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
        try enterArray(11)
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
        summary.ungrouped = try readCount()
        summary.counts = try readList { (reader) throws(MsgpackError) in
            try reader.enterArray(2)
            return GrepCount(try reader.readBytes(), count: try reader.readCount())
        }
        summary.untestedValues = try readCount()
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
    private mutating func readOptions(into query: inout GrepQuery) throws(MsgpackError) {
        let bits = try readUInt()
        guard bits < 2048, let target = GrepQuery.Target(rawValue: UInt8(bits >> 6 & 3)) else {
            throw .invalid("known grep options")
        }
        (query.options, query.target) = (GrepQuery.Options(bits: UInt8(bits & 63)), target)
        query.renewsTimeout = bits & 256 != 0
        query.options.decodesMatches = bits & 512 != 0
        query.options.selectsWholeKeys = bits & 1024 != 0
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
