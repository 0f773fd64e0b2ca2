import GrepvineDistCore

/// The lines of a collection as an ordered list of chunks. Each chunk holds the elements from its
/// lower bound up to that of the next one. The first chunk also holds any elements below its bound.
///
/// A chunk is either *stored*, and known only by its line in the root record, or *unstored*, with
/// its text in memory. A change makes a chunk unstored, and edits its text in place. A collection
/// that is not chunked is a single unstored chunk, so the same code serves every size.
///
/// The chunk of a hash, set or sorted set keeps its name while its changes fit into a `ChunkPatch`.
/// Its text, element count and size always include the patch.
struct ChunkIndex<Position: ChunkSortKey>: Equatable, Sendable {
    /// A chunk has no references, so that thousands of them are quick to parse and to copy.
    struct Chunk: Equatable, Sendable {
        fileprivate(set) var elements: Int
        fileprivate(set) var bytes: Int
        /// The byte range of a stored chunk's line in the root record. The line has the name,
        /// element count, size and any lower bound, each preceded by a tab. If the chunk has a
        /// patch, a plus sign and the length of the patch follow the size.
        fileprivate var line = 0..<0
        fileprivate var boundStart = 0
        /// The byte range of a stored chunk's patch in the root record.
        fileprivate var patch = 0..<0
        /// The chunk's position in `unstored`, or -1.
        fileprivate var slot = -1
    }

    private struct UnstoredChunk: Equatable, Sendable {
        var text: [UInt8]
        var bound: [UInt8]
        /// The name of the stored chunk that this one replaces, if any.
        var origin: [UInt8]?
        /// The difference from `origin`, or nil if the text is to be stored as a new chunk.
        var patch: ChunkPatch?
        var name: [UInt8] = []
    }

    private typealias Codec = CollectionTextCodec

    private(set) var chunks: [Chunk] = []
    private(set) var elements = 0
    private(set) var bytes = 0
    /// The text of the root record.
    private var record: [UInt8] = []
    private var unstored: [UnstoredChunk] = []

    init() {}

    /// Creates an index with all of `text` in one unstored chunk.
    init(_ text: [UInt8]) { insertChunk(text, at: 0) }

    func isNew(_ index: Int) -> Bool { chunks[index].slot >= 0 }

    var hasNewChunks: Bool { !unstored.isEmpty && chunks.contains(where: needsName) }

    private func needsName(_ chunk: Chunk) -> Bool {
        chunk.slot >= 0 && unstored[chunk.slot].patch == nil
    }

    var hasStoredChunks: Bool { chunks.contains { $0.slot < 0 } }

    /// The names of the stored chunks; see `InternalKey.chunk`.
    var names: [[UInt8]] { chunks.indices.filter { !isNew($0) }.map(name) }

    private func name(_ index: Int) -> [UInt8] {
        Array(record[chunks[index].line.dropFirst()].prefix { $0 != Codec.tab })
    }

    /// Returns the patch of a stored chunk; nil if it is malformed.
    func patch(_ index: Int) -> ChunkPatch? { ChunkPatch(encodedPatch(index)) }

    func encodedPatch(_ index: Int) -> ArraySlice<UInt8> { record[chunks[index].patch] }

    /// Returns the encoded lower bound of a chunk.
    func bound(_ index: Int) -> ArraySlice<UInt8> {
        let chunk = chunks[index]
        return chunk.slot < 0
            ? record[chunk.boundStart..<chunk.line.upperBound - 1] : unstored[chunk.slot].bound[...]
    }

    // MARK: Finding elements

    /// Returns the index of the chunk whose range covers the position.
    func index(of position: Position) -> Int { lastChunk { !position.isBelow(encoded: $0) } }

    /// Returns the last chunk whose lower bound satisfies `isBefore`, or else the first chunk.
    private func lastChunk(startingWith isBefore: (ArraySlice<UInt8>) -> Bool) -> Int {
        chunks.count < 2 ? 0 : (1..<chunks.count).partitionPoint { isBefore(bound($0)) } - 1
    }

    /// Returns the number of leading elements whose lines satisfy `isBefore`. The lines must be
    /// ordered, and have the encoding of the bounds.
    func rank(
        _ cache: ChunkCache?, after isBefore: (ArraySlice<UInt8>) -> Bool
    ) throws(CommandFailure) -> Int {
        let index = lastChunk(startingWith: isBefore)
        let text = try text(index, cache)
        let end = Codec.firstLine(in: text, skipping: isBefore)
        return min(elements, start(of: index) + Codec.count(Codec.lineFeed, in: text, 0..<end))
    }

