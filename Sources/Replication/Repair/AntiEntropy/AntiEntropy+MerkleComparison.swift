package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Merkle tree comparison of the partitions that two owners share: first the root, then the
/// branches, then the leaves. Leaves that differ are compared again after a delay, so that writes
/// in flight are not mistaken for differences (rules A1, A2).
extension AntiEntropy {
    /// Schedules an immediate comparison with a peer that has just connected, since either side may
    /// have changed while disconnected.
    package mutating func linkUp(_ peer: NodeID, _ context: inout NodeContext) {
        let schedule = AntiEntropySchedule(minInterval: context.configuration.repair.interval)
        if peerStates[peer] == nil {
            peerStates[peer] = AntiEntropyPeerState(deadline: .start, schedule: schedule)
        }
        update(peer) { state in
            state.stage = .idle
            state.runningExchanges = 0
            state.schedule = schedule
            state.deadline = context.now.instant
        }
    }

    /// Forgets the differences in partitions that this node no longer shares with a peer.
    package mutating func reroute(_ changed: PartitionSet, _ context: inout NodeContext) {
        guard let topology = context.topology else { return }
        for peer in peerStates.keys.sorted() {
            let unshared = changed.elements.filter {
                !context.isOwner(of: $0) || !topology.isOwner(peer, of: $0)
            }
            update(peer) { state in
                state.dirty.subtract(PartitionSet(unshared))
                state.unrepaired.subtract(PartitionSet(unshared))
                state.differing.subtract(PartitionSet(unshared))
            }
            guard topology.member(peer) == nil else { continue }
            linkDown(peer)
            peerStates[peer] = nil
        }
    }

    /// Cancels all comparisons and exchanges with a peer that has disconnected.
    package mutating func linkDown(_ peer: NodeID) {
        update(peer) { state in
            state.stage = .idle
            state.deadline = .distantFuture
            state.runningExchanges = 0
        }
        for id in exchanges.keys.sorted() where id.peer == peer {
            exchanges[id]?.span?.end(.disconnected)
        }
        exchanges = exchanges.filter { $0.key.peer != peer }
        fetches = fetches.filter { $0.key.peer != peer }
        snapshots = snapshots.filter { $0.key.peer != peer }
        // Wake the other peers, which may be waiting for the exchange slots that were just freed.
        for other in peerStates.keys.sorted() {
            update(other) { if case .reconciling = $0.stage { $0.deadline = .start } }
        }
    }

    /// Records that `owner` may have missed writes in the partition. A comparison with it starts as
    /// soon as possible, and the partition is reconciled first. If this node does not own the
    /// partition, its owners are notified instead.
    package mutating func markDirty(
        _ partition: Partition, at owner: NodeID, _ context: inout NodeContext
    ) {
        guard owner != context.id, context.topology?.isOwner(owner, of: partition) == true else {
            return
        }
        guard context.isOwner(of: partition) else {
            unreportedLag[owner, default: PartitionSet()].insert(partition)
            return
        }
        if peerStates[owner] == nil {
            peerStates[owner] = AntiEntropyPeerState(
                deadline: .distantFuture,
                schedule: AntiEntropySchedule(minInterval: context.configuration.repair.interval))
        }
        let isLinked = context.peers[owner]?.isConnected == true
        update(owner) { state in
            state.dirty.insert(partition)
            state.unrepaired.insert(partition)
            if isLinked, state.stage == .idle { state.deadline = .start }
        }
    }

    /// Marks the partition as dirty for all other owners.
    mutating func markDirty(_ partition: Partition, _ context: inout NodeContext) {
        for owner in context.topology?.owners(of: partition) ?? [] {
            markDirty(partition, at: owner, &context)
        }
    }

    /// Schedules an immediate comparison with every connected peer that is idle.
    package mutating func compareNow(_ context: inout NodeContext) {
        for peer in context.peers.all.map(\.id) where context.peers[peer]?.isConnected == true {
            update(peer) { state in
                if state.stage == .idle { state.deadline = context.now.instant }
            }
        }
    }

    package mutating func wake(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        for peer in duePeers(at: context.now.instant) { handleDeadline(peer, &context, replica) }
        reschedule()
    }

    private mutating func handleDeadline(
        _ peer: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        switch peerStates[peer]?.stage {
        case .idle: compareRoots(with: peer, &context, replica)
        case .awaitingRecheck(let partitions): recheck(partitions, peer, &context, replica)
        case .comparing, .rechecking:
            if let sentAt = peerStates[peer]?.requestSentAt, context.linkTime(of: peer) <= sentAt {
                return update(peer) { $0.deadline = context.now.instant + context.timeouts.retry }
            }
            // The peer did not reply to the comparison request in time.
            scheduleNextComparison(peer, wasInSync: false, &context)
        case .reconciling:
            update(peer) { $0.deadline = .distantFuture }
            startExchanges(&context, replica)
        case nil: break
        }
    }

