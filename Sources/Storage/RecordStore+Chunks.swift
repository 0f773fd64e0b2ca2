package import GrepvineDistCore

/// The stored chunks of each large collection (docs/design/data-types.md).
struct ChunkDirectory {
    /// The names of the stored chunks, by the key of their collection.
    private(set) var names: [Key: Set<[UInt8]>] = [:]
    /// The number of stored chunks.
    private(set) var count = 0
    /// The collections whose root (the record that lists the chunks) and stored chunks may have
    /// ceased to match since the last `takeChangedCollections`.
    var changed: [Key] = []

    mutating func insert(_ key: [UInt8]) {
        count += 1
        guard let (collection, name) = InternalKey.parseChunk(key) else { return }
        names[collection, default: []].insert(name)
    }

    /// Returns the key of the chunk's collection.
    mutating func remove(_ key: [UInt8]) -> Key? {
        count -= 1
        guard let (collection, name) = InternalKey.parseChunk(key) else { return nil }
        if let index = names.index(forKey: collection) {
            names.values[index].remove(name)
            if names.values[index].isEmpty { names.remove(at: index) }
        }
        return collection
    }
}

extension RecordStore {
    /// The number of stored chunks: sections of large collections, each under an `InternalKey`.
    package var chunks: Int { chunkDirectory.count }

    /// The keys of the collections of which any chunk is stored, in no particular order.
    package var collectionsWithChunks: [Key] { Array(chunkDirectory.names.keys) }

    /// The names of a collection's stored chunks, including any that its root does not list.
    package func chunkNames(of collection: Key) -> Set<[UInt8]> {
        chunkDirectory.names[collection] ?? []
    }

    package var hasChangedCollections: Bool { !chunkDirectory.changed.isEmpty }

    /// Returns the collections that need checking since the last call, because their root was
    /// deleted, has expired or was overwritten by a plain value, or because eviction may have taken
    /// a chunk that their root lists.
    package mutating func takeChangedCollections() -> [Key] {
        defer { chunkDirectory.changed = [] }
        return chunkDirectory.changed
    }

    /// Like `find(_:_:)`, for callers that have no hash.
    package func find(_ key: Key) -> RecordView? {
        key.bytes.withUnsafeBytes { find($0, hash(of: $0, partition: Partition(of: key))) }
    }

    /// Notes that the root of a chunked collection has been stored.
    mutating func didStoreRoot(_ key: UnsafeRawBufferPointer, replacing stored: RecordView?) {
        if let stored, !stored.isTombstone, stored.contentType.isChunked {
            // Undo `removeFromCounters`: the writer of the new root deletes the chunks it drops.
            chunkDirectory.changed.removeLast()
        } else if hasEvicted {
            chunkDirectory.changed.append(Key(Array(key)))
        }
    }
}