    /// Returns the number of elements before a chunk, counting from the nearer end.
    private func start(of index: Int) -> Int {
        index <= chunks.count / 2
            ? chunks[..<index].reduce(0) { $0 + $1.elements }
            : chunks[index...].reduce(elements) { $0 - $1.elements }
    }

    /// Returns the chunk that holds the element with a rank, and the element's rank in it.
    private func locate(_ rank: Int) -> (index: Int, rank: Int) {
        var (index, start) = rank <= elements / 2 ? (0, 0) : (chunks.count, elements)
        while index == chunks.count || start > rank {
            index -= 1
            start -= chunks[index].elements
        }
        while start + chunks[index].elements <= rank {
            start += chunks[index].elements
            index += 1
        }
        return (index, rank - start)
    }

    /// Returns the chunks that overlap a range of ranks, each with the ranks within it.
    private func parts(of ranks: Range<Int>) -> [(index: Int, ranks: Range<Int>)] {
        guard !ranks.isEmpty else { return [] }
        var (index, first) = locate(ranks.lowerBound)
        var parts = [(index: Int, ranks: Range<Int>)]()
        var remaining = ranks.count
        while remaining > 0 {
            let count = min(remaining, chunks[index].elements - first)
            parts.append((index, first..<first + count))
            index += 1
            first = 0
            remaining -= count
        }
        return parts
    }

    /// Returns the byte range of the elements with the given ranks within a chunk.
    private func lines(_ ranks: Range<Int>, of index: Int, _ text: [UInt8]) -> Range<Int> {
        let following = chunks[index].elements - ranks.lowerBound
        let start =
            following <= 8 && ranks.lowerBound > 0
            ? Codec.start(ofLast: following, in: text)
            : Codec.end(ofFirst: ranks.lowerBound, in: text)
        return start..<Codec.end(ofFirst: ranks.count, in: text, from: start)
    }

    // MARK: Reading

    /// Returns the lines of a chunk, or no bytes if the chunk does not exist or is missing.
    func text(_ index: Int, _ loaded: inout LoadedChunks) -> [UInt8] {
        guard index < chunks.count else { return [] }
        guard !isNew(index) else { return unstored[chunks[index].slot].text }
        let stored = loaded.text(of: name(index))
        if let text = patch(index)?.applied(to: stored) { return text }
        loaded.isCorrupt = true
        return []
    }

    func text(_ index: Int, _ cache: ChunkCache?) throws(CommandFailure) -> [UInt8] {
        var loaded = LoadedChunks(cache)
        let text = text(index, &loaded)
        try loaded.requireLoaded()
        return text
    }

    /// Returns the lines of the only chunk, unless there are more or it would have to be loaded.
    func onlyText(_ cache: ChunkCache?) -> [UInt8]? {
        guard chunks.count == 1 else { return chunks.isEmpty ? [] : nil }
        guard !isNew(0) else { return unstored[chunks[0].slot].text }
        return cache?.text(of: name(0)).flatMap { patch(0)?.applied(to: $0) }
    }

    /// The line of an element, and its byte range in its chunk.
    typealias Line = (range: Range<Int>, text: ArraySlice<UInt8>)

    /// Returns the line of the named element in a chunk.
    func line(ofEscaped name: ArraySlice<UInt8>, in index: Int, _ cache: ChunkCache?)
        throws(CommandFailure) -> Line?
    {
        guard index < chunks.count, !chunks[index].patch.isEmpty else {
            let text = try text(index, cache)
            return Codec.line(ofEscaped: name, in: text).map { ($0, text[$0]) }
        }
        guard let stored = cache?.require(self.name(index)) else { throw .missingInput }
        guard let patch = patch(index), patch.fits(stored) else { throw .corruptChunks }
        return patch.line(ofEscaped: name, in: stored)
    }

