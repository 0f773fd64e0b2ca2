import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Merkle tree comparison of the partitions that two owners share: first the root, then the
/// branches, then the leaves. Leaves that differ are compared again after a delay, so that writes
/// in flight are not mistaken for differences (A1, A2).
extension Repair {
    /// Schedules an immediate comparison with a peer that has just connected, since either side may
    /// have changed while disconnected.
    mutating func start(with peer: NodeID, _ context: inout NodeContext) {
        let pace = RepairPace(shortest: context.configuration.repair.interval)
        if pairs[peer] == nil { pairs[peer] = RepairPair(due: .start, pace: pace) }
        update(peer) { pair in
            pair.stage = .resting
            pair.running = 0
            pair.pace = pace
            pair.due = context.now.instant
        }
    }

    /// Cancels all comparisons and exchanges with a peer that has disconnected.
    mutating func stop(with peer: NodeID) {
        update(peer) { pair in
            pair.stage = .resting
            pair.due = .distantFuture
            pair.running = 0
        }
        exchanges = exchanges.filter { $0.key.peer != peer }
        fetches = fetches.filter { $0.key.peer != peer }
        sources = sources.filter { $0.key.peer != peer }
        // Wake the other peers, which may be waiting for the exchange slots that were just freed.
        for other in pairs.keys.sorted() {
            update(other) { if case .reconciling = $0.stage { $0.due = .start } }
        }
    }

    /// Records that `owner` may have missed writes in the partition. A comparison with it starts as
    /// soon as possible, and the partition is reconciled first. If this node does not own the
    /// partition, its owners are notified instead.
    mutating func markDirty(_ partition: Partition, at owner: NodeID, _ context: inout NodeContext)
    {
        guard owner != context.id else { return }
        guard context.isOwner(of: partition) else {
            untold[owner, default: PartitionSet()].insert(partition)
            return
        }
        if pairs[owner] == nil {
            pairs[owner] = RepairPair(
                due: .distantFuture,
                pace: RepairPace(shortest: context.configuration.repair.interval))
        }
        let isLinked = context.peers[owner]?.isLinked == true
        update(owner) { pair in
            pair.dirty.insert(partition)
            if isLinked, pair.stage == .resting { pair.due = .start }
        }
    }

    /// Marks the partition as dirty for all other owners.
    mutating func markDirty(_ partition: Partition, _ context: inout NodeContext) {
        for owner in context.topology?.owners(of: partition) ?? [] {
            markDirty(partition, at: owner, &context)
        }
    }

    /// Schedules an immediate comparison with every connected peer that is idle.
    mutating func compareNow(_ context: inout NodeContext) {
        for peer in context.peers.all.map(\.id) where context.peers[peer]?.isLinked == true {
            update(peer) { pair in
                if pair.stage == .resting { pair.due = context.now.instant }
            }
        }
    }

    mutating func due(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        for peer in due(at: context.now.instant) { pairDue(peer, &context, replica) }
        reschedule()
    }

    private mutating func pairDue(
        _ peer: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        switch pairs[peer]?.stage {
        case .resting: compareRoots(with: peer, &context, replica)
        case .doubting(let partitions): lookAgain(partitions, peer, &context, replica)
        // The request timed out.
        case .comparing, .lookingAgain: rest(peer, foundEqual: false, &context)
        case .reconciling:
            update(peer) { $0.due = .distantFuture }
            startExchanges(&context, replica)
        case nil: break
        }
    }

    private mutating func compareRoots(
        with peer: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let salt = generator.next()
        let tree = tree(with: peer, salt: salt, context, replica)
        guard context.peers[peer]?.isLinked == true, !tree.isEmpty else {
            return rest(peer, foundEqual: true, &context)
        }
        context.metrics.repair.rounds += 1
        ask(CompareMessage(salt: salt, .root(tree.root)), peer, &context) { .comparing($0) }
    }

