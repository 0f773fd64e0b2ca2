import GrepvineDistCore

/// A hash, set or sorted set that is too large for one record (design decision 0049). Its elements
/// are distributed over chunks by a hash of their names, and changing an element rewrites its
/// chunk. A sorted set stores its members a second time, in chunks ordered by score.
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
        var text = Array("\t\(byName.chunks.count)\n".utf8)
        byName.write(to: &text)
        byScore.write(to: &text)
        return text
    }

    var isEmpty: Bool { byName.chunks.isEmpty }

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
        let targetSize = max(size / 8, targetChunkSize(of: bytes))
        table.byName.split(to: targetSize)
        table.byScore.split(to: targetSize)
        // Chunking gains nothing if a single element makes up almost the entire collection.
        guard !isNew || table.byName.chunks.count > 1 else { return nil }
        var new = ChunkedList.ChunkBuilder(of: key, version)
        // A sorted set is stored twice, in chunks by name and in chunks by score. The chunks by
        // name get their own content type so that grep skips them.
        let type = table.type == .sortedSet ? ContentType.chunkByName : .chunk
        table.byName.name { new.add($0, type) }
        table.byScore.name { new.add($0, .chunk) }
        guard !new.hasFailed else { return nil }
        return ChunkedList.ChunkedWrite(
            value: StoredValue(table.text, table.type.chunked, expiry: value.expiry),
            chunks: new.all)
    }

    private var hasNewChunks: Bool { byName.hasNewChunks || byScore.hasNewChunks }

    // MARK: Members of a sorted set

    /// Replaces the members in `old`, which must exist, with those in `new`. This adds members,
    /// removes them or changes their scores.
    mutating func replace(
        _ old: [ScoredMember], by new: [ScoredMember], _ loadedChunks: inout LoadedChunks
    ) {
        let before = Dictionary(old.map { ($0.member, $0.score) }, uniquingKeysWith: { $1 })
        let after = Dictionary(new.map { ($0.member, $0.score) }, uniquingKeysWith: { $1 })
        let removed = old.filter { after[$0.member] != $0.score }
        let added = new.filter { before[$0.member] != $0.score }
        var changed = self
        // The chunks by score are usually not loaded yet, and a retry would discard any other work.
        changed.updateByScore(removing: removed, adding: added, &loadedChunks)
        changed.updateByName(removing: removed, adding: added, &loadedChunks)
        if loadedChunks.missing.isEmpty { self = changed }
    }

    /// Rewrites each affected chunk of `byName` once.
    private mutating func updateByName(
        removing removed: [ScoredMember], adding added: [ScoredMember],
        _ loadedChunks: inout LoadedChunks
    ) {
        let names = Dictionary(grouping: removed.map(\.member)) {
            byName.index(of: NameHashSortKey($0))
        }
        let new = Dictionary(grouping: added) { byName.index(of: NameHashSortKey($0.member)) }
        // Update in reverse order, because removing an empty chunk shifts the later indexes.
        for index in Set(names.keys).union(new.keys).sorted(by: >) {
            let old = byName.text(index, &loadedChunks)
            guard loadedChunks.missing.isEmpty else { continue }
            let kept = CollectionTextCodec.partition(old, byNames: names[index] ?? []).others
            let lines = CollectionTextCodec.encode(new[index, default: []].map(\.element))
            byName.set(index, to: kept + lines)
        }
    }

    /// Rewrites each affected chunk of `byScore` once.
    mutating func updateByScore(
        removing removed: [ScoredMember], adding added: [ScoredMember],
        _ loadedChunks: inout LoadedChunks
    ) {
        let changes =
            removed.map { (member: $0, isAdded: false) } + added.map { (member: $0, isAdded: true) }
        var byChunk: [Int: [(member: ScoredMember, isAdded: Bool)]] = [:]
        // The chunk of the previous member, and the lower bound of the chunk after it.
        var (current, next): (Int, ScoredMember?) = (0, nil)
        for change in changes.sorted(by: { $0.member < $1.member }) {
            if next.map({ $0 <= change.member }) ?? byChunk.isEmpty {
                current = byScore.index(of: change.member)
                next = current + 1 < byScore.chunks.count ? byScore.lowerBound(current + 1) : nil
            }
            byChunk[current, default: []].append(change)
        }
        for (index, changes) in byChunk.sorted(by: { $0.key > $1.key }) {
            let old = byScore.text(index, &loadedChunks)
            guard loadedChunks.missing.isEmpty else { continue }
            var (text, start) = ([UInt8](), 0)
            for (member, isAdded) in changes {
                let end = CollectionTextCodec.firstLine(in: old, from: start) {
                    ScoredMember(CollectionTextCodec.element($0)) < member
                }
                text += old[start..<end]
                if isAdded { text += CollectionTextCodec.encode([member.element]) }
                start = isAdded ? end : CollectionTextCodec.end(ofFirst: 1, in: old, from: end)
            }
            byScore.set(index, to: text + old[start...])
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