    /// Calls `body` with each item of a run, and with its line if the chunk has one.
    func forEachLine(
        of run: ChunkRun, in batch: NameBatch, _ cache: ChunkCache?,
        _ body: (NameBatch.Item, Line?) -> Void
    ) throws(CommandFailure) {
        guard run.items.count > NameBatch.maxSearchedNames else {
            for item in batch.items[run.items] {
                body(item, try line(ofEscaped: batch.name(of: item), in: run.chunk, cache))
            }
            return
        }
        let text: [UInt8] = try text(run.chunk, cache)
        var found: [Range<Int>?] = Array(repeating: nil, count: run.items.count)
        for line in Codec.lineRanges(in: text) {
            guard let index = batch.index(ofLine: line, in: text), run.items.contains(index) else {
                continue
            }
            let position: Int = index - run.items.lowerBound
            found[position] = found[position] ?? line
        }
        for (item, line) in zip(batch.items[run.items], found) {
            body(item, line.map { ($0, text[$0]) })
        }
    }

    /// Requests a chunk if it is stored.
    func prepare(_ index: Int, _ loaded: inout LoadedChunks) {
        if index < chunks.count, !isNew(index) { _ = loaded.text(of: name(index)) }
    }

    /// Throws unless all of the chunks are loaded, and requests the missing ones together.
    func prepare(_ indexes: some Sequence<Int>, _ cache: ChunkCache?) throws(CommandFailure) {
        var loaded = LoadedChunks(cache)
        for index in indexes { prepare(index, &loaded) }
        try loaded.requireLoaded()
    }

    /// Calls `body` with the lines of the elements in a range of ranks, chunk by chunk.
    ///
    /// - Parameter maxLoadSize: The limit on the size of these chunks, apart from the last one.
    func read(
        _ ranks: Range<Int>, _ cache: ChunkCache?, maxLoadSize: Int,
        _ body: (ArraySlice<UInt8>) -> Void
    ) throws(CommandFailure) {
        let parts = parts(of: ranks)
        if parts.count > 1 {
            let size = parts.dropLast().reduce(0) { $0 + chunks[$1.index].bytes }
            guard size <= maxLoadSize else { throw .loadLimit(size, limit: maxLoadSize) }
            try prepare(parts.map { $0.index }, cache)
        }
        for (index, ranks) in parts {
            let text = try text(index, cache)
            body(text[lines(ranks, of: index, text)])
        }
    }

    /// Returns the elements with the given ranks, which may be repeated.
    func elements(at ranks: [Int], _ cache: ChunkCache?) throws(CommandFailure)
        -> [CollectionElement]
    {
        var found = [Int: CollectionElement]()
        var loaded = LoadedChunks(cache)
        var text = [UInt8]()
        var offset = 0
        // The rank of the line at `offset`, and that of the first element after `text`.
        var next = 0
        var end = 0
        for rank in Set(ranks).sorted() {
            if rank >= end {
                let (index, inner) = locate(rank)
                text = self.text(index, &loaded)
                offset = 0
                next = rank - inner
                end = next + chunks[index].elements
            }
            offset = Codec.end(ofFirst: rank - next, in: text, from: offset)
            next = rank
            found[rank] = Codec.element(text[Codec.line(at: offset, in: text)])
        }
        try loaded.requireLoaded()
        return ranks.compactMap { found[$0] }
    }

    // MARK: Changing lines

    /// Makes a stored chunk unstored, for a change that follows.
    mutating func open(_ index: Int, _ cache: ChunkCache?) throws(CommandFailure) {
        guard index < chunks.count, !isNew(index) else { return }
        let text = try text(index, cache)
        let patch = patch(index)
        guard !text.isEmpty else { throw .corruptChunks }
        set(index, to: text)
        if Position.allowsPatches { unstored[chunks[index].slot].patch = patch }
    }

    /// Replaces a byte range of a chunk. A chunk that becomes empty is removed, and a neighbour
    /// takes over its range.
    ///
    /// The caller must not hold the chunk's text, which would then be copied.
    mutating func replace(
        _ range: Range<Int>, of index: Int, with lines: [UInt8], mayPatch: Bool = true,
        _ cache: ChunkCache?
    ) throws(CommandFailure) {
        guard index < chunks.count else { return insertChunk(lines, at: index) }
        try open(index, cache)
        guard range.upperBound <= chunks[index].bytes else { throw .corruptChunks }
        edit(index, LineSplice(range: range, lines: lines.indices), lines, mayPatch: mayPatch)
        if !range.isEmpty { finishRemoval(from: index) }
    }

    /// The number of splices above which a patch is unlikely to hold them.
    private static var maxPatchedSplices: Int { 8 }

