package import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineStorage
import GrepvineTransport

/// The coordinator's state for one reader of the change feed (docs/design/change-feed.md).
///
/// Batches of all members' journals enter `queue`. Its first candidates form the `window`, in which
/// duplicates are dropped and values are read. Decided items move to `output` and advance the
/// cursor.
///
/// A read is repeated if the owners have neither the version nor a record of its removal, because a
/// joining owner can report a write before the others have it.
package final class ChangeStream {
    enum Phase: Equatable {
        /// The stream is waiting for the ends of the journals, which are its start.
        case starting(since: Instant)
        case existing
        case following
    }

    /// The longest time for which a poll stays unanswered.
    private static let pollTime = Duration.seconds(1)

    let id: UInt64
    let session: UInt64
    let query: ChangeQuery
    /// The cost of the query's grep on each replica.
    var charge = QueryCharge()
    private var phase: Phase
    /// Whether the stream is in the coordinator's list of streams that have work.
    var isScheduled = false
    /// The requests for other components, which the coordinator takes after each step.
    var actions: [FeedAction] = []
    /// The limit of the `MemoryBudget`, divided by the number of the node's streams.
    var fairShare = 0

    // The reader's progress.
    /// The sources, sorted by node.
    package var sources: [FeedSource] = []
    private let openedAt: GrepvineTime
    var readAt: GrepvineTime
    private var lastFlush = GrepvineVersion.zero
    /// See `FeedCursor.startIntersection`. It is final once the reader has a cursor.
    private var startIntersection: Int
    var delivered: DeliveredStates
    private var review = CompletenessReview()
    var probes = ProbeRounds()

    // The work in progress.
    var queue = FeedQueue()
    /// The undelivered candidates at the front of the queue whose decision has begun.
    var window: ArraySlice<FeedCandidate> = []
    package var inspection: FeedInspection?
    var reads = FeedReads()
    package var search: FeedSearch?

    // The reader.
    var output: [ChangeEvent] = []
    private var outputBytes = 0
    /// The shared values of `output`.
    private var payloads: [SharedPayloads.Payload] = []
    /// The memory of the last batch, while the stream still counts it.
    var sent: (bytes: Int, payloads: [SharedPayloads.Payload]) = (0, [])
    /// Whether the reader has, or finds in `output`, everything that precedes the journals.
    private var hasCursor: Bool
    /// The failure with which the next poll is answered, after which the stream is closed.
    var failure: GrepvineError?
    /// Whether the front end encodes each batch in parts while its reader reads, and itself closes
    /// the stream of a reader that has stopped.
    var isStreamed = false
    private var poll: (request: RequestID, due: Instant)?
    private var lastReply: (at: Instant, isCaughtUp: Bool, missingPartitions: Int)

    /// Opens a stream for a validated query. `request` is answered when the start is fixed.
    init(
        _ query: ChangeQuery, from cursor: FeedCursor?, id: UInt64, _ request: RequestID,
        _ context: NodeContext
    ) {
        let now = context.now
        self.id = id
        session = request.session
        self.query = query
        phase = cursor == nil ? .starting(since: now.instant) : .following
        openedAt = now.wall
        readAt = cursor?.readAt ?? now.wall
        startIntersection = cursor?.startIntersection ?? 1
        hasCursor = query.start != .existing
        let latest = max(now.wall, context.clock.latest.wall) + VersionClock.tolerance
        delivered = DeliveredStates(floor: HybridTimestamp(latest + .milliseconds(1)))
        poll = (request, now.instant)
        lastReply = (now.instant, false, 0)
        lastFlush = cursor?.lastFlush ?? .zero
        for source in cursor?.sources ?? [] where isRelevant(source.node, context) {
            sources.append(FeedSource(source.node, progress: source))
        }
    }

    var slot: FeedSlot { FeedSlot(of: id) }

    private var isStarting: Bool { if case .starting = phase { true } else { false } }

    private var isOutputFull: Bool {
        output.count >= query.maxBatchEvents || outputBytes >= query.maxBatchBytes
    }

    private var isPolled: Bool { poll != nil }

    private func idleTime(at now: Instant) -> Duration { isPolled ? .zero : now - lastReply.at }

    func isIdle(_ context: NodeContext) -> Bool {
        !isStreamed && idleTime(at: context.now.instant) >= context.timeouts.idleStream
    }

    /// Registers the reader's request for the next batch. An earlier one is answered first.
    func beginPoll(_ request: RequestID, _ context: NodeContext) {
        reply(context)
        poll = (request, context.now.instant + Self.pollTime)
        releaseSentBatch(context)
    }

    /// Does all the work that is possible now. Returns false if the stream has ended.
    func step(_ context: NodeContext, _ replica: LocalReplica) -> Bool {
        guard let topology = context.topology else { return true }
        if failure == nil { advance(in: topology, context, replica) }
        countMemory(context)
        guard let poll else { return true }
        if let failure {
            self.poll = nil
            context.reply(.failure(failure), to: poll.request)
            return false
        }
        // The reads that have just been requested usually end before the node next waits.
        let isFilling = reads.hasNewRequests && !isOutputFull
        let hasNews =
            !output.isEmpty && !isFilling || !lastReply.isCaughtUp && isCaughtUp(context)
            || lastReply.missingPartitions != review.missingPartitions
        if !isStarting, hasNews || poll.due <= context.now.instant { reply(context) }
        return true
    }

    /// Releases everything that the stream holds on any node.
    func close(_ context: NodeContext) {
        reply(context)
        for index in sources.indices { sources[index].unsubscribe(context) }
        cancelSearch()
        reopenWindow()
        payloads = []
        sent = (0, [])
        context.budget.release(holder)
        context.budget.countSharedPayloads()
    }

    private func advance(in topology: Topology, _ context: NodeContext, _ replica: LocalReplica) {
        reads.hasNewRequests = false
        adopt(topology)
        for index in sources.indices { sources[index].checkTimeout(context) }
        drainQueue(in: topology, context, replica)
        if isStarting {
            requestBatches(context)
            guard fixStart(context) else { return }
        }
        updateCompleteness(in: topology, context)
        guard queue.isEmpty else { return }
        if phase == .existing {
            continueExisting(in: topology, context)
        } else {
            removeDepartedSources(in: topology, context)
            requestBatches(context)
        }
    }

    /// Before a reader stops as caught up, journals must have had the chance to become complete.
    private func isCaughtUp(_ context: NodeContext) -> Bool {
        phase == .following && queue.isEmpty && !probes.delaysReader && hasReadAll(context)
    }

    /// Whether every journal that can be read has been read to its end.
    private func hasReadAll(_ context: NodeContext) -> Bool {
        sources.allSatisfy { source in
            switch source.availability(context) {
            case .pending: false
            case .readable: source.hasReachedHead
            case .unavailable: true
            }
        }
    }

    /// Answers the poll, if there is one, with the output.
    private func reply(_ context: NodeContext) {
        guard let request = poll.take()?.request, let topology = context.topology else { return }
        let cursor = FeedCursor(
            epoch: review.epoch, readAt: readAt, lastFlush: lastFlush,
            startIntersection: startIntersection, sources: sources.compactMap(\.progress))
        let batch = ChangeBatch(
            stream: id, events: output,
            cursor: hasCursor && !isStarting ? cursor.encoded(cluster: topology.clusterID) : nil,
            isCaughtUp: isCaughtUp(context), missingPartitions: review.missingPartitions)
        sent = (unsharedOutputBytes, payloads)
        output = []
        outputBytes = 0
        payloads = []
        lastReply = (context.now.instant, batch.isCaughtUp, batch.missingPartitions)
        context.reply(.changes(batch), to: request)
    }
}

