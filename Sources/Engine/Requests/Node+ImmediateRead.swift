package import GrepvineDistCore
import GrepvineStorage

extension Node {
    /// Answers a get that needs neither another owner nor the disk. Returns nil, without counting a
    /// request, if the caller must submit a `Request` instead.
    package mutating func readImmediately(_ key: Key, level: Consistency?, atLeast: Version?)
        -> Entry??
    {
        let partition = Partition(of: key)
        guard canAcceptRequests, context.isOwner(of: partition) else { return nil }
        return key.bytes.withUnsafeBytes { bytes -> Entry?? in
            let hash = replica.store.hash(of: bytes, partition: partition)
            if replica.store.hasColdValues,
                !replica.store.nonResidentValues(of: [RecordStore.Prefetch(hash, for: .value)])
                    .isEmpty
            {
                return nil
            }
            if let atLeast, replica.store.find(bytes, hash)?.version ?? .zero < atLeast {
                return nil
            }
            switch readLocally(bytes, partition, hash, level: level) {
            case .needsCoordinator: return nil
            case .absent: return .some(nil)
            case .value(let record):
                return Entry(record, mayBeStale: !context.isUnreplicated(partition))
            }
        }
    }
}
