/// A list of grep hits in two allocations: a table of entries, and the keys and lines of all hits
/// (docs/design/grep.md).
///
/// Hits travel in this form from the search thread to the front ends, which read `entries` and
/// `bytes` in place. The collection's subscript builds a `GrepHit`, and so allocates.
package struct HitList: Hashable, Sendable {
    /// The results of searching one document, apart from its lines. See `GrepHit`.
    package struct Totals: Hashable, Sendable {
        package var matchingLines: Int
        package var matches: Int
        package var binaryOffset: Int?
        package var encodings: GrepEncodings
        package var recordTime: RecordTime?

        package init(
            matchingLines: Int, matches: Int = 0, binaryOffset: Int? = nil,
            encodings: GrepEncodings = [], recordTime: RecordTime? = nil
        ) {
            self.recordTime = recordTime
            self.matchingLines = matchingLines
            self.matches = matches
            self.binaryOffset = binaryOffset
            self.encodings = encodings
        }
    }

    /// The fields of one hit, and the place of its key and lines in `bytes`.
    package struct Entry: Hashable, Sendable {
        package let version: GrepvineVersion
        package fileprivate(set) var totals: Totals
        fileprivate var start: Int
        package let keyLength: Int
        let blockLength: Int
        /// The number of lines, including context lines, and the total length of their texts.
        package let lineCount: Int
        package let textLength: Int

        /// The approximate size of the hit in a reply, in bytes.
        package var size: Int { keyLength + 64 + textLength + 32 * lineCount }

        /// See `GrepHit.time`.
        package var time: GrepvineTime { totals.recordTime?.wall ?? version.clock.wall }

        @inline(__always)
        func rank(in order: GrepQuery.Order) -> UInt64 {
            order.rank(of: totals.recordTime, or: version.clock)
        }

        @inline(__always)
        package func key(in bytes: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
            unsafe UnsafeRawBufferPointer(rebasing: bytes[start..<start + keyLength])
        }

        /// Returns the hit's lines as a block of `HitLineCodec`, given the `bytes` of its list.
        @inline(__always)
        package func lines(in bytes: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
            unsafe UnsafeRawBufferPointer(rebasing: bytes[start + keyLength..<end])
        }

        fileprivate var end: Int { start + keyLength + blockLength }

        /// Returns nil if the block of lines is malformed.
        @inline(__always)
        init?(
            _ version: GrepvineVersion, _ totals: Totals, start: Int, keyLength: Int,
            lines block: UnsafeRawBufferPointer
        ) {
            var reader = unsafe HitLineReader(block)
            var count = 0
            var length = 0
            while !reader.isAtEnd {
                guard let line = reader.next() else { return nil }
                count += 1
                length += unsafe line.text.count
            }
            self.init(version, totals, start, keyLength, block.count, lines: (count, length))
        }

        @inline(__always)
        fileprivate init(
            _ version: GrepvineVersion, _ totals: Totals, _ start: Int, _ keyLength: Int,
            _ blockLength: Int, lines: (count: Int, textLength: Int)
        ) {
            self.version = version
            self.totals = totals
            self.start = start
            self.keyLength = keyLength
            self.blockLength = blockLength
            (lineCount, textLength) = lines
        }
    }

    package private(set) var entries: [Entry] = []
    /// The key and then the lines of each hit, without gaps.
    package private(set) var bytes: [UInt8] = []
    /// The approximate size of all hits in a reply, in bytes.
    package private(set) var size = 0

    /// The memory that the hits occupy, in bytes.
    package var memory: Int { bytes.count + entries.count * MemoryLayout<Entry>.stride }

    package init() {}

    package init(_ hits: [GrepHit]) {
        for hit in hits { append(hit) }
    }

    init(entries: [Entry], bytes: [UInt8]) {
        self.entries = entries
        self.bytes = bytes
        size = entries.reduce(0) { $0 + $1.size }
    }

    /// Returns whether the list has reached a limit of a batch. `size` does not count the match
    /// ranges, which can be larger than the text.
    package func isFull(maxBytes: Int, maxHits: Int) -> Bool {
        Swift.max(size, bytes.count) >= maxBytes || count >= maxHits
    }

    /// Reserves space for a full batch once there are enough hits to estimate its size. Call it
    /// after each hit, so that a large batch is not copied again and again as it grows.
    package mutating func anticipate(maxBytes: Int, maxHits: Int) {
        guard count == 32 else { return }
        let hits = Swift.min(maxHits, maxBytes / (size / count) + 1)
        entries.reserveCapacity(hits)
        bytes.reserveCapacity(Swift.min(2 * maxBytes, (hits + hits / 8) * (bytes.count / count)))
    }

    /// Appends a hit whose lines are a block of `HitLineCodec`. Returns false, and appends nothing,
    /// if the block is malformed.
    package mutating func append(
        key: UnsafeRawBufferPointer, version: GrepvineVersion, _ totals: Totals,
        lines: UnsafeRawBufferPointer
    ) -> Bool {
        guard
            let entry = unsafe Entry(
                version, totals, start: bytes.count, keyLength: key.count, lines: lines)
        else { return false }
        unsafe bytes.append(raw: key)
        if entry.blockLength > 0 { unsafe bytes.append(raw: lines) }
        entries.append(entry)
        size += entry.size
        return true
    }

    /// Appends a hit without lines.
    package mutating func append(
        key: UnsafeRawBufferPointer, version: GrepvineVersion, matchingLines: Int,
        encodings: GrepEncodings = []
    ) {
        _ = unsafe append(
            key: key, version: version, Totals(matchingLines: matchingLines, encodings: encodings),
            lines: UnsafeRawBufferPointer(start: nil, count: 0))
    }

    /// Appends the hit of a document that is one matching line. The line is encoded in its place.
    package mutating func append(
        key: UnsafeRawBufferPointer, version: GrepvineVersion,
        onlyLine text: UnsafeRawBufferPointer,
        matches: PackedMatches, hasLineFeed: Bool
    ) {
        let start = bytes.count
        unsafe bytes.append(raw: key)
        unsafe HitLineCodec.append(
            number: 1, offset: 0, text: text, isMatch: true, matches: matches,
            hasLineFeed: hasLineFeed, to: &bytes)
        let entry = Entry(
            version, Totals(matchingLines: 1, matches: matches.count), start, key.count,
            bytes.count - start - key.count, lines: (1, text.count))
        entries.append(entry)
        size += entry.size
    }

    package mutating func setTimeOfLastIsDoubtful(_ isDoubtful: Bool) {
        let others = entries[count - 1].totals.encodings.subtracting(.doubtfulTime)
        entries[count - 1].totals.encodings = isDoubtful ? others.union(.doubtfulTime) : others
    }

    package mutating func markLastAsUntagged() {
        entries[count - 1].totals.encodings.insert(.untagged)
    }

    package mutating func setTimeOfLast(_ time: RecordTime) {
        entries[count - 1].totals.recordTime = time
    }

    package mutating func append(_ hit: GrepHit) {
        let totals = Totals(
            matchingLines: hit.matchingLines, matches: hit.matches, binaryOffset: hit.binaryOffset,
            encodings: hit.encodings, recordTime: hit.recordTime)
        append(hit.key, version: hit.version, totals, block: HitLineCodec.encode(hit.lines))
    }

    /// Appends a hit whose lines are a valid block of `HitLineCodec`.
    package mutating func append(
        _ key: GrepvineKey, version: GrepvineVersion, _ totals: Totals, block: [UInt8]
    ) {
        let isValid = unsafe block.withUnsafeBytes { lines in
            unsafe key.bytes.withUnsafeBytes {
                unsafe append(key: $0, version: version, totals, lines: lines)
            }
        }
        precondition(isValid, "the matches of \(key) overlap or lie outside their lines")
    }

    package mutating func append(_ index: Int, of other: borrowing HitList) {
        var entry = other.entries[index]
        let source = entry.start..<entry.end
        entry.start = bytes.count
        unsafe other.bytes.withUnsafeBytes {
            unsafe bytes.append(raw: UnsafeRawBufferPointer(rebasing: $0[source]))
        }
        entries.append(entry)
        size += entry.size
    }

    /// Removes the last hit, and frees its memory if it is large.
    package mutating func removeLast() {
        let entry = entries.removeLast()
        if entry.blockLength > 64 << 10 {
            bytes = Array(bytes[..<entry.start])
        } else {
            bytes.removeLast(bytes.count - entry.start)
        }
        size -= entry.size
    }

    package func key(at index: Int) -> GrepvineKey {
        unsafe bytes.withUnsafeBytes { unsafe GrepvineKey(Array(entries[index].key(in: $0))) }
    }

    package var lastKey: GrepvineKey? { entries.isEmpty ? nil : key(at: entries.count - 1) }

    package func partition(at index: Int) -> Partition {
        unsafe bytes.withUnsafeBytes { unsafe Slot(of: entries[index].key(in: $0).bytes).partition }
    }

    /// Returns the position after the hit at `index`.
    package func position(at index: Int, in order: GrepQuery.Order) -> GrepPosition {
        GrepPosition(key: key(at: index), rank: entries[index].rank(in: order))
    }

    package func lastPosition(in order: GrepQuery.Order) -> GrepPosition? {
        entries.isEmpty ? nil : position(at: entries.count - 1, in: order)
    }

    /// Compares the hit at `index` with a hit of another list. The result is negative, zero or
    /// positive, as that of `memcmp`.
    package func compare(
        at index: Int, with otherIndex: Int, of other: borrowing HitList, in order: GrepQuery.Order
    ) -> Int {
        let left = entries[index]
        let right = other.entries[otherIndex]
        let ranks = (left.rank(in: order), right.rank(in: order))
        if ranks.0 != ranks.1 { return ranks.0 < ranks.1 ? -1 : 1 }
        return unsafe bytes.withUnsafeBytes { own in
            unsafe other.bytes.withUnsafeBytes {
                unsafe Self.compare(left.key(in: own), right.key(in: $0))
            }
        }
    }

    @inline(__always)
    private static func compare(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer)
        -> Int
    {
        let common = Swift.min(left.count, right.count)
        var index = 0
        while index + 8 <= common {
            let one = unsafe left.loadUnaligned(fromByteOffset: index, as: UInt64.self)
            let two = unsafe right.loadUnaligned(fromByteOffset: index, as: UInt64.self)
            if one != two { return one.bigEndian < two.bigEndian ? -1 : 1 }
            index += 8
        }
        while index < common {
            let difference = unsafe Int(left[index]) - Int(right[index])
            if difference != 0 { return difference }
            index += 1
        }
        return left.count - right.count
    }
}

