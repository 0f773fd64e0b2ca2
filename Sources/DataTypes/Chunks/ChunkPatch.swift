/// The recent changes to a stored chunk of a hash, set or sorted set. The root record holds them
/// until they are large enough to be worth a new chunk (docs/design/data-types.md).
///
/// The encoding is a line with three numbers for each edit, separated by spaces: the bytes of the
/// chunk to keep, those to remove after them, and the bytes to add there. The added lines follow
/// unchanged, so that grep's prefilter and index see them. An empty patch has no bytes.
///
/// A removal on a full node writes a new chunk instead, and so does an element with an empty name,
/// whose line would look like a line of the index.
struct ChunkPatch: Equatable, Sendable {
    private struct Edit: Equatable, Sendable {
        /// The place of the added lines in the patched text.
        var added: Range<Int>
        /// The number of the chunk's bytes that they replace.
        let removed: Int
    }

    private typealias Codec = CollectionTextCodec

    /// The edits, in the order of the text.
    private var edits: [Edit] = []
    /// The lines that the edits add.
    private(set) var lines: [UInt8] = []

    /// The limit on the size of a patch, and on the bytes that it removes.
    ///
    /// A patch is also limited to an eighth of its chunk. Larger patches would save chunks, but
    /// every change rewrites the root that holds them all.
    static var maxSize: Int { 256 }
    /// The approximate size of the numbers of an edit, in bytes.
    private static var editSize: Int { 10 }
    private static var space: UInt8 { UInt8(ascii: " ") }

    /// The number of bytes that the stored chunk has, but the collection no longer.
    var removed: Int { edits.reduce(0) { $0 + $1.removed } }

    /// Returns whether the patch may stay in the root, given the size of the patched chunk.
    func isSmall(forChunkOf bytes: Int) -> Bool {
        max(lines.count + edits.count * Self.editSize, removed) <= min(Self.maxSize, bytes / 8)
    }

    // MARK: Reading

    /// Returns whether all edits lie within a stored chunk.
    func fits(_ chunk: [UInt8]) -> Bool {
        edits.last?.added.upperBound ?? 0 <= chunk.count - removed + lines.count
    }

    /// Returns the patched text of a stored chunk; nil if the patch does not fit it.
    func applied(to chunk: [UInt8]) -> [UInt8]? {
        guard !edits.isEmpty else { return chunk }
        guard fits(chunk) else { return nil }
        var text: [UInt8] = []
        // The spare capacity is for the change that usually follows.
        text.reserveCapacity(chunk.count + lines.count + Self.maxSize)
        var inChunk = 0
        var inLines = 0
        for edit in edits {
            let end = inChunk + edit.added.lowerBound - text.count
            text += chunk[inChunk..<end]
            text += lines[inLines..<inLines + edit.added.count]
            inChunk = end + edit.removed
            inLines += edit.added.count
        }
        text += chunk[inChunk...]
        return text
    }

    /// Finds the line of the named element without applying the patch.
    ///
    /// - Returns: The line, and its byte range in the patched text.
    func line(ofEscaped name: ArraySlice<UInt8>, in chunk: [UInt8])
        -> (range: Range<Int>, text: ArraySlice<UInt8>)?
    {
        if let line = Codec.line(ofEscaped: name, in: lines), let start = offset(ofAdded: line) {
            return (start..<start + line.count, lines[line])
        }
        var next = 0
        while let line = Codec.line(ofEscaped: name, in: chunk, from: next) {
            if let start = offset(ofStored: line) {
                return (start..<start + line.count, chunk[line])
            }
            next = line.upperBound
        }
        return nil
    }

    /// Returns where one of `lines` begins in the patched text.
    private func offset(ofAdded line: Range<Int>) -> Int? {
        var offset = line.lowerBound
        for edit in edits {
            if offset < edit.added.count { return edit.added.lowerBound + offset }
            offset -= edit.added.count
        }
        return nil
    }

    /// Returns where a line of the stored chunk begins in the patched text; nil if it is removed.
    private func offset(ofStored line: Range<Int>) -> Int? {
        var offset = line.lowerBound
        for edit in edits where edit.added.lowerBound <= offset {
            guard edit.added.lowerBound + edit.removed <= offset else { return nil }
            offset += edit.added.count - edit.removed
        }
        return offset
    }

    // MARK: Changing

    /// Records that a range of the patched text was replaced, which has resulted in `text`. The
    /// edits that touch the range become one.
    mutating func replace(_ range: Range<Int>, growth: Int, in text: [UInt8]) {
        let first = edits.prefix { $0.added.upperBound < range.lowerBound }.count
        let end = edits.prefix { $0.added.lowerBound <= range.upperBound }.count
        let start = edits[..<first].reduce(0) { $0 + $1.added.count }
        var lower = range.lowerBound
        var upper = range.upperBound
        var wasAdded = 0
        var wasRemoved = 0
        for edit in edits[first..<end] {
            lower = min(lower, edit.added.lowerBound)
            upper = max(upper, edit.added.upperBound)
            wasAdded += edit.added.count
            wasRemoved += edit.removed
        }
        for index in end..<edits.count {
            let added = edits[index].added
            edits[index].added = added.lowerBound + growth..<added.upperBound + growth
        }
        let edit = Edit(
            added: lower..<upper + growth, removed: upper - lower - wasAdded + wasRemoved)
        edits.removeSubrange(first..<end)
        if !edit.added.isEmpty || edit.removed > 0 { edits.insert(edit, at: first) }
        lines.replaceSubrange(start..<start + wasAdded, with: text[edit.added])
    }

    // MARK: Encoding

    func write(to text: inout [UInt8]) {
        guard !edits.isEmpty else { return }
        var offset = 0
        func append(_ number: Int) {
            text.append(decimal: UInt64(number))
            text.append(Self.space)
        }
        for edit in edits {
            append(edit.added.lowerBound - offset)
            append(edit.removed)
            append(edit.added.count)
            offset = edit.added.upperBound
        }
        text[text.count - 1] = Codec.lineFeed
        text += lines
    }

    /// Returns nil if the encoding is malformed.
    init?(_ encoded: ArraySlice<UInt8>) {
        guard !encoded.isEmpty else { return }
        guard let end = encoded.firstIndex(of: Codec.lineFeed) else { return nil }
        var index = encoded.startIndex
        var offset = 0
        var addedBytes = 0
        func number() -> Int? {
            let start = index
            var number = 0
            while index < end, encoded[index] != Self.space {
                let digit = Int(encoded[index] &- 48)
                guard digit <= 9, index - start < 10 else { return nil }
                number = number * 10 + digit
                index += 1
            }
            defer { index += 1 }
            return index > start ? number : nil
        }
        edits.reserveCapacity(Self.maxSize / Self.editSize)
        while index < end {
            guard let kept = number(), let removed = number(), let added = number() else {
                return nil
            }
            edits.append(Edit(added: offset + kept..<offset + kept + added, removed: removed))
            offset = offset + kept + added
            addedBytes += added
        }
        lines = Array(encoded[(end + 1)...])
        guard lines.count == addedBytes else { return nil }
    }
}
