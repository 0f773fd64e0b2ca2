import GrepvineDistCore

/// A hash, set or sorted set of any size (docs/design/data-types.md). An operation that throws
/// changes nothing.
///
/// A chunked table distributes its elements by a hash of their names. A sorted set also has them in
/// score order, which is its only form while it is small.
///
/// The root record has one line with the number of chunks in `byName`, then one line per chunk.
/// Each of these lines begins with a tab. The chunks' patches follow in the same order, and then
/// any padding.
struct TableValue: Sendable {
    private typealias Codec = CollectionTextCodec

    /// The content type of the collection when it is not chunked.
    let type: GrepvineContentType
    private(set) var isChunked = false
    private(set) var byName = ChunkIndex<NameHashSortKey>()
    private(set) var byScore = ChunkIndex<ScoredMember>()
    private var context: CollectionContext
    private(set) var isModified = false
    /// Whether the stored text of a small hash has fields that have expired.
    private var hasDroppedFields = false

    /// Opens a collection for reading. A missing key is an empty collection.
    init(_ value: StoredValue?, _ type: GrepvineContentType, _ context: AtomicCommand.Context)
        throws(CommandFailure)
    {
        self.type = type
        self.context = CollectionContext(value, context)
        guard let value else { return }
        guard value.contentType.unchunked == type else { throw .wrongType }
        isChunked = value.contentType.isChunked
        if case .table(let table)? = value.parsed {
            byName = table.byName
            byScore = table.byScore
            hasDroppedFields = table.hasDroppedFields
            if table.context.now == context.now { return }
        } else if isChunked {
            try parse(root: value.bytes)
        } else if type == .sortedSet {
            byScore = ChunkIndex(Codec.terminated(value.bytes))
        } else {
            byName = ChunkIndex(Codec.terminated(value.bytes))
        }
        // A small hash counts only its live fields. Reading it does not rewrite it.
        guard !isChunked, type == .hash else { return }
        try removeExpiredFields(near: [[]])
        hasDroppedFields = hasDroppedFields || isModified
        isModified = false
    }

    /// Opens a collection for changes in place. The caller must call `store`, even after an error.
    init(
        taking value: inout StoredValue?, _ type: GrepvineContentType,
        _ context: AtomicCommand.Context
    )
        throws(CommandFailure)
    {
        try self.init(value, type, context)
        value?.parsed = nil
        isModified = hasDroppedFields
        hasDroppedFields = false
    }

    /// Stores the collection, and keeps the key's expiry. An empty collection deletes the key.
    mutating func store(in value: inout StoredValue?) {
        guard isModified else {
            value?.parsed = .table(self)
            return
        }
        if isChunked, byName.elements == byScore.elements || type != .sortedSet,
            context.fitsInRecord(bytes: bytes), let text = onlyText
        {
            isChunked = false
            (byName, byScore) =
                type == .sortedSet ? (ChunkIndex(), ChunkIndex(text)) : (ChunkIndex(text), byScore)
        }
        value.replace(with: count == 0 ? nil : .table(self), isChunked ? type.chunked : type)
    }

    var count: Int { type == .sortedSet ? byScore.elements : byName.elements }

    /// The size of the elements' lines in bytes.
    var bytes: Int { type == .sortedSet ? byScore.bytes : byName.bytes }

    /// The lines of a collection that has at most one chunk, if they need not be loaded.
    var onlyText: [UInt8]? {
        type == .sortedSet ? byScore.onlyText(context.chunks) : byName.onlyText(context.chunks)
    }

    // MARK: Reading

    /// Returns the element with a name, unless it is a hash field that has expired.
    func element(_ name: [UInt8]) throws(CommandFailure) -> CollectionElement? {
        let escaped: ArraySlice<UInt8> = Codec.escaped(name)[...]
        let line =
            hasNameIndex
            ? try byName.line(ofEscaped: escaped, in: chunk(of: name), context.chunks)
            : try byScore.line(ofEscaped: escaped, in: 0, context.chunks)
        guard let line else { return nil }
        let element = Codec.element(line.text)
        return isLive(element) ? element : nil
    }