/// The journals that a stream reads, and the holes in them.
extension ChangeStream {
    func index(of node: NodeID) -> Int? { sources.firstIndex { $0.node == node } }

    /// Whether the node is a member, or has left and is still reachable, as it is for a short time.
    private func isRelevant(_ node: NodeID, _ context: NodeContext) -> Bool {
        context.topology?.position(of: node) != nil || context.isReachable(node)
    }

    func adopt(_ topology: Topology) {
        guard review.epoch != topology.epoch else { return }
        review.epoch = topology.epoch
        review.due = .start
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
    /// marked the journals that continue theirs as complete.
    private func removeDepartedSources(in topology: Topology, _ context: NodeContext) {
        guard sources.count > topology.members.count else { return }
        sources.removeAll { !isRelevant($0.node, context) }
    }

    private func requestBatches(_ context: NodeContext) {
        invariant(phase != .existing, rule: "F5", "journals are read before the existing keys")
        // A short entry takes several times its size once it is queued.
        let share = context.budget.isShort ? 0 : fairShare / 16 / max(1, sources.count)
        let freeBytes = min(max(share, 2 << 10), 1 << 20)
        reserveNextEntry(above: freeBytes, context)
        for index in sources.indices where !isStarting || sources[index].progress == nil {
            sources[index].requestBatch(
                JournalSubscribeMessage(
                    filter: ChangeFilter(query), start: isStarting ? .head : .oldest, charge: charge
                ),
                slot: slot, freeBytes: freeBytes, context)
        }
    }

    /// Reserves memory for the large entry that was announced first. One is fetched at a time.
    private func reserveNextEntry(above freeBytes: Int, _ context: NodeContext) {
        var large: [Int] = []
        for index in sources.indices where sources[index].next.bytes > 0 {
            guard context.isReachable(sources[index].node) else {
                sources[index].unsubscribe(context)
                continue
            }
            if sources[index].reservedBytes > 0 { return }
            if sources[index].next.bytes > freeBytes { large.append(index) }
        }
        guard let index = large.min(by: { sources[$0].next.since < sources[$1].next.since })
        else { return }
        let bytes = sources[index].next.bytes
        if reserve(bytes, mayWait: true, context) { sources[index].reservedBytes = bytes }
    }

    package func receive(
        _ batch: JournalBatchMessage, _ envelope: MessageEnvelope, _ context: NodeContext
    ) {
        guard let index = index(of: envelope.sender),
            sources[index].subscription == envelope.request
        else { return }
        switch batch.status {
        case .open:
            guard sources[index].accept(batch, at: context.now.instant) else { return }
            let clock = HybridTimestamp(rawValue: envelope.header.clock)
            queue.append(batch, from: envelope.sender, clock: clock)
        case .closed: sources[index].unsubscribe(context)
        case .overloaded:
            sources[index].fail(retryingAfter: context.timeouts.retry, context)
            // A new stream is refused, so that its reader backs off. An established one retries.
            guard sources[index].coverage == nil else { return }
            let name = context.name(of: envelope.sender)
            failure = GrepvineError.notApplied(
                .overloaded,
                "node \(name) has too many readers of its changes, or no client-memory for their patterns"
            )
        case .invalid:
            let name = context.name(of: envelope.sender)
            failure = GrepvineError.notApplied(.badPattern, "node \(name) cannot compile the query")
        }
    }

    func handleDisconnect(from peer: NodeID) {
        if let index = index(of: peer) { sources[index].handleDisconnect() }
        inspection?.stopWaiting(for: peer)
    }

    /// Fixes the start once the members have reported the ends of their journals. The stream waits
    /// longer for a slow member if a partition would have no complete journal without it. The
    /// stream fails if such a partition remains and this node is cut off from the majority.
    private func fixStart(_ context: NodeContext) -> Bool {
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
                    let cause =
                        "this node cannot reach any owner of \(uncovered.counted("partition"))"
                    failure = GrepvineError.notApplied(.unavailable, cause)
                    return false
                }
            }
        }
        // Starting at an end that is reported later would skip the changes made until then.
        for index in sources.indices where sources[index].progress == nil {
            sources[index].unsubscribe(context)
        }
        phase = query.start == .existing ? .existing : .following
        return true
    }

    /// Applies the start of a batch, which may replace what is known about its journal.
    func begin(
        _ batch: JournalBatchMessage, clock: HybridTimestamp, at index: Int, in topology: Topology,
        _ context: NodeContext
    ) {
        // The batch may end a complete interval, which has first to serve the other journals.
        if sources[index].coverage != nil { extendCompleteness(in: topology) }
        let hasLapsed = context.now.wall - readAt >= context.timeouts.journalRetention
        sources[index].begin(batch, clock: clock, isStart: isStarting, hasLapsed: hasLapsed)
        if context.configuration.plantedBugs.contains(.clockedCompleteness),
            context.now.wall < readAt
        {
            sources[index].becomeComplete(for: PartitionSet(Array(Partition.all)))
        }
        review.due = .start
    }
}

