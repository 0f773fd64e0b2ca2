package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Keeps this node's partitions in sync with their other owners in the background. A Merkle tree
/// comparison finds the partitions that differ, and an exchange then identifies and transfers the
/// differing records.
package struct AntiEntropy {
    var random: SeededGenerator
    /// When this node last served a client read or write. Exchanges are smaller while clients are
    /// active.
    package var lastServed: Instant?
    package var peerStates: [NodeID: AntiEntropyPeerState] = [:]
    var exchanges: [AntiEntropyExchangeID: AntiEntropyExchange] = [:]
    private var snapshots: [AntiEntropyExchangeID: ExchangeSnapshot] = [:]
    /// At most one for each exchange.
    private var fetches = RecordTransfer<AntiEntropyFetch>(limit: .repair)
    /// For each owner that seems to have missed writes, the affected partitions that this node does
    /// not own and has not yet reported to their other owners.
    private var unreportedLag: [NodeID: PartitionSet] = [:]
    private var scrubSchedule: ScrubSchedule
    /// No exchange starts before this time.
    private var nextExchange = Instant.start
    /// The peer of the most recently started exchange, for round-robin scheduling.
    private var latestPeer: NodeID?
    /// A lower bound on the earliest deadline in `peerStates`.
    private var nextDeadline = Instant.distantFuture

    /// Maximum number of concurrent exchanges (sessions that reconcile records with a peer) that
    /// this node initiates. It rejects exchanges initiated by peers while it holds `maxSnapshots`
    /// snapshots of record lists, one per exchange.
    private static let maxExchanges = 2
    private static let maxSnapshots = 6
    /// Maximum number of records that one exchange with a peer compares, unless a single partition
    /// has more. Each record blocks the event loop of both owners for about a microsecond.
    static let maxEntries = 4096
    /// Throttles anti-entropy while clients are active: the maximum number of records that one
    /// exchange with a peer compares, and the pause before the next exchange, per record compared.
    static let limitsUnderLoad = (entries: 512, pause: Duration.microseconds(6))

    package init(random: SeededGenerator, settings: NodeRepairSettings, now: Instant) {
        self.random = random
        scrubSchedule = ScrubSchedule(period: settings.scrubInterval, now: now)
    }

    mutating func jitter() -> UInt64 { random.next() >> 1 }

    /// Mutates a peer's state, if it has any, and keeps `nextDeadline` valid.
    mutating func update(_ peer: NodeID, _ change: (inout AntiEntropyPeerState) -> Void) {
        guard let index = peerStates.index(forKey: peer) else { return }
        change(&peerStates.values[index])
        nextDeadline = min(nextDeadline, peerStates.values[index].deadline)
    }

    /// Number of dirty partitions, counted once for each owner that seems to be behind.
    package var dirtyCount: Int {
        peerStates.values.reduce(0) { $0 + $1.dirty.count }
            + unreportedLag.values.reduce(0) { $0 + $1.count }
    }

    /// Whether the peer may have missed writes that have no hint and are not yet repaired.
    package func awaitsRepair(of peer: NodeID) -> Bool {
        peerStates[peer]?.unrepaired.isEmpty == false || unreportedLag[peer] != nil
    }

    /// Number of exchanges in progress that this node initiated or is fetching records in.
    package var inProgressCount: Int {
        exchanges.count
            + (fetches.waiting + fetches.inFlight).count { exchanges[$0.exchange] == nil }
    }

    /// Verifies every record of a partition. Any corruption or digest mismatch is corrected,
    /// counted and logged, and the partition is then compared with the other owners.
    mutating func scrub(_ partition: Partition, _ context: NodeContext, _ replica: LocalReplica) {
        let outcome = replica.scrub(partition)
        context.metrics.antiEntropy.corruptRecords += UInt64(outcome.corrupt)
        guard outcome.isMiscounted || outcome.corrupt > 0 else { return }
        context.log(
            .error, "scrub-mismatch",
            [
                "partition": .count(partition.number), "records": .count(outcome.records),
                "corrupt": .count(outcome.corrupt),
                "digest": .text(outcome.isMiscounted ? "corrected" : "valid"),
            ])
        markDirty(partition, context)
        if outcome.corrupt > 0 { replica.markDamaged(partition, context) }
    }
}

/// Settings for anti-entropy repair, tombstone garbage collection and scrubbing.
public struct NodeRepairSettings: Sendable {
    /// The minimum interval between two anti-entropy comparisons with the same peer. It doubles, up
    /// to ten minutes, while the replicas are in sync. The default is 10 seconds.
    public var interval = Duration.seconds(10)
    /// Writes younger than this may still be in flight, and are not treated as differences.
    package var gracePeriod = Duration.seconds(1)
    /// The maximum rate at which anti-entropy fetches records, in bytes per second. The default is
    /// 32 MiB.
    public var bandwidth = 32 << 20
    /// How often tombstones that all replicas hold are purged. Purges run more often under memory
    /// pressure. The default is five minutes.
    public var purgeInterval = Duration.seconds(300)
    /// How far the purge horizon (the timestamp up to which tombstone GC blocks writes) stays
    /// behind the oldest write that may be in flight: normally, and under memory pressure.
    package var purgeMargin = Duration.seconds(10)
    package var earlyPurgeMargin = Duration.seconds(2)
    /// Number of records that tombstone GC scans before it yields to other work.
    package var purgeScanLimit = 65_536
    /// The tombstone bytes above which the node is under memory pressure; nil to use a fraction of
    /// the memory.
    package var maxTombstoneBytes: Int?
    /// The period in which a background scrub verifies the checksums and recomputes the digest of
    /// every partition once. The default is one day.
    public var scrubInterval = Duration.seconds(86_400)