    /// Looks up many names. The elements of a repeated name share their memory.
    func elements(named names: some Collection<[UInt8]>) throws(CommandFailure)
        -> [CollectionElement?]
    {
        try lines(named: names.lazy.map { $0[...] }).elements
    }

    /// Looks up the lines of many names.
    func lines(named names: some Sequence<ArraySlice<UInt8>>) throws(CommandFailure) -> FoundLines {
        let batch: NameBatch = NameBatch(names: names)
        var found: FoundLines = FoundLines(for: batch)
        try forEachLiveLine(of: batch) { found.add($1, of: $0) }
        return found
    }

    /// Calls `body` with each item of a batch that names a live element, and with its line.
    private func forEachLiveLine(
        of batch: NameBatch, _ body: (NameBatch.Item, ArraySlice<UInt8>) -> Void
    ) throws(CommandFailure) {
        let hasExpired: (ArraySlice<UInt8>) -> Bool = expiryTest
        func visit(_ item: NameBatch.Item, _ line: ChunkIndex<NameHashSortKey>.Line?) {
            if let line, !hasExpired(line.text) { body(item, line.text) }
        }
        for run in try loadedRuns(of: batch) {
            if hasNameIndex {
                try byName.forEachLine(of: run, in: batch, context.chunks, visit)
            } else {
                try byScore.forEachLine(of: run, in: batch, context.chunks, visit)
            }
        }
    }

    /// Returns the live elements in a range of ranks. Only a sorted set defines their order.
    func elements(_ ranks: Range<Int>) throws(CommandFailure) -> [CollectionElement] {
        var found: [CollectionElement] = []
        try read(ranks, maxLoadSize: context.maxLoadSize) { Codec.decode($0, into: &found) }
        if type == .hash, isChunked { found.removeAll { !isLive($0) } }
        return found
    }

    func elements(at ranks: [Int]) throws(CommandFailure) -> [CollectionElement] {
        guard type != .sortedSet else { return try byScore.elements(at: ranks, context.chunks) }
        return try byName.elements(at: ranks, context.chunks).filter(isLive)
    }

    /// Returns all elements as the text of an unchunked collection.
    func text() throws(CommandFailure) -> [UInt8] { try text(0..<count) }

    private func text(_ ranks: Range<Int>) throws(CommandFailure) -> [UInt8] {
        if ranks.count == count, !isChunked, let onlyText { return onlyText }
        var text: [UInt8] = []
        try read(ranks, maxLoadSize: context.maxLoadSize) { text += $0 }
        return text
    }

    /// Returns some columns of the live elements in a range of ranks.
    func reply(listing columns: CollectionListing, of ranks: Range<Int>, isReversed: Bool = false)
        throws(CommandFailure) -> CommandReply
    {
        columns.reply(
            from: try text(ranks), count: ranks.count, isReversed: isReversed,
            liveAt: mayHaveExpiredFields ? context.now : nil)
    }

    /// Returns whole chunks with about `count` elements, and the name hash at which to continue.
    /// That is 0 at the end. A scan thus returns every element that exists throughout it.
    func page(from start: NameHashSortKey, count: Int) throws(CommandFailure)
        -> (elements: [CollectionElement], cursor: NameHashSortKey)
    {
        guard isChunked else { return (try elements(0..<self.count), NameHashSortKey(number: 0)) }
        let first = byName.index(of: start)
        var end = first
        var expected = 0
        var size = 0
        while end < byName.chunks.count, expected < max(1, count), size <= context.maxLoadSize {
            expected += byName.chunks[end].elements
            size += byName.chunks[end].bytes
            end += 1
        }
        try byName.prepare(first..<end, context.chunks)
        var found: [CollectionElement] = []
        for index in first..<end {
            Codec.decode(try byName.text(index, context.chunks)[...], into: &found)
        }
        found.removeAll { !isLive($0) || NameHashSortKey($0.name) < start }
        return (found, NameHashSortKey(encoded: end < byName.chunks.count ? byName.bound(end) : []))
    }

    private var hasNameIndex: Bool { isChunked || type != .sortedSet }

    private func chunk(of name: [UInt8]) -> Int {
        isChunked ? byName.index(of: NameHashSortKey(name)) : 0
    }

