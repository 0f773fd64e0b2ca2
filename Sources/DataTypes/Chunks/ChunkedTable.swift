import GrepvineDistCore

/// A hash, set or sorted set that is too large for one record (docs/design/data-types.md). Its
/// elements are distributed over chunks by a hash of their names, and changing an element rewrites
/// its chunk. A sorted set stores its members a second time, in chunks ordered by score.
///
/// The root record has one line with the number of chunks in `byName`, then one line per chunk.
/// Every line begins with a tab.
struct ChunkedTable: Hashable, Sendable {
    /// The content type of the collection when it is not chunked.
    let type: ContentType
    var byName: ChunkIndex<NameHashSortKey>
    /// The chunks ordered by score. Empty unless the collection is a sorted set.
    var byScore = ChunkIndex<ScoredMember>()

    /// Parses the list of chunks that is stored under the collection's key. Returns nil if the
    /// value is not a valid chunked hash, set or sorted set.
    init?(of value: StoredValue) {
        guard value.contentType.isChunkedTable else { return nil }
        if case .table(let table)? = value.parsed {
            self = table
            return
        }
        let text = value.bytes
        guard var start = text.firstIndex(of: CollectionTextCodec.lineFeed),
            (2..<12).contains(start),
            let count = Int64(decimal: Array(text[1..<start])), count >= 0
        else { return nil }
        start += 1
        guard let byName = ChunkIndex<NameHashSortKey>(text, from: &start, count: Int(count)),
            let byScore = ChunkIndex<ScoredMember>(text, from: &start), !byName.chunks.isEmpty,
            byScore.chunks.isEmpty == (value.contentType != .chunkedSortedSet)
        else { return nil }
        (type, self.byName, self.byScore) = (value.contentType.unchunked, byName, byScore)
    }

    /// Creates a table from the text of an unchunked collection. Its chunks are not stored yet.
    init(_ type: ContentType, _ text: [UInt8]) {
        self.type = type
        byName = ChunkIndex(text)
        if type == .sortedSet { byScore = ChunkIndex(text) }
    }

    var text: [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity((byName.chunks.count + byScore.chunks.count) * Int(Self.indexLineSize))
        CollectionTextCodec.appendColumn(byName.chunks.count, to: &text)
        text.append(CollectionTextCodec.lineFeed)
        byName.write(to: &text)
        byScore.write(to: &text)
        return text
    }

    var names: [[UInt8]] {
        byName.names + byScore.names
    }

    /// Returns all elements as the text of an unchunked collection.
    func reassembledText(_ loadedChunks: inout LoadedChunks) -> [UInt8] {
        var all: [UInt8] = []
        if type == .sortedSet {
            for index in byScore.chunks.indices { all += byScore.text(index, &loadedChunks) }
        } else {
            for index in byName.chunks.indices { all += byName.text(index, &loadedChunks) }
        }
        return all
    }

    // MARK: Chunking

    /// Approximate size of one chunk's line in the stored chunk index, in bytes.
    private static let indexLineSize = 48.0

    /// Returns the best chunk size for a collection of `bytes` bytes. An update writes one chunk
    /// and the entire chunk index; their sum is smallest when both have the same size.
    static func targetChunkSize(of bytes: Int) -> Int {
        Int((Double(bytes) * indexLineSize).squareRoot())
    }

    /// Splits a large hash, set or sorted set into chunks. Returns the new chunks and the record
    /// that lists them, or nil if the value can be stored unchanged.
    ///
    /// - Parameter size: The chunk size for lists, in bytes.
    static func splitIntoChunks(
        _ value: StoredValue, of key: Key, under version: Version, size: Int
    ) -> ChunkedList.ChunkedWrite? {
        var table: ChunkedTable
        if let existing = ChunkedTable(of: value) {
            guard existing.hasNewChunks else { return nil }
            table = existing
        } else {
            guard [.hash, .set, .sortedSet].contains(value.contentType),
                value.isLarger(than: size * 5 / 2)
            else { return nil }
            let text = value.bytes
            guard text.last == CollectionTextCodec.lineFeed else { return nil }
            table = ChunkedTable(value.contentType, text)
        }
        let isNew = value.contentType != table.type.chunked
        let bytes = max(table.byName.bytes, table.byScore.bytes)
        // A round under load rewrites many chunks but only one index, so the chunks are smaller
        // than is best for a single update.
        let targetSize = max(size / 16, targetChunkSize(of: bytes) / 2)
        table.byName.split(to: targetSize)
        table.byScore.split(to: targetSize)
        // Chunking gains nothing if a single element makes up almost the entire collection.
        guard !isNew || table.byName.chunks.count > 1 else { return nil }
        var new = ChunkedList.ChunkBuilder(of: key, version)
        // A sorted set is stored twice, in chunks by name and in chunks by score. The chunks by
        // name get their own content type so that grep skips them.
        let type = table.type == .sortedSet ? ContentType.chunkByName : .chunk
        table.byName.name { new.add($0, type, origin: $1) }
        table.byScore.name { new.add($0, .chunk, origin: $1) }
        guard !new.hasFailed else { return nil }
        return ChunkedList.ChunkedWrite(
            value: StoredValue(table.text, table.type.chunked, expiry: value.expiry),
            chunks: new.all)
    }

    private var hasNewChunks: Bool { byName.hasNewChunks || byScore.hasNewChunks }

    var hasStagedChunks: Bool { byName.hasStagedChunks || byScore.hasStagedChunks }

