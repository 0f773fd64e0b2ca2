import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// What this node promises as one of the owners that operations ask (C2).
extension LocalReplica {
    /// Whether the operation with this ballot may build on what this node shows it. Its stamp is
    /// later than that of all operations before, so that it can serve as a fencing token. A node
    /// that recovers promises nothing, and its answer does not count.
    mutating func grant(
        _ promise: PromiseMessage, on key: UnsafeRawBufferPointer, _ partition: Partition,
        _ context: inout NodeContext
    ) -> Bool {
        let ballot = promise.ballot
        guard context.isOwner(of: partition) else { return true }
        guard context.clock.observe(ballot.clock, at: context.now.wall),
            ballot.clock > answer(key, partition, context).version.clock,
            ballot.clock > fenceTable.fence(of: partition)
        else { return false }
        guard partitions.countsForQuorum(partition) else { return true }
        guard context.configuration.plantedBug != .forgottenPromises else { return true }
        let hash = store.hash(of: key, partition: partition)
        return record(promise, on: Key(Array(key)), hash, context)
    }

    /// What a promise makes of a record; nil when it is merged like any other.
    func answer(
        _ record: RecordView, _ hash: KeyHash, promising promise: Version, to ballot: Version?
    ) -> WriteCoordinator.Reply? {
        guard record.version < promise, ballot != promise else { return nil }
        let stored = store.find(record.key, hash)?.version ?? .zero
        return stored >= record.version ? nil : .promised
    }

}
