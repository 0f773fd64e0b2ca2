import GrepvineDistCore
import GrepvineStorage

/// Writes of operations that another owner refuses, because it has something newer.
extension Writes {
    /// Another owner has something newer, and this write cannot be with a majority any more. Nobody
    /// has to wait for a silent owner then: this node's own store tells how it ended, or a read.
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

    /// What this node's own store makes of a write that was kept back from it; nil while it may
    /// still take it.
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

    /// What a majority holds of the key of a write that is opposed.
    mutating func hasRead(
        _ outcome: ReadCoordinator.Outcome, of id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let write = single[id] else { return }
        _ = single.update(id) { $0.isLooking = false }
        // No reader that is late may bring the version here once something newer is here.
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

    /// What this node stores of the key of a write that its own store has not been given, and what
    /// it says as an owner if a read may have brought the version before; nil if it never had it.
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
        // Operations have the same origin but for its last bit.
        let isOwn = version.origin | 1 == context.clock.origin | 1
        switch replica.store.held(version, isOwn: isOwn) {
        case true?: return (stored, .accepted)
        case nil where stored > version: return (stored, .forgotten(stored))
        default: return (stored, nil)
        }
    }
}