/// The selection of the candidates that are delivered.
extension ChangeStream {
    /// The bounds on the number of candidates that are decided together.
    private static let windowSizes = 256...1024
    private static let maxUnsearched = 128
    /// The age up to which existing keys are always recorded as delivered. Older versions rarely
    /// appear in a journal, and would displace the recent ones.
    private static let recentAge = Duration.seconds(60)

    private var countsExpiry: Bool { query.includesExpiries }

    /// Moves items from the queue to the output, until one is undecided or the output is full.
    private func drainQueue(
        in topology: Topology, _ context: NodeContext, _ replica: LocalReplica
    ) {
        repeat {
            finishInspection(in: topology, context)
            while let item = queue.first, take(item, in: topology, context) { queue.removeFirst() }
        } while window.isEmpty && openWindow(in: topology, context)
        guard inspection == nil, !window.isEmpty else { return }
        requestReads(context, replica)
        if phase == .following { searchUnsearched(in: topology, context) }
    }

    /// Sets the stage of a candidate that the reader needs.
    func prepare(_ candidate: FeedCandidate, _ context: NodeContext) {
        candidate.expireIfDue(at: context.now.wall)
        let state = candidate.state
        if query.grep != nil {
            candidate.stage = candidate.hit == nil ? .needsSearch : .ready
        } else {
            let hasValue = state.kind == .set && !state.contentType.isCollection
            let isRead = candidate.source == nil || query.includesValues && hasValue
            candidate.stage = isRead ? .needsRead : .ready
        }
    }

    /// Discards the unread items of a source, which are requested again after a delay.
    private func rewind(_ node: NodeID, _ context: NodeContext) {
        guard let index = index(of: node) else { return }
        sources[index].fail(retryingAfter: context.timeouts.retry, context)
        queue.removeAll(from: node)
        reopenWindow()
    }

    /// Decides the window's candidates again, because some may have been dropped in favour of one
    /// that cannot be delivered.
    private func reopenWindow() {
        for candidate in window where !candidate.isLost { candidate.reset() }
        window = []
        reads = FeedReads()
    }

    private func emit(_ event: ChangeEvent, _ context: NodeContext) {
        switch event {
        case .change, .hit: break
        case .move(let move): outputBytes += move.size
        case .gap(let gap): context.metrics.feed.gaps[gap.reason, default: 0] += 1
        case .endOfExisting: hasCursor = true
        case .flush(let version):
            guard version > lastFlush else { return }
            lastFlush = version
        }
        output.append(event)
    }

    /// Begins to decide the next candidates. Returns false if the queue does not start with one.
    private func openWindow(in topology: Topology, _ context: NodeContext) -> Bool {
        guard case .candidate? = queue.first?.content else { return false }
        let sizes = Self.windowSizes
        let size = min(max(query.maxBatchEvents, sizes.lowerBound), sizes.upperBound)
        window = queue.window(maxCount: size, maxUnsearched: Self.maxUnsearched)[...]
        var earlier: [DeliveredStates.Fingerprint: StateRank] = [:]
        for candidate in window where !candidate.isLost {
            let rank = StateRank(candidate.state, countsExpiry: countsExpiry)
            if isCovered(candidate) || earlier[candidate.fingerprint].map({ $0 >= rank }) ?? false {
                candidate.stage = .dropped
                continue
            }
            if !candidate.isUnsearched { earlier[candidate.fingerprint] = rank }
            if candidate.source == nil || delivered.isComplete(for: rank.version) {
                prepare(candidate, context)
            } else if context.configuration.plantedBugs.contains(.droppedLateChanges) {
                candidate.stage = .dropped
            } else {
                candidate.stage = .inspecting
            }
        }
        beginInspection(in: topology, context)
        return true
    }

    private func isCovered(_ candidate: FeedCandidate) -> Bool {
        let rank = StateRank(candidate.state, countsExpiry: countsExpiry)
        return rank.version <= lastFlush || delivered.covers(rank, of: candidate.fingerprint)
    }

    /// Applies the first item to the output and the cursor. Returns false if it has to wait.
    private func take(_ item: FeedQueue.Item, in topology: Topology, _ context: NodeContext)
        -> Bool
    {
        let index = item.source.flatMap(index(of:))
        switch item.content {
        case .batchStart(let batch, let clock):
            if let index { begin(batch, clock: clock, at: index, in: topology, context) }
            if batch.followsHole, context.configuration.plantedBugs.contains(.needlessGaps) {
                emit(.gap(FeedGap(reason: .lost, partitions: 1)), context)
            }
        case .batchEnd(let batch):
            guard let index else { break }
            if batch.isAtHead, !sources[index].hasReachedHead { review.due = .start }
            sources[index].end(batch)
            if batch.isAtHead, hasReadAll(context) { readAt = context.now.wall }
        case .event(let event):
            guard !isOutputFull else { return false }
            emit(event, context)
        case .candidate(let candidate):
            guard candidate.stage == .ready || candidate.stage == .dropped else { return false }
            costlyInvariant(
                candidate.isLost || candidate === window.first, rule: "F1",
                "a candidate was decided outside the window")
            if candidate.stage != .dropped, !isCovered(candidate) {
                guard !isOutputFull else { return false }
                deliver(candidate, context)
            }
            reads.discardValue(of: candidate)
            candidate.hit = nil
            window = window.count > 1 ? window.dropFirst() : []
        }
        if let index, let place = item.place { sources[index].pass(to: place) }
        return true
    }

