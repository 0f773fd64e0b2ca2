import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Two owners compare what they share: one hash over everything, then branches, then leaves, and
/// what differs once more after a while, so that writes in flight do not count (A1, A2).
extension Repair {
    /// A connection to a co-owner is there: both may have changed a lot since the last one.
    mutating func start(with peer: NodeID, _ ground: inout Ground) {
        let pace = RepairPace(shortest: ground.configuration.repair.interval)
        if pairs[peer] == nil { pairs[peer] = RepairPair(due: .start, pace: pace) }
        update(peer) { pair in
            pair.stage = .resting
            pair.running = 0
            pair.pace = pace
            pair.due = ground.now.instant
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
    mutating func markDirty(_ partition: Partition, at owner: NodeID, _ ground: inout Ground) {
        guard owner != ground.id else { return }
        guard ground.isOwner(of: partition) else {
            untold[owner, default: PartitionSet()].insert(partition)
            return
        }
        if pairs[owner] == nil {
            pairs[owner] = RepairPair(
                due: .distantFuture,
                pace: RepairPace(shortest: ground.configuration.repair.interval))
        }
        let isLinked = ground.peers[owner]?.isLinked == true
        update(owner) { pair in
            pair.dirty.insert(partition)
            if isLinked, pair.stage == .resting { pair.due = .start }
        }
    }

    /// Some owner may lack something of the partition.
    mutating func markDirty(_ partition: Partition, _ ground: inout Ground) {
        for owner in ground.topology?.owners(of: partition) ?? [] {
            markDirty(partition, at: owner, &ground)
        }
    }

    /// Compares with every linked co-owner now.
    mutating func compareNow(_ ground: inout Ground) {
        for peer in ground.peers.all.map(\.id) where ground.peers[peer]?.isLinked == true {
            update(peer) { pair in
                if pair.stage == .resting { pair.due = ground.now.instant }
            }
        }
    }

    mutating func due(_ ground: inout Ground) {
        for peer in due(at: ground.now.instant) { pairDue(peer, &ground) }
        reschedule()
    }

    private mutating func pairDue(_ peer: NodeID, _ ground: inout Ground) {
        switch pairs[peer]?.stage {
        case .resting: compareRoots(with: peer, &ground)
        case .doubting(let partitions): lookAgain(partitions, peer, &ground)
        // No answer came.
        case .comparing, .lookingAgain: rest(peer, foundEqual: false, &ground)
        case .reconciling:
            update(peer) { $0.due = .distantFuture }
            startExchanges(&ground)
        case nil: break
        }
    }

    private mutating func compareRoots(with peer: NodeID, _ ground: inout Ground) {
        let salt = generator.next()
        let tree = tree(with: peer, salt: salt, ground)
        guard ground.peers[peer]?.isLinked == true, !tree.isEmpty else {
            return rest(peer, foundEqual: true, &ground)
        }
        ground.metrics.repair.rounds += 1
        ask(CompareMessage(salt: salt, .root(tree.root)), peer, &ground) { .comparing($0) }
    }

    private mutating func ask(
        _ message: CompareMessage, _ peer: NodeID, _ ground: inout Ground,
        _ stage: (UInt64) -> RepairPair.Stage
    ) {
        let number = ground.nextID()
        let body = message.encoded()
        ground.metrics.repair.comparedBytes += UInt64(FrameHeader.size + body.count)
        _ = ground.send(.compare, number, body, to: peer)
        let stage = stage(number)
        update(peer) { pair in
            pair.salt = message.salt
            pair.asked = ground.now.instant
            if case .leaves(let leaves) = message.content { pair.named = leaves.map(\.partition) }
            pair.stage = stage
            pair.due = ground.now.instant + ground.timeouts.operation
        }
    }

    private mutating func lookAgain(
        _ partitions: [Partition], _ peer: NodeID, _ ground: inout Ground
    ) {
        let salt = generator.next()
        let tree = tree(with: peer, salt: salt, ground)
        ask(
            leaves(of: partitions, tree, salt, ground), peer, &ground
        ) { .lookingAgain($0, partitions) }
    }

    private func leaves(
        of partitions: [Partition], _ tree: DigestTree, _ salt: UInt64, _ ground: borrowing Ground
    ) -> CompareMessage {
        CompareMessage(
            salt: salt,
            .leaves(
                partitions.filter { tree.isShared($0) }.map {
                    CompareMessage.Leaf(partition: $0, hash: tree.leaf($0))
                }))
    }

    /// What this node and another one both own.
    private func tree(with peer: NodeID, salt: UInt64, _ ground: borrowing Ground) -> DigestTree {
        DigestTree(
            salt: salt, of: ground.topology?.partitions(sharedBy: ground.id, and: peer) ?? []
        ) {
            ground.store.digest(of: $0)
        }
    }

    /// A co-owner compares.
    mutating func onCompare(
        _ message: CompareMessage, _ request: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        let tree = tree(with: peer, salt: message.salt, ground)
        let reply: CompareReplyMessage
        switch message.content {
        case .root(let hash):
            if hash == tree.root {
                reply = .equal
                // It counts for both, so only one of them has to ask.
                foundEqual(peer, tree, &ground)
            } else {
                reply = .branches((0..<DigestTree.branches).map { tree.branch($0) })
            }
        case .leaves(let leaves):
            yield(to: peer, &ground)
            reply = .differing(
                leaves.filter { tree.isShared($0.partition) && tree.leaf($0.partition) != $0.hash }
                    .map(\.partition))
        }
        let body = reply.encoded()
        ground.metrics.repair.comparedBytes += UInt64(FrameHeader.size + body.count)
        _ = ground.send(.compareReply, request, body, to: peer)
    }

    /// Both have found that they differ: the one with the lower id goes on, and the other rests
    /// until that is done.
    private mutating func yield(to peer: NodeID, _ ground: inout Ground) {
        guard peer < ground.id else { return }
        switch pairs[peer]?.stage {
        case .comparing, .doubting, .lookingAgain: rest(peer, foundEqual: false, &ground)
        case .resting, .reconciling, nil: break
        }
    }

    mutating func onCompareReply(
        _ message: CompareReplyMessage, _ request: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        guard let pair = pairs[peer] else { return }
        switch (pair.stage, message) {
        case (.comparing(request), .equal):
            noteProven(tree(with: peer, salt: pair.salt, ground).partitions, peer, &ground)
            rest(peer, foundEqual: true, &ground)
        case (.comparing(request), .branches(let hashes)):
            compareLeaves(hashes, peer, pair.salt, &ground)
        case (.comparing(request), .differing(let partitions)):
            let differs = PartitionSet(partitions)
            noteProven(pair.named.filter { !differs.contains($0) }, peer, &ground)
            if partitions.isEmpty { return rest(peer, foundEqual: false, &ground) }
            update(peer) { pair in
                pair.stage = .doubting(partitions)
                pair.due = ground.now.instant + ground.configuration.repair.settling
            }
        case (.lookingAgain(request, let asked), .differing(let partitions)):
            sort(asked, differing: partitions, peer, &ground)
        default: break
        }
    }

    private mutating func compareLeaves(
        _ hashes: [UInt64], _ peer: NodeID, _ salt: UInt64, _ ground: inout Ground
    ) {
        let tree = tree(with: peer, salt: salt, ground)
        var (equal, partitions): ([Partition], [Partition]) = ([], [])
        for partition in tree.partitions {
            let branch = Int(partition.number) / DigestTree.width
            if branch < hashes.count, hashes[branch] == tree.branch(branch) {
                equal.append(partition)
            } else {
                partitions.append(partition)
            }
        }
        noteProven(equal, peer, &ground)
        // It was a write in flight, which has arrived.
        guard !partitions.isEmpty else { return rest(peer, foundEqual: false, &ground) }
        ask(leaves(of: partitions, tree, salt, ground), peer, &ground) { .comparing($0) }
    }

    /// What differed twice is reconciled, dirty partitions first.
    private mutating func sort(
        _ asked: [Partition], differing: [Partition], _ peer: NodeID, _ ground: inout Ground
    ) {
        let differs = PartitionSet(differing)
        let known = PartitionSet(asked)
        // What is being recovered is copied whole already.
        let confirmed = differs.elements.filter { known.contains($0) && ground.isInSync($0) }
        noteProven(asked.filter { !differs.contains($0) }, peer, &ground)
        guard !confirmed.isEmpty else { return rest(peer, foundEqual: false, &ground) }
        let expected = ReconciliationPlan.expectedDifferences(
            differing: confirmed.count,
            of: ground.topology?.partitions(sharedBy: ground.id, and: peer).count ?? 0)
        update(peer) { pair in
            pair.noteDifferences(expected, in: confirmed.count)
            for partition in confirmed { pair.differing.insert(partition) }
            let first = confirmed.filter { pair.dirty.contains($0) }
            let rest = confirmed.filter { !pair.dirty.contains($0) }
            pair.stage = .reconciling(first + rest)
            pair.result = .nothing
            pair.due = .distantFuture
        }
        startExchanges(&ground)
    }

    /// The peer holds the same of these as this node did when it asked.
    private mutating func noteProven(
        _ partitions: [Partition], _ peer: NodeID, _ ground: inout Ground
    ) {
        update(peer) { pair in
            for partition in partitions { pair.note(proven: partition, now: ground.now.instant) }
        }
        guard let asked = pairs[peer]?.asked else { return }
        ground.confirm(partitions, by: peer, at: asked)
    }

    private mutating func foundEqual(_ peer: NodeID, _ tree: DigestTree, _ ground: inout Ground) {
        // The question may have been under way for a while.
        let asked = ground.now.instant - ground.configuration.repair.settling
        ground.confirm(tree.partitions, by: peer, at: asked)
        let jitter = self.jitter()
        update(peer) { pair in
            for partition in tree.partitions {
                pair.note(clean: partition, now: ground.now.instant)
            }
            guard pair.stage == .resting, pair.due != .distantFuture else { return }
            pair.pace.foundEqual(now: ground.now.instant, jitter: jitter)
            pair.due = pair.pace.next
        }
    }

    /// Until the next comparison.
    mutating func rest(_ peer: NodeID, foundEqual: Bool, _ ground: inout Ground) {
        let jitter = self.jitter()
        let isLinked = ground.peers[peer]?.isLinked == true
        update(peer) { pair in
            pair.stage = .resting
            if foundEqual {
                pair.pace.foundEqual(now: ground.now.instant, jitter: jitter)
            } else {
                pair.pace.foundDifference(now: ground.now.instant, jitter: jitter)
            }
            pair.due = isLinked ? pair.pace.next : .distantFuture
        }
    }
}
