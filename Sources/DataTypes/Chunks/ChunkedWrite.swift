package import GrepvineDistCore

/// The records to write for a chunked collection: the new chunks, which must be stored first, and
/// the root record that lists the chunks under the collection's own key.
package struct ChunkedWrite {
    /// A chunk that has not been stored yet, with its key.
    package struct NewChunk {
        package let key: GrepvineKey
        package let text: [UInt8]
        package let contentType: GrepvineContentType
        /// The name of the stored chunk of which this one is a changed copy, if that is known.
        package let origin: [UInt8]?
    }

    /// The default size in bytes of a long list's chunks, from which the other sizes follow.
    package static let defaultChunkSize = 32 << 10

    package private(set) var value: StoredValue
    package private(set) var chunks: [NewChunk] = []
    private let key: GrepvineKey
    /// The start of every name: a hash of the version, which no other write of the key has.
    private let namePrefix: [UInt8]

    /// Moves the elements of a large collection into chunks, and names its changed chunks. Returns
    /// nil if the value can be stored unchanged.
    ///
    /// - Parameters:
    ///   - version: The version of the root record, from which chunk names are derived.
    ///   - size: The chunk size for the longest lists, in bytes.
    package init?(
        _ value: StoredValue, of key: GrepvineKey, under version: GrepvineVersion, size: Int
    ) {
        let type = value.contentType
        // A stream also moves its pending entries into chunks, from a smaller size.
        let minSize = type == .stream ? size / 4 : Self.maxUnchunkedSize(size)
        guard type.isChunked || type.isCollection && value.sizeBound > minSize,
            AtomicCommand.Context.allowsChunks(key)
        else { return nil }
        let versionHash = FastHash.fold(version.clock.rawValue, version.origin)
        namePrefix = Array(String(versionHash, radix: 36).utf8) + [UInt8(ascii: ".")]
        self.value = value
        self.key = key
        var context = AtomicCommand.Context.inspection
        context.chunkSize = size
        let root: [UInt8]? =
            switch type.unchunked {
            case .list: (try? ListValue(value, context))?.root(adding: &self)
            case .stream: (try? StreamValue(value))?.root(size: size, adding: &self)
            default: (try? TableValue(value, type.unchunked, context))?.root(adding: &self)
            }
        guard let root else { return nil }
        self.value = StoredValue(root, type.chunked, expiry: value.expiry)
    }

    /// Adds a chunk and returns its name.
    mutating func add(_ text: [UInt8], _ type: GrepvineContentType, origin: [UInt8]?) -> [UInt8] {
        let name = namePrefix + String(chunks.count, radix: 36).utf8
        let key = InternalKey.chunk(name, of: key)
        chunks.append(NewChunk(key: key, text: text, contentType: type, origin: origin))
        return name
    }

    /// The size in bytes above which a collection is split into chunks.
    static func maxUnchunkedSize(_ chunkSize: Int) -> Int { chunkSize * 5 / 2 }

    /// Approximate size of one chunk's line in a root record, in bytes.
    static var indexLineSize: Int { 48 }

    /// Returns the best chunk size for a collection of `bytes` bytes. An update writes one chunk
    /// and the entire chunk index; their sum is smallest when both have the same size.
    static func bestChunkSize(for bytes: Int) -> Int {
        Int((Double(bytes) * Double(indexLineSize)).squareRoot())
    }
}

/// The chunk names in the root record of a collection of any type. A name is the first field of
/// each line that begins with a tab, except the first line.
package enum RootRecord {
    /// The maximum length of a chunk name, in bytes.
    private static let maxNameLength = 32

    package static func chunkNames(in text: [UInt8]) -> [[UInt8]] {
        guard text.first == CollectionTextCodec.tab else { return [] }
        return nameRanges(in: text, from: 0, to: text.count).map { Array(text[$0]) }
    }

    /// Returns the names of the chunks that the `old` version of a collection's record lists but
    /// the `new` version does not. Names are compared by hash, so a collision leaves a chunk to the
    /// orphan collector.
    package static func chunkNames(in old: [UInt8], missingFrom new: [UInt8]) -> [[UInt8]] {
        // Skip the lines that the old and new records share at their start and end.
        var (start, end) = old.commonEnds(with: new)
        while start > 0, old[start - 1] != CollectionTextCodec.lineFeed { start -= 1 }
        // A line that begins where the common end does may begin there in only one record.
        end = max(0, end - 1)
        func hash(_ name: Range<Int>, in text: [UInt8]) -> UInt64 {
            unsafe FastHash.hash(text.span.bytes.extracting(name), secret: 0)
        }
        let remaining = nameRanges(in: new, from: start, to: new.count - end).map {
            hash($0, in: new)
        }
        let moved = nameRanges(in: old, from: start, to: old.count - end).enumerated().filter {
            $0.offset >= remaining.count || remaining[$0.offset] != hash($0.element, in: old)
        }
        let kept = moved.isEmpty ? [] : Set(remaining)
        return moved.filter { !kept.contains(hash($0.element, in: old)) }
            .map { Array(old[$0.element]) }
    }

    /// Returns the encoded patches and any padding in the root of a hash, set or sorted set.
    static func patches(in text: [UInt8]) -> [UInt8] {
        let first = CollectionTextCodec.lineRanges(in: text).first {
            text[$0.lowerBound] != CollectionTextCodec.tab
        }
        return Array(text[(first?.lowerBound ?? text.count)...])
    }

    /// Returns the byte ranges of the names on the lines that begin in `start..<end`.
    private static func nameRanges(in record: [UInt8], from start: Int, to end: Int) -> [Range<Int>]
    {
        let text = unsafe record.span.bytes
        var names: [Range<Int>] = []
        var start = start > 0 ? start : text.lineFeedOffset(from: 0) + 1
        while start < end, text[start] == CollectionTextCodec.tab {
            let lineEnd = text.lineFeedOffset(from: start)
            var nameEnd = start + 1
            while nameEnd < lineEnd, text[nameEnd] != CollectionTextCodec.tab { nameEnd += 1 }
            // A client can store elements that begin with a tab and are too long for a chunk's key.
            let name = start + 1..<nameEnd
            if !name.isEmpty, name.count <= maxNameLength { names.append(name) }
            start = lineEnd + 1
        }
        return names
    }
}
