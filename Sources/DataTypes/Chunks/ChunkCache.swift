package import GrepvineDistCore

/// The chunks of one collection that its commands can read, and the names of those that they have
/// lacked. A command that lacks a chunk fails without an effect, and runs again once it is loaded.
///
/// `@unchecked Sendable`: a cache belongs to one evaluation, which runs on one thread.
package final class ChunkCache: @unchecked Sendable {
    package typealias Reader = (_ name: [UInt8]) -> [UInt8]?

    /// The total size of the chunks that the reader has returned, in bytes.
    package private(set) var bytesRead = 0
    private var texts: [GrepvineKey: [UInt8]] = [:]
    private var missing: Set<GrepvineKey> = []
    private var read: Reader?

    /// - Parameter read: The source of the chunks that are not in `texts`.
    package init(_ texts: [[UInt8]: [UInt8]] = [:], read: Reader? = nil) {
        for (name, text) in texts { self.texts[GrepvineKey(name)] = text }
        self.read = read
    }

    /// Runs a command with a source that cannot outlive it, such as the node's store.
    package func reading(_ read: Reader, during command: () -> CommandReply) -> CommandReply {
        withoutActuallyEscaping(read) { read in
            self.read = read
            defer { self.read = nil }
            return command()
        }
    }

    /// Returns the lines of a chunk, or records that it is missing and returns nil.
    package func require(_ name: [UInt8]) -> [UInt8]? {
        if let text = text(of: name) { return text }
        missing.insert(GrepvineKey(name))
        return nil
    }

    func text(of name: [UInt8]) -> [UInt8]? {
        if let text = texts[GrepvineKey(name)] { return text }
        guard let text = read?(name) else { return nil }
        bytesRead += text.count
        texts[GrepvineKey(name)] = text
        return text
    }

    package var isComplete: Bool { missing.isEmpty }

    /// Returns the names of the chunks to load before the commands run again. Besides the missing
    /// ones, these are as many neighbours as the commands have read already, so that a scan or a
    /// long script is repeated only a few times.
    ///
    /// - Parameter root: The stored value.
    package func namesToLoad(of root: StoredValue?) -> [[UInt8]] {
        guard !missing.isEmpty else { return [] }
        var names = missing.sorted().map { $0.bytes }
        guard texts.count > 2, let listed = root.map({ RootRecord.chunkNames(in: $0.bytes) }),
            let first = listed.firstIndex(where: { missing.contains(GrepvineKey($0)) })
        else { return names }
        let others = listed.indices.filter {
            texts[GrepvineKey(listed[$0])] == nil && !missing.contains(GrepvineKey(listed[$0]))
        }
        let nearest = others.sorted { (abs($0 - first), $0) < (abs($1 - first), $1) }
        names += nearest.prefix(texts.count).map { listed[$0] }
        return names
    }
}

/// A sequence of reads from a `ChunkCache` that continues after a missing chunk, so that all of
/// them are loaded together.
struct LoadedChunks {
    private let cache: ChunkCache?
    private(set) var isComplete = true
    /// Whether a patch did not fit its chunk, as is also the case if that is missing.
    var isCorrupt = false

    init(_ cache: ChunkCache?) { self.cache = cache }

    /// Returns no bytes for a missing chunk.
    mutating func text(of name: [UInt8]) -> [UInt8] {
        if let text = cache?.require(name) { return text }
        isComplete = false
        return []
    }

    func requireLoaded() throws(CommandFailure) {
        guard isComplete else { throw .missingInput }
        guard !isCorrupt else { throw .corruptChunks }
    }
}

/// The inputs of an operation on a list, hash, set or sorted set, other than its elements.
struct CollectionContext: Sendable {
    let chunks: ChunkCache?
    let now: GrepvineTime
    let maxElementSize: Int
    let maxLoadSize: Int
    /// The size in bytes of a long list's chunks; nil if the collection cannot be chunked.
    let chunkSize: Int?
    /// Whether a removed line may stay in its chunk, behind a patch.
    let keepsRemovedLines: Bool

    init(_ value: StoredValue?, _ context: AtomicCommand.Context) {
        chunks = value?.chunks
        now = context.now
        maxLoadSize = context.maxLoadSize
        // Without chunks, the limit applies to the whole collection instead.
        maxElementSize = context.allowsChunks ? context.maxValueSize : .max
        chunkSize = context.allowsChunks ? context.chunkSize : nil
        keepsRemovedLines = !context.isShortOfSpace
    }

    /// Whether a collection of this size is stored in one record.
    func fitsInRecord(bytes: Int) -> Bool {
        chunkSize.map { bytes <= ChunkedWrite.maxUnchunkedSize($0) } ?? true
    }

    func checkSize(ofLine line: Int) throws(CommandFailure) {
        guard line <= maxElementSize else {
            throw .tooLarge("an element", line, limit: maxElementSize)
        }
    }
}
