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
        let line =
            hasNameIndex
            ? try byName.line(of: name, in: chunk(of: name), context.chunks)
            : try byScore.line(of: name, in: 0, context.chunks)
        guard let line else { return nil }
        let element = Codec.element(line.text)
        return isLive(element) ? element : nil
    }

    /// Looks up many names. The elements of a repeated name share their memory.
    func elements(named names: some Collection<[UInt8]>) throws(CommandFailure)
        -> [CollectionElement?]
    {
        guard names.count > 1 else {
            return try names.map { (name) throws(CommandFailure) in try element(name) }
        }
        var known: [GrepvineKey: CollectionElement?] = [:]
        // Decoding all elements is faster than searching for a large share of them.
        if names.count > max(64, count / 4), bytes <= context.maxLoadSize {
            for element in try elements(0..<count) { known[GrepvineKey(element.name)] = element }
        } else {
            try prepare(names)
            for name in names where known[GrepvineKey(name)] == nil {
                known[GrepvineKey(name)] = .some(try element(name))
            }
        }
        return names.map { known[GrepvineKey($0)] ?? nil }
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
    func text() throws(CommandFailure) -> [UInt8] {
        var text: [UInt8] = []
        try read(0..<count, maxLoadSize: context.maxLoadSize) { text += $0 }
        return text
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

    private func prepare(_ names: some Collection<[UInt8]>) throws(CommandFailure) {
        guard isChunked, names.count > 1 else { return }
        try byName.prepare(names.map(chunk(of:)), context.chunks)
    }

    private func isLive(_ element: CollectionElement) -> Bool {
        element.expiry.map { $0 > context.now } ?? true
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
        let lines = elements.map(Codec.line)
        for (element, line) in zip(elements, lines) where line.count > context.maxElementSize {
            // The limit may have been lowered since the element was stored.
            guard let old = try self.element(element.name), old.value == element.value else {
                throw .tooLarge("an element", line.count, limit: context.maxElementSize)
            }
        }
        try prepare(elements.lazy.map { $0.name })
        var added = 0
        for (element, line) in zip(elements, lines) where try setByName(element.name, to: line) {
            added += 1
        }
        if type == .hash, isChunked || !elements.allSatisfy(isLive) {
            try removeExpiredFields(near: elements.lazy.map { $0.name })
        }
        return added
    }

    /// Removes elements, and returns how many of them existed.
    @discardableResult
    mutating func remove(_ names: some Collection<[UInt8]>) throws(CommandFailure) -> Int {
        var seen: Set<GrepvineKey> = []
        let found = try elements(named: names).compactMap { $0 }.filter {
            names.count == 1 || seen.insert(GrepvineKey($0.name)).inserted
        }
        guard type != .sortedSet else {
            let members = found.map { ScoredMember($0) }
            try byScore.prepare(members.map(byScore.index(of:)), context.chunks)
            if isChunked { try byName.prepare(found.map { chunk(of: $0.name) }, context.chunks) }
            for member in members {
                if isChunked { try removeByName(member.member) }
                try removeByScore(member)
            }
            return found.count
        }
        let expired = type == .hash && isChunked ? try expiredFields(near: names) : []
        for name in found.map({ $0.name }) + expired { try removeByName(name) }
        return found.count
    }

    /// Removes the expired fields from the chunks of the given names.
    mutating func removeExpiredFields(near names: some Collection<[UInt8]>) throws(CommandFailure) {
        for name in try expiredFields(near: names) { try removeByName(name) }
    }

    /// Does the same, but replaces a chunk in one step if many of its fields have expired.
    mutating func purgeExpiredFields(near names: [[UInt8]]) throws(CommandFailure) {
        guard isChunked else { return }
        try prepare(names)
        // A chunk that becomes empty is removed, which moves only those after it.
        let chunks = Dictionary(names.map { (chunk(of: $0), $0) }) { first, _ in first }
        for (index, name) in chunks.sorted(by: { $0.key > $1.key }) {
            let text = try byName.text(index, context.chunks)
            guard !text.isEmpty else { continue }
            let live = StoredValue(text, .hash).unexpired(at: context.now)?.bytes ?? []
            if text.count - live.count > ChunkPatch.maxSize {
                byName.set(index, to: live)
                isModified = true
            } else if live.count < text.count {
                try removeExpiredFields(near: [name])
            }
        }
    }

    private func expiredFields(near names: some Collection<[UInt8]>) throws(CommandFailure)
        -> [[UInt8]]
    {
        let indexes = names.map(chunk(of:))
        var expired: [[UInt8]] = []
        for index in indexes.count > 1 ? Set(indexes).sorted() : indexes {
            let text = try byName.text(index, context.chunks)
            guard !text.isEmpty,
                Codec.count(Codec.tab, in: text, text.indices) > byName.chunks[index].elements
            else { continue }
            for (line, expiry) in Codec.expiringLines(in: text) where expiry <= context.now {
                expired.append(Codec.element(text[line]).name)
            }
        }
        return expired
    }

    /// Returns whether the element is new.
    private mutating func setByName(_ name: [UInt8], to line: [UInt8]) throws(CommandFailure)
        -> Bool
    {
        let index = chunk(of: name)
        guard let (range, isNew) = try place(of: line, named: name, in: index) else { return false }
        try byName.replace(range, of: index, with: line, context.chunks)
        isModified = true
        if isChunked { byName.split(index, to: chunkSize) } else { splitIfLarge() }
        return isNew
    }

    /// Returns the bytes of a chunk that a line replaces; nil if the chunk has that line already.
    private func place(of line: [UInt8], named name: [UInt8], in index: Int) throws(CommandFailure)
        -> (range: Range<Int>, isNew: Bool)?
    {
        guard let old = try byName.line(of: name, in: index, context.chunks) else {
            let end = byName.chunks.isEmpty ? 0 : byName.chunks[index].bytes
            return (end..<end, true)
        }
        guard old.text != line[...] else { return nil }
        return (old.range, isChunked && type == .hash && !isLive(Codec.element(old.text)))
    }

    private mutating func removeByName(_ name: [UInt8]) throws(CommandFailure) {
        let index = chunk(of: name)
        guard let line = try byName.line(of: name, in: index, context.chunks)?.range else { return }
        try byName.replace(
            line, of: index, with: [], mayPatch: context.keepsRemovedLines, context.chunks)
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
        let lines = changes.map { Codec.line($0.new.element) }
        var loaded = LoadedChunks(context.chunks)
        for (change, line) in zip(changes, lines) {
            if change.old == nil { try context.checkSize(ofLine: line.count) }
            guard isChunked else { continue }
            byName.prepare(chunk(of: change.new.member), &loaded)
            byScore.prepare(byScore.index(of: change.new), &loaded)
            guard let score = change.old else { continue }
            let old = ScoredMember(member: change.new.member, score: score)
            byScore.prepare(byScore.index(of: old), &loaded)
        }
        try loaded.requireLoaded()
        var replaced: [ScoredMember] = []
        for (change, line) in zip(changes, lines) {
            if let old = change.old.map({ ScoredMember(member: change.new.member, score: $0) }) {
                if isChunked { replaced.append(old) } else { try removeByScore(old) }
            }
            if isChunked { _ = try setByName(change.new.member, to: line) }
            try insertByScore(change.new, line)
        }
        for member in replaced { try removeByScore(member) }
    }

    mutating func remove(ranks: Range<Int>) throws(CommandFailure) {
        guard !ranks.isEmpty else { return }
        var removed: [CollectionElement] = []
        if ranks.count == count {
            byName = ChunkIndex()
            isChunked = false
        } else if isChunked {
            try read(ranks, maxLoadSize: .max) { Codec.decode($0, into: &removed) }
            try byName.prepare(removed.map { chunk(of: $0.name) }, context.chunks)
        }
        try byScore.remove(ranks, mayPatch: context.keepsRemovedLines, context.chunks)
        isModified = true
        for element in removed { try removeByName(element.name) }
    }

    private mutating func insertByScore(_ member: ScoredMember, _ line: [UInt8])
        throws(CommandFailure)
    {
        let index = byScore.index(of: member)
        try byScore.open(index, context.chunks)
        let offset = Codec.firstLine(
            in: try byScore.text(index, context.chunks), skipping: member.follows)
        try byScore.replace(offset..<offset, of: index, with: line, context.chunks)
        isModified = true
        if isChunked { byScore.split(index, to: chunkSize) } else { splitIfLarge() }
    }

    private mutating func removeByScore(_ member: ScoredMember) throws(CommandFailure) {
        let index = byScore.index(of: member)
        try byScore.open(index, context.chunks)
        guard let line = Self.line(of: member, in: try byScore.text(index, context.chunks)) else {
            return
        }
        try byScore.replace(
            line, of: index, with: [], mayPatch: context.keepsRemovedLines, context.chunks)
        isModified = true
    }

    /// A client can store lines that are out of order, and a binary search then misses the member.
    private static func line(of member: ScoredMember, in text: [UInt8]) -> Range<Int>? {
        let start = Codec.firstLine(in: text, skipping: member.follows)
        return Codec.line(of: member.member, in: text, from: start)
            ?? Codec.line(of: member.member, in: text)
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
