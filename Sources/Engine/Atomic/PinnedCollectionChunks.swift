import GrepvineDataTypes
import GrepvineDistCore

/// The chunks that the proposer must not delete yet, because a client is reading their collection
/// page by page (design decision 0057).
///
/// Without pins, a collection whose last chunk is replaced faster than a client reads all pages
/// could never be read. A pinned chunk that its collection drops is left to the orphan collector.
struct PinnedCollectionChunks {
    /// How long a client has to read the remaining pages after the first one.
    static let duration = Duration.seconds(10)

    /// The end of each pin, by chunk key. Every entry belongs to a stored chunk, which bounds the
    /// table.
    private var expiries: [Key: Instant] = [:]

    /// Pins all chunks that the root record of a collection references.
    mutating func pin(chunksOf root: [UInt8], in collection: Key, now: Instant) {
        for name in ChunkedList.names(in: root) {
            expiries[InternalKey.chunk(name, of: collection)] = now + Self.duration
        }
    }

    func contains(_ name: [UInt8], of collection: Key) -> Bool {
        !expiries.isEmpty && expiries[InternalKey.chunk(name, of: collection)] != nil
    }

    mutating func removeExpired(at now: Instant) {
        if !expiries.isEmpty { expiries = expiries.filter { $0.value > now } }
    }
}