    /// Divides a batch by the chunks of `byName`. Throws unless all of them are loaded.
    private func loadedRuns(of batch: NameBatch) throws(CommandFailure) -> [ChunkRun] {
        let runs: [ChunkRun] = ChunkRun.runs(of: batch.items.indices) {
            byName.index(of: batch.items[$0].key)
        }
        // A single chunk is requested when it is read.
        if runs.count > 1 { try byName.prepare(runs.lazy.map(\.chunk), context.chunks) }
        return runs
    }

    private func isLive(_ element: CollectionElement) -> Bool {
        element.expiry.map { $0 > context.now } ?? true
    }

    /// Whether fields may have expired. A small hash loses those when it is opened.
    private var mayHaveExpiredFields: Bool { type == .hash && isChunked }

    /// Returns a test of whether a line is that of an expired field. A method would copy the table
    /// for each line.
    private var expiryTest: (ArraySlice<UInt8>) -> Bool {
        guard mayHaveExpiredFields else { return { _ in false } }
        return { [now = context.now] in Codec.expiry(on: $0).map { $0 <= now } ?? false }
    }

    private func read(_ ranks: Range<Int>, maxLoadSize: Int, _ body: (ArraySlice<UInt8>) -> Void)
        throws(CommandFailure)
    {
        guard type == .sortedSet else {
            return try byName.read(ranks, context.chunks, maxLoadSize: maxLoadSize, body)
        }
        try byScore.read(ranks, context.chunks, maxLoadSize: maxLoadSize, body)
    }

    // MARK: Hashes and sets

    /// Adds or replaces elements in order, and returns the number of new ones. A field whose expiry
    /// has passed is deleted.
    @discardableResult
    mutating func set(_ elements: [CollectionElement]) throws(CommandFailure) -> Int {
        try set(lines: Codec.encode(elements), mayHaveExpired: !elements.allSatisfy(isLive))
    }

    /// Does the same for encoded elements.
    @discardableResult
    mutating func set(lines text: [UInt8], mayHaveExpired: Bool = false) throws(CommandFailure)
        -> Int
    {
        let limit: Int = context.maxElementSize
        for line in Codec.lineRanges(in: text.count > limit ? text : []) where line.count > limit {
            // The limit may have been lowered since the element was stored.
            let new: CollectionElement = Codec.element(text[line])
            guard let old = try element(new.name), old.value == new.value else {
                throw .tooLarge("an element", line.count, limit: limit)
            }
        }
        return try setByName(
            NameBatch(lines: text), removesExpired: mayHaveExpiredFields || mayHaveExpired)
    }

    /// Removes elements, and returns how many of them existed.
    @discardableResult
    mutating func remove(_ names: some Sequence<ArraySlice<UInt8>>) throws(CommandFailure) -> Int {
        let batch: NameBatch = NameBatch(names: names)
        guard type == .sortedSet else { return try removeByName(batch) }
        var edits: [ScoreEdit] = []
        try forEachLiveLine(of: batch) { _, line in
            var start: Int = line.startIndex
            let member: [UInt8] = Codec.column(in: line, at: &start)
            let score: Double = ScoredMember.score(ofLine: line.dropLast())
            edits.append(ScoreEdit(member: ScoredMember(member: member, score: score)))
        }
        let runs: [ChunkRun] = try loadedRuns(sorting: &edits)
        if isChunked { try removeByName(batch) }
        try editByScore(edits, runs, from: [])
        return edits.count
    }

    /// Removes the expired fields from the chunks of the given names.
    mutating func removeExpiredFields(near names: some Sequence<[UInt8]>) throws(CommandFailure) {
        let indexes: [Int] = Set(names.lazy.map(chunk(of:))).sorted(by: >)
        try byName.prepare(indexes, context.chunks)
        for index in indexes { try spliceByName(expiredLines(inChunk: index), index) }
    }

    private func expiredLines(inChunk index: Int) throws(CommandFailure) -> [LineSplice] {
        let text: [UInt8] = try byName.text(index, context.chunks)
        // A field without an expiry has one tab.
        guard !text.isEmpty,
            Codec.count(Codec.tab, in: text, text.indices) > byName.chunks[index].elements
        else { return [] }
        return Codec.expiringLines(in: text).compactMap { [now = context.now] in
            $0.expiry <= now ? LineSplice(range: $0.line) : nil
        }
    }

