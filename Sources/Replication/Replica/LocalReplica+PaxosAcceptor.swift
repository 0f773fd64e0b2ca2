import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The Paxos acceptor role of a replica, for atomic commands and transactions (rule C2).
extension LocalReplica {
    /// Handles Paxos phase 1, and returns false if the ballot is rejected. The ballot's timestamp
    /// must be above the key's version and the purge horizon, so that it can also serve as a
    /// fencing token. A recovering replica or a non-owner returns true without promising, because
    /// its read reply does not count.
    mutating func handlePrepare(
        _ promise: PaxosPrepareMessage, on key: UnsafeRawBufferPointer, _ partition: Partition,
        _ context: inout NodeContext
    ) -> Bool {
        guard context.isOwner(of: partition) else { return true }
        let hash = store.hash(of: key, partition: partition)
        let stored = readReply(key, store.read(key, hash), partition, context).version
        return handlePrepare(promise, on: Key(Array(key)), hash, holding: stored, &context)
    }

    /// Handles Paxos phase 1 on an owner whose read reply for the key has the version `stored`.
    mutating func handlePrepare(
        _ promise: PaxosPrepareMessage, on key: Key, _ hash: KeyHash, holding stored: Version,
        _ context: inout NodeContext
    ) -> Bool {
        let ballot = promise.ballot
        // Checking a transaction's first ballot keeps it from reading on both sides of a flush.
        let firstBallot = promise.transaction?.ballot ?? ballot
        guard context.clock.observe(ballot.clock, at: context.now.wall),
            !flushFences.isRaised(at: context.now.instant), ballot.clock > stored.clock,
            firstBallot.clock > horizons.horizon(of: hash.partition)
        else { return false }
        guard partitions.countsForQuorum(hash.partition) else { return true }
        guard context.configuration.plantedBug != .forgottenPromises else { return true }
        return recordPromise(promise, on: key, hash, context)
    }

    /// Returns the reply to a write that this replica has stored.
    @inline(__always)
    func acknowledgement(of record: RecordView, _ hash: KeyHash) -> WriteCoordinator.Reply {
        partitions.countsForQuorum(hash.partition)
            && !promises.isProvisional(record.version, of: hash)
            ? .accepted : .acceptedWhileRecovering
    }

    /// Returns the reply to a record that a promise blocks, or nil if it can be merged normally.
    ///
    /// A proposer's read repair passes its own promise, but not one that it has preempted. The
    /// reply then names the proposer's ballot, under which it must write the value instead (design
    /// decision 0123).
    func promiseRejection(
        _ record: RecordView, _ hash: KeyHash, promising promise: Version, to ballot: Version?
    ) -> WriteCoordinator.Reply? {
        guard record.version < promise,
            ballot != promise || promises.hasPreemptedBallot(above: record.version, of: hash),
            store.find(record.key, hash)?.version ?? .zero < record.version
        else { return nil }
        return ballot == promise && partitions.countsForQuorum(hash.partition)
            ? .supersededMayHaveHeld(promise) : .promised
    }
}