    /// Creates settings with the default values.
    public init() {}
}

/// Merkle tree comparison of the partitions that two owners share: first the root, then the
/// branches, then the leaves. Leaves that differ are compared again after a delay, so that writes
/// in flight are not mistaken for differences (rules A1, A2).
extension AntiEntropy {
    /// Compares with a peer that has just connected, since either side may have changed meanwhile.
    package mutating func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        guard context.topology != nil else { return }
        replica.partitions.missed.compareSoon()
        restartComparisons(with: peer, context)
    }

    package mutating func adopt(
        _ new: Topology, after old: Topology?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        // A comparison in every epoch of a plan would keep any from finishing.
        guard old == nil || new.plan == nil else { return }
        for peer in context.peers.all where peer.isConnected {
            restartComparisons(with: peer.id, context)
        }
    }

    private mutating func restartComparisons(with peer: NodeID, _ context: NodeContext) {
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
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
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
            linkDown(peer, context, replica)
            peerStates[peer] = nil
        }
    }

    /// Cancels all comparisons and exchanges with a peer that has disconnected.
    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        update(peer) { state in
            state.stage = .idle
            state.deadline = .distantFuture
            state.runningExchanges = 0
        }
        for id in exchanges.keys.sorted() where id.peer == peer {
            exchanges[id]?.span?.end(.disconnected)
        }
        exchanges = exchanges.filter { $0.key.peer != peer }
        fetches.cancel(context) { $0.peer == peer }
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
        _ partition: Partition, at owner: NodeID, _ context: NodeContext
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
    mutating func markDirty(_ partition: Partition, _ context: NodeContext) {
        for owner in context.topology?.owners(of: partition) ?? [] {
            markDirty(partition, at: owner, context)
        }
    }

    /// Schedules an immediate comparison with every connected peer that is idle.
    package mutating func compareNow(_ context: NodeContext) {
        for peer in context.peers.all.map(\.id) where context.peers[peer]?.isConnected == true {
            update(peer) { state in
                if state.stage == .idle { state.deadline = context.now.instant }
            }
        }
    }

    package mutating func nextWake(_ context: NodeContext) -> Instant {
        min(nextDeadline, fetches.resumeAt)
    }

    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        reportLaggingOwners(context)
        // Compare, with exponential backoff, while this replica may have missed writes.
        if replica.partitions.missed.takeDueComparison(now: context.now.instant) {
            compareNow(context)
        }
        expireExchanges(context, replica)
        requestPages(context, replica)
        if let partition = scrubSchedule.next(now: context.now.instant) {
            scrub(partition, context, replica)
        }
    }

    package mutating func wake(_ context: NodeContext, _ replica: LocalReplica) {
        if fetches.resumeAt <= context.now.instant { requestPages(context, replica) }
        guard nextDeadline <= context.now.instant else { return }
        let due = peerStates.filter { $0.value.deadline <= context.now.instant }.keys.sorted()
        for peer in due { handleDeadline(peer, context, replica) }
        nextDeadline = peerStates.values.reduce(.distantFuture) { min($0, $1.deadline) }
    }

    private mutating func handleDeadline(
        _ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        switch peerStates[peer]?.stage {
        case .idle: compareRoots(with: peer, context, replica)
        case .awaitingRecheck(let partitions): recheck(partitions, peer, context, replica)
        case .comparing, .rechecking:
            if let sentAt = peerStates[peer]?.requestSentAt, context.linkTime(of: peer) <= sentAt {
                return update(peer) { $0.deadline = context.now.instant + context.timeouts.retry }
            }
            // The peer did not reply to the comparison request in time.
            scheduleNextComparison(peer, wasInSync: false, context)
        case .reconciling:
            update(peer) { $0.deadline = .distantFuture }
            startExchanges(context, replica)
        case nil: break
        }
    }

    private mutating func compareRoots(
        with peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let salt = random.next()
        let tree = merkleTree(with: peer, salt: salt, context, replica)
        guard context.peers[peer]?.isConnected == true, !tree.isEmpty else {
            return scheduleNextComparison(peer, wasInSync: true, context)
        }
        context.metrics.antiEntropy.rounds += 1
        sendComparison(MerkleCompareMessage(salt: salt, content: .root(tree.root)), peer, context) {
            .comparing($0)
        }
    }

    private mutating func sendComparison(
        _ message: MerkleCompareMessage, _ peer: NodeID, _ context: NodeContext,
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
        _ partitions: [Partition], _ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let salt = random.next()
        let tree = merkleTree(with: peer, salt: salt, context, replica)
        // A partition that has moved away is not compared, so it must not count as a match.
        let shared = partitions.filter { tree.isShared($0) }
        sendComparison(leafMessage(of: shared, tree, salt), peer, context) {
            .rechecking($0, shared)
        }
    }

    private func leafMessage(
        of partitions: [Partition], _ tree: MerkleTree, _ salt: UInt64
    ) -> MerkleCompareMessage {
        let leaves = partitions.map {
            MerkleCompareMessage.Leaf(partition: $0, hash: tree.leaf($0))
        }
        return MerkleCompareMessage(salt: salt, content: .leaves(leaves))
    }

    private func merkleTree(
        with peer: NodeID, salt: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> MerkleTree {
        MerkleTree(
            salt: salt, of: context.topology?.partitions(sharedBy: context.id, and: peer) ?? []
        ) {
            replica.store.digest(of: $0)
        }
    }

    package mutating func handleCompare(
        _ message: MerkleCompareMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let tree = merkleTree(with: peer, salt: message.salt, context, replica)
        let reply: MerkleCompareReplyMessage
        switch message.content {
        case .root(let hash):
            if hash == tree.root {
                reply = .equal
                // Equal Merkle roots show both nodes that they are in sync, so this node can skip
                // its own next comparison with the peer.
                recordEqualRoots(peer, tree, context, replica)
            } else {
                reply = .branches((0..<MerkleTree.branches).map { tree.branch($0) })
            }
        case .leaves(let leaves):
            yield(to: peer, context)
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
    private mutating func yield(to peer: NodeID, _ context: NodeContext) {
        guard peer < context.id else { return }
        switch peerStates[peer]?.stage {
        case .comparing, .awaitingRecheck, .rechecking:
            scheduleNextComparison(peer, wasInSync: false, context)
        case .idle, .reconciling, nil: break
        }
    }

    package mutating func handleCompareReply(
        _ message: MerkleCompareReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let state = peerStates[peer] else { return }
        switch (state.stage, message) {
        case (.comparing(request), .equal):
            recordVerified(
                merkleTree(with: peer, salt: state.salt, context, replica).partitions, peer,
                context,
                replica)
            scheduleNextComparison(peer, wasInSync: true, context)
        case (.comparing(request), .branches(let hashes)):
            compareLeaves(hashes, peer, state.salt, context, replica)
        case (.comparing(request), .differing(let partitions)):
            let differs = PartitionSet(partitions)
            recordVerified(
                state.requestedPartitions.filter { !differs.contains($0) }, peer, context, replica
            )
            if partitions.isEmpty {
                return scheduleNextComparison(peer, wasInSync: false, context)
            }
            update(peer) { state in
                state.stage = .awaitingRecheck(partitions)
                state.deadline = context.now.instant + context.configuration.repair.gracePeriod
            }
        case (.rechecking(request, let requested), .differing(let partitions)):
            handleRecheckResult(requested, differing: partitions, peer, context, replica)
        default: break
        }
    }

    private mutating func compareLeaves(
        _ hashes: [UInt64], _ peer: NodeID, _ salt: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let tree = merkleTree(with: peer, salt: salt, context, replica)
        var equal: [Partition] = []
        var partitions: [Partition] = []
        for partition in tree.partitions {
            let branch = Int(partition.number) / MerkleTree.width
            if branch < hashes.count, hashes[branch] == tree.branch(branch) {
                equal.append(partition)
            } else {
                partitions.append(partition)
            }
        }
        recordVerified(equal, peer, context, replica)
        // The roots differed only because of a write in flight, which has since arrived.
        guard !partitions.isEmpty else {
            return scheduleNextComparison(peer, wasInSync: false, context)
        }
        sendComparison(leafMessage(of: partitions, tree, salt), peer, context) {
            .comparing($0)
        }
    }

    /// Queues the partitions that differed in both comparisons for reconciliation, dirty partitions
    /// first.
    private mutating func handleRecheckResult(
        _ requested: [Partition], differing: [Partition], _ peer: NodeID,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let differs = PartitionSet(differing)
        let known = PartitionSet(requested)
        // Skip recovering partitions, which are already being copied in full.
        let confirmed = differs.elements.filter {
            known.contains($0) && replica.state(of: $0, context).countsForQuorum
        }
        recordVerified(requested.filter { !differs.contains($0) }, peer, context, replica)
        guard !confirmed.isEmpty else {
            return scheduleNextComparison(peer, wasInSync: false, context)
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
        startExchanges(context, replica)
    }

    /// Records that the peer's copies of these partitions matched this node's at the time when this
    /// node sent its comparison request.
    private mutating func recordVerified(
        _ partitions: [Partition], _ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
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
        _ peer: NodeID, _ tree: MerkleTree, _ context: NodeContext, _ replica: LocalReplica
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
    private mutating func scheduleNextComparison(
        _ peer: NodeID, wasInSync: Bool, _ context: NodeContext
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

/// Finds the records that differ within partitions whose hashes differ. The peer sends either its
/// full list of record IDs or more and more of a sketch (a compact encoding of that list, in units
/// called coded symbols), until the initiator knows which records each side lacks (rule A2).
extension AntiEntropy {
    /// Starts as many exchanges (sessions that find and transfer differing records) as the
    /// concurrency and pacing limits allow, serving peers round-robin.
    private mutating func startExchanges(_ context: NodeContext, _ replica: LocalReplica) {
        let now = context.now.instant
        let isServing = lastServed.map { now - $0 < .milliseconds(100) } ?? false
        let maxEntries = isServing ? Self.limitsUnderLoad.entries : Self.maxEntries
        let peers = context.peers.all.map(\.id)
        let first = latestPeer.flatMap { peers.firstIndex(of: $0) }.map { $0 + 1 } ?? 0
        for peer in peers[first...] + peers[..<first] {
            while exchanges.count < Self.maxExchanges,
                case .reconciling(let remaining)? = peerStates[peer]?.stage, !remaining.isEmpty
            {
                guard nextExchange <= now else {
                    update(peer) { [nextExchange] in $0.deadline = nextExchange }
                    break
                }
                let group = nextGroup(of: remaining, maxEntries: maxEntries, replica)
                if isServing {
                    let entries = group.reduce(0) { $0 + replica.store.keys(in: $1) }
                    nextExchange = now + Self.limitsUnderLoad.pause * entries
                }
                update(peer) { state in
                    state.stage = .reconciling(Array(remaining.dropFirst(group.count)))
                    state.runningExchanges += 1
                }
                latestPeer = peer
                startExchange(of: group, with: peer, context, replica)
            }
        }
    }

    /// Returns the longest prefix of `partitions` that fits into one exchange, and at least one
    /// partition.
    private func nextGroup(
        of partitions: [Partition], maxEntries limit: Int, _ replica: LocalReplica
    )
        -> [Partition]
    {
        var entries = 0
        let fitting = partitions.prefix { partition in
            entries += replica.store.keys(in: partition)
            return entries <= limit
        }
        return Array(partitions.prefix(max(1, fitting.count)))
    }

    private mutating func startExchange(
        of partitions: [Partition], with peer: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: context.nextID())
        let salt = random.next()
        let span = context.beginTrace("merkle repair", .repair, with: peer)
        span?.set("grepvine.partitions", partitions.count)
        let limit = HybridTimestamp(
            context.now.wall + (.zero - context.configuration.repair.gracePeriod))
        let (entries, digest) = collectEntries(of: partitions, upTo: limit, salt: salt, replica)
        let deadline = context.now.instant + context.timeouts.operation
        context.metrics.antiEntropy.exchanges += 1
        exchanges[id] = AntiEntropyExchange(
            partitions: partitions, limit: limit, decoder: RatelessIBLTDecoder(entries.map(\.name)),
            deadline: deadline, span: span)
        invariant(
            exchanges.count <= Self.maxExchanges, rule: "W6",
            "\(exchanges.count) exchanges are running")
        snapshots[id] = ExchangeSnapshot(
            salt: salt, partitions: PartitionSet(partitions), entries: entries, deadline: deadline)
        let expected = peerStates[peer]?.expectedDifferences(in: partitions.count) ?? 0
        let message = SketchMessage.open(
            SketchMessage.OpenRequest(
                partitions: partitions, salt: salt, limit: limit, entryCount: UInt32(entries.count),
                digest: digest, expectedDifferences: UInt32(expected)))
        send(message, in: id, context)
    }

    /// Returns a summary entry for each record of the partitions with a timestamp up to `limit`,
    /// sorted by entry ID, and the combined digest of these records.
    private func collectEntries(
        of partitions: [Partition], upTo limit: HybridTimestamp, salt: UInt64,
        _ replica: LocalReplica
    ) -> ([AntiEntropyEntry], PartitionDigest) {
        var entries: [AntiEntropyEntry] = []
        var digest = PartitionDigest.empty
        for partition in partitions {
            digest.formSum(
                with: replica.store.entries(of: partition, upTo: limit, salt: salt, into: &entries))
        }
        costlyInvariant(
            entries.allSatisfy { $0.clock <= limit }, rule: "A3",
            "an exchange compares writes after \(limit), which may be in flight")
        entries.sort { $0.name < $1.name }
        return (entries, digest)
    }

    /// Sends a message of an exchange and adds its size to the metrics.
    func send<Message: DecodablePeerMessage>(
        _ message: Message, in id: AntiEntropyExchangeID, _ context: NodeContext
    ) {
        let body = message.encoded()
        context.metrics.antiEntropy.sketchedBytes += UInt64(FrameHeader.size + body.count)
        let outer = context.enter(exchanges[id].map(\.span) ?? context.currentSpan)
        defer { context.enter(outer) }
        _ = context.send(Message.kind, id.number, body, to: id.peer)
    }

    /// Handles a peer's request to start reconciling partitions, or to send more of the sketch from
    /// which the peer decodes which records differ.
    package mutating func handleSketch(
        _ message: SketchMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        let reply: SketchReplyMessage
        switch message {
        case .open(let opening): reply = openExchange(opening, id, context, replica)
        case .more(let count): reply = continueExchange(after: Int(count), id, context)
        }
        send(reply, in: id, context)
    }

    private mutating func openExchange(
        _ opening: SketchMessage.OpenRequest, _ id: AntiEntropyExchangeID,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) -> SketchReplyMessage {
        guard snapshots.count < Self.maxSnapshots, snapshots[id] == nil else {
            return .busy
        }
        let partitions = PartitionSet(opening.partitions).elements
        guard partitions.allSatisfy({ replica.state(of: $0, context).countsForQuorum }) else {
            return .unavailable
        }
        let (entries, digest) = collectEntries(
            of: partitions, upTo: opening.limit, salt: opening.salt, replica)
        guard digest != opening.digest else {
            recordMatch(partitions, upTo: opening.limit, by: id.peer, context, replica)
            return .equal
        }
        let deadline = context.now.instant + context.timeouts.operation * 2
        snapshots[id] = ExchangeSnapshot(
            salt: opening.salt, partitions: PartitionSet(partitions), entries: entries,
            deadline: deadline)
        cedePartitions(opening.partitions, to: id.peer, context)
        return nextSymbols(
            after: 0, theirs: Int(opening.entryCount), expected: Int(opening.expectedDifferences),
            id)
    }

    /// Returns a time before which all writes have timestamps up to `limit`, even those from a node
    /// with a fast clock; nil if the cluster time is unknown.
    private func time(coveredBy limit: HybridTimestamp, _ context: NodeContext) -> Instant? {
        guard context.time.isKnown else { return nil }
        return context.now.instant - (context.now.wall - limit.wall + VersionClock.tolerance)
    }

    /// Records that both replicas match up to `limit`.
    private mutating func recordMatch(
        _ partitions: [Partition], upTo limit: HybridTimestamp, by peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let time = time(coveredBy: limit, context)
        update(peer) { $0.record(reconciled: partitions, before: time) }
        if let time { replica.recordMatch(partitions, by: peer, at: time, context) }
    }

    /// Removes partitions from this node's queue because the peer is reconciling them. If both
    /// owners find a difference, only one needs to repair it.
    private mutating func cedePartitions(
        _ partitions: [Partition], to peer: NodeID, _ context: NodeContext
    ) {
        guard let state = peerStates[peer], case .reconciling(let remaining) = state.stage,
            !remaining.isEmpty
        else { return }
        let taken = PartitionSet(partitions)
        let retained = remaining.filter { !taken.contains($0) }
        update(peer) { $0.stage = .reconciling(retained) }
        if retained.isEmpty, state.runningExchanges == 0 {
            self.scheduleNextComparison(peer, wasInSync: false, context)
        }
    }

    private mutating func continueExchange(
        after count: Int, _ id: AntiEntropyExchangeID, _ context: NodeContext
    ) -> SketchReplyMessage {
        guard let snapshot = snapshots[id], count <= snapshot.sentSymbols else {
            return .unavailable
        }
        extendDeadlines(id, context)
        return nextSymbols(after: count, theirs: snapshot.entries.count, expected: 0, id)
    }

    /// Returns the next coded symbols of the sketch from which the peer decodes which records
    /// differ, or the full list of record IDs if that is smaller.
    private mutating func nextSymbols(
        after count: Int, theirs: Int, expected: Int, _ id: AntiEntropyExchangeID
    ) -> SketchReplyMessage {
        guard let index = snapshots.index(forKey: id) else {
            invariantFailure("\(id) has no snapshot")
        }
        let entries = snapshots.values[index].entries
        switch ReconciliationEncoding.next(
            ours: entries.count, theirs: theirs, sent: count, expected: expected)
        {
        case .list: return .list(entries.map(\.name))
        case .symbols(let total):
            return .symbols(
                snapshots.values[index].symbols(from: count, to: total),
                first: UInt32(count), entries: UInt32(entries.count))
        }
    }

    /// Handles the peer's reply in an exchange that this node initiated.
    package mutating func handleSketchReply(
        _ message: SketchReplyMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        guard var exchange = exchanges[id], var decoder = exchange.decoder else { return }
        let keys = replica.store.liveKeys
        defer {
            invariant(
                replica.store.liveKeys == keys, rule: "A2",
                "a comparison has changed the keys, although no record was transferred")
        }
        extendDeadlines(id, context)
        if message == .equal {
            recordMatch(exchange.partitions, upTo: exchange.limit, by: peer, context, replica)
        }
        switch message {
        case .equal, .busy, .unavailable:
            exchanges[id]?.peerMayHaveState = false
            finish(id, context, replica)
        case .list(let entryIDs):
            let entries = snapshots[id]?.entries.map(\.name) ?? []
            let difference = ReconciliationEncoding.difference(entries, entryIDs.sorted())
            // The exception is for two local records whose IDs collide.
            costlyInvariant(
                Set(entryIDs).isDisjoint(with: difference.ours)
                    || Set(entries).count < entries.count,
                rule: "A2", "the peer is offered a record that it has listed")
            startTransfer(id, ours: difference.ours, theirs: difference.theirs, context, replica)
        case .symbols(let symbols, let first, _):
            guard Int(first) == decoder.count, !symbols.isEmpty else { return }
            decoder.add(symbols)
            if decoder.hasFailed { return finish(id, context, replica) }
            if decoder.isComplete {
                return startTransfer(
                    id, ours: decoder.ours, theirs: decoder.theirs, context, replica)
            }
            exchange.decoder = decoder
            exchange.deadline = context.now.instant + context.timeouts.operation
            exchanges[id] = exchange
            send(SketchMessage.more(UInt32(decoder.count)), in: id, context)
        }
    }

    /// Starts the record transfer once the set difference is known: offers the peer the entries
    /// that it lacks, and fetches the entries that this node lacks.
    private mutating func startTransfer(
        _ id: AntiEntropyExchangeID, ours: [UInt64], theirs: [UInt64], _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        context.metrics.antiEntropy.differences += UInt64(ours.count + theirs.count)
        exchanges[id]?.span?.set("grepvine.differences", ours.count + theirs.count)
        let partitions = exchanges[id]?.partitions.count ?? 1
        update(id.peer) {
            $0.recordDifferences(ours.count + theirs.count, in: partitions)
        }
        if context.configuration.plantedBugs.contains(.absenceDeletes) {
            deleteMissingOnPeer(ours, id, replica)
        }
        let offered = Array(ours.prefix(AntiEntropyFetchMessage.maxEntries))
        exchanges[id]?.decoder = nil
        exchanges[id]?.isOffering = !offered.isEmpty
        exchanges[id]?.isFetching = !theirs.isEmpty
        if !offered.isEmpty {
            send(AntiEntropyOfferMessage(entryIDs: offered), in: id, context)
        }
        if !theirs.isEmpty {
            let partitions = PartitionSet(exchanges[id]?.partitions ?? [])
            fetch(theirs, of: partitions, id, context, replica)
        } else if offered.isEmpty {
            finish(id, context, replica)
        }
    }

    /// Planted bug: deletes local records because the peer lacks them.
    private mutating func deleteMissingOnPeer(
        _ entryIDs: [UInt64], _ id: AntiEntropyExchangeID, _ replica: LocalReplica
    ) {
        guard let snapshot = snapshots[id] else { return }
        for entry in entryIDs.compactMap({ snapshot.entry(withID: $0) }) {
            guard let stored = replica.store.find(entry, salt: snapshot.salt),
                let record = replica.store.original(of: stored)?.record
            else { continue }
            replica.removeWithoutTombstone(record, entry.hash)
        }
    }

    /// Ends an exchange that this node initiated, whether or not it succeeded.
    mutating func finish(
        _ id: AntiEntropyExchangeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let exchange = exchanges.removeValue(forKey: id) else { return }
        snapshots[id] = nil
        fetches.cancel(context) { $0.exchange == id }
        if exchange.peerMayHaveState {
            let outer = context.enter(exchange.span)
            send(AntiEntropyFetchMessage.done, in: id, context)
            context.enter(outer)
        }
        exchange.span?.end(exchange.deadline <= context.now.instant ? .timedOut : nil)
        let time = time(coveredBy: exchange.limit, context)
        update(id.peer) { state in
            state.runningExchanges = max(0, state.runningExchanges - 1)
            state.result.combine(exchange.result)
            if exchange.isComplete { state.record(reconciled: exchange.partitions, before: time) }
        }
        startExchanges(context, replica)
        guard let state = peerStates[id.peer], state.runningExchanges == 0,
            case .reconciling(let remaining) = state.stage, remaining.isEmpty
        else { return }
        // If this node's or the peer's store is full, comparing again soon would not help, so back
        // off as if the replicas were in sync.
        scheduleNextComparison(id.peer, wasInSync: state.result == .storeFull, context)
        // Nothing reports that space was freed, so that backoff stays short.
        if state.result == .storeFull {
            let latest = context.now.instant + context.configuration.repair.interval * 8
            update(id.peer) { $0.deadline = min($0.deadline, latest) }
        }
        // Compare again soon to verify the transfer.
        guard state.result == .merged else { return }
        let soon = context.now.instant + context.configuration.repair.gracePeriod
        update(id.peer) { state in
            state.schedule.expedite(soon)
            state.deadline = state.schedule.next
        }
    }

    private mutating func extendDeadlines(_ id: AntiEntropyExchangeID, _ context: NodeContext) {
        let deadline = context.now.instant + context.timeouts.operation
        exchanges[id]?.deadline = deadline
        snapshots[id]?.deadline = deadline + context.timeouts.operation
    }

    /// Removes the snapshots, fetches and exchanges that have timed out.
    private mutating func expireExchanges(_ context: NodeContext, _ replica: LocalReplica) {
        snapshots = snapshots.filter { $1.deadline > context.linkTime(of: $0.peer) }
        // The exchange of a fetch that is dropped here expires as incomplete.
        while fetches.takeOverdue(context) != nil {}
        for (id, exchange) in exchanges.sorted(by: { $0.key < $1.key })
        where exchange.deadline <= context.linkTime(of: id.peer) {
            finish(id, context, replica)
        }
    }
}

/// Record transfer of an exchange. Each side pulls the records that it lacks, newest first. It
/// requests a page only after merging the previous one, and when `RecordTransfer` allows (rule A2).
extension AntiEntropy {
    private mutating func fetch(
        _ entryIDs: [UInt64], of partitions: PartitionSet, _ id: AntiEntropyExchangeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let fetch = AntiEntropyFetch(exchange: id, entryIDs: entryIDs, partitions: partitions)
        // Both owners number their exchanges, so the peer may have used the same number.
        fetches.cancel(context) { $0.exchange == id }
        fetches.enqueue(fetch, hasBegun: false, context)
        requestPages(context, replica)
    }

    /// Requests the next page of each fetch whose turn has come.
    private mutating func requestPages(_ context: NodeContext, _ replica: LocalReplica) {
        while var fetch = fetches.takeReady(context) {
            var message = AntiEntropyFetchMessage.next
            if fetch.startsNewBatch {
                let batch = Array(fetch.entryIDs.prefix(AntiEntropyFetchMessage.maxEntries))
                fetch.entryIDs.removeFirst(batch.count)
                message = .first(
                    batch, HorizonList(fetch.partitions.elements, in: replica.horizons))
            }
            fetches.recordRequest(fetch.exchange.number, for: fetch, context)
            extendDeadlines(fetch.exchange, context)
            send(message, in: fetch.exchange, context)
        }
    }

    /// Starts fetching the entries that the initiator of an exchange offers.
    package mutating func handleOffer(
        _ message: AntiEntropyOfferMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        guard let snapshot = snapshots[id], !fetches.contains(where: { $0.exchange == id }),
            exchanges[id] == nil, !message.entryIDs.isEmpty
        else { return }
        fetch(message.entryIDs, of: snapshot.partitions, id, context, replica)
    }

    /// Serves a page of records to the peer, or handles the end of its fetch or of the exchange.
    package mutating func handleFetch(
        _ message: AntiEntropyFetchMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let id = AntiEntropyExchangeID(peer: peer, number: request)
        switch message {
        case .done:
            snapshots[id] = nil
            fetches.cancel(context) { $0.exchange == id }
            return
        case .ended(let result):
            exchanges[id]?.result.combine(result)
            exchanges[id]?.isOffering = false
            return finishIfDone(id, context, replica)
        case .first(let entryIDs, let horizons):
            // Adopt the peer's purge horizons before reading any records from the store.
            replica.adoptHorizons(horizons, context)
            snapshots[id]?.setRequested(entryIDs)
            costlyInvariant(
                Set(entryIDs).isSuperset(of: snapshots[id]?.requested.map(\.name) ?? []),
                rule: "A2", "the peer is sent a record that it has not requested")
        case .next: break
        }
        guard snapshots[id] != nil else {
            return sendPage(.unknownExchange, [], id, context, replica)
        }
        extendDeadlines(id, context)
        let records = nextPage(id, context, replica)
        let isLast = snapshots[id]?.hasRequested == false
        sendPage(isLast ? .last : .page, records, id, context, replica)
    }

    private mutating func sendPage(
        _ status: AntiEntropyFetchReplyMessage.Status, _ records: [UInt8],
        _ id: AntiEntropyExchangeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        context.metrics.antiEntropy.sentBytes += UInt64(records.count)
        let horizons = HorizonList(snapshots[id]?.partitions.elements ?? [], in: replica.horizons)
        let body = AntiEntropyFetchReplyMessage(status: status, horizons: horizons).encoded(
            with: records)
        _ = context.send(.fetchReply, id.number, body, to: id.peer)
    }

    /// Encodes one page of the requested records that still exist. The first record is included
    /// even if it exceeds the page size.
    private mutating func nextPage(
        _ id: AntiEntropyExchangeID, _ context: NodeContext, _ replica: LocalReplica
    ) -> [UInt8] {
        var records: [UInt8] = []
        guard let salt = snapshots[id]?.salt else { invariantFailure("\(id) has no snapshot") }
        let maxBytes = TransferKind.repair.pageBytes(context)
        if replica.store.hasColdValues {
            // Prefetch the page's cold values, so that the disk reads run in parallel.
            for entry in snapshots[id]?.upcomingRequested ?? [] {
                replica.store.find(entry, salt: salt)?.fetch()
            }
        }
        var corrupt: [GrepvineKey] = []
        defer { replica.dropCorrupt(corrupt, context) }
        while let entry = snapshots[id]?.popRequested() {
            guard let stored = replica.store.find(entry, salt: salt) else { continue }
            guard let record = replica.store.original(of: stored) else {
                corrupt.append(GrepvineKey(Array(stored.key)))
                continue
            }
            if !records.isEmpty, records.count + record.size > maxBytes {
                snapshots[id]?.requeue(entry)
                break
            }
            records.append(contentsOf: record.encoded)
        }
        return records
    }

    /// Merges a received page of records, then requests the next page or ends the fetch.
    package mutating func handleFetchReply(
        _ body: UnsafeRawBufferPointer, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (message, records) = AntiEntropyFetchReplyMessage.decode(body),
            var fetch = fetches.takeAnswered(request, from: peer, bytes: records.count, context)
        else { return }
        defer { requestPages(context, replica) }
        context.metrics.antiEntropy.receivedBytes += UInt64(records.count)
        // A former owner's page may hold a write that was reported as not applied since (rule C6).
        guard let topology = context.topology,
            fetch.partitions.elements.allSatisfy({ topology.isOwner(peer, of: $0) })
        else { return endFetch(fetch, context, replica) }
        replica.adoptHorizons(message.horizons, context)
        let admission = replica.admission(ofRepairs: records.count)
        guard
            let merged = replica.mergeCopies(
                records, from: message.horizons, admission: admission,
                accepts: { fetch.partitions.contains($0) }, context)
        else {
            context.metrics.invalidFrames += 1
            return endFetch(fetch, context, replica)
        }
        context.metrics.antiEntropy.applied += UInt64(merged.accepted)
        EvictionExchange.send(merged.evictionNotices, to: peer, context)
        fetch.result.combine(merged.result)
        // The store is full, so the remaining records would be rejected too. After an absence,
        // however, they include the tombstones of evictions, which make room.
        if merged.result == .storeFull, !replica.evictionRole.isDeferring {
            return endFetch(fetch, context, replica)
        }
        switch message.status {
        case .page: fetch.startsNewBatch = false
        case .last where !fetch.entryIDs.isEmpty: fetch.startsNewBatch = true
        case .last: return endFetch(fetch, context, replica)
        case .unknownExchange:
            exchanges[fetch.exchange]?.isCutShort = true
            return endFetch(fetch, context, replica)
        }
        fetches.enqueue(fetch, hasBegun: true, context)
    }

    private mutating func endFetch(
        _ fetch: AntiEntropyFetch, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let id = fetch.exchange
        guard exchanges[id] != nil else {
            // The peer initiated the exchange and is waiting for the result.
            send(AntiEntropyFetchMessage.ended(fetch.result), in: id, context)
            return
        }
        exchanges[id]?.result.combine(fetch.result)
        exchanges[id]?.isFetching = false
        finishIfDone(id, context, replica)
    }

    private mutating func finishIfDone(
        _ id: AntiEntropyExchangeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let exchange = exchanges[id], exchange.decoder == nil, !exchange.isFetching,
            !exchange.isOffering
        else { return }
        finish(id, context, replica)
    }
}

/// Reports that `owner` has missed writes in the given partitions. A coordinator sends it to that
/// owner and, for partitions that the coordinator does not own, to the other owners.
package struct ReplicaBehindMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.behind
    package static let layout = WireLayout(Self.init, \.owner, \.partitions)

    var owner: NodeID
    var partitions: PartitionSet
}

/// Handling of owners that missed writes. A coordinator that does not own a partition cannot repair
/// it, so it notifies the other owners (rule H1).
extension AntiEntropy {
    /// Notifies the other owners of a partition that one owner has missed writes in it, for each
    /// case listed in `unreportedLag`. Reports that could not be sent to any owner are kept for the
    /// next call.
    private mutating func reportLaggingOwners(_ context: NodeContext) {
        for lagging in unreportedLag.keys.sorted() {
            var recipients: [NodeID: PartitionSet] = [:]
            for partition in unreportedLag[lagging]?.elements ?? [] {
                let owners = context.topology?.owners(of: partition) ?? []
                guard owners.contains(lagging), owners.count > 1 else {
                    unreportedLag[lagging]?.remove(partition)
                    continue
                }
                for owner in owners where owner != lagging {
                    recipients[owner, default: PartitionSet()].insert(partition)
                }
            }
            for owner in recipients.keys.sorted() {
                guard let partitions = recipients[owner] else { continue }
                let message = ReplicaBehindMessage(owner: lagging, partitions: partitions)
                if context.send(message, 0, to: owner) {
                    unreportedLag[lagging]?.subtract(partitions)
                }
            }
            if unreportedLag[lagging]?.isEmpty == true { unreportedLag[lagging] = nil }
        }
    }

    package mutating func handleBehind(
        _ message: ReplicaBehindMessage, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard message.owner != context.id else {
            for partition in message.partitions.elements where context.isOwner(of: partition) {
                replica.markBehind(partition, context)
            }
            // Writes that this node rejected, for lack of memory or in a move, show no absence.
            let mayHaveRejected = replica.evictionRole.isCatchingUp || context.topology?.plan != nil
            if !mayHaveRejected { replica.recordAbsence(context) }
            return replica.partitions.missed.compareSoon()
        }
        for partition in message.partitions.elements where context.isOwner(of: partition) {
            markDirty(partition, at: message.owner, context)
        }
    }
}

/// Schedules the scrub of one partition at a time, spread evenly over the scrub period (a day by
/// default). A scrub verifies checksums and recomputes the digest from the stored records
/// (rule A3).
struct ScrubSchedule {
    private(set) var partition = Partition(number: 0)
    private(set) var due: Instant
    private let interval: Duration

    init(period: Duration, now: Instant) {
        interval = max(
            .milliseconds(1), .nanoseconds(period.wholeNanoseconds / Int64(Partition.count)))
        due = now + interval
    }

    /// Returns the next partition to scrub, or nil if none is due.
    mutating func next(now: Instant) -> Partition? {
        guard due <= now else { return nil }
        defer { partition = Partition(number: (partition.number + 1) % UInt16(Partition.count)) }
        // Do not catch up in a burst after the process was paused.
        due = now + interval
        return partition
    }
}

/// Manual repair requests and the status report of `grepvine repair`.
extension AntiEntropy {
    /// Handles an operator's repair request, and starts comparisons if it asks for them. Returns a
    /// failure if this node does not own the requested partition.
    package mutating func start(_ request: RepairRequest, _ context: NodeContext)
        -> GrepvineError?
    {
        if let partition = request.partition, !context.isOwner(of: partition) {
            let text = "this node is not an owner of partition \(partition.number)"
            return GrepvineError.notApplied(.notOwner, text)
        }
        guard request.startsRepair else { return nil }
        if let partition = request.partition {
            markDirty(partition, context)
        } else {
            compareNow(context)
        }
        return nil
    }

    package func report(
        of partition: Partition?, _ context: NodeContext, _ replica: LocalReplica
    ) -> RepairReport {
        var report = RepairReport()
        var ages: [Duration?] = []
        var verifiedAges: [Duration?] = []
        let states = peerStates.values
        for shared in sharedPartitions(context) where partition.map({ $0 == shared }) ?? true {
            report.partitions += 1
            if replica.state(of: shared, context).isRecovering { report.recovering += 1 }
            if states.contains(where: { $0.dirty.contains(shared) }) { report.dirty += 1 }
            if states.contains(where: { $0.differing.contains(shared) }) { report.differing += 1 }
            verifiedAges.append(age(of: shared, context) { $0.verifiedAt })
            let owners = context.topology?.establishedOwners(of: shared) ?? []
            if owners.contains(where: { !context.isReachable($0) }) {
                report.unreachable += 1
            } else {
                ages.append(age(of: shared, context) { $0.inSyncAt })
            }
        }
        report.maxTimeSinceInSync = Self.oldest(ages)
        report.maxTimeSinceReplicated = Self.oldest(verifiedAges)
        report.running = inProgressCount
        report.rounds = context.metrics.antiEntropy.rounds
        report.exchanges = context.metrics.antiEntropy.exchanges
        report.differences = context.metrics.antiEntropy.differences
        report.applied = context.metrics.antiEntropy.applied
        report.sentBytes = context.metrics.antiEntropy.sentBytes
        report.receivedBytes = context.metrics.antiEntropy.receivedBytes
        return report
    }

    /// Counts the partitions in which this node may hold a value that another owner had replaced
    /// before `time`: those that await a reachable owner, and those that await an unreachable one.
    func reconciliation(
        since time: Instant, _ context: NodeContext, _ replica: LocalReplica
    ) -> (pending: Int, unreachable: Int) {
        var counts = (pending: 0, unreachable: 0)
        for partition in Partition.all where replica.store.keys(in: partition) > 0 {
            let owners = context.topology?.establishedOwners(of: partition) ?? []
            let awaited = owners.filter {
                $0 != context.id
                    && peerStates[$0]?.reconciledAt[Int(partition.number)] ?? .start <= time
            }
            if awaited.contains(where: { context.isReachable($0) }) {
                counts.pending += 1
            } else if !awaited.isEmpty {
                counts.unreachable += 1
            }
        }
        return counts
    }

    private func sharedPartitions(_ context: NodeContext) -> [Partition] {
        guard let topology = context.topology, topology.maxOwnersPerPartition > 1 else { return [] }
        // Anti-entropy leaves out the destination of a move, which catches up by itself (rule M3).
        return topology.partitions(ownedBy: context.id).filter(context.isEstablishedOwner)
    }

    private static func oldest(_ ages: [Duration?]) -> Duration? {
        ages.contains(nil) ? nil : ages.compactMap(\.self).max() ?? .zero
    }

    private func age(
        of partition: Partition, _ context: NodeContext,
        _ times: (AntiEntropyPeerState) -> [Instant?]
    ) -> Duration? {
        var oldest = context.now.instant
        for owner in context.topology?.establishedOwners(of: partition) ?? []
        where owner != context.id {
            guard let time = peerStates[owner].flatMap({ times($0)[Int(partition.number)] })
            else { return nil }
            oldest = min(oldest, time)
        }
        return .milliseconds((context.now.instant - oldest).wholeMilliseconds)
    }
}
