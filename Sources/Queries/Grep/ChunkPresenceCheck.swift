import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Finds the partitions in which this replica has a collection's root but lacks one of its chunks.
/// A search there would miss elements without noticing, because it reads only the chunks that may
/// match. A collection is checked once after each change, by the first grep that covers it.
struct ChunkPresenceCheck {
    /// The chunked collections that changed since they were last found complete.
    private var unverified: Set<GrepvineKey> = []
    /// The store's latest change to a chunked collection that `unverified` reflects.
    private var lastChange: UInt64 = 0

    /// Returns those of `partitions` in which a collection that the query covers is incomplete.
    mutating func incompletePartitions(
        among partitions: PartitionSet, for query: GrepQuery, at time: GrepvineTime,
        in store: borrowing RecordStore
    ) -> PartitionSet {
        var incomplete = PartitionSet()
        guard !query.selectsEveryDocument, query.target != .keys else { return incomplete }
        unverified.formUnion(store.collections.roots(changedAfter: lastChange))
        lastChange = store.collections.lastChange
        guard !unverified.isEmpty else { return incomplete }
        let selector = DocumentSelector(query)
        for key in Array(unverified) {
            let partition = Partition(of: key)
            guard store.collections.hasRoot(key), let root = store.find(key) else {
                unverified.remove(key)
                continue
            }
            guard partitions.contains(partition), root.isLive(at: time),
                selector.admits(
                    key: root.key, contentType: root.contentType, written: root.clock.wall)
            else { continue }
            if Self.hasAllChunks(root, of: key, in: store) {
                unverified.remove(key)
            } else {
                incomplete.insert(partition)
            }
        }
        return incomplete
    }

    private static func hasAllChunks(
        _ root: RecordView, of key: GrepvineKey, in store: borrowing RecordStore
    ) -> Bool {
        guard root.isFullRecordValid,
            let layout = CollectionTextLayout(.init(root.contentType, Array(root.value)))
        else { return false }
        return store.chunkNames(of: key).isSuperset(of: layout.chunkNames(in: layout.indices))
    }
}