extension HitList: RandomAccessCollection, ExpressibleByArrayLiteral {
    package init(arrayLiteral hits: GrepHit...) { self.init(hits) }

    package var startIndex: Int { 0 }
    package var endIndex: Int { entries.count }
    package var count: Int { entries.count }
    package var isEmpty: Bool { entries.isEmpty }

    package subscript(index: Int) -> GrepHit {
        let entry = entries[index]
        let lines = unsafe bytes.withUnsafeBytes { unsafe HitLineCodec.decode(entry.lines(in: $0)) }
        guard let lines else { preconditionFailure("the lines of hit \(index) are malformed") }
        return GrepHit(
            key: key(at: index), version: entry.version, matchingLines: entry.totals.matchingLines,
            matches: entry.totals.matches, lines: lines, binaryOffset: entry.totals.binaryOffset,
            encodings: entry.totals.encodings, recordTime: entry.totals.recordTime)
    }
}

/// Shortening the last hit of a list without decoding its lines.
extension HitList {
    /// The maximum size of one hit's encoded lines. The rest of a frame is for the other hits.
    package static let maxHitBytes = 16 << 20

    /// Keeps the first `limit` matching lines of the last hit and their context, as far as they fit
    /// into `maxBytes`. Returns the number of the last matching line kept. If there is none, the
    /// hit is unchanged and the result is 0.
    package mutating func keepFirst(_ limit: Int, after: Int, maxBytes: Int = .max) -> Int {
        let entry = entries[count - 1]
        // The offset of binary content describes the whole document, so a part omits it.
        var totals = entry.totals
        totals.matchingLines = 0
        totals.matches = 0
        totals.binaryOffset = nil
        var lastMatch = 0
        var length = 0
        unsafe bytes.withUnsafeBytes { bytes in
            var reader = unsafe HitLineReader(entry.lines(in: bytes))
            while let line = reader.next(), entry.blockLength - reader.remaining <= maxBytes {
                let isTrailing = !line.isMatch && line.number - lastMatch <= after
                guard totals.matchingLines < limit || isTrailing else { break }
                if line.isMatch {
                    totals.matchingLines += 1
                    totals.matches += line.matches.remaining
                    lastMatch = line.number
                }
                if line.isMatch || isTrailing { length = entry.blockLength - reader.remaining }
            }
        }
        guard lastMatch > 0 else { return 0 }
        totals.matchingLines = Swift.min(totals.matchingLines, entry.totals.matchingLines)
        let start = bytes.count - entry.blockLength
        replaceLast(totals, lines: Array(bytes[start..<start + length]))
        return lastMatch
    }

