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
        let ballot = promise.ballot
        guard context.isOwner(of: partition) else { return true }
        // Checking a transaction's first ballot keeps it from reading on both sides of a flush.
        let firstBallot = promise.transaction?.ballot ?? ballot
        guard context.clock.observe(ballot.clock, at: context.now.wall),
            !flushFences.isRaised(at: context.now.instant),
            ballot.clock > readReply(key, partition, context).version.clock,
            firstBallot.clock > horizons.horizon(of: partition)
        else { return false }
        guard partitions.countsForQuorum(partition) else { return true }
        guard context.configuration.plantedBug != .forgottenPromises else { return true }
        let hash = store.hash(of: key, partition: partition)
        return recordPromise(promise, on: Key(Array(key)), hash, context)
    }

    /// Handles another node's prepare, and sends it the key's record or a rejection.
    mutating func answer(
        _ prepare: PaxosPrepareMessage, on key: UnsafeRawBufferPointer, _ request: UInt64,
        to sender: NodeID, _ context: inout NodeContext
    ) {
        if handlePrepare(prepare, on: key, Slot(of: key.bytes).partition, &context) {
            let reply = replicaRead(key, wantsValue: prepare.wantsValue, &context)
            _ = context.send(.readReply, request, reply.body, to: sender)
        } else {
            _ = context.send(PrepareRejectedMessage(), request, to: sender)
        }
    }

    /// Queues a prepare that must wait for the key's promise to end. Returns false if the caller
    /// must answer it now.
    mutating func deferPrepare(
        _ prepare: PaxosPrepareMessage, on key: UnsafeRawBufferPointer, _ request: UInt64,
        from sender: NodeID, _ context: borrowing NodeContext
    ) -> Bool {
        guard !promises.isEmpty, !context.isSoleOwner else { return false }
        let hash = store.hash(of: key, partition: Slot(of: key.bytes).partition)
        guard mustWait(prepare, hash) else { return false }
        let waiting = WaitingPrepare(
            message: prepare, key: Key(Array(key)), sender: sender, request: request,
            arrivedAt: context.now.instant)
        waitingPrepares.add(waiting, hash)
        return true
    }

    /// Whether a prepare waits for the key's current promise. Only the younger of two proposers
    /// waits, and only if one of them is a transaction. Within a millisecond the first ballots
    /// decide, because the ballots that two transactions take for their keys can interleave.
    func mustWait(_ prepare: PaxosPrepareMessage, _ hash: KeyHash) -> Bool {
        guard let held = promises.ballot(of: hash), held < prepare.ballot else { return false }
        let holder = promises.transaction(of: hash)
        guard holder != nil || prepare.transaction != nil else { return false }
        return held.clock.wall < prepare.ballot.clock.wall
            || (holder?.ballot ?? held) < (prepare.transaction?.ballot ?? prepare.ballot)
    }

    /// Returns `.promised` if the outstanding promise blocks the record, or nil if the record can
    /// be merged normally.
    func promiseRejection(
        _ record: RecordView, _ hash: KeyHash, promising promise: Version, to ballot: Version?
    ) -> WriteCoordinator.Reply? {
        guard record.version < promise, ballot != promise else { return nil }
        let stored = store.find(record.key, hash)?.version ?? .zero
        return stored >= record.version ? nil : .promised
    }

}
