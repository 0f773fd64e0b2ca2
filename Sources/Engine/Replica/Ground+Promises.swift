import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// What this node promises as one of the owners that operations ask (C2).
extension Ground {
    /// Whether the operation with this ballot may build on what this node shows it. Its stamp is
    /// later than that of all operations before, so that it can serve as a fencing token. A node
    /// that recovers promises nothing, and its answer does not count.
    mutating func grant(
        _ promise: PromiseMessage, on key: UnsafeRawBufferPointer, _ partition: Partition
    ) -> Bool {
        let ballot = promise.ballot
        guard isOwner(of: partition) else { return true }
        guard clock.observe(ballot.clock, at: now.wall),
            ballot.clock > answer(key, partition).version.clock,
            ballot.clock > fenceTable.fence(of: partition)
        else { return false }
        guard isInSync(partition) else { return true }
        guard configuration.plantedBug != .forgottenPromises else { return true }
        let (name, hash) = (Key(Array(key)), store.hash(of: key, partition: partition))
        guard
            promises.grant(ballot, name, hash, for: promise.program, now: now.instant)
        else { return false }
        // Alone, a node has nobody to whom an earlier life of it could have promised anything.
        guard isSoleOwner || keep(.promise(ballot, name, program: promise.program)) else {
            promises.release(ballot, of: hash)
            return false
        }
        return true
    }

    /// What a promise makes of a record; nil when it is merged like any other.
    func answer(
        _ record: RecordView, _ hash: KeyHash, promising promise: Version, to ballot: Version?
    ) -> WriteCoordinator.Reply? {
        guard record.version < promise, ballot != promise else { return nil }
        let stored = store.find(record.key, hash)?.version ?? .zero
        return stored >= record.version ? nil : .promised
    }

    mutating func releasePromise(_ ballot: Version, on key: Key, _ partition: Partition) {
        let hash = key.bytes.withUnsafeBytes { store.hash(of: $0, partition: partition) }
        promises.release(ballot, of: hash)
    }
}
