import GrepvineDistCore
import GrepvineTransport

/// The result of a stream's last review of its frontier, and the conditions under which it was
/// made.
struct FrontierReview {
    /// The epoch of the last topology whose members were made sources.
    var epoch: UInt64 = 0
    var availability: [FeedSource.Availability] = []
    /// When the next review is due if nothing else changes.
    var due = Instant.start
    var earliest = WallTime(milliseconds: 0)
    var missingPartitions = 0
}

/// The journals that a stream reads, and the holes in them.
extension ChangeStream {
    /// The time for which a gap is delayed because an unreachable owner may return as a witness.
    static let witnessTimeout = Duration.seconds(30)
    private static let reviewInterval = Duration.seconds(1)

    func index(of node: NodeID) -> Int? { sources.firstIndex { $0.node == node } }

    /// Whether the node is a member, or has left and is still reachable, as it is for a short time.
    func isRelevant(_ node: NodeID, _ context: borrowing NodeContext) -> Bool {
        context.topology?.position(of: node) != nil || context.isReachable(node)
    }

    func addMembers(of topology: Topology) {
        guard review.epoch != topology.epoch else { return }
        (review.epoch, review.due) = (topology.epoch, .start)
        let added = topology.members.filter { index(of: $0.id) == nil }
        sources += added.map { FeedSource($0.id) }
        sources.sort { $0.node < $1.node }
    }

    /// Forgets the nodes that have left. The review that found them unavailable has already
    /// advanced the frontier by their journals.
    func removeDepartedSources(in topology: Topology, _ context: borrowing NodeContext) {
        guard sources.count > topology.members.count else { return }
        sources.removeAll { !isRelevant($0.node, context) }
    }

    func requestBatches(_ context: inout NodeContext) {
        for index in sources.indices where !isStarting || sources[index].progress == nil {
            sources[index].requestBatch(
                JournalSubscribeMessage(
                    filter: ChangeFilter(query), start: isStarting ? .head : .oldest),
                slot: slot, &context)
        }
    }

    func receive(
        _ batch: JournalBatchMessage, _ envelope: MessageEnvelope, _ context: inout NodeContext
    ) {
        guard let index = index(of: envelope.sender),
            sources[index].subscription == envelope.request
        else { return }
        switch batch.status {
        case .open:
            guard sources[index].accept(batch) else { return }
            let clock = HybridTimestamp(rawValue: envelope.header.clock)
            queue.append(batch, from: envelope.sender, clock: clock)
        case .closed: sources[index].unsubscribe(&context)
        case .overloaded:
            context.metrics.feed.failedSubscriptions += 1
            sources[index].fail(retryingAfter: context.timeouts.retry, &context)
            // A new stream is refused, so that its reader backs off. An established one retries.
            guard sources[index].journal == nil else { return }
            let name = context.name(of: envelope.sender)
            failure = Failure(.overloaded, "node \(name) has too many readers of its changes")
        case .invalid:
            let name = context.name(of: envelope.sender)
            failure = Failure(.badPattern, "node \(name) cannot compile the query")
        }
    }

    func handleDisconnect(from peer: NodeID) {
        if let index = index(of: peer) { sources[index].handleDisconnect() }
        inspection?.stopWaiting(for: peer)
    }

    /// Fixes the start once the members have reported the ends of their journals. The stream waits
    /// longer for a slow member if a partition would have no witness without it. The stream fails
    /// if such a partition remains and this node is cut off from the majority.
    func fixStart(_ context: inout NodeContext) -> Bool {
        guard case .starting(let since) = phase else { return true }
        let absent = sources.filter { $0.progress == nil }
        if !absent.isEmpty {
            let waited = context.now.instant - since
            let isExpected = absent.contains { context.isReachable($0.node) }
            guard !isExpected || waited >= context.timeouts.retry else { return false }
            let uncovered = Partition.all.count { partition in
                !sources.contains { $0.journal?.coverage[partition] != nil }
            }
            if uncovered > 0 {
                guard !isExpected || waited >= context.timeouts.operation else { return false }
                // The stream would begin with a gap, which another node can probably avoid.
                guard absent.count * 2 < sources.count else {
                    let cause = "this node cannot reach any owner of \(uncovered) partitions"
                    failure = Failure(.unavailable, cause)
                    return false
                }
            }
            // A journal that was activated during the wait is a witness too.
            start = max(start, context.now.wall)
        }
        start = sources.compactMap(\.progress?.since).reduce(start, max)
        frontier = FeedFrontier(at: start)
        // Starting at an end that is reported later would skip the changes made until then.
        for index in sources.indices where sources[index].progress == nil {
            sources[index].unsubscribe(&context)
        }
        phase = query.start == .existing ? .existing : .following
        return true
    }