    /// Keeps only the first matching line of the last hit, and returns its number. A line that
    /// exceeds `maxBytes` loses its last matches, and then its end.
    package mutating func keepFirstWithoutContext(maxBytes: Int = HitList.maxHitBytes) -> Int {
        let entry = entries[count - 1]
        var block: [UInt8] = []
        var matches = PackedMatches()
        var number = 0
        unsafe bytes.withUnsafeBytes { bytes in
            var reader = unsafe HitLineReader(entry.lines(in: bytes))
            while number == 0, let line = reader.next() {
                guard line.isMatch else { continue }
                // The line's header and one match take less than 64 bytes.
                let text = unsafe UnsafeRawBufferPointer(rebasing: line.text.prefix(maxBytes - 64))
                let room = maxBytes - 64 - text.count
                for match in line.matches {
                    guard match.upperBound <= text.count, matches.bytes.count <= room else { break }
                    matches.append(match)
                }
                number = line.number
                unsafe HitLineCodec.append(
                    number: number, offset: line.offset, text: text, isMatch: true,
                    matches: matches, hasLineFeed: line.hasLineFeed, to: &block)
            }
        }
        var totals = entry.totals
        totals.matchingLines = 1
        totals.matches = matches.count
        totals.binaryOffset = nil
        replaceLast(totals, lines: block)
        return number
    }

