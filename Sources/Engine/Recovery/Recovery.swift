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
    mutating func start(_ ground: inout Ground) {
        guard let topology = ground.topology else { return }
        ground.recoveryTracker = RecoveryTracker(
            node: ground.id, topology: topology, isRecovering: true)
        forgetFirstWords()
        guard ground.unsynced > 0 else { return sayRecovered(&ground) }
        ground.log(.info, "recovery-started", ["partitions": .count(ground.unsynced)])
        goOn(&ground)
        ground.events.append(.metadata)
    }

    /// Follows a topology that this node has just adopted.
    mutating func adopt(_ new: Topology, _ ground: inout Ground) {
        if ground.recoveryTracker == nil {
            ground.recoveryTracker = RecoveryTracker(
                node: ground.id, topology: new, isRecovering: false)
            // The cluster knew another life of this node, whose memory is gone (R5) unless it was
            // on the disk. Its boot epoch may have been higher, when the wall clock was set back in
            // between.
            if new.member(ground.id)?.bootEpoch != ground.bootEpoch {
                if ground.keeping.isWhole { ground.noteAbsence() } else { start(&ground) }
            }
        } else {
            ground.recoveryTracker?.adopt(new)
            ground.missed.forget { !new.isOwner(ground.id, of: $0) }
            goOn(&ground)
        }
    }

    mutating func goOn(_ ground: inout Ground) {
        guard let recovery = ground.recoveryTracker, ground.unsynced > 0 else { return }
        nextRound = min(nextRound, ground.now.instant + ground.configuration.repair.interval)
        // At the latest when it is worth something.
        if ground.now.instant < settled { ground.deadlines.add(.recovery, due: settled) }
        let linked = ground.peers.all.filter(\.isLinked).map(\.id)
        for exchange in recovery.pending(limit: 4096, isReachable: linked.contains) {
            enqueue(exchange.partition, from: exchange.peer)
        }
        startPulls(&ground)
    }

    /// Tries what is left once more.
    mutating func retry(_ ground: inout Ground) {
        nextRound =
            ground.unsynced > 0
            ? ground.now.instant + ground.configuration.repair.interval : .distantFuture
        goOn(&ground)
    }

    mutating func startPulls(_ ground: inout Ground) {
        while let task = next() {
            let pull = Pull(
                partition: task.partition, peer: task.peer, began: ground.now.instant,
                deadline: ground.now.instant + ground.timeouts.retry)
            continuePull(pull, ground.nextID(), &ground)
        }
    }

    private mutating func continuePull(_ pull: Pull, _ id: UInt64, _ ground: inout Ground) {
        var pull = pull
        pull.deadline = ground.now.instant + ground.timeouts.retry
        active[id] = pull
        ground.deadlines.add(.pull(id), due: pull.deadline)
        let message = PullMessage(
            partition: pull.partition, cursor: pull.cursor,
            digest: ground.store.digest(of: pull.partition), mark: ground.fenceTable[pull.partition]
        )
        _ = ground.send(message, id, to: pull.peer)
    }

    /// No page came: ask again a few times, then leave it to the next round.
    mutating func pullDue(_ id: UInt64, _ ground: inout Ground) {
        guard var pull = active[id], pull.deadline <= ground.now.instant else { return }
        active[id] = nil
        guard pull.triesLeft > 0, ground.peers[pull.peer]?.isLinked == true else {
            return startPulls(&ground)
        }
        pull.triesLeft -= 1
        continuePull(pull, ground.nextID(), &ground)
    }

    /// A co-owner wants a page of a partition.
    mutating func onPull(
        _ message: PullMessage, _ request: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        guard ground.isOwner(of: message.partition) else {
            let body = PullReplyMessage(.notOwner, mark: .none).encoded()
            _ = ground.send(.pullReply, request, body, to: peer)
            return
        }
        // What a program has decided must be here first: who has lost his memory does not know that
        // others wait for it. He asks again.
        let timeouts = ground.timeouts
        if ground.promises.isUndecided(
            message.partition, after: ground.now.instant - timeouts.operation * 3,
            before: ground.now.instant - timeouts.retry * 2)
        {
            return
        }
        ground.learn(message.mark, of: message.partition)
        let mark = ground.fenceTable[message.partition]
        let isRecovering = !ground.isInSync(message.partition)
        if message.cursor == 0, ground.store.digest(of: message.partition) == message.digest {
            let body = PullReplyMessage(
                .equal, isRecovering: isRecovering, mark: mark,
                evictions: evictions(of: message.partition, ground)
            ).encoded()
            _ = ground.send(.pullReply, request, body, to: peer)
            return
        }
        var records: [UInt8] = []
        var damaged: [Key] = []
        if ground.store.hasColdValues {
            // The disk does many at once.
            var size = 0
            _ = ground.store.scan(from: message.cursor, in: message.partition) { record in
                record.fetch()
                size += record.size
                return size < Self.pageBytes
            }
        }
        let next = ground.store.scan(from: message.cursor, in: message.partition) { record in
            if record.isWholeSound {
                records.append(contentsOf: record.encoded)
            } else {
                damaged.append(Key(Array(record.key)))
            }
            return records.count < Self.pageBytes
        }
        ground.drop(damaged)
        ground.metrics.syncBytes += UInt64(records.count)
        let body = PullReplyMessage(
            .page, next: next, isRecovering: isRecovering, mark: mark,
            evictions: next == nil ? evictions(of: message.partition, ground) : EvictionList()
        ).encoded(with: records)
        _ = ground.send(.pullReply, request, body, to: peer)
    }

    private func evictions(of partition: Partition, _ ground: borrowing Ground) -> EvictionList {
        let known = ground.store.evictions(of: partition)
        return EvictionList(floor: known.floor, entries: known.entries)
    }

    /// A page came. Every record goes through the one door, so a page can be merged twice.
    mutating func onPullReply(
        _ body: UnsafeRawBufferPointer, _ id: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        guard var pull = active[id], pull.peer == peer,
            let (message, records) = PullReplyMessage.decode(body)
        else { return }
        active[id] = nil
        if message.status != .notOwner { heard(peer, isWhole: !message.isRecovering) }
        // What came before this page, or was compared, is not here any more.
        if ground.learn(message.mark, of: pull.partition) { return startPulls(&ground) }
        if message.status == .page {
            guard
                let merged = ground.mergeCopies(
                    records, from: MarkList(pull.partition, message.mark), naming: true,
                    accepts: { $0 == pull.partition })
            else {
                ground.metrics.invalidFrames += 1
                return startPulls(&ground)
            }
            ground.metrics.recordsSynced += UInt64(merged.accepted)
            pull.isWhole = pull.isWhole && merged.isWhole
            pull.names.formUnion(merged.names)
            if let next = message.next {
                pull.cursor = next
                pull.triesLeft = 4
                return continuePull(pull, ground.nextID(), &ground)
            }
        }
        learnEvictions(message, &pull, &ground)
        if message.status != .notOwner, pull.isWhole {
            copied(pull, isWhole: !message.isRecovering, &ground)
        }
        startPulls(&ground)
    }

    /// The peer has told all that it holds, and tells what it let go of.
    private mutating func learnEvictions(
        _ message: PullReplyMessage, _ pull: inout Pull, _ ground: inout Ground
    ) {
        guard ground.clock.observe(message.evictions.latest, at: ground.now.wall) else {
            pull.isWhole = false
            return
        }
        ground.store.learnEvictions(
            of: pull.partition, floor: message.evictions.floor, message.evictions.entries,
            holding: message.status == .page ? pull.names : nil)
    }

    /// Everything that the peer holds of a partition is merged here. `isWhole`: it is in sync.
    private mutating func copied(_ pull: Pull, isWhole: Bool, _ ground: inout Ground) {
        guard ground.unsynced > 0 else { return }
        if pull.began >= settled {
            ground.recoveryTracker?.reconciled(pull.partition, with: pull.peer, isWhole: isWhole)
        } else if ground.now.instant >= settled {
            enqueue(pull.partition, from: pull.peer)
        }
        guard ground.unsynced == 0 else { return }
        sayRecovered(&ground)
        ground.events.append(.metadata)
    }

    /// When all owners were started anew, what they held is gone, and somebody should hear of it.
    private mutating func sayRecovered(_ ground: inout Ground) {
        let documents = LogValue.count(ground.store.statistics.liveKeys)
        guard ground.store.keeper == nil, !firstWords.values.contains(true) else {
            return ground.log(.info, "recovery-finished", ["documents": documents])
        }
        ground.log(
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
