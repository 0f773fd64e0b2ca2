package import GrepvineDistCore
import GrepvineStorage

/// Determines the outcome of a write that a replica has rejected because it has a newer version.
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
        if let reply = localReply(to: write, context, &replica) {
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
        to write: PendingWrite, _ context: borrowing NodeContext, _ replica: inout LocalReplica
    ) -> WriteCoordinator.Reply? {
        guard write.coordinator.isLocalWriteDeferred else { return nil }
        let (version, hash) = (write.coordinator.version, replica.store.hash(of: write.key))
        let stored = replica.store.find(write.key)?.version ?? .zero
        let wasStored = replica.wasStored(
            version, in: write.partition, isFromThisBoot: true, context)
        if stored == version || wasStored == true {
            return replica.acknowledgement(of: version, hash)
        }
        // The proposer that holds the promise may write this value under its ballot.
        let newest = max(stored, replica.promises.ballot(of: hash) ?? .zero)
        if wasStored == nil, newest > version { return .supersededMayHaveHeld(newest) }
        if stored > version {
            // Under its promise, the write could still count as held and overwritten.
            if write.ballot != nil {
                replica.release(PromiseReleaseMessage(ballot: version, key: write.key), context)
            }
            return .superseded(stored)
        }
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
        let current: Record? =
            switch outcome {
            case .value(let record): record
            case .tombstone(let version): .tombstone(write.key, version)
            default: nil
            }
        if write.coordinator.isLocalWriteDeferred, let current {
            _ = replica.merge(
                current.encoded(), expected: current.version, admission: .repair, &context)
        }
        if let reply = localReply(to: write, context, &replica) {
            handleWriteReply(reply, of: id, from: context.id, &context, &replica)
            return
        }
        let step = outcome.version.flatMap { current in
            generalPath.update(id) { $0.coordinator.receiveQuorumRead(current) }
        }
        if let step, step != .wait { return proceed(id, step, &context, &replica) }
        // The local replica replies at once, and a read can fail at once. Only the timer may start
        // the next read, or the two would alternate without end.
        _ = generalPath.update(id) { $0.isReadingOutcome = true }
        send(id, to: write.coordinator.recovering, isFirst: false, &context, &replica)
        _ = generalPath.update(id) { $0.isReadingOutcome = false }
        scheduleResend(id, &context)
    }

}