    /// Makes all changes of one command to a chunk, as `replace` does. Removing a chunk renumbers
    /// the later chunks, so a command changes its last chunk first.
    ///
    /// - Parameter keepsRemovedLines: Whether a patch may record a removal.
    mutating func apply(
        _ splices: consuming [LineSplice], to index: Int, from source: [UInt8],
        keepsRemovedLines: Bool, _ cache: ChunkCache?
    ) throws(CommandFailure) {
        var splices: [LineSplice] = consume splices
        splices.sort(by: LineSplice.precedes)
        guard let last = splices.last else { return }
        try open(index, cache)
        let size: Int = index < chunks.count ? chunks[index].bytes : 0
        guard last.range.upperBound <= size else { throw .corruptChunks }
        guard size > 0, splices.count <= Self.maxPatchedSplices else {
            let text: [UInt8] = LineSplice.apply(splices, to: try text(index, cache), from: source)
            return try replace(0..<size, of: index, with: text, mayPatch: false, cache)
        }
        for splice in splices.reversed() {
            edit(index, splice, source, mayPatch: keepsRemovedLines || !splice.lines.isEmpty)
        }
        if splices.contains(where: { !$0.range.isEmpty }) { finishRemoval(from: index) }
    }

    /// Changes the text of an unstored chunk, and its patch if that stays small.
    private mutating func edit(
        _ index: Int, _ splice: LineSplice, _ source: [UInt8], mayPatch: Bool
    ) {
        let slot = chunks[index].slot
        let removed = Codec.count(Codec.lineFeed, in: unstored[slot].text, splice.range)
        let added = Codec.count(Codec.lineFeed, in: source, splice.lines) - removed
        let growth = splice.lines.count - splice.range.count
        unstored[slot].text.replaceSubrange(splice.range, with: source[splice.lines])
        chunks[index].elements += added
        elements += added
        chunks[index].bytes += growth
        bytes += growth
        // In the root record, a line that begins with a tab would be taken for a chunk's.
        guard var patch = unstored[slot].patch.take(), mayPatch,
            source[splice.lines].first != Codec.tab
        else { return }
        let text = unstored[slot].text
        patch.replace(splice.range, growth: growth, in: text)
        if patch.isSmall(forChunkOf: text.count) { unstored[slot].patch = patch }
    }

    /// Removes a chunk that has become empty, or fits its bound to the lines that are left.
    private mutating func finishRemoval(from index: Int) {
        guard chunks[index].bytes > 0 else { return removeChunks(index..<index + 1) }
        let slot: Int = chunks[index].slot
        let text: [UInt8] = unstored[slot].text
        Position.adjust(&unstored[slot].bound, toChunk: text)
    }

    /// Requests the chunks that `remove` needs.
    func prepareToRemove(_ ranks: Range<Int>, _ loaded: inout LoadedChunks) {
        for (index, ranks) in parts(of: ranks) where ranks.count < chunks[index].elements {
            prepare(index, &loaded)
        }
    }

    /// Removes the elements in a range of ranks. Only the chunks at its ends are read.
    mutating func remove(_ ranks: Range<Int>, mayPatch: Bool = true, _ cache: ChunkCache?)
        throws(CommandFailure)
    {
        var loaded = LoadedChunks(cache)
        prepareToRemove(ranks, &loaded)
        try loaded.requireLoaded()
        for (index, ranks) in parts(of: ranks).reversed() {
            guard ranks.count < chunks[index].elements else {
                removeChunks(index..<index + 1)
                continue
            }
            let range = lines(ranks, of: index, try text(index, cache))
            try replace(range, of: index, with: [], mayPatch: mayPatch, cache)
        }
    }

    /// Returns the chunk and the byte range of the element with a rank.
    func line(at rank: Int, _ cache: ChunkCache?) throws(CommandFailure)
        -> (index: Int, line: Range<Int>)
    {
        let (index, rank) = locate(rank)
        return (index, lines(rank..<rank + 1, of: index, try text(index, cache)))
    }

    // MARK: Changing chunks

    /// Replaces the lines of a chunk, or appends a chunk if there is none at `index`.
    mutating func set(_ index: Int, to text: [UInt8]) {
        guard index < chunks.count else { return insertChunk(text, at: chunks.count) }
        let new = UnstoredChunk(text: text, bound: Array(bound(index)), origin: origin(index))
        replaceChunk(index, with: text.isEmpty ? [] : [new])
    }