    private func deliver(_ candidate: FeedCandidate, _ context: NodeContext) {
        let rank = StateRank(candidate.state, countsExpiry: countsExpiry)
        if candidate.source != nil || delivered.isSparse
            || openedAt - rank.version.clock.wall < Self.recentAge,
            !context.configuration.plantedBugs.contains(.forgottenDeliveries)
        {
            delivered.insert(rank, of: candidate.fingerprint)
        }
        outputBytes += candidate.size
        // No other owner could read the value either. The stream's own greps report it as they end.
        if let hit = candidate.hit, hit.totals.encodings.isUnreadable {
            if candidate.source != nil, !candidate.isUnsearched { reportUnsearched(1, context) }
            if hit.totals.matchingLines == 0 { return }
        }
        if let hit = candidate.hit { return emit(.hit(hit), context) }
        var change = candidate.change(includesExpiries: countsExpiry)
        if let payload = candidate.payload {
            payloads.append(payload)
            if isStreamed { change.isText = payload.isText }
        }
        emit(.change(change), context)
    }
}

/// The result of a stream's last review of completeness, and the conditions under which it was
/// made.
struct CompletenessReview {
    /// The epoch of the last topology whose members were made sources.
    var epoch: UInt64 = 0
    var availability: [FeedSource.Availability] = []
    /// When the next review is due if nothing else changes.
    var due = Instant.start
    var missingPartitions = 0
}

/// A stream's rounds of probes, which run while an owner's journal is not complete. One round
/// collects evidence, and the next fixes how far the complete ones must be read before it counts.
struct ProbeRounds {
    static let interval = Duration.milliseconds(250)

    /// Whether the last review found an owner whose journal is not complete.
    var isWanted = false
    var isRunning = false
    var startedAt = Instant.start
    var finished = 0

    /// Whether the stream has yet to finish the two rounds that make a journal complete.
    var delaysReader: Bool { isWanted && finished < 2 }
}

/// Each partition's complete journals, and the gap that follows the loss of the last (rule F4).
extension ChangeStream {
    /// How long a gap is delayed because an unreachable owner may return with a complete journal.
    private static let returnTimeout = Duration.seconds(30)
    private static let reviewInterval = Duration.seconds(1)

    package func receive(_ reply: JournalProbeReply, _ envelope: MessageEnvelope) {
        guard let index = index(of: envelope.sender) else { return }
        sources[index].receive(reply, to: envelope.request)
    }

    /// Ends a finished round of probes, reviews completeness, and begins the next round.
    private func updateCompleteness(in topology: Topology, _ context: NodeContext) {
        if probes.isRunning, isRoundComplete(context) {
            probes.isRunning = false
            probes.finished += 1
            review.due = .start
        }
        reviewCompleteness(in: topology, context)
        guard probes.isWanted, !probes.isRunning, phase == .following,
            !review.availability.contains(.pending),
            probes.delaysReader || context.now.instant - probes.startedAt >= ProbeRounds.interval
        else { return }
        probes.isRunning = true
        probes.startedAt = context.now.instant
        let id = slot.nextID(context)
        for index in sources.indices { sources[index].probe(as: id, context) }
    }

    private func isRoundComplete(_ context: NodeContext) -> Bool {
        let deadline = probes.startedAt + FeedSource.batchTimeout
        let hasEvidence = sources.contains { $0.evidence != nil }
        return sources.allSatisfy { source in
            guard source.availability(context) != .unavailable else { return true }
            guard source.report != nil else {
                return source.awaitedProbe == nil || deadline <= context.linkTime(of: source.node)
            }
            return !hasEvidence || source.hasPassedProbe
        }
    }

    /// Marks all journals that the rule admits as complete, also by way of each other.
    private func extendCompleteness(in topology: Topology) {
        var hasAdded = true
        while hasAdded {
            hasAdded = false
            for index in sources.indices where !sources[index].unproven.isEmpty {
                let rule = CompletenessRule(sources: sources)
                let source = sources[index]
                let admitted = source.unproven.filter {
                    rule.admits(source, for: $0, intersection: topology.quorumIntersection(of: $0))
                }
                sources[index].becomeComplete(for: PartitionSet(admitted))
                if !admitted.isEmpty { hasAdded = true }
            }
        }
    }

    /// Adds complete journals, and reports a gap if partitions have lost their last one.
    private func reviewCompleteness(in topology: Topology, _ context: NodeContext) {
        let availability = sources.map { $0.availability(context) }
        guard availability != review.availability || review.due <= context.now.instant else {
            return
        }
        review.availability = availability
        review.due = nextReview(after: context.now.instant)
        extendCompleteness(in: topology)
        var missing = partitionsWithoutQuorum(in: topology, context)
        var lost = 0
        let readable = zip(sources, availability).filter { $1 == .readable }.map(\.0)
        let wasTrimmed = sources.contains { $0.progress?.wasTrimmed == true }
        // A source that is about to answer may have the complete journal.
        for partition in availability.contains(.pending) ? [] : Self.incomplete(in: readable) {
            let owners = readable.compactMap { $0.coverage?[partition] }.filter { $0.end == nil }
            let hasMoved = owners.contains { $0.takeover != nil }
            let isUndecided =
                hasMoved && Self.mayLackHandover(of: partition, among: readable)
                || awaitsCompleteJournal(of: partition, hasMoved, in: topology, context)
            if owners.isEmpty || isUndecided && !wasTrimmed {
                missing.insert(partition)
            } else {
                lost += 1
            }
        }
        for partition in availability.contains(.pending) ? [] : inDoubt(in: topology, readable) {
            if awaitsCompleteJournal(of: partition, false, in: topology, context), !wasTrimmed {
                missing.insert(partition)
            } else {
                lost += 1
            }
        }
        review.missingPartitions = missing.count
        if lost > 0 {
            // A gap stands for all earlier changes, so no journal has left out anything since.
            let all = PartitionSet(Array(Partition.all))
            for index in sources.indices { sources[index].becomeComplete(for: all) }
            let gap = FeedGap(reason: wasTrimmed ? .trimmed : .lost, partitions: lost)
            if !context.configuration.plantedBugs.contains(.silentGaps) {
                emit(.gap(gap), context)
            }
        }
        costlyInvariant(
            availability.contains(.pending)
                || Self.incomplete(in: sources.filter { $0.availability(context) == .readable })
                    .allSatisfy(missing.contains),
            rule: "F4", "a partition has no complete journal, and is neither missing nor in a gap")
        probes.isWanted =
            lost == 0
            && readable.contains { source in
                source.unproven.contains { source.coverage?[$0]?.end == nil }
            }
    }