    private mutating func ask(
        _ message: CompareMessage, _ peer: NodeID, _ context: inout NodeContext,
        _ stage: (UInt64) -> RepairPair.Stage
    ) {
        let number = context.nextID()
        let body = message.encoded()
        context.metrics.repair.comparedBytes += UInt64(FrameHeader.size + body.count)
        _ = context.send(.compare, number, body, to: peer)
        let stage = stage(number)
        update(peer) { pair in
            pair.salt = message.salt
            pair.asked = context.now.instant
            if case .leaves(let leaves) = message.content { pair.named = leaves.map(\.partition) }
            pair.stage = stage
            pair.due = context.now.instant + context.timeouts.operation
        }
    }

    private mutating func lookAgain(
        _ partitions: [Partition], _ peer: NodeID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let salt = generator.next()
        let tree = tree(with: peer, salt: salt, context, replica)
        ask(
            leaves(of: partitions, tree, salt, context), peer, &context
        ) { .lookingAgain($0, partitions) }
    }

    private func leaves(
        of partitions: [Partition], _ tree: DigestTree, _ salt: UInt64,
        _ context: borrowing NodeContext
    ) -> CompareMessage {
        CompareMessage(
            salt: salt,
            .leaves(
                partitions.filter { tree.isShared($0) }.map {
                    CompareMessage.Leaf(partition: $0, hash: tree.leaf($0))
                }))
    }