    /// Stores the last line of each name, and returns the number of new elements.
    @discardableResult
    private mutating func setByName(_ batch: NameBatch, removesExpired: Bool)
        throws(CommandFailure) -> Int
    {
        let hasExpired: (ArraySlice<UInt8>) -> Bool = expiryTest
        var added: Int = 0
        for run in try loadedRuns(of: batch).reversed() {
            var splices: [LineSplice] = []
            var new: [NameBatch.Item] = []
            var growth: Int = 0
            try byName.forEachLine(of: run, in: batch, context.chunks) { item, old in
                let line: Range<Int> = item.line
                growth += line.count - (old?.range.count ?? 0)
                guard let old else { return new.append(item) }
                guard old.text != batch.text[line] else { return }
                if hasExpired(old.text) { added += 1 }
                splices.append(LineSplice(range: old.range, lines: line))
            }
            added += new.count
            // A small collection keeps the order of insertion.
            if !isChunked, context.fitsInRecord(bytes: bytes + growth) {
                new.sort { $0.first < $1.first }
            }
            if !new.isEmpty { try byName.open(run.chunk, context.chunks) }
            let end: Int = byName.chunks.isEmpty ? 0 : byName.chunks[run.chunk].bytes
            for item in new {
                splices.append(LineSplice(range: end..<end, lines: item.line))
            }
            try spliceByName(splices, run.chunk, from: batch.text)
            if removesExpired { try spliceByName(expiredLines(inChunk: run.chunk), run.chunk) }
            if isChunked {
                byName.split(run.chunk, to: chunkSize)
            } else if isModified {
                splitIfLarge()
            }
        }
        return added
    }

    /// Removes the named lines and the expired fields beside them. Returns how many were live.
    @discardableResult
    private mutating func removeByName(_ batch: NameBatch) throws(CommandFailure) -> Int {
        let hasExpired: (ArraySlice<UInt8>) -> Bool = expiryTest
        var removed: Int = 0
        for run in try loadedRuns(of: batch).reversed() {
            var splices: [LineSplice] = []
            try byName.forEachLine(of: run, in: batch, context.chunks) { _, line in
                if let line, !hasExpired(line.text) {
                    splices.append(LineSplice(range: line.range))
                }
            }
            removed += splices.count
            if mayHaveExpiredFields { splices += try expiredLines(inChunk: run.chunk) }
            try spliceByName(splices, run.chunk)
        }
        return removed
    }

    private mutating func spliceByName(
        _ splices: [LineSplice], _ index: Int, from source: [UInt8] = []
    ) throws(CommandFailure) {
        guard !splices.isEmpty else { return }
        try byName.apply(
            splices, to: index, from: source, keepsRemovedLines: context.keepsRemovedLines,
            context.chunks)
        isModified = true
    }

    // MARK: Sorted sets

    func score(of name: [UInt8]) throws(CommandFailure) -> Double? {
        try element(name).map { ScoredMember($0).score }
    }

    /// Returns the number of leading members whose lines satisfy `isBefore`.
    func rank(after isBefore: (ArraySlice<UInt8>) -> Bool) throws(CommandFailure) -> Int {
        try byScore.rank(context.chunks, after: isBefore)
    }

    /// Returns the members in a range of ranks. Those of a set have the score 1.
    func members(_ ranks: Range<Int>) throws(CommandFailure) -> [ScoredMember] {
        try elements(ranks).map { ScoredMember($0) }
    }

