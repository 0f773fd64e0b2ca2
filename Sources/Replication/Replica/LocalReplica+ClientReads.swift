package import GrepvineDistCore
import GrepvineStorage

/// Client reads that the local replica serves without contacting other owners.
extension LocalReplica {
    /// Answers a get, or returns nil if it needs another owner or the disk.
    package mutating func readImmediately(
        _ key: Key, level: Consistency?, atLeast: Version?, _ context: inout NodeContext
    ) -> Entry?? {
        let partition = Partition(of: key)
        guard context.isOwner(of: partition) else { return nil }
        return key.bytes.withUnsafeBytes { bytes -> Entry?? in
            let hash = store.hash(of: bytes, partition: partition)
            if store.hasColdValues,
                !store.nonResidentValues(of: [RecordStore.Prefetch(hash, for: .value)])
                    .isEmpty
            {
                return nil
            }
            if let atLeast, store.find(bytes, hash)?.version ?? .zero < atLeast {
                return nil
            }
            switch readLocally(bytes, partition, hash, level: level, &context) {
            case .needsCoordinator: return nil
            case .absent: return .some(nil)
            case .value(let record):
                return Entry(record, mayBeStale: !context.isUnreplicated(partition))
            }
        }
    }

    /// The number of live keys in the partitions of which this node is an established owner. The
    /// records of others are still being copied or wait to be dropped.
    package func ownedKeys(_ context: borrowing NodeContext) -> Int {
        let unowned = Partition.all.filter { !context.isEstablishedOwner(of: $0) }
        return unowned.reduce(store.liveKeys) { $0 - store.liveKeysOfAllDatabases(in: $1) }
    }
}
