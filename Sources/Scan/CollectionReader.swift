import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// Reads the text of one collection from a snapshot, a part at a time. A small collection has one
/// part. The root of a chunked collection decides which chunks belong to it, and in which order.
struct CollectionReader {
    /// Consecutive lines of the collection's text.
    struct Part {
        /// The numbers of the lines, which start at 1.
        let lines: Range<Int>
        /// The byte offset of the first line.
        let offset: Int
        /// The key of the chunk that holds the lines, or nil if the collection's own record does.
        let chunk: GrepvineKey?
        /// Those of the lines that the root adds to the chunk.
        let addedLines: [UInt8]
    }

    let key: GrepvineKey
    let version: GrepvineVersion
    /// The unchunked type of the collection.
    let type: GrepvineContentType
    private(set) var parts: [Part] = []
    /// The total size of the chunks read so far.
    private(set) var chunkBytes = 0
    private let layout: CollectionTextLayout

    /// Returns nil if the record is corrupt or an invalid root.
    init?(_ record: RecordView, _ locator: inout RecordLocator) {
        key = GrepvineKey(Array(record.key))
        version = record.version
        type = record.contentType.unchunked
        guard let original = locator.original(of: record) else { return nil }
        let bytes = Array(original.value)
        if record.contentType.isChunked {
            guard let layout = CollectionTextLayout(.init(record.contentType, bytes))
            else { return nil }
            self.layout = layout
        } else {
            layout = CollectionTextLayout(unchunked: bytes)
        }
        var line = 1
        var offset = 0
        for index in layout.indices {
            let name = layout.chunkNames(in: index..<index + 1).first
            let lines = line..<line + layout.lineCount(ofPart: index)
            let chunk = name.map { InternalKey.chunk($0, of: key) }
            let added = layout.addedLines(ofPart: index)
            parts.append(Part(lines: lines, offset: offset, chunk: chunk, addedLines: added))
            guard let size = layout.byteCount(ofPart: index) ?? text(index, &locator)?.count
            else { return nil }
            line = lines.upperBound
            offset += size
        }
    }

    /// Creates a reader of lines that are not in a snapshot.
    init(_ key: GrepvineKey, _ type: GrepvineContentType, text: [UInt8]) {
        self.key = key
        self.type = type
        version = .zero
        layout = CollectionTextLayout(unchunked: text)
        let lines = 1..<1 + layout.lineCount(ofPart: 0)
        parts = [Part(lines: lines, offset: 0, chunk: nil, addedLines: [])]
    }

    /// Returns the name of the chunk that holds a part; empty if the collection's own record does.
    func chunkName(_ index: Int) -> [UInt8] { layout.chunkNames(in: index..<index + 1).first ?? [] }

    /// Returns the encoded lines of a part, or nil if the snapshot lacks its chunk.
    mutating func text(_ index: Int, _ locator: inout RecordLocator) -> [UInt8]? {
        let chunk = parts[index].chunk.flatMap { locator.find($0) }.map { Array($0.value) }
        chunkBytes += chunk?.count ?? 0
        return layout.page(index..<index + 1) { _ in chunk }?.bytes
    }
}
