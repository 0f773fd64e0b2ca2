import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The collections that a scan could not rule out. The scan does not decode them; each one is
/// searched when its hit is built.
struct CollectionCandidates {
    /// The records under the collections' own keys that the scan came across.
    private var records: [RecordView] = []
    /// The keys of the collections that have a chunk in `chunks`.
    private var chunkedKeys: Set<Key> = []
    /// The keys of the chunks that may match, including chunks that no root names.
    private(set) var chunks: Set<Key> = []

    mutating func add(collection record: RecordView) { records.append(record) }

    mutating func add(chunk record: RecordView) {
        let key = Key(Array(record.key))
        guard let owner = InternalKey.parseChunk(key.bytes) else { return }
        chunks.insert(key)
        chunkedKeys.insert(owner.collection)
    }

    /// Adds chunked collections of which any chunk may match.
    mutating func add(roots keys: [Key]) { chunkedKeys.formUnion(keys) }

    /// Forgets the chunked collections, for a scan that ended before it had seen all their chunks.
    mutating func removeChunked() {
        records.removeAll { $0.contentType.isChunked }
        chunkedKeys = []
    }

    /// Removes and returns the record of each candidate that is in the search's scope, once.
    mutating func take(
        _ task: SearchTask, _ selector: DocumentSelector, _ locator: inout RecordLocator
    ) -> [RecordView] {
        var found = records
        for record in records where record.contentType.isChunked {
            chunkedKeys.remove(Key(Array(record.key)))
        }
        for key in chunkedKeys.sorted() where key.bytes.starts(with: task.query.keyPrefix) {
            if let root = locator.find(key), task.isInScope(root, selector) { found.append(root) }
        }
        (records, chunkedKeys) = ([], [])
        return found
    }
}

extension RecordView {
    /// Whether the value is encoded lines of a collection: a small collection, a root or a chunk.
    var holdsElements: Bool { contentType.isCollection || contentType == .chunk }
}
