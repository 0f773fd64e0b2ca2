import GrepvineDistCore

/// The tallies with which reads and writes begin. One gets its coordinator from the start if its
/// quorum has a rule of its own, or if too few owners are reachable, which the coordinator reports.
extension NodeContext {
    /// The number of the partition's owners that are reachable, this node among them; 0 while a
    /// majority of the owners is no quorum.
    @inline(__always)
    func reachableOwnerCount(of partition: Partition) -> Int {
        let owners = routes.ownerCount(of: partition)
        var count = owners > 0 && isOwner(of: partition) ? 1 : 0
        for rotation in 0..<owners - count {
            let peer = routes.owner(rotation, of: partition).peer
            if peer >= 0, peers.isReachable(at: peer) { count += 1 }
        }
        return count
    }

    /// Whether a SET is certainly a plain write; see `needsRound`.
    @inline(__always)
    func allowsPlainSet(in partition: Partition, at level: GrepvineConsistency) -> Bool {
        let owners = routes.ownerCount(of: partition)
        return owners > 0
            && (isOwner(of: partition) || level == .one
                || reachableOwnerCount(of: partition) == owners)
    }

    /// Returns the tally of a write to the partition's owners.
    ///
    /// - Parameter defersLocalWrite: Whether this node stores last, if it is one of several owners.
    @inline(__always)
    func quorumWrite(
        of version: GrepvineVersion, _ kind: WriteCoordinator.Kind, in partition: Partition,
        at level: GrepvineConsistency, local: LocalQuorum? = nil, defersLocalWrite: Bool
    ) -> QuorumWrite {
        let count = routes.ownerCount(of: partition)
        guard local == nil, kind != .resent, count <= QuorumWrite.maxCountedOwners,
            reachableOwnerCount(of: partition) >= level.required(of: count)
        else {
            return QuorumWrite(
                writeCoordinator(of: version, kind, partition, level, local, defersLocalWrite))
        }
        costlyInvariant(
            quorumRule(of: partition) == .majority, rule: "M2",
            "a write is counted, although a majority of \(partition) is no quorum")
        let isDeferred = defersLocalWrite && count > 1 && isOwner(of: partition)
        return QuorumWrite(
            ownerCount: count, level: level, version: version, kind: kind,
            deferredLocal: isDeferred ? routes.ownPreference(in: partition) : nil)
    }

    @inline(never)
    private func writeCoordinator(
        of version: GrepvineVersion, _ kind: WriteCoordinator.Kind, _ partition: Partition,
        _ level: GrepvineConsistency, _ local: LocalQuorum?, _ defersLocalWrite: Bool
    ) -> WriteCoordinator {
        let owners = topology?.owners(of: partition) ?? []
        var coordinator = WriteCoordinator(
            owners: owners, rule: quorumRule(of: partition), level: level, local: local,
            version: version, kind: kind,
            deferredLocal: defersLocalWrite && owners.count > 1 ? id : nil)
        if kind == .resent { coordinator.includePreviousEpoch() }
        return coordinator
    }

    /// The failure of a write for which too few owners are reachable (rule W5).
    func unavailability(of write: WriteCoordinator) -> QuorumFailure? {
        let failure = QuorumFailure.ifUnavailable(
            owners: write.owners, rule: write.rule, level: write.level, local: write.local,
            isLive: { isReachable($0) })
        costlyInvariant(
            failure != nil || write.isWeak
                || write.owners.count(where: isReachable) * 2 > write.owners.count, rule: "W5",
            "a write at \(write.level) starts without a majority of \(write.owners)")
        return failure
    }

    /// Returns the tally of a read, with the owners that it asks at first. One of them supplies the
    /// value, which is this node if it is an owner. Returns nil if the read needs a coordinator.
    @inline(__always)
    func quorumRead(in partition: Partition, at level: GrepvineConsistency) -> QuorumRead? {
        let count = routes.ownerCount(of: partition)
        guard (1...QuorumRead.maxCountedOwners).contains(count),
            localQuorum(of: partition, at: level) == nil
        else { return nil }
        costlyInvariant(
            quorumRule(of: partition) == .majority, rule: "M2",
            "a read is counted, although a majority of \(partition) is no quorum")
        var read = QuorumRead(ownerCount: count, level: level)
        for number in 0..<read.missingReplies {
            if number == 0, isOwner(of: partition) {
                read.ask(routes.ownPreference(in: partition), forValue: true)
            } else {
                guard let owner = nextOwner(for: read, in: partition) else { return nil }
                read.ask(owner.preference, forValue: number == 0)
            }
        }
        return read
    }

    /// Chooses the next peer that a counted read asks.
    ///
    /// Among equally fast ones it prefers the next by node ID, whatever the key. The reads of one
    /// event loop iteration then share frames, and the load stays even.
    @inline(__always)
    func nextOwner(for read: borrowing QuorumRead, in partition: Partition)
        -> PartitionOwnerLookup.Owner?
    {
        var best: PartitionOwnerLookup.Owner?
        var lowestRank = Int.max
        for rotation in 0..<routes.ownerCount(of: partition) {
            let owner = routes.owner(rotation, of: partition)
            guard owner.peer >= 0, !read.wasAsked(owner.preference) else { continue }
            let isReady = peers.acceptsBatches(at: owner.peer)
            guard isReady || peers.isReachable(at: owner.peer) else { continue }
            // A peer whose connection is backed up comes after all others.
            let rank = readRank(ofPeer: owner.peer) + (isReady ? 0 : 512)
            if rank < lowestRank {
                best = owner
                lowestRank = rank
            }
        }
        return best
    }
}
