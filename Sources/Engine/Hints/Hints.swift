import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The writes that other owners missed, kept by the node that coordinated them until the owners
/// are back (H1). Past its bounds a partition is compared instead; nothing is forgotten silently.
struct Hints {
    private(set) var targets: [NodeID: HintTarget] = [:]

    var bytes: Int { targets.values.reduce(0) { $0 + $1.bytes } }

    var count: Int { targets.values.reduce(0) { $0 + $1.count } }

    /// Owners with hints, ascending.
    var waiting: [NodeID] { targets.filter { $0.value.count > 0 }.keys.sorted() }

    func isEmpty(for owner: NodeID) -> Bool { targets[owner].map { $0.count == 0 } ?? true }

    /// Owners that ever missed something, ascending.
    var owners: [NodeID] { targets.keys.sorted() }

    /// Changes what is kept for one owner.
    mutating func update<Result>(
        _ owner: NodeID, _ change: (inout HintTarget) -> Result
    ) -> Result {
        change(&targets[owner, default: HintTarget()])
    }

    /// Keeps a hint, and answers which partitions of which owners have to be compared instead of
    /// being kept.
    mutating func add(
        _ hint: Hint, for owner: NodeID, _ settings: HintSettings
    ) -> [(owner: NodeID, partition: Partition)] {
        guard update(owner, { $0.add(hint) }) else { return [(owner, hint.partition)] }
        var dropped: [(owner: NodeID, partition: Partition)] = []
        while targets[owner]?.bytes ?? 0 > settings.memoryPerNode,
            let largest = targets[owner]?.largest
        {
            update(owner) { $0.drop(largest.partition) }
            dropped.append((owner, largest.partition))
        }
        while bytes > settings.memory, let largest = largest {
            update(largest.owner) { $0.drop(largest.partition) }
            dropped.append(largest)
        }
        return dropped
    }

    private var largest: (owner: NodeID, partition: Partition)? {
        var best: (owner: NodeID, partition: Partition, bytes: Int)?
        for owner in owners {
            guard let largest = targets[owner]?.largest, largest.bytes > best?.bytes ?? 0 else {
                continue
            }
            best = (owner, largest.partition, largest.bytes)
        }
        return best.map { ($0.owner, $0.partition) }
    }
}

/// Hinted handoff (H1, H2): the coordinator of a write keeps it for the owners that missed it, and
/// sends it once they are back.
extension Hints {
    /// The write is answered, and these owners may still lack it.
    mutating func keep(of write: PendingWrite, for owners: [NodeID], _ context: inout NodeContext) {
        let hint = Hint(
            key: write.key, version: write.coordinator.version, partition: write.partition,
            record: write.record, began: context.now.instant)
        for owner in owners {
            // What this node had no room for itself it finds at the others.
            if owner == context.id {
                context.markDirty(write.partition)
            } else {
                keep(hint, for: owner, &context)
            }
        }
    }

    /// A client that coordinated a write says that an owner missed it. False for what says nothing.
    /// The record is this node's own; when that is newer, whoever wrote it cares for it.
    mutating func keep(
        ofClient body: UnsafeRawBufferPointer, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Bool {
        guard let missed = MissedMessage(decoding: body) else { return false }
        let partition = Partition(of: missed.key)
        guard missed.owner != context.id, context.isOwner(of: partition),
            context.topology?.isOwner(missed.owner, of: partition) == true
        else { return true }
        missed.key.bytes.withUnsafeBytes { bytes in
            let hash = replica.store.hash(of: bytes, partition: partition)
            guard let record = replica.store.find(bytes, hash), record.version == missed.version,
                record.isWholeSound
            else { return }
            let hint = Hint(
                key: missed.key, version: missed.version, partition: partition,
                record: Array(record.encoded), began: context.now.instant)
            keep(hint, for: missed.owner, &context)
        }
        return true
    }

    private mutating func keep(_ hint: Hint, for owner: NodeID, _ context: inout NodeContext) {
        for dropped in add(hint, for: owner, context.configuration.hints) {
            context.markDirty(dropped.partition, at: dropped.owner)
        }
    }

    /// A connection to the owner is there.
    mutating func welcome(_ owner: NodeID, _ context: inout NodeContext) {
        guard targets[owner] != nil else { return }
        update(owner) { target in
            target.welcome()
            target.isTold = target.missed.isEmpty
        }
        tell(owner, &context)
        replay(to: owner, &context)
    }

    /// Who asks the owner alone must not get less than there is (G2).
    private mutating func tell(_ owner: NodeID, _ context: inout NodeContext) {
        guard let target = targets[owner], !target.isTold, context.isReachable(owner) else {
            return
        }
        if context.send(BehindMessage(owner, target.missed), 0, to: owner) {
            update(owner) { $0.isTold = true }
        }
    }

    /// Sends as much as the owner may have to answer at a time.
    private mutating func replay(to owner: NodeID, _ context: inout NodeContext) {
        guard context.isReachable(owner), !isEmpty(for: owner) else { return }
        while let hint = update(owner, { $0.takeNext(now: context.now.instant) }) {
            let number = context.nextID()
            let deadline = context.now.instant + context.timeouts.operation
            update(owner) { $0.sending(hint, number, deadline: deadline) }
            let body = WriteMessage(expected: nil).encoded(with: hint.record)
            guard context.send(.write, number, body, to: owner, deadline: deadline) else {
                return update(owner) { target in
                    target.putBack(number)
                    target.backOff(now: context.now.instant)
                }
            }
        }
    }

    /// An owner's answer to a write that nobody waits for any more: to a hint, if it is one.
    mutating func onWriteReply(
        _ reply: WriteCoordinator.Reply, of number: UInt64, from owner: NodeID,
        _ context: inout NodeContext
    ) {
        guard let hint = targets[owner]?.sent[number]?.hint else { return }
        // It came too late, and what owners took of it is theirs to reconcile (T3).
        if case .fenced = reply { context.markDirty(hint.partition, at: owner) }
        update(owner) { target in
            switch reply {
            case .accepted, .held, .superseded, .forgotten, .fenced, .notOwner:
                target.finish(number)
            case .overloaded, .promised, .refused, .unreachable, .lost:
                target.putBack(number)
                target.backOff(now: context.now.instant)
            }
        }
        replay(to: owner, &context)
    }

    /// The connection broke: nothing that was sent counts.
    mutating func interrupt(to owner: NodeID) {
        guard let target = targets[owner], !target.sent.isEmpty else { return }
        for number in target.sent.keys.sorted() { update(owner) { $0.putBack(number) } }
    }

    /// Goes on where an owner did not answer or was left in peace, and ends what is too old.
    mutating func tend(_ context: inout NodeContext) {
        for owner in owners { tell(owner, &context) }
        for owner in waiting {
            let oldest = context.now.instant - context.configuration.hints.age
            let expired = update(owner) { target in
                let overdue = target.overdue(at: context.now.instant)
                for number in overdue { target.putBack(number) }
                if !overdue.isEmpty { target.backOff(now: context.now.instant) }
                return target.expire(before: oldest)
            }
            for partition in expired { context.markDirty(partition, at: owner) }
            replay(to: owner, &context)
        }
    }
}
