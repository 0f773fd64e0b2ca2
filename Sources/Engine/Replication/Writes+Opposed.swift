import GrepvineDistCore
import GrepvineStorage

/// Determines the outcome of an atomic command's write that another replica has rejected because it
/// has a newer version.
extension Writes {
    /// Resolves a write that another replica has superseded, without waiting for unresponsive
    /// replicas. The local store decides the outcome if it can; otherwise a quorum read does. Any
    /// other write is retired if it is done.
    mutating func lookAround(
        _ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let write = single[id], write.coordinator.isOpposed else {
            return settle(id, &context, &replica)
        }
        if let answer = ownAnswer(to: write, context, replica) {
            onWriteReply(answer, of: id, from: context.id, &context, &replica)
        } else if !write.isLooking {
            _ = single.update(id) { $0.isLooking = true }
            context.read(
                write.key, under: nil, for: .opposed(id), atLeast: write.coordinator.newest,
                until: write.deadline)
        }
    }

    /// The local replica's reply to a write that was deferred locally; nil if the replica could
    /// still accept the write.
    private func ownAnswer(
        to write: PendingWrite, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> WriteCoordinator.Reply? {
        guard write.coordinator.isKeptBack else { return nil }
        let (stored, reply) = earlier(write, context, replica)
        if let reply { return reply }
        let version = write.coordinator.version
        if stored > version { return .superseded(stored) }
        let fence = replica.fenceTable.fence(of: write.partition)
        return version.clock <= fence ? .fenced(fence, isNew: true) : nil
    }

    /// Handles the quorum read that `resolveConflict` started. If the outcome is still undecided,
    /// the write is resent.
    mutating func hasRead(
        _ outcome: ReadCoordinator.Outcome, of id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let write = single[id] else { return }
        _ = single.update(id) { $0.isLooking = false }
        // Store the newer record locally, so that a delayed read repair can no longer store this
        // write's version here.
        if write.coordinator.isKeptBack, case .value(let record) = outcome {
            _ = replica.merge(record.encoded(), expected: nil, &context)
        }
        if let answer = ownAnswer(to: write, context, replica) {
            onWriteReply(answer, of: id, from: context.id, &context, &replica)
            return
        }
        let step = outcome.version.flatMap { current in
            single.update(id) { $0.coordinator.found(current) }
        }
        if let step, step != .wait { return proceed(id, step, &context, &replica) }
        _ = single.update(id) { $0.coordinator.repeated() }
        send(id, to: write.coordinator.recovering, isFirst: false, &context, &replica)
        askAgain(id, after: .milliseconds(50), &context)
    }

    /// Checks the local store for a write that was deferred locally, since a read repair may
    /// already have stored it.
    ///
    /// - Returns: The stored version, and the local replica's reply if it held or may have held the
    ///   write's version. The reply is nil if it never did.
    func earlier(
        _ write: PendingWrite, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> (stored: Version, reply: WriteCoordinator.Reply?) {
        let version = write.coordinator.version
        let stored = write.key.bytes.withUnsafeBytes { bytes in
            replica.store.find(bytes, replica.store.hash(of: bytes, partition: write.partition))?
                .version
        }
        guard let stored else { return (.zero, nil) }
        if stored == version { return (stored, .accepted) }
        // Ballots have this node's origin, except for the lowest bit.
        let isOwn = version.origin | 1 == context.clock.origin | 1
        switch replica.store.held(version, isOwn: isOwn) {
        case true?: return (stored, .accepted)
        case nil where stored > version: return (stored, .forgotten(stored))
        default: return (stored, nil)
        }
    }
}
