import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Partitions that are copied whole from other owners, because this node lost its memory.
struct Recovery {
    /// One partition that is being read from one co-owner.
    struct Pull {
        var partition: Partition
        var peer: NodeID
        var cursor: UInt64 = 0
        let began: Instant
        var deadline: Instant
        var triesLeft = 4
        /// Every record so far could be merged.
        var isWhole = true
        /// Hashes of the keys copied so far.
        var names: Set<UInt64> = []
    }

    struct Exchange: Hashable {
        var partition: Partition
        var peer: NodeID
    }

    /// When to try again what is left to copy.
    var nextRound = Instant.distantFuture
    /// A write that an earlier life of this node acknowledged may reach its level with owners that
    /// take it only now, until its coordinator gives it up. What is copied before then is of use,
    /// but only what is copied afterwards shows that nothing is missing (R5).
    let settled: Instant
    /// Whether other owners had lost nothing when they were first heard. Later they may have filled
    /// one another with what little there was.
    private(set) var firstWords: [NodeID: Bool] = [:]
    private(set) var queue: [Exchange] = []
    private var queued: Set<Exchange> = []
    var active: [UInt64: Pull] = [:]

    static let parallelPulls = 8
    static let pageBytes = 256 << 10

    /// - Parameter settled: when nothing is under way any more that an earlier life of this node
    ///   took part in.
    init(settled: Instant) { self.settled = settled }

    mutating func heard(_ peer: NodeID, isWhole: Bool) {
        if firstWords[peer] == nil { firstWords[peer] = isWhole }
    }

    mutating func forgetFirstWords() { firstWords = [:] }

    /// Adds a pull unless it waits already. The queue is bounded by partitions × owners.
    mutating func enqueue(_ partition: Partition, from peer: NodeID) {
        let task = Exchange(partition: partition, peer: peer)
        guard !active.values.contains(where: { $0.partition == partition && $0.peer == peer }),
            queued.insert(task).inserted
        else { return }
        queue.append(task)
    }

    /// The next pull to start, when one may.
    mutating func next() -> Exchange? {
        guard active.count < Self.parallelPulls, !queue.isEmpty else { return nil }
        let task = queue.removeFirst()
        queued.remove(task)
        return task
    }

    /// What was read of the partition so far is forgotten, so pages of it show nothing any more.
    mutating func restart(_ partition: Partition) {
        active = active.filter { $0.value.partition != partition }
    }

    /// Forgets everything that waits for or is read from `peer`.
    mutating func drop(_ peer: NodeID) {
        queue.removeAll { $0.peer == peer }
        queued = Set(queue)
        active = active.filter { $0.value.peer != peer }
    }

    var waiting: Int { queue.count + active.count }
}

/// A node that lost its memory copies its partitions from the other owners, page by page (R5).
extension Recovery {
    /// Every answer of this node is worth nothing to read quorums until it has reconciled.
    mutating func start(_ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard let topology = context.topology else { return }
        replica.partitions.beginRecovery(ofAllIn: topology, as: context.id)
        forgetFirstWords()
        guard replica.unsynced > 0 else { return sayRecovered(&context, replica) }
        context.log(.info, "recovery-started", ["partitions": .count(replica.unsynced)])
        goOn(&context, replica)
        context.events.append(.metadata)
    }

    /// Follows a topology that this node has just adopted.
    mutating func adopt(
        _ new: Topology, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        let isFirst = !replica.partitions.hasTopology
        replica.partitions.adopt(new, as: context.id)
        if isFirst {
            // The cluster knew another life of this node, whose memory is gone (R5) unless it was
            // on the disk. Its boot epoch may have been higher, when the wall clock was set back in
            // between.
            if new.member(context.id)?.bootEpoch != context.bootEpoch {
                if replica.persistence.isWhole {
                    replica.noteAbsence(context)
                } else {
                    start(&context, &replica)
                }
            }
        } else {
            goOn(&context, replica)
        }
    }

    mutating func goOn(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        guard replica.unsynced > 0 else { return }
        nextRound = min(nextRound, context.now.instant + context.configuration.repair.interval)
        // At the latest when it is worth something.
        if context.now.instant < settled { context.timers.add(.recovery, due: settled) }
        let linked = context.peers.all.filter(\.isLinked).map(\.id)
        for exchange in replica.partitions.pendingCopies(limit: 4096, isReachable: linked.contains)
        {
            enqueue(exchange.partition, from: exchange.peer)
        }
        startPulls(&context, replica)
    }

    /// Tries what is left once more.
    mutating func retry(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        nextRound =
            replica.unsynced > 0
            ? context.now.instant + context.configuration.repair.interval : .distantFuture
        goOn(&context, replica)
    }

    mutating func startPulls(_ context: inout NodeContext, _ replica: borrowing LocalReplica) {
        while let task = next() {
            let pull = Pull(
                partition: task.partition, peer: task.peer, began: context.now.instant,
                deadline: context.now.instant + context.timeouts.retry)
            continuePull(pull, context.nextID(), &context, replica)
        }
    }

    private mutating func continuePull(
        _ pull: Pull, _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        var pull = pull
        pull.deadline = context.now.instant + context.timeouts.retry
        active[id] = pull
        context.timers.add(.pull(id), due: pull.deadline)
        let message = PullMessage(
            partition: pull.partition, cursor: pull.cursor,
            digest: replica.store.digest(of: pull.partition),
            mark: replica.fenceTable[pull.partition]
        )
        _ = context.send(message, id, to: pull.peer)
    }