    /// Replaces the named chunk and its patch by a new chunk. Returns false if there is none.
    mutating func rewriteChunk(_ name: [UInt8], _ cache: ChunkCache?) throws(CommandFailure) -> Bool
    {
        guard let index = index(ofChunk: name) else { return false }
        try open(index, cache)
        unstored[chunks[index].slot].patch = nil
        return true
    }

    /// Returns the position of the named chunk, or of the unstored one that replaces it.
    func index(ofChunk name: [UInt8]) -> Int? { chunks.indices.first { origin($0) == name } }

    private func origin(_ index: Int) -> [UInt8]? {
        isNew(index) ? unstored[chunks[index].slot].origin : name(index)
    }

    /// Adds an unstored chunk, unless `text` is empty.
    mutating func insertChunk(_ text: [UInt8], at index: Int) {
        guard !text.isEmpty else { return }
        let bound =
            index == 0
            ? Position.lowestBound : Position(line: Codec.line(at: 0, in: text), in: text).encoded
        chunks.insert(add(UnstoredChunk(text: text, bound: bound)), at: index)
    }

    mutating func removeChunks(_ indexes: Range<Int>) {
        for index in indexes { subtract(chunks[index]) }
        chunks.removeSubrange(indexes)
    }

    private mutating func replaceChunk(_ index: Int, with new: [UnstoredChunk]) {
        let old = chunks[index]
        subtract(old)
        let added = new.indices.map { add(new[$0], in: $0 == 0 ? old.slot : -1) }
        chunks.replaceSubrange(index...index, with: added)
    }

    /// Counts a new chunk, and keeps its contents in the given slot or a new one.
    private mutating func add(_ new: UnstoredChunk, in slot: Int = -1) -> Chunk {
        let chunk = Chunk(
            elements: Codec.count(new.text), bytes: new.text.count,
            slot: slot < 0 ? unstored.count : slot)
        if slot < 0 { unstored.append(new) } else { unstored[slot] = new }
        elements = elements + chunk.elements
        bytes = bytes + chunk.bytes
        return chunk
    }

    private mutating func subtract(_ chunk: Chunk) {
        elements = elements - chunk.elements
        bytes = bytes - chunk.bytes
        if chunk.slot >= 0 { unstored[chunk.slot].text = [] }
    }

    /// Splits the unstored chunks that are larger than twice `size`.
    mutating func split(to size: Int) {
        guard !unstored.isEmpty else { return }
        for index in chunks.indices.reversed() { split(index, to: size) }
    }

    /// Splits a chunk if it is unstored and larger than twice `size`. Each part has at most `size`
    /// bytes, or a single element.
    mutating func split(_ index: Int, to size: Int) {
        guard index < chunks.count, chunks[index].bytes > 2 * size, chunks[index].elements > 1,
            isNew(index)
        else { return }
        let old = unstored[chunks[index].slot]
        let text = Position.hasOrderedLines ? old.text : Self.sorted(old.text)
        var parts = [UnstoredChunk]()
        var start = 0
        var bound = old.bound
        while start < text.count {
            let limit =
                start + size < text.count ? Codec.start(ofLineAt: start + size, in: text) : nil
            var end = max(limit ?? text.count, Codec.line(at: start, in: text).upperBound)
            var next: [UInt8] = []
            while end < text.count {
                let previous = Codec.start(ofLineAt: end - 1, in: text)..<end
                let line = Codec.line(at: end, in: text)
                let last = Position(line: previous, in: text)
                let first = Position(line: line, in: text)
                next = first.shortened(above: last).encoded
                // Elements whose names have the same hash must stay in the same chunk.
                guard !Position.hasOrderedLines, first == last else { break }
                end = line.upperBound
            }
            let origin = Position.hasOrderedLines ? old.origin : nil
            parts.append(
                UnstoredChunk(text: Array(text[start..<end]), bound: bound, origin: origin))
            start = end
            bound = next
        }
        replaceChunk(index, with: parts)
    }

    /// Returns the lines in the order of their positions.
    static func sorted(_ text: [UInt8]) -> [UInt8] {
        let text = Codec.terminated(text)
        let lines = Codec.lineRanges(in: text).map { (Position(line: $0, in: text), $0) }
        var sorted: [UInt8] = []
        sorted.reserveCapacity(text.count)
        for (_, line) in lines.sorted(by: { $0.0 < $1.0 }) { sorted.append(line, of: text) }
        return sorted
    }