    /// Applies the changes that a command has staged.
    mutating func commit() {
        let largest = byScore.maxStagedSize
        byName.commit()
        byScore.commit()
        // A long batch with ascending scores fills one chunk, which every command would copy.
        guard largest > 2 * Self.minBatchChunkSize else { return }
        byScore.split(to: max(Self.minBatchChunkSize, Self.targetChunkSize(of: byScore.bytes)))
    }

    /// The smallest size to which a chunk is split before the collection is written, in bytes.
    private static let minBatchChunkSize = 16 << 10

    // MARK: Members of a sorted set

    /// Stages the replacement of the members in `old`, which must exist, with those in `new`. This
    /// adds members, removes them or changes their scores. Both arrays are in score order.
    mutating func replace(
        _ old: [ScoredMember], by new: [ScoredMember], _ loadedChunks: inout LoadedChunks
    ) {
        var (removed, added, rest) = ([ScoredMember](), [ScoredMember](), new[...])
        for member in old {
            while let first = rest.first, first < member { added.append(rest.removeFirst()) }
            if rest.first == member { rest.removeFirst() } else { removed.append(member) }
        }
        added += rest
        // The chunks by score are usually not loaded yet, and a retry would discard any other work.
        updateByScore(removing: removed, adding: added, &loadedChunks)
        updateByName(removing: removed, adding: added, &loadedChunks)
    }

    /// Rewrites each affected chunk of `byName` once.
    private mutating func updateByName(
        removing removed: [ScoredMember], adding added: [ScoredMember],
        _ loadedChunks: inout LoadedChunks
    ) {
        let changes = Self.changes(removing: removed, adding: added)
        let groups = Self.grouped(changes) { byName.index(of: NameHashSortKey($0.member.member)) }
        // Update in reverse order, because removing an empty chunk shifts the later indexes.
        for (index, changes) in groups.reversed() {
            let old = byName.text(index, &loadedChunks)
            guard loadedChunks.missing.isEmpty else { continue }
            let names = changes.compactMap { $0.isAdded ? nil : $0.member.member }
            var text = CollectionTextCodec.partition(old, byNames: names).others
            text += CollectionTextCodec.encode(
                changes.compactMap { $0.isAdded ? $0.member.element : nil })
            byName.stage(index, to: text)
        }
    }

    private typealias Change = (member: ScoredMember, isAdded: Bool)

    private static func changes(removing removed: [ScoredMember], adding added: [ScoredMember])
        -> [Change]
    {
        removed.map { ($0, false) } + added.map { ($0, true) }
    }

    /// Groups items by the index of their chunk, in ascending order of the indexes. The items of a
    /// chunk keep their order.
    static func grouped<Item>(
        _ items: [Item], by chunk: (Item) -> Int
    ) -> [(index: Int, items: [Item])] {
        let indexes = items.map(chunk)
        guard let first = indexes.first else { return [] }
        if indexes.allSatisfy({ $0 == first }) { return [(first, items)] }
        var groups: [(index: Int, items: [Item])] = []
        for item in items.indices.sorted(by: { (indexes[$0], $0) < (indexes[$1], $1) }) {
            if groups.last?.index != indexes[item] { groups.append((indexes[item], [])) }
            groups[groups.count - 1].items.append(items[item])
        }
        return groups
    }

    /// Groups distinct names by the chunk of `byName` that covers them.
    func namesByChunk(_ names: [[UInt8]]) -> [(index: Int, items: [[UInt8]])] {
        Self.grouped(names.count > 1 ? Array(Set(names)) : names) {
            byName.index(of: NameHashSortKey($0))
        }
    }

    /// Rewrites each affected chunk of `byScore` once.
    mutating func updateByScore(
        removing removed: [ScoredMember], adding added: [ScoredMember],
        _ loadedChunks: inout LoadedChunks
    ) {
        let changes = Self.changes(removing: removed, adding: added).sorted {
            $0.member < $1.member
        }
        // The chunk of the previous member, and the lower bound of the chunk after it.
        var previous: (index: Int, end: ScoredMember?)?
        let groups = Self.grouped(changes) { change in
            if let previous, previous.end.map({ change.member < $0 }) ?? true {
                return previous.index
            }
            let index = byScore.index(of: change.member)
            let isLast = index + 1 >= byScore.chunks.count
            previous = (index, isLast ? nil : byScore.lowerBound(index + 1))
            return index
        }
        for (index, changes) in groups.reversed() {
            let old = byScore.text(index, &loadedChunks)
            guard loadedChunks.missing.isEmpty else { continue }
            var (text, start) = ([UInt8](), 0)
            text.reserveCapacity(old.count + 64)
            for (member, isAdded) in changes {
                let end = CollectionTextCodec.firstLine(in: old, from: start, notBelow: member)
                text += old[start..<end]
                if isAdded { text += CollectionTextCodec.encode([member.element]) }
                start = isAdded ? end : CollectionTextCodec.end(ofFirst: 1, in: old, from: end)
            }
            text += old[start...]
            byScore.stage(index, to: text)
        }
    }

    /// Returns the lines of the members with the given ranks, in score order.
    func lines(at ranks: Range<Int>, _ loadedChunks: inout LoadedChunks) -> [UInt8] {
        var text: [UInt8] = []
        var (start, skipped) = (0, 0)
        for (index, chunk) in byScore.chunks.enumerated() {
            defer { start += chunk.elements }
            if start + chunk.elements <= ranks.lowerBound {
                skipped += chunk.elements
            } else if start < ranks.upperBound {
                text += byScore.text(index, &loadedChunks)
            }
        }
        guard loadedChunks.missing.isEmpty, !ranks.isEmpty else { return [] }
        let part = ranks.lowerBound - skipped..<ranks.upperBound - skipped
        return Array(text[CollectionTextCodec.lines(at: part, in: text)])
    }
}