    /// Adds members or changes their scores. Each member may occur only once.
    ///
    /// - Parameter changes: The members with their new scores, and their current ones.
    mutating func setScores(_ changes: [(new: ScoredMember, old: Double?)]) throws(CommandFailure) {
        var text: [UInt8] = []
        var edits: [ScoreEdit] = []
        for (new, old) in changes {
            let start: Int = text.count
            Codec.append(new.element, to: &text)
            edits.append(ScoreEdit(member: new, line: start..<text.count))
            if let old {
                edits.append(ScoreEdit(member: ScoredMember(member: new.member, score: old)))
            } else {
                try context.checkSize(ofLine: text.count - start)
            }
        }
        let runs: [ChunkRun] = try loadedRuns(sorting: &edits)
        if isChunked { try setByName(NameBatch(lines: text), removesExpired: false) }
        try editByScore(edits, runs, from: text)
        if !changes.isEmpty { splitIfLarge() }
    }

    mutating func remove(ranks: Range<Int>) throws(CommandFailure) {
        guard !ranks.isEmpty else { return }
        var text: [UInt8] = []
        if ranks.count == count {
            byName = ChunkIndex()
            isChunked = false
        } else if isChunked {
            try read(ranks, maxLoadSize: .max) { text += $0 }
        }
        // The chunks by score are loaded now, so only this step can lack one.
        try removeByName(NameBatch(lines: text))
        try byScore.remove(ranks, mayPatch: context.keepsRemovedLines, context.chunks)
        isModified = true
    }

    /// The insertion of a member into `byScore`, or its removal.
    private struct ScoreEdit {
        let member: ScoredMember
        /// The member's line in the source of the edits; empty for a removal.
        var line: Range<Int> = 0..<0
    }

    /// Sorts edits, and divides them by the chunks of `byScore`. Throws unless these are loaded.
    private func loadedRuns(sorting edits: inout [ScoreEdit]) throws(CommandFailure) -> [ChunkRun] {
        edits.sort { $0.member < $1.member }
        let runs: [ChunkRun] = ChunkRun.runs(of: edits.indices) {
            byScore.index(of: edits[$0].member)
        }
        try byScore.prepare(runs.lazy.map(\.chunk), context.chunks)
        return runs
    }

    private mutating func editByScore(
        _ edits: [ScoreEdit], _ runs: [ChunkRun], from source: [UInt8]
    ) throws(CommandFailure) {
        for run in runs.reversed() {
            try byScore.open(run.chunk, context.chunks)
            let splices: [LineSplice] = Self.splices(
                for: edits[run.items], in: try byScore.text(run.chunk, context.chunks))
            try byScore.apply(
                splices, to: run.chunk, from: source,
                keepsRemovedLines: context.keepsRemovedLines, context.chunks)
            isModified = true
            if isChunked { byScore.split(run.chunk, to: chunkSize) }
        }
    }

    private static func splices(for edits: ArraySlice<ScoreEdit>, in text: [UInt8]) -> [LineSplice]
    {
        var cursor: LineCursor = LineCursor(text, count: edits.count)
        return edits.compactMap { edit in
            let start: Int = cursor.advance(skipping: edit.member.follows)
            guard edit.line.isEmpty else {
                return LineSplice(range: start..<start, lines: edit.line)
            }
            // A client can store lines that are out of order, which the cursor then misses.
            let name: [UInt8] = edit.member.member
            let line: Range<Int>? =
                Codec.line(of: name, in: text, from: start) ?? Codec.line(of: name, in: text)
            return line.map { LineSplice(range: $0) }
        }
    }

    // MARK: Chunks

    /// Elements that are too long for a patch rewrite their chunk with each change. A round under
    /// load then rewrites many chunks but only one index, so their chunks are smaller.
    private var chunkSize: Int {
        let size = ChunkedWrite.bestChunkSize(for: bytes)
        let usesPatches = bytes / max(1, count) < ChunkPatch.maxSize
        return max((context.chunkSize ?? .max) / 16, usesPatches ? size : size / 2)
    }

    /// Returns the names of the stored chunks whose patches remove lines, or add fields that have
    /// expired at `time`.
    func chunksWithDeadElements(at time: GrepvineTime) -> [[UInt8]] {
        let patches =
            byName.chunks.indices.map(byName.patch) + byScore.chunks.indices.map(byScore.patch)
        return zip(byName.names + byScore.names, patches).compactMap { name, patch in
            guard let patch else { return name }
            let hasExpired = Codec.expiringLines(in: patch.lines).contains { $0.expiry <= time }
            return patch.removed > 0 || hasExpired ? name : nil
        }
    }

