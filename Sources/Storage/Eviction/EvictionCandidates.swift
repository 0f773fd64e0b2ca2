import GrepvineDistCore

/// The stored bytes of the records in memory that each eviction policy may take.
/// An update takes O(1). Spilled records are not counted, because the scan does not visit them.
///
/// The tombstones that evictions will leave are not deducted in advance, because they are purged
/// within seconds. Until then a transaction uses the reserve, and a move is retried.
struct EvictionCandidates {
    /// The bytes of all values that are not pinned, and of their tombstones once they expire.
    private(set) var bytes = 0
    /// The bytes of the keys that have an expiry, including their chunks.
    private(set) var expiringBytes = 0
    /// The chunked collections by key id. Only the root has the expiry, and it may be stored before
    /// or after the chunks.
    private var collections: [UInt64: (chunkBytes: Int, expires: Bool)] = [:]

    /// Counts a record of `size` bytes, or stops counting it if `size` is negative.
    @inline(__always)
    mutating func count(
        _ key: UnsafeRawBufferPointer, _ type: GrepvineContentType, isTombstone: Bool,
        expires: Bool,
        size: Int
    ) {
        guard isTombstone ? expires : !type.isPinned else { return }
        if isTombstone, InternalKey.contains(key), InternalKey.isSystemRecord(Array(key)) { return }
        bytes += size
        guard !isTombstone else { return }
        if type.isChunk {
            guard let start = InternalKey.collectionOffset(inChunk: key.bytes) else { return }
            update(UnsafeRawBufferPointer(rebasing: key[start...]), chunkBytes: size)
        } else if expires {
            expiringBytes += size
            if type.isChunked { update(key, expires: size > 0) }
        }
    }

    /// Counts a record that enters memory (1) or leaves it (-1).
    @inline(__always)
    mutating func count(_ record: RecordView, by sign: Int) {
        guard !record.isStub else { return }
        count(
            record.key, record.contentType, isTombstone: record.isTombstone,
            expires: record.hasExpiry, size: sign * record.size)
    }

    private mutating func update(
        _ collection: UnsafeRawBufferPointer, chunkBytes: Int = 0, expires: Bool? = nil
    ) {
        let id = EvictionHistory.keyID(of: collection)
        var entry = collections[id] ?? (chunkBytes: 0, expires: false)
        if entry.expires { expiringBytes -= entry.chunkBytes }
        entry = (entry.chunkBytes + chunkBytes, expires ?? entry.expires)
        if entry.expires { expiringBytes += entry.chunkBytes }
        collections[id] = entry.chunkBytes != 0 || entry.expires ? entry : nil
    }
}