    /// Applies the start of a batch, which may replace what is known about its journal.
    func begin(
        _ batch: JournalBatchMessage, clock: HybridTimestamp, at index: Int, in topology: Topology,
        _ context: borrowing NodeContext
    ) {
        if sources[index].journal != nil { _ = advanceFrontier(in: topology, context) }
        let isOverdue = context.now.wall - review.earliest >= context.timeouts.journalRetention
        sources[index].begin(
            batch, clock: clock, frontier: isStarting ? nil : review.earliest, hasLapsed: isOverdue)
        review.due = .start
    }

    /// Advances the frontier, and reports a gap for the partitions that have lost their last
    /// witness (rule F4).
    func reviewFrontier(in topology: Topology, _ context: inout NodeContext) {
        let availability = sources.map { $0.availability(context) }
        guard availability != review.availability || review.due <= context.now.instant else {
            return
        }
        (review.availability, review.due) = (availability, nextReview(after: context.now.instant))
        var missing = partitionsWithoutQuorum(in: topology, context)
        let unwitnessed = advanceFrontier(in: topology, context)
        let wasTrimmed = sources.compactMap(\.progress).contains {
            $0.wasTrimmed && $0.since > review.earliest
        }
        // A source that is about to answer may be the witness.
        let isUndecided = availability.contains(.pending)
        var restarts: [WallTime] = []
        for (partition, restart) in isUndecided ? [] : unwitnessed {
            if let restart, wasTrimmed || !awaitsWitness(of: partition, in: topology, context) {
                restarts.append(restart)
            } else {
                missing.insert(partition)
            }
        }
        review.missingPartitions = missing.count
        guard let end = restarts.max() else { return }
        frontier.skip(to: end)
        review.earliest = frontier.earliest
        guard context.configuration.plantedBug != .silentGaps else { return }
        let gap = GrepvineGap(reason: wasTrimmed ? .trimmed : .lost, partitions: restarts.count)
        emit(.gap(gap), &context)
    }

    /// Returns the time of the next periodic review. A review visits every partition, so the
    /// streams are spread over the interval, and do not hold up the node together.
    private func nextReview(after now: Instant) -> Instant {
        let interval = Self.reviewInterval.wholeNanoseconds
        let phase = now.nanoseconds + Int64(slot.index % 10) * (interval / 10)
        return Instant(nanoseconds: now.nanoseconds + interval - phase % interval)
    }

    private func advanceFrontier(in topology: Topology, _ context: borrowing NodeContext)
        -> [(partition: Partition, restart: WallTime?)]
    {
        let journals = sources.compactMap { source in
            var journal = source.journal
            journal?.isReadable = source.availability(context) == .readable
            return journal
        }
        defer { review.earliest = frontier.earliest }
        return frontier.advance(by: journals, intersection: topology.quorumIntersection(of:))
    }

    /// Whether a current or former owner of the partition has been silent for only a short time.
    private func awaitsWitness(
        of partition: Partition, in topology: Topology, _ context: borrowing NodeContext
    ) -> Bool {
        sources.contains { source in
            source.availability(context) == .unavailable
                && (topology.isOwner(source.node, of: partition)
                    || source.journal?.coverage[partition] != nil)
                && context.timeSinceLastFrame(from: source.node) < Self.witnessTimeout
        }
    }

    private func partitionsWithoutQuorum(in topology: Topology, _ context: borrowing NodeContext)
        -> PartitionSet
    {
        let isAvailable = topology.members.map { member in
            index(of: member.id).map { sources[$0].availability(context) != .unavailable } ?? false
        }
        guard isAvailable.contains(false) else { return PartitionSet() }
        return PartitionSet(
            Partition.all.filter { partition in
                topology.ownerIndexes(of: partition).count { isAvailable[Int($0)] }
                    < topology.repliesNeeded(at: .quorum, for: partition)
            })
    }
}
