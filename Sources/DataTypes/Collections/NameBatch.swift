import GrepvineDistCore

/// The lines of the elements that one command names, indexed by name. The names are in the order of
/// their hashes, so those of one chunk are adjacent, and the command visits each chunk once.
struct NameBatch {
    /// A distinct name.
    struct Item {
        let key: NameHashSortKey
        /// The position of the first line with the name.
        let first: Int
        /// The place of the last such line in `text`.
        let line: Range<Int>
    }

    private typealias Codec = CollectionTextCodec
    private typealias Entry = (key: NameHashSortKey, position: Int)

    /// The lines of the items, in the same order.
    private(set) var text: [UInt8] = []
    private(set) var items: [Item] = []
    /// The positions of the lines that repeat an earlier name, each with that of the first.
    private(set) var repeats: [(position: Int, first: Int)] = []
    /// The first item for each value of the leading bits of a key. A few items need no such table.
    private var buckets: [Int] = []

    /// The number of names up to which a search for each is quicker than one pass over a chunk.
    static var maxSearchedNames: Int { 32 }

    /// - Parameter source: Lines that end with a line feed.
    init(lines source: [UInt8]) {
        let count: Int = Codec.count(source)
        guard count != 1 else {
            let key: NameHashSortKey = NameHashSortKey(line: source.indices, in: source)
            items = [Item(key: key, first: 0, line: source.indices)]
            text = source
            return
        }
        var lines: [Range<Int>] = []
        lines.reserveCapacity(count)
        lines += Codec.lineRanges(in: source)
        func name(_ entry: Entry) -> ArraySlice<UInt8> {
            Codec.name(on: lines[entry.position], in: source)
        }
        let sorted: [Entry] = Self.sorted(lines.map { NameHashSortKey(line: $0, in: source) }) {
            name($0).lexicographicallyPrecedes(name($1))
        }
        text.reserveCapacity(source.count)
        items.reserveCapacity(count)
        var first: Int?
        for (index, entry) in sorted.enumerated() {
            if let first { repeats.append((entry.position, first)) }
            first = first ?? entry.position
            let next: Entry? = index + 1 < sorted.count ? sorted[index + 1] : nil
            if let next, next.key == entry.key, name(next) == name(entry) { continue }
            let start: Int = text.count
            text.append(lines[entry.position], of: source)
            items.append(Item(key: entry.key, first: first.take() ?? 0, line: start..<text.count))
        }
        if items.count > Self.maxSearchedNames { buckets = Self.buckets(of: items.lazy.map(\.key)) }
    }

    init(names: some Sequence<ArraySlice<UInt8>>) {
        var text: [UInt8] = []
        for name in names { Codec.append(name, endingWith: Codec.lineFeed, to: &text) }
        self.init(lines: text)
    }

    /// Returns the escaped name of an item.
    func name(of item: Item) -> ArraySlice<UInt8> { Codec.name(on: item.line, in: text) }

    /// Returns the item with the name on a line of a chunk. The batch must have many names.
    func index(ofLine line: Range<Int>, in chunk: [UInt8]) -> Int? {
        let key: NameHashSortKey = NameHashSortKey(line: line, in: chunk)
        let bucket: Int = key.bucket(of: buckets.count - 1)
        // Clients can choose names with equal hashes, so a bucket is not searched linearly.
        let candidates: Range<Int> = buckets[bucket]..<buckets[bucket + 1]
        var index: Int = candidates.partitionPoint { items[$0].key < key }
        if index + 1 < candidates.upperBound, items[index + 1].key == key {
            let wanted: ArraySlice<UInt8> = Codec.name(on: line, in: chunk)
            index = (index..<candidates.upperBound).partitionPoint {
                items[$0].key == key && name(of: items[$0]).lexicographicallyPrecedes(wanted)
            }
        }
        guard index < candidates.upperBound, items[index].key == key else { return nil }
        return Codec.haveEqualNames(items[index].line, in: text, line, in: chunk) ? index : nil
    }

    /// Returns where each bucket begins once the keys are sorted, and then their number.
    private static func buckets(of keys: some Collection<NameHashSortKey>) -> [Int] {
        let count: Int = keys.count / 2 + 1
        var starts: [Int] = Array(repeating: 0, count: count + 1)
        for key in keys { starts[key.bucket(of: count) + 1] += 1 }
        for bucket in 1...count { starts[bucket] += starts[bucket - 1] }
        return starts
    }

    /// Sorts by key, then by name, then by position. Hashes are spread evenly, so a counting sort
    /// leaves only a few in each bucket.
    private static func sorted(_ keys: [NameHashSortKey], byName: (Entry, Entry) -> Bool) -> [Entry]
    {
        var ends: [Int] = buckets(of: keys)
        let count: Int = ends.count - 1
        var entries: [Entry] = Array(repeating: (NameHashSortKey(number: 0), 0), count: keys.count)
        for (position, key) in keys.enumerated() {
            let bucket: Int = key.bucket(of: count)
            entries[ends[bucket]] = (key, position)
            ends[bucket] += 1
        }
        // Sorting a slice of the array itself would copy it. The pointer does not escape.
        unsafe entries.withUnsafeMutableBufferPointer { entries in
            var start: Int = 0
            for end in ends.dropLast() {
                if end - start > 1 {
                    var bucket = unsafe UnsafeMutableBufferPointer(rebasing: entries[start..<end])
                    unsafe bucket.sort { $0.key == $1.key ? byName($0, $1) : $0.key < $1.key }
                }
                start = end
            }
        }
        return entries
    }
}