    /// Returns the partitions whose complete journals among the sources are all read to the end.
    private static func incomplete(in sources: [FeedSource]) -> [Partition] {
        Partition.all.filter { partition in
            !sources.contains { source in
                guard let interval = source.completeInterval(of: partition) else { return false }
                return interval.end.map(source.hasPassed) != true
            }
        }
    }

    /// Returns the partitions whose complete journals may lack a delete behind a placeholder.
    private func inDoubt(in topology: Topology, _ readable: [FeedSource]) -> [Partition] {
        let rule = CompletenessRule(sources: readable)
        return PartitionSet(readable.flatMap(\.unproven)).elements.filter {
            rule.mayHideDelete(in: $0, intersection: topology.quorumIntersection(of: $0))
        }
    }

    /// Whether an owner between the last complete journal and the present one may have yet to
    /// report its coverage. A probe that follows the present owner's evidence rules that out.
    private static func mayLackHandover(of partition: Partition, among sources: [FeedSource])
        -> Bool
    {
        sources.contains { source in
            let floor = source.coverage?[partition]?.floor ?? .start
            return !source.hasPassedProbe || source.evidence?.coverageVersion ?? .start < floor
        }
    }

    /// Returns the time of the next periodic review. A review visits every partition, so the
    /// streams are spread over the interval, and do not hold up the node together.
    private func nextReview(after now: Instant) -> Instant {
        let interval = Self.reviewInterval.wholeNanoseconds
        let phase = now.nanoseconds + Int64(slot.index % 10) * (interval / 10)
        return Instant(nanoseconds: now.nanoseconds + interval - phase % interval)
    }

    /// Whether a node that may be a current or former owner has been silent for only a short time.
    private func awaitsCompleteJournal(
        of partition: Partition, _ hasMoved: Bool, in topology: Topology, _ context: NodeContext
    ) -> Bool {
        sources.contains { source in
            source.availability(context) == .unavailable
                && (topology.isOwner(source.node, of: partition)
                    || source.coverage.map { $0[partition] != nil } ?? hasMoved)
                && context.timeSinceLastFrame(from: source.node) < Self.returnTimeout
        }
    }

    private func partitionsWithoutQuorum(in topology: Topology, _ context: NodeContext)
        -> PartitionSet
    {
        func isAvailable(_ node: NodeID) -> Bool {
            index(of: node).map { sources[$0].availability(context) != .unavailable } ?? false
        }
        guard topology.members.contains(where: { !isAvailable($0.id) }) else {
            return PartitionSet()
        }
        return PartitionSet(topology.partitionsWithoutQuorum(among: isAvailable))
    }
}

/// The reads of values that a stream has in flight.
struct FeedReads {
    /// The number of reads in flight, which bounds the changes per round trip to other owners.
    static let maxConcurrent = 64
    /// The number of reads that one step begins. Local reads block the node until they are done.
    static let maxPerStep = 16
    /// The number of failures after which the read of a candidate is given up.
    static let maxAttempts = 3
    static let retryDelay = Duration.milliseconds(100)

    var pending: [UInt64: FeedCandidate] = [:]
    /// The size of the values that have been read and are not in the output yet.
    var heldBytes = 0
    /// The memory for the reads in flight, and for the results that are not counted as shared.
    private(set) var reservedBytes = 0
    /// The expected size of a value in bytes: a recent maximum, which each smaller value can halve.
    var sizeEstimate = 256 << 10
    /// The size of the last value, which is reserved for one that this node does not store.
    var lastSize = 0
    var retryAt = Instant.start
    /// Whether the current step has requested a read.
    var hasNewRequests = false

    mutating func setReservation(_ bytes: Int, of candidate: FeedCandidate) {
        reservedBytes += bytes - candidate.reservedBytes
        candidate.reservedBytes = bytes
    }

    mutating func discardValue(of candidate: FeedCandidate) {
        heldBytes -= candidate.value?.count ?? 0
        candidate.value = nil
        candidate.payload = nil
        setReservation(0, of: candidate)
    }
}

/// The values of changes, which are read at ONE with the change's version as the minimum.
extension ChangeStream {
    /// Requests the reads for which the next batch has room.
    private func requestReads(_ context: NodeContext, _ replica: LocalReplica) {
        guard query.grep == nil, !isOutputFull, reads.retryAt <= context.now.instant else { return }
        let bytes = query.maxBatchBytes - outputBytes - reads.heldBytes
        let limit = min(
            bytes / reads.sizeEstimate, FeedReads.maxConcurrent,
            reads.pending.count + FeedReads.maxPerStep)
        var room = query.maxBatchEvents - output.count
        for candidate in window where candidate.stage != .dropped {
            // The first candidate is always read, because all others wait for it.
            let isFirst = candidate === window.first
            guard room > 0, isFirst || reads.pending.count < limit else { return }
            room -= 1
            guard candidate.stage == .needsRead else { continue }
            let size = bytesToRead(candidate, context, replica)
            guard isFirst || outputBytes + reads.reservedBytes + size <= query.maxBatchBytes else {
                return
            }
            guard reserve(size, mayWait: isFirst, context) else {
                if isFirst { discardSharedValues() }
                return
            }
            reads.setReservation(size, of: candidate)
            let id = slot.nextID(context)
            candidate.stage = .reading
            reads.pending[id] = candidate
            reads.hasNewRequests = true
            actions.append(.read(candidate.key, atLeast: candidate.state.version, id: id))
        }
    }

