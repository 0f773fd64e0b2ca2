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
        guard !context.configuration.plantedBugs.contains(.forgottenPromises) else { return true }
        return recordPromise(promise, on: key, hash, context)
    }

    /// Returns the reply to a write whose version this replica holds or has held.
    @inline(__always)
    func acknowledgement(of version: Version, _ hash: KeyHash) -> WriteCoordinator.Reply {
        guard partitions.countsForQuorum(hash.partition) else { return .acceptedWhileRecovering }
        guard !promises.isEmpty else { return .accepted }
        if version < promises.provisionalLimit, promises.isProvisional(version, of: hash) {
            return .acceptedWhileRecovering
        }
        return promises.hasIntent(below: version, of: hash) ? .acceptedWhileLocked : .accepted
    }

    /// Whether a new plain write waits for a round, which such writes could otherwise starve. The
    /// wait is short, so that a write does not depend on the proposer (rule C3).
    func holdsBack(
        _ record: RecordView, _ hash: KeyHash, isWeak: Bool, _ context: borrowing NodeContext
    ) -> Bool {
        !record.version.isReadModifyWrite
            && promises.holdsBackWrites(
                to: hash, isWeak: isWeak, after: context.now.instant - context.timeouts.retry)
            && store.find(record.key, hash)?.version ?? .zero < record.version
    }

    /// Releases a ballot's promise on all replicas, because its proposer will not write under it.
    ///
    /// - Parameter willRetry: Whether plain writes should go on waiting for the next ballot.
    mutating func releaseEverywhere(
        _ ballot: Version?, on key: Key, willRetry: Bool = false, _ context: inout NodeContext
    ) {
        guard let ballot else { return }
        let message = PromiseReleaseMessage(ballot: ballot, key: key, willRetry: willRetry)
        for owner in context.topology?.owners(of: Partition(of: key)) ?? []
        where owner != context.id {
            _ = context.send(message, context.nextID(), to: owner)
        }
        release(message, context)
    }

    /// Returns the reply to a record that a promise blocks, or nil if it can be merged normally.
    ///
    /// A proposer's read repair passes its own promise, but not one that it has preempted. Once the
    /// promise is overdue, the reply names the proposer's ballot, under which it must write the
    /// value instead (C2). That is the last resort, because it hides the outcome from the writer.
    func promiseRejection(
        _ record: RecordView, _ hash: KeyHash, promising promise: Version, to ballot: Version?
    ) -> WriteCoordinator.Reply? {
        guard record.version < promise,
            ballot != promise || promises.hasPreemptedBallot(above: record.version, of: hash),
            store.find(record.key, hash)?.version ?? .zero < record.version
        else { return nil }
        let isOverdue = promises.reports(of: hash) > 0
        return ballot == promise && isOverdue && partitions.countsForQuorum(hash.partition)
            ? .supersededMayHaveHeld(promise) : .promised
    }

    /// Makes a promise that counts towards a quorum, and returns the key's version. Returns nil if
    /// the prepare is rejected or has to wait, or if this replica is recovering or not an owner.
    mutating func promise(
        _ prepare: PaxosPrepareMessage, on key: UnsafeRawBufferPointer, _ hash: KeyHash,
        sharing keyStorage: Key? = nil, _ context: inout NodeContext
    ) -> Version? {
        guard context.isOwner(of: hash.partition), !mustWait(prepare, hash) else { return nil }
        let reply = readReply(key, store.read(key, hash), hash.partition, context)
        guard !reply.isRecovering,
            handlePrepare(
                prepare, on: keyStorage ?? Key(Array(key)), hash, holding: reply.version, &context)
        else { return nil }
        return reply.version
    }

    /// Handles Paxos phase 2 for a record whose version is its ballot.
    ///
    /// - Parameter replies: The replies to forwarded commands. The proposer does not cache its own.
    mutating func accept(
        _ record: RecordView, _ hash: KeyHash, _ admission: WriteAdmission,
        replies: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0),
        _ context: inout NodeContext
    ) -> WriteCoordinator.Reply {
        guard context.clock.observe(record.clock, at: context.now.wall) else {
            return .refused(.clockSkew)
        }
        replyCache.store(replies, of: record.version, now: context.now.instant)
        return merge(
            record, hash, expected: nil, ballot: record.version, admission: admission, &context)
    }
}