    /// Replaces the named chunk and its patch by a new chunk.
    mutating func rewriteChunk(_ name: [UInt8]) throws(CommandFailure) {
        if try byName.rewriteChunk(name, context.chunks) { isModified = true }
        if try byScore.rewriteChunk(name, context.chunks) { isModified = true }
    }

    /// Chunking gains nothing if the collection is a single element.
    private mutating func splitIfLarge() {
        guard !isChunked, count > 1, !context.fitsInRecord(bytes: bytes) else { return }
        split()
    }

    private mutating func split() {
        if !hasNameIndex { byName = ChunkIndex(onlyText ?? []) }
        isChunked = true
        byName.split(to: chunkSize)
        byScore.split(to: chunkSize)
    }

    /// Adds the lines of one part of an upload, which no earlier part has, to only one index.
    mutating func append(_ text: [UInt8], byScore isByScore: Bool) throws(CommandFailure) {
        if !isChunked { split() }
        guard !isByScore else {
            byScore.insertChunk(text, at: byScore.chunks.count)
            isModified = true
            return byScore.split(to: chunkSize)
        }
        var lines: [Int: [UInt8]] = [:]
        for line in Codec.lineRanges(in: text) {
            lines[byName.index(of: NameHashSortKey(line: line, in: text)), default: []] +=
                text[line]
        }
        try byName.prepare(lines.keys, context.chunks)
        for (index, new) in lines.sorted(by: { $0.key < $1.key }) {
            byName.set(index, to: try byName.text(index, context.chunks) + new)
        }
        isModified = true
    }

    private mutating func parse(root text: [UInt8]) throws(CommandFailure) {
        var start = Codec.end(ofFirst: 1, in: text)
        guard (3...12).contains(start), let count = Int64(decimal: Array(text[1..<start - 1])),
            count > 0,
            var names = ChunkIndex<NameHashSortKey>(text, from: &start, count: Int(count)),
            var scores = ChunkIndex<ScoredMember>(text, from: &start),
            scores.chunks.isEmpty == (type != .sortedSet)
        else { throw .corruptChunks }
        names.locatePatches(from: &start)
        scores.locatePatches(from: &start)
        guard start <= text.count, Self.paddedSize(ofRoot: start) == text.count else {
            throw .corruptChunks
        }
        byName = names
        byScore = scores
    }

    /// The text of the root record. New chunks have empty names.
    var root: [UInt8] {
        var text: [UInt8] = []
        let lines = byName.chunks.count + byScore.chunks.count
        text.reserveCapacity(lines * (ChunkedWrite.indexLineSize + ChunkPatch.maxSize / 2))
        Codec.appendColumn(byName.chunks.count, to: &text)
        text.append(Codec.lineFeed)
        let patches = (byName.write(to: &text), byScore.write(to: &text))
        text += patches.0
        text += patches.1
        let padding = Self.paddedSize(ofRoot: text.count) - text.count
        guard padding > 0 else { return text }
        text += repeatElement(UInt8(ascii: " "), count: padding - 1)
        text.append(Codec.lineFeed)
        return text
    }

    /// Rounds the size of a large root up by at most an eighth. Most changes then keep the size, so
    /// that the store overwrites the root in place and has no dead one to compact.
    private static func paddedSize(ofRoot size: Int) -> Int {
        guard size > 4096 else { return size }
        let powerOfTwoAbove = 1 << (Int.bitWidth - size.leadingZeroBitCount)
        let step = powerOfTwoAbove / 16
        return (size + step - 1) / step * step
    }

    /// Names the new chunks and returns the root record; nil if there are none.
    func root(adding write: inout ChunkedWrite) -> [UInt8]? {
        var table = self
        table.splitIfLarge()
        guard table.isChunked, table.byName.hasNewChunks || table.byScore.hasNewChunks else {
            return nil
        }
        table.split()
        // Grep skips a sorted set's chunks by name, because it has the same members by score.
        table.byName.name { write.add($0, type == .sortedSet ? .chunkByName : .chunk, origin: $1) }
        table.byScore.name { write.add($0, .chunk, origin: $1) }
        return table.root
    }
}
