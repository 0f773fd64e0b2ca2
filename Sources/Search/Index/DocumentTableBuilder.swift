/// Builds an index's document table: the record offsets of a segment, sorted by key.
@safe struct DocumentTableBuilder {
    private struct Entry {
        /// The eight key bytes after the common prefix, big-endian, so that most comparisons need
        /// not read the key.
        var sortPrefix: UInt64 = 0
        var record: UInt32
        var keyStart: UInt32
        var keyLength: UInt32
    }

    private let segment: UnsafeRawBufferPointer
    private var entries: [Entry] = []
    /// The length in bytes of the prefix that all keys share.
    private var commonPrefixLength = Int.max

    init(_ segment: UnsafeRawBufferPointer) { unsafe self.segment = segment }

    mutating func add(_ record: Int, key: Range<Int>) {
        let entry = Entry(
            record: UInt32(record), keyStart: UInt32(key.lowerBound), keyLength: UInt32(key.count))
        let first = entries.first ?? entry
        commonPrefixLength = min(commonPrefixLength, Int(first.keyLength), key.count)
        let (left, right) = unsafe (bytes(of: first), bytes(of: entry))
        var same = 0
        while same < commonPrefixLength, unsafe left[same] == right[same] { same += 1 }
        commonPrefixLength = same
        entries.append(entry)
    }

    /// Returns the record offsets in key order, as little-endian 32-bit integers.
    func sorted() -> [UInt8] {
        var entries = entries
        for index in entries.indices { entries[index].sortPrefix = sortPrefix(of: entries[index]) }
        entries.sort { left, right in
            if left.sortPrefix != right.sortPrefix { return left.sortPrefix < right.sortPrefix }
            return unsafe bytes(of: left).lexicographicallyPrecedes(bytes(of: right))
        }
        var table: [UInt8] = []
        table.reserveCapacity(entries.count * 4)
        for entry in entries { table.append(littleEndian: entry.record) }
        return table
    }

    private func bytes(of entry: Entry) -> UnsafeRawBufferPointer {
        let start = Int(entry.keyStart)
        return unsafe UnsafeRawBufferPointer(
            rebasing: segment[start..<start + Int(entry.keyLength)])
    }

    private func sortPrefix(of entry: Entry) -> UInt64 {
        let key = unsafe bytes(of: entry)
        var sortPrefix: UInt64 = 0
        for index in commonPrefixLength..<commonPrefixLength + 8 {
            sortPrefix = sortPrefix << 8 | (index < key.count ? UInt64(unsafe key[index]) : 0)
        }
        return sortPrefix
    }
}
