package import GrepvineDistCore

extension MsgpackWriter {
    package mutating func write(_ query: GrepQuery) {
        writeArray(count: GrepQuery.encodedFields.count)
        for field in GrepQuery.encodedFields { write(field, of: query) }
    }

    private mutating func write(_ field: GrepField, of query: GrepQuery) {
        switch field {
        case .text(let path): write(query[keyPath: path])
        case .optionalText(let path):
            if let text = query[keyPath: path] { write(text) } else { writeNil() }
        case .texts(let path):
            writeArray(count: query[keyPath: path].count)
            for text in query[keyPath: path] { write(text) }
        case .count(let path): write(count: query[keyPath: path])
        case .optionalCount(let path): write(optional: query[keyPath: path])
        case .bound(let age, let time):
            writeBound(age: query[keyPath: age], time: query[keyPath: time])
        case .switches: write(query.switchBits)
        case .output: write(UInt64(query.output.number))
        case .binary: write(UInt64(query.binary.rawValue))
        case .keyPrefix: write(binary: query.keyPrefix)
        case .contentType: write(optional: query.filter.contentType.map { Int($0.rawValue) })
        case .atLeast: write(query.atLeast)
        case .consistency: write(query.consistency == .quorum)
        case .order: write(UInt64(query.order.number))
        case .grouping: write(grouping: query.grouping)
        case .partitions:
            guard let partitions = query.partitions else { return writeNil() }
            write(binary: PackedUInt16.encode(partitions.elements.map(\.number)))
        }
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

    /// Writes an absolute time as a number, and a relative age as a one-element array.
    private mutating func writeBound(age: Duration?, time: GrepvineTime?) {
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
                writeArray(count: 8)
                write(binary: hit.key(in: bytes))
                write(hit.version)
                write(count: hit.totals.matchingLines)
                write(count: hit.totals.matches)
                write(binary: hit.lines(in: bytes))
                write(optional: hit.totals.binaryOffset)
                write(UInt64(hit.totals.encodings.rawValue))
                write(UInt64(hit.totals.recordTime.map { $0.nanoseconds + 1 } ?? 0))
            }
        }
    }

    mutating func write(_ reasons: Set<GrepSummary.IncompleteReason>) {
        write(UInt64(reasons.reduce(0) { $0 | 1 << $1.rawValue }))
    }

    package mutating func write(_ summary: GrepSummary) {
        writeArray(count: summary.doubtfulTimes > 0 ? 14 : 13)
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
        write(count: summary.untimedValues)
        write(count: summary.unrecognizedValues)
        if summary.doubtfulTimes > 0 { write(count: summary.doubtfulTimes) }
    }
}

extension GrepQuery {
    fileprivate var switchBits: UInt64 {
        var bits = UInt64(target.number) << 12
        for (bit, path) in Self.switches where self[keyPath: path] { bits |= 1 << bit }
        return bits
    }
}

extension MsgpackReader {
    package mutating func readGrepQuery() throws(MsgpackError) -> GrepQuery {
        try enterArray(GrepQuery.encodedFields.count)
        return try readGrepQuery(fields: GrepQuery.encodedFields[...])
    }

    /// Reads the query of a job, which an earlier release may have stored without the later fields.
    /// An unknown field may narrow the query, so without it the job could delete other keys.
    mutating func readStoredGrepQuery() throws(MsgpackError) -> GrepQuery {
        let firstReleaseCount = 25
        let count = try readArrayCount()
        guard (firstReleaseCount...GrepQuery.encodedFields.count).contains(count) else {
            throw .invalid("a query with known fields")
        }
        return try readGrepQuery(fields: GrepQuery.encodedFields.prefix(count))
    }

    private mutating func readGrepQuery(fields: ArraySlice<GrepField>) throws(MsgpackError)
        -> GrepQuery
    {
        var query = GrepQuery("")
        for field in fields { try read(field, into: &query) }
        guard query.filter.sizeProblem == nil
        else { throw .invalid("a document filter within the count and length limits") }
        return query
    }

