/// A list of grep hits in two allocations: a table of entries, and the keys and lines of all hits
/// (docs/design/grep.md).
///
/// Hits travel in this form from the search thread to the front ends, which read `entries` and
/// `bytes` in place. The collection's subscript builds a `DocumentHit`, and so allocates.
package struct HitList: Hashable, Sendable {
    /// The results of searching one document, apart from its lines. See `DocumentHit`.
    package struct Totals: Hashable, Sendable {
        package var matchingLines: Int
        package var matches: Int
        package var binaryOffset: Int?
        package var encodings: GrepEncodings

        package init(
            matchingLines: Int, matches: Int = 0, binaryOffset: Int? = nil,
            encodings: GrepEncodings = []
        ) {
            self.matchingLines = matchingLines
            self.matches = matches
            self.binaryOffset = binaryOffset
            self.encodings = encodings
        }
    }

    /// The fields of one hit, and the place of its key and lines in `bytes`.
    package struct Entry: Hashable, Sendable {
        package let version: Version
        package let totals: Totals
        fileprivate var start: Int
        package let keyLength: Int
        let blockLength: Int
        /// The number of lines, including context lines, and the total length of their texts.
        package let lineCount: Int
        package let textLength: Int

        /// The approximate size of the hit in a reply, in bytes.
        package var size: Int { keyLength + 64 + textLength + 32 * lineCount }

        /// Returns the hit's key, given the `bytes` of its list.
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
            _ version: Version, _ totals: Totals, start: Int, keyLength: Int,
            lines block: UnsafeRawBufferPointer
        ) {
            var reader = unsafe HitLineReader(block)
            var (count, length) = (0, 0)
            while !reader.isAtEnd {
                guard let line = reader.next() else { return nil }
                count += 1
                length += unsafe line.text.count
            }
            (self.version, self.totals) = (version, totals)
            (self.start, self.keyLength, blockLength) = (start, keyLength, block.count)
            (lineCount, textLength) = (count, length)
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

    package init(_ hits: [DocumentHit]) {
        for hit in hits { append(hit) }
    }

    init(entries: [Entry], bytes: [UInt8]) {
        (self.entries, self.bytes) = (entries, bytes)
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
        key: UnsafeRawBufferPointer, version: Version, _ totals: Totals,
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
        key: UnsafeRawBufferPointer, version: Version, matchingLines: Int,
        encodings: GrepEncodings = []
    ) {
        _ = unsafe append(
            key: key, version: version, Totals(matchingLines: matchingLines, encodings: encodings),
            lines: UnsafeRawBufferPointer(start: nil, count: 0))
    }

    package mutating func append(_ hit: DocumentHit) {
        let totals = Totals(
            matchingLines: hit.matchingLines, matches: hit.matches, binaryOffset: hit.binaryOffset,
            encodings: hit.encodings)
        append(hit.key, version: hit.version, totals, block: HitLineCodec.encode(hit.lines))
    }

    /// Appends a hit whose lines are a valid block of `HitLineCodec`.
    package mutating func append(_ key: Key, version: Version, _ totals: Totals, block: [UInt8]) {
        let isValid = unsafe block.withUnsafeBytes { lines in
            unsafe key.bytes.withUnsafeBytes {
                unsafe append(key: $0, version: version, totals, lines: lines)
            }
        }
        precondition(isValid, "the matches of \(key) overlap or lie outside their lines")
    }

    /// Appends a copy of a hit of another list.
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

    package func key(at index: Int) -> Key {
        unsafe bytes.withUnsafeBytes { unsafe Key(Array(entries[index].key(in: $0))) }
    }

    package var lastKey: Key? { entries.isEmpty ? nil : key(at: entries.count - 1) }

    package func partition(at index: Int) -> Partition {
        unsafe bytes.withUnsafeBytes { unsafe Slot(of: entries[index].key(in: $0).bytes).partition }
    }

    /// Returns the position after the hit at `index`.
    package func position(at index: Int, in order: GrepQuery.Order) -> GrepPosition {
        GrepPosition(key: key(at: index), rank: order.rank(of: entries[index].version.clock))
    }

    package func lastPosition(in order: GrepQuery.Order) -> GrepPosition? {
        entries.isEmpty ? nil : position(at: entries.count - 1, in: order)
    }

    /// Compares the hit at `index` with a hit of another list. The result is negative, zero or
    /// positive, as that of `memcmp`.
    package func compare(
        at index: Int, with otherIndex: Int, of other: borrowing HitList, in order: GrepQuery.Order
    ) -> Int {
        let (left, right) = (entries[index], other.entries[otherIndex])
        let ranks = (order.rank(of: left.version.clock), order.rank(of: right.version.clock))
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
    package init(arrayLiteral hits: DocumentHit...) { self.init(hits) }

    package var startIndex: Int { 0 }
    package var endIndex: Int { entries.count }
    package var count: Int { entries.count }
    package var isEmpty: Bool { entries.isEmpty }

    package subscript(index: Int) -> DocumentHit {
        let entry = entries[index]
        let lines = unsafe bytes.withUnsafeBytes { unsafe HitLineCodec.decode(entry.lines(in: $0)) }
        guard let lines else { preconditionFailure("the lines of hit \(index) are malformed") }
        return DocumentHit(
            key: key(at: index), version: entry.version, matchingLines: entry.totals.matchingLines,
            matches: entry.totals.matches, lines: lines, binaryOffset: entry.totals.binaryOffset,
            encodings: entry.totals.encodings)
    }
}
