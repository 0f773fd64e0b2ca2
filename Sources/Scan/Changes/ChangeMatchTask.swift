import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineStorage

/// An instruction from a node to its `ChangeMatcher`. Commands are handled in order.
package enum ChangeMatchCommand: Sendable {
    /// Registers the query of a followed grep under an ID above all earlier ones. The query's
    /// paging limits, cursor, consistency and required versions are ignored.
    case follow(UInt64, GrepQuery)
    /// Releases a follower. Outcomes of its earlier tasks may still arrive.
    case unfollow(UInt64)
    /// Produces at least one `ChangeMatchReport`. To bound the queue, a node names a follower in a
    /// new task only after its previous one has been reported.
    case match(ChangeMatchTask)
}

/// Changed documents, and the followers whose queries are to be matched against them.
package struct ChangeMatchTask: Sendable {
    /// The start position and the limits of one follower in a task.
    package struct Follower: Sendable {
        package let id: UInt64
        /// The position of the first document that concerns the follower.
        package let start: UInt64
        /// The number of hits and notices, and the size of the hits, at which the outcome ends. The
        /// last hit can exceed the size.
        package let maxHits: Int
        package let maxBytes: Int
        /// The total `PackedHit.size` that the hits never exceed.
        let capacity: Int

        package init(id: UInt64, start: UInt64, maxHits: Int, maxBytes: Int, capacity: Int = .max) {
            self.id = id
            self.start = start
            self.capacity = capacity
            self.maxHits = max(1, maxHits)
            self.maxBytes = max(1, maxBytes)
        }
    }

    struct Document: Sendable {
        let position: UInt64
        /// The offset in `copies` of the record, or only of its header and key if it has a
        /// location.
        let offset: Int
        /// The index in `locations`, if the value is read from the snapshot.
        var location: Int?
        /// Whether the document is a string whose value is in `copies`.
        var isCopiedString = false
    }

    /// The location of a document in the snapshot.
    struct Location: Sendable {
        let record: RecordLocation
        /// The stored chunks of a chunked collection.
        var chunks: [GrepvineKey: RecordLocation] = [:]
        /// The total original size of the record and the chunks.
        var bytes: Int
    }

    package let id: UInt64
    /// The time against which expiry is checked.
    package let time: GrepvineTime
    /// The followers, in the order of their IDs.
    package var followers: [Follower] = []
    private(set) var documents: [Document] = []
    private(set) var copies: [UInt8] = []
    /// For each document, the range of its value in `copies`; empty unless it is a copied string.
    private(set) var values: [Range<Int>] = []
    private(set) var locations: [Location] = []
    private(set) var snapshot: [SegmentSnapshot] = []
    /// The total original size of the documents.
    package private(set) var bytes = 0

    /// The size of the largest record that is copied. Larger ones need a snapshot, which suspends
    /// overwriting in place.
    private static let maxCopiedBytes = 64 << 10
    private static let maxBytes = 1 << 20
    private static let maxDocuments = 8192

    /// - Parameter old: An earlier task, whose memory is reused if the matcher has released it.
    package init(id: UInt64, time: GrepvineTime, reusing old: consuming ChangeMatchTask? = nil) {
        self.id = id
        self.time = time
        guard var old = consume old else { return }
        Self.reuse(&old.followers, as: &followers)
        Self.reuse(&old.documents, as: &documents)
        Self.reuse(&old.copies, as: &copies)
        Self.reuse(&old.values, as: &values)
    }

    private static func reuse<Element>(_ old: inout [Element], as new: inout [Element]) {
        swap(&old, &new)
        new.removeAll(keepingCapacity: true)
    }

    package var count: Int { documents.count }
    /// Whether the task has no documents, and so need not run.
    package var isEmpty: Bool { documents.isEmpty }
    /// Whether the task keeps segments of the store alive.
    package var holdsSnapshot: Bool { !snapshot.isEmpty }
    /// Whether further documents belong in another task.
    package var isFull: Bool { bytes >= Self.maxBytes || documents.count >= Self.maxDocuments }

    /// Adds the current record of a changed key, unless it is deleted, expired or internal. The
    /// store must not change between the calls for one task.
    ///
    /// - Parameter position: The number by which outcomes refer to the document, such as its
    ///   position in the journal. It must ascend from call to call.
    package mutating func add(
        _ record: RecordView, position: UInt64, in store: borrowing RecordStore
    ) {
        guard record.isLive(at: time), !record.contentType.isHidden else { return }
        var document = Document(position: position, offset: copies.count)
        if record.originalSize <= Self.maxCopiedBytes, !record.isStub,
            !record.contentType.isChunked,
            let original = store.original(of: record)
        {
            copies.append(raw: original.encoded)
            document.isCopiedString = !record.holdsElements
            bytes += record.originalSize
        } else {
            copies.append(
                raw: UnsafeRawBufferPointer(start: record.start, count: record.valueStart))
            document.location = locations.count
            locate(record, in: store)
        }
        documents.append(document)
        let start = document.offset + record.valueStart
        values.append(start..<start + (document.isCopiedString ? record.valueLength : 0))
    }

    private mutating func locate(_ record: RecordView, in store: borrowing RecordStore) {
        if snapshot.isEmpty { snapshot = store.snapshot() }
        record.fetch()
        var location = Location(record: RecordLocation(of: record), bytes: record.originalSize)
        if record.contentType.isChunked {
            let collection = GrepvineKey(Array(record.key))
            for name in store.chunkNames(of: collection) {
                let key = InternalKey.chunk(name, of: collection)
                guard let chunk = store.find(key), !chunk.isTombstone else { continue }
                location.chunks[key] = RecordLocation(of: chunk)
                location.bytes += chunk.originalSize
            }
        }
        locations.append(location)
        bytes += location.bytes
    }
}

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
    func chunks(of index: Int) -> [GrepvineKey: RecordLocation] {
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
        let key = GrepvineKey(Array(root.key))
        let chunks = chunks(of: index)
        return layout.chunkNames(in: layout.indices).allSatisfy {
            chunks[InternalKey.chunk($0, of: key)] != nil
        }
    }
}