    /// Builds the Merkle tree over the partitions that this node shares with `peer`.
    private func tree(
        with peer: NodeID, salt: UInt64, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> DigestTree {
        DigestTree(
            salt: salt, of: context.topology?.partitions(sharedBy: context.id, and: peer) ?? []
        ) {
            replica.store.digest(of: $0)
        }
    }

    /// Replies to a peer's comparison request.
    mutating func onCompare(
        _ message: CompareMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let tree = tree(with: peer, salt: message.salt, context, replica)
        let reply: CompareReplyMessage
        switch message.content {
        case .root(let hash):
            if hash == tree.root {
                reply = .equal
                // The result holds for both sides, so this node can skip its own next comparison.
                foundEqual(peer, tree, &context, &replica)
            } else {
                reply = .branches((0..<DigestTree.branches).map { tree.branch($0) })
            }
        case .leaves(let leaves):
            yield(to: peer, &context)
            reply = .differing(
                leaves.filter { tree.isShared($0.partition) && tree.leaf($0.partition) != $0.hash }
                    .map(\.partition))
        }
        let body = reply.encoded()
        context.metrics.repair.comparedBytes += UInt64(FrameHeader.size + body.count)
        _ = context.send(.compareReply, request, body, to: peer)
    }

    /// Breaks the tie when both sides are comparing at once: the node with the lower ID continues,
    /// and the other waits for its next scheduled comparison.
    private mutating func yield(to peer: NodeID, _ context: inout NodeContext) {
        guard peer < context.id else { return }
        switch pairs[peer]?.stage {
        case .comparing, .doubting, .lookingAgain: rest(peer, foundEqual: false, &context)
        case .resting, .reconciling, nil: break
        }
    }

    mutating func onCompareReply(
        _ message: CompareReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard let pair = pairs[peer] else { return }
        switch (pair.stage, message) {
        case (.comparing(request), .equal):
            noteProven(
                tree(with: peer, salt: pair.salt, context, replica).partitions, peer, &context,
                &replica)
            rest(peer, foundEqual: true, &context)
        case (.comparing(request), .branches(let hashes)):
            compareLeaves(hashes, peer, pair.salt, &context, &replica)
        case (.comparing(request), .differing(let partitions)):
            let differs = PartitionSet(partitions)
            noteProven(pair.named.filter { !differs.contains($0) }, peer, &context, &replica)
            if partitions.isEmpty { return rest(peer, foundEqual: false, &context) }
            update(peer) { pair in
                pair.stage = .doubting(partitions)
                pair.due = context.now.instant + context.configuration.repair.settling
            }
        case (.lookingAgain(request, let asked), .differing(let partitions)):
            sort(asked, differing: partitions, peer, &context, &replica)
        default: break
        }
    }

    private mutating func compareLeaves(
        _ hashes: [UInt64], _ peer: NodeID, _ salt: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let tree = tree(with: peer, salt: salt, context, replica)
        var (equal, partitions): ([Partition], [Partition]) = ([], [])
        for partition in tree.partitions {
            let branch = Int(partition.number) / DigestTree.width
            if branch < hashes.count, hashes[branch] == tree.branch(branch) {
                equal.append(partition)
            } else {
                partitions.append(partition)
            }
        }
        noteProven(equal, peer, &context, &replica)
        // The roots differed only because of a write in flight, which has since arrived.
        guard !partitions.isEmpty else { return rest(peer, foundEqual: false, &context) }
        ask(leaves(of: partitions, tree, salt, context), peer, &context) { .comparing($0) }
    }

    /// Queues the partitions that differed in both comparisons for reconciliation, dirty partitions
    /// first.
    private mutating func sort(
        _ asked: [Partition], differing: [Partition], _ peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let differs = PartitionSet(differing)
        let known = PartitionSet(asked)
        // Skip recovering partitions, which are already being copied in full.
        let confirmed = differs.elements.filter {
            known.contains($0) && replica.state(of: $0, context).countsForQuorum
        }
        noteProven(asked.filter { !differs.contains($0) }, peer, &context, &replica)
        guard !confirmed.isEmpty else { return rest(peer, foundEqual: false, &context) }
        let expected = ReconciliationPlan.expectedDifferences(
            differing: confirmed.count,
            of: context.topology?.partitions(sharedBy: context.id, and: peer).count ?? 0)
        update(peer) { pair in
            pair.noteDifferences(expected, in: confirmed.count)
            for partition in confirmed { pair.differing.insert(partition) }
            let first = confirmed.filter { pair.dirty.contains($0) }
            let rest = confirmed.filter { !pair.dirty.contains($0) }
            pair.stage = .reconciling(first + rest)
            pair.result = .nothing
            pair.due = .distantFuture
        }
        startExchanges(&context, replica)
    }

    /// Records that the peer's copies of these partitions match this node's as of the time of the
    /// request.
    private mutating func noteProven(
        _ partitions: [Partition], _ peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        update(peer) { pair in
            for partition in partitions { pair.note(proven: partition, now: context.now.instant) }
        }
        guard let asked = pairs[peer]?.asked else { return }
        replica.confirm(partitions, by: peer, at: asked, context)
    }

    private mutating func foundEqual(
        _ peer: NodeID, _ tree: DigestTree, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        // The peer's request may have been in transit for some time.
        let asked = context.now.instant - context.configuration.repair.settling
        replica.confirm(tree.partitions, by: peer, at: asked, context)
        let jitter = self.jitter()
        update(peer) { pair in
            for partition in tree.partitions {
                pair.note(clean: partition, now: context.now.instant)
            }
            guard pair.stage == .resting, pair.due != .distantFuture else { return }
            pair.pace.foundEqual(now: context.now.instant, jitter: jitter)
            pair.due = pair.pace.next
        }
    }

    /// Returns the peer to the idle stage and schedules the next comparison.
    mutating func rest(_ peer: NodeID, foundEqual: Bool, _ context: inout NodeContext) {
        let jitter = self.jitter()
        let isLinked = context.peers[peer]?.isLinked == true
        update(peer) { pair in
            pair.stage = .resting
            if foundEqual {
                pair.pace.foundEqual(now: context.now.instant, jitter: jitter)
            } else {
                pair.pace.foundDifference(now: context.now.instant, jitter: jitter)
            }
            pair.due = isLinked ? pair.pace.next : .distantFuture
        }
    }
}
