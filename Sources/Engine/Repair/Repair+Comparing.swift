import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Two owners compare what they share: one hash over everything, then branches, then leaves, and
/// what differs once more after a while, so that writes in flight do not count (A1, A2).
extension Repair {
    /// A connection to a co-owner is there: both may have changed a lot since the last one.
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

    /// The connection is gone, and everything under way with it.
    mutating func stop(with peer: NodeID) {
        update(peer) { pair in
            pair.stage = .resting
            pair.due = .distantFuture
            pair.running = 0
        }
        exchanges = exchanges.filter { $0.key.peer != peer }
        fetches = fetches.filter { $0.key.peer != peer }
        sources = sources.filter { $0.key.peer != peer }
        // Others may have waited for the room that its exchanges took.
        for other in pairs.keys.sorted() {
            update(other) { if case .reconciling = $0.stage { $0.due = .start } }
        }
    }

    /// An owner missed writes of the partition: the two compare at once, as soon as they can, and
    /// the partition is reconciled first.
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

    /// Some owner may lack something of the partition.
    mutating func markDirty(_ partition: Partition, _ context: inout NodeContext) {
        for owner in context.topology?.owners(of: partition) ?? [] {
            markDirty(partition, at: owner, &context)
        }
    }

    /// Compares with every linked co-owner now.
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
        // No answer came.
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

    /// What this node and another one both own.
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

    /// A co-owner compares.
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
                // It counts for both, so only one of them has to ask.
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

    /// Both have found that they differ: the one with the lower id goes on, and the other rests
    /// until that is done.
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
        // It was a write in flight, which has arrived.
        guard !partitions.isEmpty else { return rest(peer, foundEqual: false, &context) }
        ask(leaves(of: partitions, tree, salt, context), peer, &context) { .comparing($0) }
    }

    /// What differed twice is reconciled, dirty partitions first.
    private mutating func sort(
        _ asked: [Partition], differing: [Partition], _ peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let differs = PartitionSet(differing)
        let known = PartitionSet(asked)
        // What is being recovered is copied whole already.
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

    /// The peer holds the same of these as this node did when it asked.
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
        // The question may have been under way for a while.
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

    /// Until the next comparison.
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
