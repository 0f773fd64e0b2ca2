import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage

/// Access to the documents of a task, for the thread that matches them.
extension ChangeMatchTask {
    func follower(_ id: UInt64) -> Follower? {
        let index = followers.indices.partitionPoint { followers[$0].id < id }
        return index < followers.count && followers[index].id == id ? followers[index] : nil
    }

    /// Calls `body` with a view of a document's header and key. Its value must not be read.
    @inline(__always)
    func withHeader<Result>(of index: Int, _ body: (RecordView) -> Result) -> Result {
        let offset = documents[index].offset
        return copies.withUnsafeBytes {
            body(RecordView(start: $0.baseAddress.unsafelyUnwrapped + offset))
        }
    }

    /// Calls `body` with a document's original record, or with nil if it is corrupt.
    @inline(__always)
    func withRecord<Result>(of index: Int, _ body: (RecordView?) -> Result) -> Result {
        guard let location = documents[index].location else { return withHeader(of: index, body) }
        var buffers: [RecordDecompressor] = []
        let original = record(at: locations[location].record, &buffers)
        return withExtendedLifetime((snapshot, buffers)) { body(original) }
    }

    /// Returns the intact record at a location of the snapshot. A compressed one is restored in a
    /// buffer of its own, because searches interrupt each other. The caller must retain `buffers`.
    func record(at location: RecordLocation, _ buffers: inout [RecordDecompressor]) -> RecordView? {
        for segment in snapshot {
            guard let offset = location.offset(in: segment) else { continue }
            let record = segment.record(at: offset)
            guard segment.isIntact(record) else { return nil }
            guard record.isCompressed else { return record }
            buffers.append(RecordDecompressor())
            return buffers.last?.original(of: record, segment.dictionaries)
        }
        return nil
    }

    /// The stored chunks of a document; empty unless it is a chunked collection.
    func chunks(of index: Int) -> [Key: RecordLocation] {
        documents[index].location.map { locations[$0].chunks } ?? [:]
    }

    /// Returns whether a document is too large to be searched between other followers' hits.
    func isLarge(_ index: Int) -> Bool {
        documents[index].location.map { locations[$0].bytes > Self.maxCopiedBytes } ?? false
    }

    /// Returns whether the task has every chunk that the root of a chunked collection lists.
    func hasAllChunks(of index: Int, root: RecordView) -> Bool {
        guard let layout = CollectionTextLayout(.init(root.contentType, Array(root.value)))
        else { return false }
        let (key, chunks) = (Key(Array(root.key)), chunks(of: index))
        return layout.chunkNames(in: layout.indices).allSatisfy {
            chunks[InternalKey.chunk($0, of: key)] != nil
        }
    }
}
