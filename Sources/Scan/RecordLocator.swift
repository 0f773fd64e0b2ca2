import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Finds the roots and chunks of chunked collections in a snapshot by key. The store's key index
/// belongs to the node's thread, so this uses each segment's document table instead, and reads the
/// record headers that no table covers once, on first use.
struct RecordLocator {
    private typealias Location = (segment: Int, offset: Int)

    private let snapshot: [SegmentSnapshot]
    private let dictionaries: [ValueDictionary]
    private var indexes: [(segment: Int, view: TrigramIndexView)] = []
    /// The roots and chunks in the bytes that no index covers.
    private var unindexed: [GrepvineKey: Location] = [:]
    private var isPrepared = false
    /// Shared by the copies of a forked search, which take turns on one thread.
    let decompressor = RecordDecompressor()
    /// Nil if the query searches the stored bytes. It is shared like the decompressor.
    var tagReader: TagViewReader?
    /// The position in `indexes` of the last record found. Its neighbours are often there too.
    private var lastIndex = 0
    /// The serial number of a corrupt segment. When set, a lookup may have failed.
    private(set) var corruptSegment: UInt64?

    /// - Parameter copiesDictionaries: Whether to avoid contention with another thread's locator.
    init(_ snapshot: [SegmentSnapshot], copiesDictionaries: Bool = false) {
        self.snapshot = snapshot
        let shared = snapshot.first?.dictionaries ?? []
        dictionaries = copiesDictionaries ? shared.map(ValueDictionary.init(copying:)) : shared
    }

    /// Creates a locator that finds only the given chunks, and reads no headers to do so.
    init(_ snapshot: [SegmentSnapshot], chunks: [GrepvineKey: RecordLocation]) {
        self.init(snapshot)
        isPrepared = true
        unindexed = chunks.compactMapValues { location in
            snapshot.indices.lazy.compactMap { number in
                location.offset(in: snapshot[number]).map { (segment: number, offset: $0) }
            }.first
        }
    }

    /// Returns the root or chunk with this key, or nil if the snapshot has no intact one. A chunk
    /// is valid until the next use of the locator.
    mutating func find(_ key: GrepvineKey) -> RecordView? {
        prepare()
        guard let location = unindexed[key] ?? findIndexed(key) else { return nil }
        let segment = snapshot[location.segment]
        let record = segment.record(at: location.offset)
        guard segment.isIntact(record) else {
            corruptSegment = segment.serial
            return nil
        }
        return Self.isRootOrChunk(record) ? original(of: record) : nil
    }

    /// Returns a record of the snapshot with a readable value, or else sets `corruptSegment`. The
    /// copy of a compressed or tagged record is valid until the next use of the locator.
    @inline(__always)
    mutating func original(of record: RecordView) -> RecordView? {
        guard let original = record.isCompressed ? decompress(record) : record else { return nil }
        return tagReader?.read(original) ?? original
    }

    @inline(never)
    private mutating func decompress(_ record: RecordView) -> RecordView? {
        if let copy = decompressor.original(of: record, dictionaries) { return copy }
        let location = RecordLocation(of: record)
        corruptSegment = snapshot.first { location.offset(in: $0) != nil }?.serial
        precondition(corruptSegment != nil, "the record is not in the snapshot")
        return nil
    }

    private static func isRootOrChunk(_ record: RecordView) -> Bool {
        !record.isTombstone && (record.contentType.isChunk || record.contentType.isChunked)
    }

    private mutating func findIndexed(_ key: GrepvineKey) -> Location? {
        for step in indexes.indices {
            let position = (lastIndex + step) % indexes.count
            let (number, index) = indexes[position]
            let segment = snapshot[number]
            let first = index.partitionPoint(in: segment) {
                $0.lexicographicallyPrecedes(key.bytes)
            }
            guard first < index.documentCount, let offset = index.document(first),
                !segment.isDead(at: offset), segment.record(at: offset).key.elementsEqual(key.bytes)
            else { continue }
            lastIndex = position
            return (number, offset)
        }
        return nil
    }

    private mutating func prepare() {
        guard !isPrepared else { return }
        isPrepared = true
        for (number, segment) in snapshot.enumerated() {
            var offset = 0
            if let index = segment.index.flatMap(TrigramIndexView.init),
                index.segmentBytes <= segment.tail
            {
                indexes.append((number, index))
                offset = index.segmentBytes
            }
            while offset < segment.tail {
                let record = segment.record(at: offset)
                if record.isCorruptSentinel { corruptSegment = segment.serial }
                if Self.isRootOrChunk(record), !segment.isDead(at: offset) {
                    unindexed[GrepvineKey(Array(record.key))] = (number, offset)
                }
                offset += record.size
            }
        }
    }
}

extension TrigramIndexView {
    /// Returns the position of the first document in the table for whose key `isBefore` is false.
    func partitionPoint(
        in segment: SegmentSnapshot, _ isBefore: (UnsafeRawBufferPointer) -> Bool
    ) -> Int {
        var low = 0
        var high = documentCount
        while low < high {
            let middle = (low + high) / 2
            guard let offset = document(middle) else { return 0 }
            if isBefore(segment.record(at: offset).key) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
