package import GrepvineDistCore

/// Eviction of chunked collections (docs/design/data-types.md). A collection is evicted as a whole:
/// its root, the record under its own key, decides when, and its chunks go with it.
extension RecordStore {
    /// Evicts a chunked collection and notifies the other owners. Does nothing if the key holds no
    /// chunked collection.
    package mutating func evictCollection(_ collection: Key) {
        guard let root = find(collection), !root.isTombstone, root.contentType.isChunked else {
            return
        }
        let version = root.version
        evictor.counts.unread += 1
        evictor.queueNotice(root.key, version)
        evict(collection)
        evictChunks(of: collection, upTo: version)
    }

    /// Evicts the chunks that a root of this version can list. Newer chunks belong to a write that
    /// is still in flight.
    mutating func evictChunks(of collection: Key, upTo version: Version) {
        let names = chunkNames(of: collection).sorted { $0.lexicographicallyPrecedes($1) }
        for name in names {
            let chunk = InternalKey.chunk(name, of: collection)
            if let stored = find(chunk), stored.version <= version { evict(chunk) }
        }
    }

    /// Whether the eviction history has an entry for this very key.
    package func wasEvicted(_ key: Key) -> Bool {
        guard hasEvicted else { return false }
        let id = key.bytes.withUnsafeBytes(EvictionHistory.keyID(of:))
        return evictor.history.exactTimestamp(id, Partition(of: key)).rawValue > 0
    }

    private mutating func evict(_ key: Key) {
        key.bytes.withUnsafeBytes { bytes in
            let hash = hash(of: bytes, partition: Partition(of: key))
            guard let slot = index.slot(of: bytes, hash, segments.bases) else { return }
            let address = RecordAddress(slot: slot.pointee)
            evictRecord(segments.bases.record(address), address, hash)
        }
    }
}
