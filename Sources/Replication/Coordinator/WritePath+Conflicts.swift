package import GrepvineDistCore
import GrepvineStorage

/// Determines the outcome of an atomic command's write that another replica has rejected because it
/// has a newer version.
extension WritePath {
    /// Decides the outcome of a write for which another replica has reported a newer version,
    /// without waiting for unresponsive replicas. The local store decides if it can; otherwise a
    /// quorum read does. A write that needs no such decision is passed to `retireIfDone`.
    mutating func resolveConflict(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let write = generalPath[id], write.coordinator.needsQuorumRead else {
            return retireIfDone(id, &context, &replica)
        }
        if let reply = localReply(to: write, context, replica) {
            handleWriteReply(reply, of: id, from: context.id, &context, &replica)
        } else if !write.isReadingOutcome {
            _ = generalPath.update(id) { $0.isReadingOutcome = true }
            context.read(
                write.key, under: nil, for: .writeConflict(id),
                atLeast: write.coordinator.newestSuperseding,
                until: write.deadline)
        }
    }

    /// The local replica's reply to a deferred write, which this node stores only after other
    /// replicas accept it: an ack if read repair already stored it, or a rejection if it is now too
    /// old. Nil if the outcome is still open or the write is not deferred.
    private func localReply(
        to write: PendingWrite, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> WriteCoordinator.Reply? {
        guard write.coordinator.isLocalWriteDeferred else { return nil }
        let (stored, reply) = localState(write, context, replica)
        if let reply { return reply }
        let version = write.coordinator.version
        if stored > version { return .superseded(stored) }
        let horizon = replica.horizons.horizon(of: write.partition)
        return version.clock <= horizon ? .belowHorizon(horizon, wasNeverHeld: true) : nil
    }

    /// Handles the quorum read that `resolveConflict` started. If the outcome is still undecided,
    /// the write is resent.
    package mutating func handleConflictRead(
        _ outcome: ReadCoordinator.Outcome, of id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let write = generalPath[id] else { return }
        _ = generalPath.update(id) { $0.isReadingOutcome = false }
        // Store the newer record locally, so that a delayed read repair can no longer store this
        // write's version here.
        if write.coordinator.isLocalWriteDeferred, case .value(let record) = outcome {
            _ = replica.merge(record.encoded(), expected: nil, &context)
        }
        if let reply = localReply(to: write, context, replica) {
            handleWriteReply(reply, of: id, from: context.id, &context, &replica)
            return
        }
        let step = outcome.version.flatMap { current in
            generalPath.update(id) { $0.coordinator.receiveQuorumRead(current) }
        }
        if let step, step != .wait { return proceed(id, step, &context, &replica) }
        // The local replica replies at once, and a read can fail at once. Only the timer may start
        // the next read, or the two would alternate without end.
        _ = generalPath.update(id) {
            $0.coordinator.recordRetransmission()
            $0.isReadingOutcome = true
        }
        send(id, to: write.coordinator.recovering, isFirst: false, &context, &replica)
        _ = generalPath.update(id) { $0.isReadingOutcome = false }
        scheduleResend(id, after: .milliseconds(50), &context)
    }

    /// Looks in the local store for a write that this node has put off storing until other replicas
    /// accept it, since a read repair may have stored it anyway.
    ///
    /// - Returns: The stored version, and the local replica's reply if it held or may have held the
    ///   write's version. The reply is nil if it never did.
    func localState(
        _ write: PendingWrite, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> (stored: Version, reply: WriteCoordinator.Reply?) {
        let version = write.coordinator.version
        let (stored, promised) = write.key.bytes.withUnsafeBytes { bytes in
            let hash = replica.store.hash(of: bytes, partition: write.partition)
            return (
                replica.store.find(bytes, hash)?.version ?? .zero,
                replica.promises.ballot(of: hash) ?? .zero
            )
        }
        // The proposer that holds the promise may write this value under its ballot.
        let newest = max(stored, promised)
        guard newest > .zero else { return (.zero, nil) }
        if stored == version { return (stored, .accepted) }
        // A version's origin identifies the node that assigned it. This node's Paxos ballots differ
        // from its other versions in the origin's lowest bit, so ignore that bit.
        let isLocalOrigin = version.origin | 1 == context.clock.origin | 1
        switch replica.wasStored(
            version, in: write.partition, isFromThisBoot: isLocalOrigin, context)
        {
        case true?: return (stored, .accepted)
        case nil where newest > version: return (stored, .supersededMayHaveHeld(newest))
        default: return (stored, nil)
        }
    }
}