    private mutating func compareRoots(
        with peer: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let salt = random.next()
        let tree = merkleTree(with: peer, salt: salt, context, replica)
        guard context.peers[peer]?.isConnected == true, !tree.isEmpty else {
            return scheduleNextComparison(peer, wasInSync: true, &context)
        }
        context.metrics.antiEntropy.rounds += 1
        sendComparison(MerkleCompareMessage(salt: salt, .root(tree.root)), peer, &context) {
            .comparing($0)
        }
    }

    private mutating func sendComparison(
        _ message: MerkleCompareMessage, _ peer: NodeID, _ context: inout NodeContext,
        _ stage: (UInt64) -> AntiEntropyPeerState.Stage
    ) {
        let number = context.nextID()
        let body = message.encoded()
        context.metrics.antiEntropy.comparedBytes += UInt64(FrameHeader.size + body.count)
        _ = context.send(.merkleCompare, number, body, to: peer)
        let stage = stage(number)
        update(peer) { state in
            state.salt = message.salt
            state.requestSentAt = context.now.instant
            if case .leaves(let leaves) = message.content {
                state.requestedPartitions = leaves.map(\.partition)
            }
            state.stage = stage
            state.deadline = context.now.instant + context.timeouts.operation
        }
    }

    private mutating func recheck(
        _ partitions: [Partition], _ peer: NodeID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let salt = random.next()
        let tree = merkleTree(with: peer, salt: salt, context, replica)
        // A partition that has moved away is not compared, so it must not count as a match.
        let shared = partitions.filter { tree.isShared($0) }
        sendComparison(leafMessage(of: shared, tree, salt), peer, &context) {
            .rechecking($0, shared)
        }
    }

    private func leafMessage(
        of partitions: [Partition], _ tree: MerkleTree, _ salt: UInt64
    ) -> MerkleCompareMessage {
        MerkleCompareMessage(
            salt: salt,
            .leaves(
                partitions.filter { tree.isShared($0) }.map {
                    MerkleCompareMessage.Leaf(partition: $0, hash: tree.leaf($0))
                }))
    }

