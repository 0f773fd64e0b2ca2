import GrepvineDataTypes
package import GrepvineDistCore

/// The chunks that the proposer must not delete yet, because a client is reading their collection
/// page by page (docs/design/data-types.md).
///
/// Without pins, a collection whose last chunk is replaced faster than a client reads all pages
/// could never be read. A pinned chunk that its collection drops is left to the orphan collector.
package struct PinnedCollectionChunks {
    /// How long a client has to read the remaining pages after the first one.
    static let duration = Duration.seconds(10)

    /// The end of each pin, by chunk key. Every entry belongs to a stored chunk, which bounds the
    /// table.
    private var expiries: [GrepvineKey: Instant] = [:]

    /// The end of each pin that another node has announced, by collection key. Transactions run on
    /// any node, and leave all chunks that they drop from these collections to the proposer.
    private var announced: [GrepvineKey: Instant] = [:]

    package mutating func pin(allChunksOf collection: GrepvineKey, now: Instant) {
        announced[collection] = now + Self.duration
    }

    /// Ends the pin of a chunk that no longer exists. Returns false if it had none.
    mutating func unpin(_ name: [UInt8], of collection: GrepvineKey) -> Bool {
        expiries.removeValue(forKey: InternalKey.chunk(name, of: collection)) != nil
    }

    /// Whether a reader on any node may still need the chunk.
    func mustKeep(_ name: [UInt8], of collection: GrepvineKey) -> Bool {
        announced[collection] != nil || contains(name, of: collection)
    }

    mutating func pin(chunksOf root: [UInt8], in collection: GrepvineKey, now: Instant) {
        for name in RootRecord.chunkNames(in: root) {
            expiries[InternalKey.chunk(name, of: collection)] = now + Self.duration
        }
    }

    func contains(_ name: [UInt8], of collection: GrepvineKey) -> Bool {
        !expiries.isEmpty && expiries[InternalKey.chunk(name, of: collection)] != nil
    }

    mutating func removeExpired(at now: Instant) {
        if !expiries.isEmpty { expiries = expiries.filter { $0.value > now } }
        if !announced.isEmpty { announced = announced.filter { $0.value > now } }
    }
}

/// `chunksPinned`: a client has begun to read a collection page by page.
package struct ChunksPinnedMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.chunksPinned
    package static let layout = WireLayout(Self.init, \.collection)

    package var collection: GrepvineKey

    init(_ collection: GrepvineKey) { self.collection = collection }

    package var isValid: Bool { GrepvineKey.isValid(collection.bytes) }
}
