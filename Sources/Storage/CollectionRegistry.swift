package import GrepvineDistCore

/// The collections in a store, and the chunks of the large ones (docs/design/data-types.md). It
/// tells which collections may lack a chunk or have a stray one, without reading all of them.
package struct CollectionRegistry {
    /// The number of collections, small and chunked.
    package private(set) var count = 0
    /// A counter that advances when a root is written or one of its chunks is removed.
    package private(set) var lastChange: UInt64
    /// The keys of the chunked collections, each with the counter's value at its latest change.
    private var roots: [GrepvineKey: UInt64] = [:]
    /// The names of the stored chunks, by the key of their collection.
    private(set) var chunkNames: [GrepvineKey: Set<[UInt8]>] = [:]
    private(set) var chunkCount = 0
    /// The collections whose root (the record that lists the chunks) and stored chunks may have
    /// ceased to match since the last `takeChanged`.
    private(set) var changed: [GrepvineKey] = []

    init(lastChange: UInt64 = 0) { self.lastChange = lastChange }

    package func hasRoot(_ key: GrepvineKey) -> Bool { roots[key] != nil }

    /// Returns the keys of the chunked collections that changed after `change`, in no order.
    package func roots(changedAfter change: UInt64) -> [GrepvineKey] {
        change < lastChange ? roots.compactMap { $0.value > change ? $0.key : nil } : []
    }

    mutating func markChanged(_ collection: GrepvineKey) { changed.append(collection) }

    mutating func takeChanged() -> [GrepvineKey] { exchange(&changed, with: []) }

    /// Adds a collection or a chunk, after its predecessor `stored` has been removed.
    mutating func add(
        _ key: UnsafeRawBufferPointer, _ type: GrepvineContentType, replacing stored: RecordView?,
        hasEvicted: Bool
    ) {
        if type.isCollection { count += 1 }
        if type.isChunked {
            let root = GrepvineKey(Array(key))
            lastChange += 1
            roots[root] = lastChange
            if let stored, !stored.isTombstone, stored.contentType.isChunked {
                // Undo `remove`: the writer of the new root deletes the chunks that it drops.
                changed.removeLast()
            } else if hasEvicted {
                changed.append(root)
            }
        }
        guard type.isChunk else { return }
        chunkCount += 1
        guard let (collection, name) = InternalKey.parseChunk(Array(key)) else { return }
        chunkNames[collection, default: []].insert(name)
    }

    mutating func remove(_ key: UnsafeRawBufferPointer, _ type: GrepvineContentType) {
        if type.isCollection { count -= 1 }
        if type.isChunked {
            let root = GrepvineKey(Array(key))
            roots[root] = nil
            changed.append(root)
        }
        guard type.isChunk else { return }
        chunkCount -= 1
        guard let (collection, name) = InternalKey.parseChunk(Array(key)) else { return }
        chunkNames[collection]?.remove(name)
        if chunkNames[collection]?.isEmpty == true { chunkNames[collection] = nil }
        guard let index = roots.index(forKey: collection) else { return }
        lastChange += 1
        roots.values[index] = lastChange
    }

    /// Takes over the pending checks of the registry from before a flush, and adds the collections
    /// that have lost their root but not all of their chunks.
    mutating func resume(after old: CollectionRegistry) {
        let orphaned = chunkNames.keys.filter { old.hasRoot($0) && !hasRoot($0) }
        changed += old.changed + orphaned.sorted()
    }

    mutating func removeAll() { self = CollectionRegistry(lastChange: lastChange) }
}