    /// Builds the Merkle tree over the partitions that this node shares with `peer`.
    private func merkleTree(
        with peer: NodeID, salt: UInt64, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> MerkleTree {
        MerkleTree(
            salt: salt, of: context.topology?.partitions(sharedBy: context.id, and: peer) ?? []
        ) {
            replica.store.digest(of: $0)
        }
    }

    /// Replies to a peer's comparison request.
    package mutating func handleCompare(
        _ message: MerkleCompareMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let tree = merkleTree(with: peer, salt: message.salt, context, replica)
        let reply: MerkleCompareReplyMessage
        switch message.content {
        case .root(let hash):
            if hash == tree.root {
                reply = .equal
                // Equal Merkle roots show both nodes that they are in sync, so this node can skip
                // its own next comparison with the peer.
                recordEqualRoots(peer, tree, &context, &replica)
            } else {
                reply = .branches((0..<MerkleTree.branches).map { tree.branch($0) })
            }
        case .leaves(let leaves):
            yield(to: peer, &context)
            reply = .differing(
                leaves.filter { tree.isShared($0.partition) && tree.leaf($0.partition) != $0.hash }
                    .map(\.partition))
        }
        let body = reply.encoded()
        context.metrics.antiEntropy.comparedBytes += UInt64(FrameHeader.size + body.count)
        _ = context.send(.merkleCompareReply, request, body, to: peer)
    }

    /// Breaks the tie when both sides are comparing at once: the node with the lower ID continues,
    /// and the other waits for its next scheduled comparison.
    private mutating func yield(to peer: NodeID, _ context: inout NodeContext) {
        guard peer < context.id else { return }
        switch peerStates[peer]?.stage {
        case .comparing, .awaitingRecheck, .rechecking:
            scheduleNextComparison(peer, wasInSync: false, &context)
        case .idle, .reconciling, nil: break
        }
    }

    package mutating func handleCompareReply(
        _ message: MerkleCompareReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let state = peerStates[peer] else { return }
        switch (state.stage, message) {
        case (.comparing(request), .equal):
            recordVerified(
                merkleTree(with: peer, salt: state.salt, context, replica).partitions, peer,
                &context,
                &replica)
            scheduleNextComparison(peer, wasInSync: true, &context)
        case (.comparing(request), .branches(let hashes)):
            compareLeaves(hashes, peer, state.salt, &context, &replica)
        case (.comparing(request), .differing(let partitions)):
            let differs = PartitionSet(partitions)
            recordVerified(
                state.requestedPartitions.filter { !differs.contains($0) }, peer, &context, &replica
            )
            if partitions.isEmpty {
                return scheduleNextComparison(peer, wasInSync: false, &context)
            }
            update(peer) { state in
                state.stage = .awaitingRecheck(partitions)
                state.deadline = context.now.instant + context.configuration.repair.gracePeriod
            }
        case (.rechecking(request, let requested), .differing(let partitions)):
            handleRecheckResult(requested, differing: partitions, peer, &context, &replica)
        default: break
        }
    }

    private mutating func compareLeaves(
        _ hashes: [UInt64], _ peer: NodeID, _ salt: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let tree = merkleTree(with: peer, salt: salt, context, replica)
        var (equal, partitions): ([Partition], [Partition]) = ([], [])
        for partition in tree.partitions {
            let branch = Int(partition.number) / MerkleTree.width
            if branch < hashes.count, hashes[branch] == tree.branch(branch) {
                equal.append(partition)
            } else {
                partitions.append(partition)
            }
        }
        recordVerified(equal, peer, &context, &replica)
        // The roots differed only because of a write in flight, which has since arrived.
        guard !partitions.isEmpty else {
            return scheduleNextComparison(peer, wasInSync: false, &context)
        }
        sendComparison(leafMessage(of: partitions, tree, salt), peer, &context) {
            .comparing($0)
        }
    }

    /// Queues the partitions that differed in both comparisons for reconciliation, dirty partitions
    /// first.
    private mutating func handleRecheckResult(
        _ requested: [Partition], differing: [Partition], _ peer: NodeID,
        _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let differs = PartitionSet(differing)
        let known = PartitionSet(requested)
        // Skip recovering partitions, which are already being copied in full.
        let confirmed = differs.elements.filter {
            known.contains($0) && replica.state(of: $0, context).countsForQuorum
        }
        recordVerified(requested.filter { !differs.contains($0) }, peer, &context, &replica)
        guard !confirmed.isEmpty else {
            return scheduleNextComparison(peer, wasInSync: false, &context)
        }
        let expected = ReconciliationEncoding.expectedDifferences(
            differing: confirmed.count,
            of: context.topology?.partitions(sharedBy: context.id, and: peer).count ?? 0)
        update(peer) { state in
            state.recordDifferences(expected, in: confirmed.count)
            for partition in confirmed { state.differing.insert(partition) }
            let first = confirmed.filter { state.dirty.contains($0) }
            let others = confirmed.filter { !state.dirty.contains($0) }
            state.stage = .reconciling(first + others)
            state.result = .unchanged
            state.deadline = .distantFuture
        }
        startExchanges(&context, replica)
    }

    /// Records that the peer's copies of these partitions matched this node's at the time when this
    /// node sent its comparison request.
    private mutating func recordVerified(
        _ partitions: [Partition], _ peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        update(peer) { state in
            for partition in partitions {
                state.record(verified: partition, now: context.now.instant)
            }
        }
        guard let sentAt = peerStates[peer]?.requestSentAt else { return }
        replica.recordMatch(partitions, by: peer, at: sentAt, context)
    }

    private mutating func recordEqualRoots(
        _ peer: NodeID, _ tree: MerkleTree, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        // Backdate the match, because the peer's comparison request may have been in transit for
        // some time.
        let sentAt = context.now.instant - context.configuration.repair.gracePeriod
        replica.recordMatch(tree.partitions, by: peer, at: sentAt, context)
        let jitter = self.jitter()
        update(peer) { state in
            for partition in tree.partitions {
                state.record(inSync: partition, now: context.now.instant)
            }
            guard state.stage == .idle, state.deadline != .distantFuture else { return }
            state.schedule.recordInSync(now: context.now.instant, jitter: jitter)
            state.deadline = state.schedule.next
        }
    }

    /// Returns the peer to the idle stage and schedules the next comparison.
    mutating func scheduleNextComparison(
        _ peer: NodeID, wasInSync: Bool, _ context: inout NodeContext
    ) {
        let jitter = self.jitter()
        let isLinked = context.peers[peer]?.isConnected == true
        update(peer) { state in
            state.stage = .idle
            if wasInSync {
                state.schedule.recordInSync(now: context.now.instant, jitter: jitter)
            } else {
                state.schedule.recordDifference(now: context.now.instant, jitter: jitter)
            }
            state.deadline = isLinked ? state.schedule.next : .distantFuture
        }
    }
}