    /// Assigns a name to each unstored chunk that has no patch.
    mutating func name(_ name: (_ text: [UInt8], _ origin: [UInt8]?) -> [UInt8]) {
        guard !unstored.isEmpty else { return }
        for chunk in chunks where needsName(chunk) {
            unstored[chunk.slot].name = name(unstored[chunk.slot].text, unstored[chunk.slot].origin)
        }
    }

    // MARK: Encoding

    /// Exclusive upper bound on a chunk's element count and size in bytes. A stored chunk index
    /// with a number that large is corrupt.
    private static var maxChunkSize: Int { 1 << 40 }

    private static var plus: UInt8 { UInt8(ascii: "+") }

    /// Appends one line per chunk to `text`, and returns the encoded patches.
    @discardableResult
    func write(to text: inout [UInt8]) -> [UInt8] {
        var patches: [UInt8] = []
        // Consecutive lines of the stored index are copied together, and so are their patches.
        var unchanged = (lines: 0..<0, patches: 0..<0)
        for chunk in chunks {
            if chunk.slot < 0, chunk.line.lowerBound == unchanged.lines.upperBound {
                unchanged.lines = unchanged.lines.lowerBound..<chunk.line.upperBound
                unchanged.patches = unchanged.patches.lowerBound..<chunk.patch.upperBound
                continue
            }
            text += record[unchanged.lines]
            patches += record[unchanged.patches]
            unchanged = (chunk.line, chunk.patch)
            guard chunk.slot >= 0 else { continue }
            let new = unstored[chunk.slot]
            let patchStart = patches.count
            new.patch?.write(to: &patches)
            text.append(Codec.tab)
            text += new.patch == nil ? new.name : new.origin ?? []
            Codec.appendColumn(chunk.elements, to: &text)
            Codec.appendColumn(chunk.bytes, to: &text)
            if patches.count > patchStart {
                text.append(Self.plus)
                text.append(decimal: UInt64(patches.count - patchStart))
            }
            if !new.bound.isEmpty { text.append(Codec.tab) }
            text += new.bound
            text.append(Codec.lineFeed)
        }
        text += record[unchanged.lines]
        patches += record[unchanged.patches]
        return patches
    }

    /// Parses `count` lines of a stored chunk index, one per chunk, from offset `start` in
    /// `record`. By default it parses all lines up to `end` or the first patch.
    ///
    /// - Returns: nil if a line is malformed or missing.
    init?(_ record: [UInt8], from start: inout Int, to end: Int = .max, count: Int = .max) {
        self.record = record
        let text = unsafe record.span.bytes
        let limit = min(end, text.byteCount)
        var offset = start
        if count < limit { chunks.reserveCapacity(count) }
        while offset < limit, chunks.count < count {
            if Position.allowsPatches, text[offset] != Codec.tab { break }
            let lineStart = offset
            let end = text.lineFeedOffset(from: offset)
            guard end < limit, text[offset] == Codec.tab else { return nil }
            offset += 1
            while offset < end, text[offset] != Codec.tab { offset += 1 }
            guard let elements = Self.number(in: text, after: &offset, before: end),
                let bytes = Self.number(in: text, after: &offset, before: end)
            else { return nil }
            let hasPatch = Position.allowsPatches && text[offset] == Self.plus
            guard let patch = hasPatch ? Self.number(in: text, after: &offset, before: end) : 0
            else { return nil }
            chunks.append(
                Chunk(
                    elements: elements, bytes: bytes, line: lineStart..<end + 1,
                    boundStart: min(offset + 1, end), patch: 0..<patch))
            self.elements += elements
            self.bytes += bytes
            offset = end + 1
        }
        guard count == .max || chunks.count == count else { return nil }
        start = offset
    }

    /// Completes the parsing of an index whose patches begin at offset `start`, which moves past
    /// them. The caller must check that this is within the record.
    mutating func locatePatches(from start: inout Int) {
        for index in chunks.indices {
            chunks[index].patch = start..<start + chunks[index].patch.count
            start = chunks[index].patch.upperBound
        }
    }

    /// Parses the number after the separator at `offset`, which moves to the end of the number.
    private static func number(in text: RawSpan, after offset: inout Int, before end: Int) -> Int? {
        guard offset < end else { return nil }
        var number = 0
        offset += 1
        while offset < end, text[offset] != Codec.tab, text[offset] != plus {
            let digit = Int(text[offset] &- 48)
            number = number &* 10 &+ digit
            guard digit <= 9, number < maxChunkSize else { return nil }
            offset += 1
        }
        return number
    }
}