    /// Returns the memory that the read of a candidate is expected to add.
    private func bytesToRead(
        _ candidate: FeedCandidate, _ context: NodeContext, _ replica: LocalReplica
    ) -> Int {
        let key = candidate.key
        let version = candidate.state.version
        if let record = context.budget.shared.record(key, version, at: context.now.wall) {
            return isStreamed ? 0 : record.value.count
        }
        guard let stored = replica.store.find(key)?.valueLength else {
            return candidate.discardedBytes ?? reads.lastSize
        }
        return max(stored, candidate.discardedBytes ?? 0)
    }

    /// Gives up the shared values behind a candidate that waits, which could otherwise deadlock.
    private func discardSharedValues() {
        for candidate in window where candidate.payload != nil {
            reads.discardValue(of: candidate)
            candidate.stage = .needsRead
        }
    }

    /// Keeps a value that has been read. It can be far larger than the reservation, and is then
    /// read again later unless there is room.
    private func keep(
        _ record: Record, for candidate: FeedCandidate, reserved: Int, _ context: NodeContext
    ) {
        let size = record.value.count
        let shared = context.budget.shared
        let now = context.now.wall
        let isFree = isStreamed && shared.record(record.key, record.version, at: now) != nil
        guard reads.heldBytes < query.maxBatchBytes || candidate === window.first,
            isFree || size <= reserved + reserved / 8 || reserve(size, mayWait: false, context)
        else {
            candidate.stage = .needsRead
            candidate.discardedBytes = size
            return
        }
        if size >= MemoryBudget.smallSize { candidate.payload = shared.share(valueOf: record) }
        candidate.value = candidate.payload?.bytes ?? record.value
        reads.heldBytes += size
        if !isStreamed || candidate.payload == nil { reads.setReservation(size, of: candidate) }
    }

    func finishRead(_ id: UInt64, _ outcome: ReadCoordinator.Outcome, _ context: NodeContext) {
        guard let candidate = reads.pending.removeValue(forKey: id) else { return }
        let reserved = candidate.reservedBytes
        reads.setReservation(0, of: candidate)
        candidate.stage = .ready
        switch outcome {
        case .value(let record):
            candidate.state = ChangedState(
                version: record.version, kind: .set, contentType: record.contentType.unchunked,
                expiry: record.expiry)
            reads.sizeEstimate = max(record.value.count, reads.sizeEstimate / 2, 1)
            reads.lastSize = record.value.count
            candidate.isHidden = query.hidesStampedValues && record.stamp != 0
            guard query.includesValues, !record.contentType.isCollection, !candidate.isHidden
            else { return }
            return keep(record, for: candidate, reserved: reserved, context)
        case .tombstone(let version):
            candidate.state = ChangedState(version: version, kind: .delete)
        case .expired(let version): candidate.state = ChangedState(version: version, kind: .expire)
        // The source was the first to store the version, as a joining owner can be, or has lost it.
        case .evicted(let bound) where bound < candidate.state.version && candidate.source != nil:
            return handleFailedRead(of: candidate, .stale, context)
        // If a flush or a purged delete has removed the value, the source's journal says so next.
        case .evicted, .absent: break
        case .failed(let failure): return handleFailedRead(of: candidate, failure.code, context)
        }
        // The key no longer belongs among the existing ones.
        if candidate.source == nil { candidate.stage = .dropped }
    }

    private func handleFailedRead(
        of candidate: FeedCandidate, _ code: GrepvineError.Code, _ context: NodeContext
    ) {
        // Only the reported version must be delivered. A later one may have been lost.
        if candidate.state.version == candidate.reported.version {
            candidate.failedReads += 1
        } else if candidate.source != nil, let topology = context.topology {
            // The inspection's replies justified the later version, and not this one (rule F3).
            noteSilentOwners(of: candidate, [], topology)
        }
        candidate.state = candidate.reported
        guard candidate.failedReads >= FeedReads.maxAttempts else {
            candidate.stage = .needsRead
            reads.retryAt = context.now.instant + FeedReads.retryDelay
            return
        }
        guard let source = candidate.source else {
            candidate.stage = .dropped
            return reportUnsearched(1, context)
        }
        let owners = context.topology?.owners(of: Partition(of: candidate.key)) ?? []
        if code == .stale, owners.allSatisfy({ context.isReachable($0) }) {
            // No owner has the version any more, so no inspection will drop it if it reappears.
            candidate.stage = .dropped
            candidate.isLost = true
            reopenWindow()
        } else {
            // The cursor must not pass the entry, and the other sources must not wait for it.
            rewind(source, context)
        }
    }
}

/// A round of requests to the owners of keys whose states a reader may already have.
package struct FeedInspection {
    /// The request to one owner.
    struct Query {
        let owner: NodeID
        /// The reader's progress at the owner when the request was sent.
        let progress: FeedCursor.Source?
        /// The candidates that the request names, as indexes into `candidates`.
        var indexes: [Int] = []
    }

    let id: UInt64
    let deadline: Instant
    let candidates: [FeedCandidate]
    /// The replies about each candidate.
    var replies: [[InspectionRule.Reply]]
    var outstanding: [Query] = []

    mutating func stopWaiting(for owner: NodeID) { outstanding.removeAll { $0.owner == owner } }

    package mutating func receive(_ reply: JournalInspectReply, _ envelope: MessageEnvelope) {
        guard envelope.request == id,
            let query = outstanding.first(where: { $0.owner == envelope.sender }),
            query.indexes.count == reply.items.count
        else { return }
        stopWaiting(for: query.owner)
        for (index, item) in zip(query.indexes, reply.items) {
            replies[index].append(InspectionRule.Reply(item: item, source: query.progress))
        }
    }
}