    private mutating func read(_ field: GrepField, into query: inout GrepQuery) throws(MsgpackError)
    {
        switch field {
        case .text(let path): query[keyPath: path] = try readString()
        case .optionalText(let path):
            query[keyPath: path] = try readNilIfPresent() ? nil : try readString()
        case .texts(let path):
            query[keyPath: path] = try readList { (reader) throws(MsgpackError) in
                try reader.readString()
            }
        case .count(let path): query[keyPath: path] = try readCount()
        case .optionalCount(let path): query[keyPath: path] = try readOptionalCount()
        case .bound(let age, let time):
            (query[keyPath: age], query[keyPath: time]) = try readBound()
        case .switches: try readSwitches(into: &query)
        case .output: query.output = try readCase("a grep output mode")
        case .binary: query.binary = try readCase("a mode for binary documents")
        case .keyPrefix: query.keyPrefix = try readKeyPrefix()
        case .contentType:
            if try readNilIfPresent() { return }
            query.filter.contentType = GrepvineContentType(rawValue: try readUInt8())
        case .atLeast: query.atLeast = try readSeen()
        case .consistency: if try readBool() { query.consistency = .quorum }
        case .order: query.order = try readCase("an order of hits")
        case .grouping: query.grouping = try readGrouping()
        case .partitions:
            if try !readNilIfPresent() { query.partitions = PartitionSet(try readPartitions()) }
        }
    }

    private mutating func readGrouping() throws(MsgpackError) -> GrepGrouping? {
        if try readNilIfPresent() { return nil }
        try enterArray(2)
        let kind = try readCount()
        let argument = try readString()
        switch (kind, Int64(argument)) {
        case (0, _): return .total
        case (1, _): return .jsonPath(argument)
        case (2, _): return .match
        case (3, _): return .prefix
        case (4, let length?): return .interval(.milliseconds(length))
        default: throw .invalid("a grouping")
        }
    }

    private mutating func readBound() throws(MsgpackError) -> (Duration?, GrepvineTime?) {
        if try enterSingleElementArrayIfPresent() { return (.milliseconds(try readCount()), nil) }
        return (nil, try readOptionalCount().map { GrepvineTime(milliseconds: Int64($0)) })
    }

    mutating func readKeyPrefix() throws(MsgpackError) -> [UInt8] {
        let prefix = try readBytes()
        guard prefix.count <= GrepvineKey.maxLength else {
            throw .invalid("a key prefix of at most \(GrepvineKey.maxLength) bytes")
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

    package mutating func readGrepBatch() throws(MsgpackError) -> GrepBatch {
        try enterArray(3)
        let stream = try readUInt()
        var hits = HitList()
        for _ in 0..<(try readArrayCount()) { try readHit(into: &hits) }
        let summary = try readNilIfPresent() ? nil : try readGrepSummary()
        return GrepBatch(stream: stream, hits: hits, summary: summary)
    }

    mutating func readHit(into hits: inout HitList) throws(MsgpackError) {
        try enterArray(8)
        let key = try readSlice()
        guard (1...GrepvineKey.maxLength).contains(key.count) else {
            throw .invalid("a key of 1 to \(GrepvineKey.maxLength) bytes")
        }
        let version = try readVersion()
        var totals = HitList.Totals(matchingLines: try readCount(), matches: try readCount())
        let lines = try readSlice()
        totals.binaryOffset = try readOptionalCount()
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

    package mutating func readGrepSummary() throws(MsgpackError) -> GrepSummary {
        let count = try readArrayCount(upTo: 14)
        guard count >= 13 else { throw .invalid("an array of at least 13 elements") }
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
        summary.untimedValues = try readCount()
        summary.unrecognizedValues = try readCount()
        if count > 13 { summary.doubtfulTimes = try readCount() }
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
        let node = try readNodeID()
        let name = try readString()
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

    /// Reads the Boolean options and the target. Unknown bits are rejected, because ignoring them
    /// would change the meaning of the query.
    private mutating func readSwitches(into query: inout GrepQuery) throws(MsgpackError) {
        var bits = try readUInt()
        // The first stored jobs have the target in bits 6 and 7.
        if bits >> 12 == 0 { bits = bits & ~0xc0 | (bits & 0xc0) << 6 }
        if let target = GrepQuery.Target(number: UInt8(bits >> 12 & 7)) { query.target = target }
        for (bit, path) in GrepQuery.switches { query[keyPath: path] = bits >> bit & 1 != 0 }
        guard query.switchBits == bits else { throw .invalid("known grep options") }
    }
}
