import GrepvineDistCore

/// A small cache of the index slots found while prefetching, so that the lookup that follows need
/// not probe the index again. A cached slot is occupied but may belong to another key, so the
/// caller must compare keys.
struct IndexSlotCache: ~Copyable {
    /// A cached pointer to a key index slot, valid only until `removeAll` advances the cache's
    /// generation.
    private struct Entry {
        var slot: UnsafeMutablePointer<UInt64>?
        var hash = KeyHash(bits: 0)
        var generation: UInt64 = 0
    }

    private static let count = 256

    private let entries = UnsafeMutablePointer<Entry>.allocate(capacity: count)
    private var generation: UInt64 = 0

    init() { entries.initialize(repeating: Entry(), count: Self.count) }

    deinit { entries.deallocate() }

    subscript(hash: KeyHash) -> UnsafeMutablePointer<UInt64>? {
        @inline(__always) get {
            let entry = entries[Self.position(of: hash)]
            return entry.hash == hash && entry.generation == generation ? entry.slot : nil
        }
        @inline(__always) nonmutating set {
            entries[Self.position(of: hash)] =
                Entry(slot: newValue, hash: hash, generation: generation)
        }
    }

    /// Invalidates the cache. Must be called whenever a slot is cleared or an index page is freed.
    mutating func removeAll() { generation += 1 }

    private static func position(of hash: KeyHash) -> Int { Int(hash.bits % UInt64(count)) }
}
