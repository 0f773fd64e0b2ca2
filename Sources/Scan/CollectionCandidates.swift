import GrepvineDistCore
import GrepvineStorage

/// The chunks that a scan could not rule out. The scan does not decode them; each collection is
/// searched when its hit is built.
struct CollectionCandidates {
    /// The keys of the collections that have a chunk in `chunks`.
    private var collectionKeys: Set<GrepvineKey> = []
    /// The keys of the chunks that may match, including chunks that no root names.
    private(set) var chunks: Set<GrepvineKey> = []

    mutating func add(chunk record: RecordView) {
        let key = GrepvineKey(Array(record.key))
        guard let owner = InternalKey.parseChunk(key.bytes) else { return }
        chunks.insert(key)
        collectionKeys.insert(owner.collection)
    }

    mutating func formUnion(_ other: CollectionCandidates) {
        collectionKeys.formUnion(other.collectionKeys)
        chunks.formUnion(other.chunks)
    }

    /// Returns the root of each of those collections that is in the search's scope, in key order.
    mutating func takeRoots(in scope: SearchScope, _ locator: inout RecordLocator) -> [RecordView] {
        defer { collectionKeys = [] }
        return collectionKeys.sorted().compactMap { locator.find($0) }.filter(scope.contains)
    }
}

extension RecordView {
    /// Whether the value is encoded lines of a collection: a small collection, a root or a chunk.
    var holdsElements: Bool { contentType.isCollection || contentType == .chunk }
}