    /// Shortens the last hit if its lines exceed `maxBytes`, and returns whether they did.
    package mutating func truncateLast(to maxBytes: Int) -> Bool {
        guard entries[count - 1].blockLength > maxBytes else { return false }
        if keepFirst(.max, after: 0, maxBytes: maxBytes) == 0 {
            _ = keepFirstWithoutContext(maxBytes: maxBytes)
        }
        return true
    }

    /// Replaces all of the last hit but its key and version.
    package mutating func replaceLast(_ totals: Totals, lines: [UInt8]) {
        let name = key(at: count - 1)
        let version = entries[count - 1].version
        removeLast()
        append(name, version: version, totals, block: lines)
    }
}

/// The encoding of hits between nodes: the number of hits and the length of
/// their table as varints, then the table, then `bytes` unchanged.
///
/// A row of the table is the version (16 bytes), then varints: the lengths of the key and of the
/// lines, the numbers of matching lines and of matches, the binary offset plus one or 0, the
/// encodings, and the record's time plus one or 0.
extension HitList {
    /// The largest count that is accepted, so that sums of counts cannot overflow.
    private static let maxCount = ByteReader.maxCount
    private static let minRowLength = 23

    package func write(to writer: inout ByteWriter) {
        var table: [UInt8] = []
        table.reserveCapacity(count * (Self.minRowLength + 2))
        for entry in entries {
            let version = (
                entry.version.clock.rawValue.littleEndian, entry.version.origin.littleEndian
            )
            unsafe Swift.withUnsafeBytes(of: version) { unsafe table.append(raw: $0) }
            table.append(varint: entry.keyLength)
            table.append(varint: entry.blockLength)
            table.append(varint: entry.totals.matchingLines)
            table.append(varint: entry.totals.matches)
            table.append(varint: entry.totals.binaryOffset.map { $0 + 1 } ?? 0)
            table.append(varint: Int(entry.totals.encodings.rawValue))
            table.append(varint: entry.totals.recordTime.map { Int($0.nanoseconds) + 1 } ?? 0)
        }
        var header: [UInt8] = []
        header.append(varint: count)
        header.append(varint: table.count)
        writer.write(raw: header)
        writer.write(raw: table)
        writer.write(raw: bytes)
    }

    /// Decodes all of `input`, which may be untrusted. Returns nil if it is malformed.
    package init?(decoding input: UnsafeRawBufferPointer) {
        var reader = unsafe VarintReader(input)
        guard let count = reader.read(), let length = reader.read(),
            count <= length / Self.minRowLength, let rows = unsafe reader.read(count: length),
            let bytes = unsafe reader.read(count: reader.remaining)
        else { return nil }
        var table = unsafe VarintReader(rows)
        var contents = unsafe VarintReader(bytes)
        var entries: [Entry] = []
        entries.reserveCapacity(count)
        for _ in 0..<count {
            let start = bytes.count - contents.remaining
            guard let entry = Self.readEntry(&table, &contents, start: start) else { return nil }
            entries.append(entry)
        }
        guard table.remaining == 0, contents.remaining == 0 else { return nil }
        self.init(entries: entries, bytes: unsafe Array(bytes.assumingMemoryBound(to: UInt8.self)))
    }

    private static func readEntry(
        _ table: inout VarintReader, _ contents: inout VarintReader, start: Int
    ) -> Entry? {
        guard let words = unsafe table.read(count: 16), let keyLength = table.read(),
            let blockLength = table.read(), let matchingLines = table.read(),
            let matches = table.read(), let binary = table.read(),
            let encodings = table.read().flatMap(UInt32.init(exactly:)), let time = table.read(),
            keyLength >= 1, keyLength <= GrepvineKey.maxLength,
            Swift.max(matchingLines, matches, binary) <= maxCount,
            unsafe contents.read(count: keyLength) != nil,
            let lines = unsafe contents.read(count: blockLength)
        else { return nil }
        let clock = unsafe UInt64(littleEndian: words.loadUnaligned(as: UInt64.self))
        let origin = unsafe words.loadUnaligned(fromByteOffset: 8, as: UInt64.self).littleEndian
        let totals = Totals(
            matchingLines: matchingLines, matches: matches,
            binaryOffset: binary == 0 ? nil : binary - 1,
            encodings: GrepEncodings(rawValue: encodings),
            recordTime: RecordTime(nanoseconds: Int64(time - 1)))
        return unsafe Entry(
            GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: origin), totals,
            start: start,
            keyLength: keyLength, lines: lines)
    }
}
