import GrepvineDistCore
package import GrepvineReplication
import GrepvineTransport

/// The journals that a stream reads, and the holes in them.
extension ChangeStream {
    func index(of node: NodeID) -> Int? { sources.firstIndex { $0.node == node } }

    /// Whether the node is a member, or has left and is still reachable, as it is for a short time.
    func isRelevant(_ node: NodeID, _ context: borrowing NodeContext) -> Bool {
        context.topology?.position(of: node) != nil || context.isReachable(node)
    }

    func adopt(_ topology: Topology) {
        guard review.epoch != topology.epoch else { return }
        (review.epoch, review.due) = (topology.epoch, .start)
        if isStarting || !hasCursor {
            for partition in Partition.all {
                startIntersection = max(
                    startIntersection, topology.quorumIntersection(of: partition))
            }
        }
        let added = topology.members.filter { index(of: $0.id) == nil }
        sources += added.map { FeedSource($0.id) }
        sources.sort { $0.node < $1.node }
    }

    /// Forgets the nodes that have left. The review that found them unavailable has already
    /// made witnesses of the journals that continue theirs.
    func removeDepartedSources(in topology: Topology, _ context: borrowing NodeContext) {
        guard sources.count > topology.members.count else { return }
        sources.removeAll { !isRelevant($0.node, context) }
    }

    func requestBatches(_ context: inout NodeContext) {
        // A short entry takes several times its size once it is queued.
        let share = context.budget.isShort ? 0 : fairShare / 16 / max(1, sources.count)
        let freeBytes = min(max(share, 2 << 10), 1 << 20)
        reserveNextEntry(above: freeBytes, &context)
        for index in sources.indices where !isStarting || sources[index].progress == nil {
            sources[index].requestBatch(
                JournalSubscribeMessage(
                    filter: ChangeFilter(query), start: isStarting ? .head : .oldest),
                slot: slot, freeBytes: freeBytes, &context)
        }
    }

    /// Reserves memory for the large entry that was announced first. One is fetched at a time.
    private func reserveNextEntry(above freeBytes: Int, _ context: inout NodeContext) {
        var large: [Int] = []
        for index in sources.indices where sources[index].next.bytes > 0 {
            guard context.isReachable(sources[index].node) else {
                sources[index].unsubscribe(&context)
                continue
            }
            if sources[index].reservedBytes > 0 { return }
            if sources[index].next.bytes > freeBytes { large.append(index) }
        }
        guard let index = large.min(by: { sources[$0].next.since < sources[$1].next.since })
        else { return }
        let bytes = sources[index].next.bytes
        if reserve(bytes, mayWait: true, &context) { sources[index].reservedBytes = bytes }
    }

    package func receive(
        _ batch: JournalBatchMessage, _ envelope: MessageEnvelope, _ context: inout NodeContext
    ) {
        guard let index = index(of: envelope.sender),
            sources[index].subscription == envelope.request
        else { return }
        switch batch.status {
        case .open:
            guard sources[index].accept(batch, at: context.now.instant) else { return }
            let clock = HybridTimestamp(rawValue: envelope.header.clock)
            queue.append(batch, from: envelope.sender, clock: clock)
        case .closed: sources[index].unsubscribe(&context)
        case .overloaded:
            context.metrics.feed.failedSubscriptions += 1
            sources[index].fail(retryingAfter: context.timeouts.retry, &context)
            // A new stream is refused, so that its reader backs off. An established one retries.
            guard sources[index].coverage == nil else { return }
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
                !sources.contains { $0.coverage?[partition] != nil }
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
        }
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
        // The batch may end a witness's interval, which has first to serve the other journals.
        if sources[index].coverage != nil { addWitnesses(in: topology) }
        let hasLapsed = context.now.wall - readAt >= context.timeouts.journalRetention
        sources[index].begin(batch, clock: clock, isStart: isStarting, hasLapsed: hasLapsed)
        if context.configuration.plantedBugs.contains(.clockedWitnesses), context.now.wall < readAt
        {
            sources[index].becomeWitness(of: PartitionSet(Array(Partition.all)))
        }
        review.due = .start
    }
}
