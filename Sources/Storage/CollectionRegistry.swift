package import GrepvineDistCore

/// Tracks the collections in a store, so that a grep can find chunked collections that may lack a
/// chunk without reading all of them.
package struct CollectionRegistry {
    /// The number of collections, small and chunked.
    package private(set) var count = 0
    /// A counter that advances when a root is written or one of its chunks is removed.
    package private(set) var lastChange: UInt64 = 0
    /// The keys of the chunked collections, each with the counter's value at its latest change.
    private var roots: [GrepvineKey: UInt64] = [:]

    package func hasRoot(_ key: GrepvineKey) -> Bool { roots[key] != nil }

    /// Returns the keys of the chunked collections that changed after `change`, in no order.
    package func roots(changedAfter change: UInt64) -> [GrepvineKey] {
        change < lastChange ? roots.compactMap { $0.value > change ? $0.key : nil } : []
    }

    mutating func add(_ key: UnsafeRawBufferPointer, _ type: GrepvineContentType) {
        count += 1
        guard type.isChunked else { return }
        lastChange += 1
        roots[GrepvineKey(Array(key))] = lastChange
    }

    mutating func remove(_ key: UnsafeRawBufferPointer, _ type: GrepvineContentType) {
        count -= 1
        if type.isChunked { roots[GrepvineKey(Array(key))] = nil }
    }

    mutating func removeChunk(of collection: GrepvineKey) {
        guard let index = roots.index(forKey: collection) else { return }
        lastChange += 1
        roots.values[index] = lastChange
    }

    mutating func removeAll() { (count, roots) = (0, [:]) }
}