/// The inspection of candidates that are too old for the stream's own table to decide (rule F3).
extension ChangeStream {
    private func beginInspection(in topology: Topology, _ context: NodeContext) {
        let candidates = window.filter { $0.stage == .inspecting }
        guard !candidates.isEmpty else { return }
        var round = FeedInspection(
            id: slot.nextID(context), deadline: context.now.instant + context.timeouts.retry,
            candidates: Array(candidates), replies: Array(repeating: [], count: candidates.count))
        let partitions = candidates.map { Partition(of: $0.key) }
        for source in sources
        where !source.hasMissedInspection && source.availability(context) != .unavailable {
            var query = FeedInspection.Query(owner: source.node, progress: source.progress)
            query.indexes = partitions.indices.filter { index in
                round.candidates[index].source != source.node
                    && topology.isOwner(source.node, of: partitions[index])
            }
            let message = JournalInspectMessage(
                position: source.progress?.position, firstOffset: source.progress?.firstOffset ?? 0,
                priorClock: source.progress?.priorClock ?? HybridTimestamp(rawValue: 0),
                keys: query.indexes.map { round.candidates[$0].key })
            if !query.indexes.isEmpty, context.send(message, round.id, to: source.node) {
                round.outstanding.append(query)
            }
        }
        context.metrics.feed.inspections += UInt64(candidates.count)
        inspection = round
    }

    /// Decides the inspected candidates once all owners have replied or the timeout has passed.
    private func finishInspection(in topology: Topology, _ context: NodeContext) {
        guard let round = inspection,
            round.outstanding.allSatisfy({ round.deadline <= context.linkTime(of: $0.owner) })
        else { return }
        inspection = nil
        for query in round.outstanding {
            if let index = index(of: query.owner) { sources[index].hasMissedInspection = true }
        }
        guard !postpone(round, in: topology, context) else { return }
        let rule = InspectionRule(countsExpiry: countsExpiry, now: context.now.wall)
        for (candidate, replies) in zip(round.candidates, round.replies) {
            costlyInvariant(
                candidate.stage == .inspecting,
                "a candidate became \(candidate.stage) before its owners had replied")
            let verdict = rule.verdict(
                on: candidate.state, replies, intersection: startIntersection)
            if verdict == .drop {
                costlyInvariant(
                    InspectionRule.mayDrop(
                        candidate.state, replies, intersection: startIntersection),
                    rule: "F3", "\(candidate.state.version) is dropped, but the reader may lack it")
            }
            switch verdict {
            case .deliver: prepare(candidate, context)
            case .superseded(let state) where query.grep == nil:
                candidate.state = state
                prepare(candidate, context)
            // In a followed grep, the owner that has the later version matches it.
            case .drop, .superseded: candidate.stage = .dropped
            }
            if candidate.stage != .dropped { noteSilentOwners(of: candidate, replies, topology) }
        }
    }

    /// Clears `isFromStart` for the owners that have not replied, if they could hide a later state
    /// from before the reader's start. A reader that gets the candidate needs that state too (F3).
    private func noteSilentOwners(
        of candidate: FeedCandidate, _ replies: [InspectionRule.Reply], _ topology: Topology
    ) {
        let partition = Partition(of: candidate.key)
        let silent = sources.indices.filter { index in
            let node = sources[index].node
            return node != candidate.source && topology.isOwner(node, of: partition)
                && !replies.contains { $0.source?.node == node }
        }
        guard silent.count >= startIntersection else { return }
        for index in silent { sources[index].forgetStart() }
    }

    /// Rewinds the sources of the candidates about which too few owners have replied, if this node
    /// is cut off from the majority. The reader may have received later versions from the majority.
    /// Returns false if the round can be decided.
    private func postpone(
        _ round: FeedInspection, in topology: Topology, _ context: NodeContext
    ) -> Bool {
        let responsive = sources.count { source in
            source.availability(context) == .readable && !source.hasMissedInspection
        }
        guard responsive <= topology.members.count / 2 else { return false }
        var nodes: Set<NodeID> = []
        for (candidate, replies) in zip(round.candidates, round.replies)
        where replies.count + 1 < topology.quorumIntersection(of: Partition(of: candidate.key)) {
            if let source = candidate.source { nodes.insert(source) }
        }
        for node in nodes.sorted() { rewind(node, context) }
        return !nodes.isEmpty
    }
}

/// The greps of a stream: for the existing keys or matches (rule F5), and for the documents that
/// their source could not search.
extension ChangeStream {
    /// Requests the next batch of existing keys or matches.
    private func continueExisting(in topology: Topology, _ context: NodeContext) {
        invariant(phase == .existing, rule: "F5", "existing keys are read while \(phase)")
        if search == nil { search = FeedSearch(searchQuery, id: slot.nextID(context)) }
        requestHits(in: topology, context)
    }

    /// Searches the window's unsearched documents on their current owners.
    private func searchUnsearched(in topology: Topology, _ context: NodeContext) {
        guard query.grep != nil else { return }
        let candidates = window.filter { $0.stage == .needsSearch }
        if search == nil, let oldest = candidates.map(\.state.version.clock.wall).min() {
            var grep = searchQuery
            grep.partitions = PartitionSet(candidates.map { Partition(of: $0.key) })
            grep.filter.notBefore = max(oldest, grep.filter.notBefore ?? oldest)
            search = FeedSearch(grep, id: slot.nextID(context))
        }
        requestHits(in: topology, context)
    }

    package func receiveHits(_ response: Response, _ context: NodeContext) {
        let outcome = search?.receive(response, now: context.now.instant, context.timeouts)
        if case .hits(let batch) = response {
            if phase == .existing { enqueue(batch.hits) } else { resolveUnsearched(batch.hits) }
        }
        guard let outcome else { return deliverLargeHit() }
        search = nil
        switch outcome {
        case .failed(let error): failure = error
        case .finished(let missing):
            if missing > 0 { reportUnsearched(missing, context) }
            if phase == .existing { return finishExisting(context) }
            for candidate in window where candidate.stage == .needsSearch {
                guard candidate.discardedBytes.take() == nil else { continue }
                candidate.stage = candidate.hit == nil ? .dropped : .ready
            }
        }
    }