    /// No page came: ask again a few times, then leave it to the next round.
    mutating func pullDue(
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard var pull = active[id], pull.deadline <= context.now.instant else { return }
        active[id] = nil
        guard pull.triesLeft > 0, context.peers[pull.peer]?.isLinked == true else {
            return startPulls(&context, replica)
        }
        pull.triesLeft -= 1
        continuePull(pull, context.nextID(), &context, replica)
    }

    /// A co-owner wants a page of a partition.
    mutating func onPull(
        _ message: PullMessage, _ request: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.isOwner(of: message.partition) else {
            let body = PullReplyMessage(.notOwner, mark: .none).encoded()
            _ = context.send(.pullReply, request, body, to: peer)
            return
        }
        // What a program has decided must be here first: who has lost his memory does not know that
        // others wait for it. He asks again.
        let timeouts = context.timeouts
        if replica.promises.isUndecided(
            message.partition, after: context.now.instant - timeouts.operation * 3,
            before: context.now.instant - timeouts.retry * 2)
        {
            return
        }
        replica.learn(message.mark, of: message.partition, &context)
        let mark = replica.fenceTable[message.partition]
        let isRecovering = replica.state(of: message.partition, context).isRecovering
        if message.cursor == 0, replica.store.digest(of: message.partition) == message.digest {
            let body = PullReplyMessage(
                .equal, isRecovering: isRecovering, mark: mark,
                evictions: evictions(of: message.partition, replica)
            ).encoded()
            _ = context.send(.pullReply, request, body, to: peer)
            return
        }
        var records: [UInt8] = []
        var damaged: [Key] = []
        if replica.store.hasColdValues {
            // The disk does many at once.
            var size = 0
            _ = replica.store.scan(from: message.cursor, in: message.partition) { record in
                record.fetch()
                size += record.size
                return size < Self.pageBytes
            }
        }
        let next = replica.store.scan(from: message.cursor, in: message.partition) { record in
            if record.isWholeSound {
                records.append(contentsOf: record.encoded)
            } else {
                damaged.append(Key(Array(record.key)))
            }
            return records.count < Self.pageBytes
        }
        replica.drop(damaged, &context)
        context.metrics.syncBytes += UInt64(records.count)
        let body = PullReplyMessage(
            .page, next: next, isRecovering: isRecovering, mark: mark,
            evictions: next == nil ? evictions(of: message.partition, replica) : EvictionList()
        ).encoded(with: records)
        _ = context.send(.pullReply, request, body, to: peer)
    }

    private func evictions(of partition: Partition, _ replica: borrowing LocalReplica)
        -> EvictionList
    {
        let known = replica.store.evictions(of: partition)
        return EvictionList(floor: known.floor, entries: known.entries)
    }

    /// A page came. Every record goes through the one door, so a page can be merged twice.
    mutating func onPullReply(
        _ body: UnsafeRawBufferPointer, _ id: UInt64, from peer: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard var pull = active[id], pull.peer == peer,
            let (message, records) = PullReplyMessage.decode(body)
        else { return }
        active[id] = nil
        if message.status != .notOwner { heard(peer, isWhole: !message.isRecovering) }
        // What came before this page, or was compared, is not here any more.
        if replica.learn(message.mark, of: pull.partition, &context) {
            return startPulls(&context, replica)
        }
        if message.status == .page {
            guard
                let merged = replica.mergeCopies(
                    records, from: MarkList(pull.partition, message.mark), naming: true,
                    accepts: { $0 == pull.partition }, &context)
            else {
                context.metrics.invalidFrames += 1
                return startPulls(&context, replica)
            }
            context.metrics.recordsSynced += UInt64(merged.accepted)
            pull.isWhole = pull.isWhole && merged.isWhole
            pull.names.formUnion(merged.names)
            if let next = message.next {
                pull.cursor = next
                pull.triesLeft = 4
                return continuePull(pull, context.nextID(), &context, replica)
            }
        }
        learnEvictions(message, &pull, &context, &replica)
        if message.status != .notOwner, pull.isWhole {
            copied(pull, isWhole: !message.isRecovering, &context, &replica)
        }
        startPulls(&context, replica)
    }

    /// The peer has told all that it holds, and tells what it let go of.
    private mutating func learnEvictions(
        _ message: PullReplyMessage, _ pull: inout Pull, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard context.clock.observe(message.evictions.latest, at: context.now.wall) else {
            pull.isWhole = false
            return
        }
        replica.learn(
            message.evictions, of: pull.partition,
            holding: message.status == .page ? pull.names : nil)
    }

    /// Everything that the peer holds of a partition is merged here. `isWhole`: it is in sync.
    private mutating func copied(
        _ pull: Pull, isWhole: Bool, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        guard replica.unsynced > 0 else { return }
        if pull.began >= settled {
            replica.partitions.copied(pull.partition, from: pull.peer, peerIsInSync: isWhole)
        } else if context.now.instant >= settled {
            enqueue(pull.partition, from: pull.peer)
        }
        guard replica.unsynced == 0 else { return }
        sayRecovered(&context, replica)
        context.events.append(.metadata)
    }

    /// When all owners were started anew, what they held is gone, and somebody should hear of it.
    private mutating func sayRecovered(
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let documents = LogValue.count(replica.store.statistics.liveKeys)
        guard !replica.isPersistent, !firstWords.values.contains(true) else {
            return context.log(.info, "recovery-finished", ["documents": documents])
        }
        context.log(
            .warning, "recovery-finished",
            [
                "documents": documents,
                "hint": .text(
                    "no other owner had kept its data: records live in memory, and all owners were"
                        + " started anew. Restart nodes one after the other, each when the one"
                        + " before is ready"),
            ])
    }
}
