import GrepvineDistCore
import GrepvineStorage

/// Compares the replica's replies with its state, in debug builds and in the simulator. The checks
/// read the store and the tables themselves, and not the functions that have decided the reply.
extension LocalReplica {
    /// Runs the merge of a write, and checks its reply and its effect.
    @inline(never)
    func checkingMerge(
        of record: RecordView, _ hash: KeyHash, _ context: NodeContext,
        _ merge: () -> WriteCoordinator.Reply
    ) -> WriteCoordinator.Reply {
        let version = record.version
        let partition = hash.partition
        let before = store.find(record.key, hash)?.version
        let digest = store.digest(of: partition)
        let isOwner = context.isOwner(of: partition)
        let reply = merge()
        if !isOwner {
            let epoch = context.topology?.epoch ?? 0
            invariant(
                reply == .notOwner(epoch: epoch), rule: "P4",
                "\(partition) is not owned in epoch \(epoch), but a write gets the reply \(reply)")
        }
        let after = store.find(record.key, hash)?.version
        let isBelowHorizon = version.clock <= horizons[partition].limit
        if after == version, before != version {
            invariant(
                context.isOwner(of: partition), rule: "W3",
                "only an owner stores a write, but \(partition) is not owned")
            invariant(
                !isBelowHorizon || before?.afterEviction == version, rule: "T2",
                "\(version) was stored below the purge horizon \(horizons[partition].limit)")
            invariant(
                version.clock <= context.clock.latest, rule: "V3",
                "\(version) was stored, although the clock has not accepted its timestamp")
            invariant(
                store.digest(of: partition) != digest, rule: "A1",
                "\(version) was stored without a change of the digest of \(partition)")
        }
        switch reply {
        case .accepted, .acceptedWhileLocked:
            assertMayVote(on: partition)
            // Making room for a record can evict it again.
            let isEvicted =
                after != nil && after == version.afterEviction
                || store.evictionLimit(of: record.key, partition).map { $0 >= version.clock }
                    == true
            let wasReplaced = store.wasStored(version) ?? (after ?? .zero > version)
            invariant(
                after == version || wasReplaced || isEvicted || after == nil && isBelowHorizon,
                rule: "W1",
                "\(version) is acknowledged but was never stored; the key has \(after ?? .zero)")
        case .superseded, .belowHorizon(_, wasNeverHeld: true):
            guard !context.isSoleOwner else { break }
            invariant(
                store.wasStored(version) != true, rule: "W2",
                "the replica denies that it held \(version), which it has replaced")
            invariant(
                moves.historyStart(of: partition).map { version.clock > $0 } != false
                    || context.topology?.move(of: partition)?.destination == context.id,
                rule: "M6", "the replica denies \(version), which a former owner may have held")
        default: break
        }
        return reply
    }

    /// Checks that the local replica has the bytes that the other owners were sent.
    @inline(__always)
    func assertSameValue(as sent: RecordView, _ hash: KeyHash) {
        // Read repair can send the tombstone of a value that has not been swept here yet.
        guard _slowPath(Invariants.checksAll), sent.size <= 4096, !sent.isTombstone,
            let stored = store.find(sent.key, hash), stored.version == sent.version,
            !stored.isTombstone, !stored.isStub, !stored.isCompressed
        else { return }
        invariant(
            stored.value.elementsEqual(sent.value), rule: "V2",
            "the value that is stored under \(sent.version) differs from the one that was sent")
    }

    @inline(__always)
    func assertValid(
        _ reply: ReplicaReadStatus, for key: UnsafeRawBufferPointer, in partition: Partition
    ) {
        guard _slowPath(Invariants.checksAll), !reply.isRecovering else { return }
        assertMayVote(on: partition)
        guard reply.state == .absent, let limit = store.evictionLimit(of: key, partition) else {
            return
        }
        invariant(
            limit < reply.stablePoint, rule: "E1",
            "a key that was evicted up to \(limit) is reported as absent")
    }

    /// Checks that a reply for the partition may count towards a quorum.
    @inline(__always)
    func assertMayVote(on partition: Partition, file: StaticString = #fileID, line: UInt = #line) {
        costlyInvariant(
            !partitions.isRecovering(partition), rule: "R5",
            "a reply counts towards a quorum while \(partition) is recovering", file: file,
            line: line)
        costlyInvariant(
            partitions.lease.isHeld, rule: "M7",
            "a reply counts towards a quorum without a membership lease", file: file, line: line)
    }
}

extension NodeContext {
    /// Checks that a request which the replica serves was routed to the partition's present owners.
    @inline(__always)
    func assertCurrent(
        epoch: UInt64, for partition: Partition, file: StaticString = #fileID, line: UInt = #line
    ) {
        costlyInvariant(
            epoch <= self.epoch && epoch >= topology?.changedAt(partition) ?? 0, rule: "M1",
            "a request of epoch \(epoch) for \(partition) is served in epoch \(self.epoch)",
            file: file, line: line)
    }
}