    /// Ends the search if the next event is a large hit, whose memory the grep might wait for.
    private func deliverLargeHit() {
        guard let first = window.first(where: { $0.stage == .needsSearch }), let hit = first.hit,
            hit.size >= MemoryBudget.largeSize, !hit.totals.encodings.isUnreadable
        else { return }
        first.stage = .ready
        cancelSearch()
    }

    private func cancelSearch() {
        guard let search = search.take() else { return }
        actions.append(.cancelGrep(stream: search.stream, id: search.id))
    }

    /// Reports a gap, which precedes any cursor that has passed the missing keys.
    private func reportUnsearched(_ partitions: Int, _ context: NodeContext) {
        emit(.gap(FeedGap(reason: .unsearched, partitions: partitions)), context)
    }

    private var searchQuery: GrepQuery {
        var grep = query.grep ?? .listingKeys(withPrefix: query.prefix)
        grep.restriction = query.restriction
        return grep
    }

    private func requestHits(in topology: Topology, _ context: NodeContext) {
        guard mayFetch(context), let id = search?.id,
            let request = search?.nextRequest(cluster: topology.clusterID, now: context.now.instant)
        else { return }
        actions.append(.grep(request, id: id))
    }

    private func enqueue(_ hits: HitList) {
        // A feed does not follow tags and leases.
        for index in hits.indices where HiddenName(hitKey: hits.key(at: index)) == nil {
            let candidate = FeedCandidate(PackedHit(index, of: hits), from: nil)
            if query.grep == nil { candidate.hit = nil }
            queue.append(.candidate(candidate))
        }
    }

    private func resolveUnsearched(_ hits: HitList) {
        let waiting = Dictionary(grouping: window.filter { $0.stage == .needsSearch }, by: \.key)
        let first = window.first { $0.stage == .needsSearch }
        for index in hits.indices {
            for candidate in waiting[hits.key(at: index)] ?? []
            where hits.entries[index].version >= candidate.state.version {
                let hit = PackedHit(index, of: hits)
                // A hit without room is left to the next search.
                let fits =
                    candidate === first || reads.reservedBytes + hit.size < MemoryBudget.largeSize
                candidate.discardedBytes = fits ? nil : hit.size
                guard fits else { continue }
                candidate.hit = hit
                candidate.state.version = hit.version
                reads.setReservation(hit.size, of: candidate)
            }
        }
    }

    private func finishExisting(_ context: NodeContext) {
        queue.append(.event(.endOfExisting))
        phase = .following
        // A new subscription is answered at once, and the old ones may have timed out.
        for index in sources.indices { sources[index].unsubscribe(context) }
    }
}

/// The stream's part of the `MemoryBudget` (docs/design/node.md).
///
/// A stream waits for memory only for its next event, and only while its reader waits too. What it
/// is granted therefore reaches the reader without a further reservation.
extension ChangeStream {
    var holder: MemoryHolder { MemoryHolder(.feeds, session: session, number: id) }

    /// The part of the output that is not shared, or that the front end will copy.
    private var unsharedOutputBytes: Int {
        isStreamed ? payloads.reduce(outputBytes) { $0 - $1.bytes.count } : outputBytes
    }

    private var usedBytes: Int {
        sources.reduce(
            (query.grep?.pattern.utf8.count ?? 0) + queue.bytes + reads.reservedBytes
                + unsharedOutputBytes + sent.bytes
        ) {
            $0 + $1.reservedBytes
        }
    }

    /// Whether the stream may fetch data. It prefetches only below an eighth of the budget.
    private func mayFetch(_ context: NodeContext) -> Bool {
        isPolled || context.budget.bytes < context.budget.limit / 8
    }

    /// Reserves further bytes, which the caller must add to what the stream uses.
    ///
    /// - Parameter mayWait: Whether to wait for the memory, and be scheduled when it is granted.
    func reserve(_ bytes: Int, mayWait: Bool, _ context: NodeContext) -> Bool {
        let free = context.budget.isShort ? MemoryBudget.smallSize : MemoryBudget.largeSize
        if bytes == 0 || bytes + reads.reservedBytes + outputBytes < free { return true }
        guard mayFetch(context) else { return false }
        guard mayWait, isPolled, output.isEmpty else {
            return context.budget.reserveIfPossible(usedBytes + bytes, for: holder)
        }
        return context.reserve(usedBytes + bytes, for: holder, then: .event(.feedMemoryGranted(id)))
    }

    /// Tells the budget what the stream uses, which also returns a grant that was not needed.
    private func countMemory(_ context: NodeContext) {
        let used = usedBytes
        // Only holders are evicted, so a stream that refers to shared values must be one.
        let isSharing = !payloads.isEmpty || !sent.payloads.isEmpty
        let bytes = used >= MemoryBudget.smallSize ? used : isSharing ? 1 << 10 : 0
        if bytes != context.budget.bytes(of: holder) { context.budget.hold(bytes, for: holder) }
        context.budget.countSharedPayloads()
    }

    /// Stops counting the last batch, which the runtime now counts with the connection's replies.
    func releaseSentBatch(_ context: NodeContext) {
        if sent.bytes >= MemoryBudget.smallSize {
            let rest = context.budget.bytes(of: holder) - sent.bytes
            context.budget.hold(max(0, rest), for: holder)
        }
        sent.bytes = 0
        if isPolled || !isStreamed { sent.payloads = [] }
        context.budget.countSharedPayloads()
    }

    /// Whether the stream is not read, and its memory keeps others waiting.
    func starvesOthers(_ context: NodeContext) -> Bool {
        guard context.budget.hasWaiters else { return false }
        let now = context.now.instant
        let timeout = ClientEviction.stallTimeout
        return !isStreamed && idleTime(at: now) >= timeout && context.budget.bytes(of: holder) > 0
            && context.budget.starvation(causedBy: session, at: now) >= timeout
    }
}
