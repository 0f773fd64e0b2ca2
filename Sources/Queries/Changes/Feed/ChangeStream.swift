import GrepvineDistCore
import GrepvineReplication

/// The coordinator's state for one reader of the change feed (docs/design/change-feed.md).
///
/// Batches of all members' journals enter `queue`. Its first candidates form the `window`, in which
/// duplicates are dropped and values are read. Decided items move to `output` and advance the
/// cursor.
package final class ChangeStream {
    enum Phase: Equatable {
        /// The stream is waiting for the ends of the journals, which are its start.
        case starting(since: Instant)
        case existing
        case following
    }

    /// The longest time for which a poll stays unanswered.
    static let pollTime = Duration.seconds(1)

    let id: UInt64
    let session: UInt64
    let query: ChangeQuery
    var phase: Phase
    /// Whether the stream is in the coordinator's list of streams that have work.
    var isScheduled = false
    /// The requests for other components, which the coordinator takes after each step.
    var actions: [FeedAction] = []
    /// The limit of the `MemoryBudget`, divided by the number of the node's streams.
    var fairShare = 0

    // The reader's progress.
    /// The sources, sorted by node.
    package var sources: [FeedSource] = []
    let openedAt: WallTime
    var readAt: WallTime
    var lastFlush = Version.zero
    /// See `FeedCursor.startIntersection`. It is final once the reader has a cursor.
    var startIntersection: Int
    var delivered: DeliveredStates
    var review = WitnessReview()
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
    var outputBytes = 0
    /// The shared values of `output`.
    var payloads: [SharedPayloads.Payload] = []
    /// The memory of the last batch, while the stream still counts it.
    var sent: (bytes: Int, payloads: [SharedPayloads.Payload]) = (0, [])
    /// Whether the reader has, or finds in `output`, everything that precedes the journals.
    var hasCursor: Bool
    /// The failure with which the next poll is answered, after which the stream is closed.
    var failure: Failure?
    /// Whether the front end encodes each batch in parts while its reader reads, and itself closes
    /// the stream of a reader that has stopped.
    var isStreamed = false
    private var poll: (request: RequestID, due: Instant)?
    private var lastReply: (at: Instant, isCaughtUp: Bool, missingPartitions: Int)

    /// Opens a stream for a validated query. `request` is answered when the start is fixed.
    init(
        _ query: ChangeQuery, from cursor: FeedCursor?, id: UInt64, _ request: RequestID,
        _ context: borrowing NodeContext
    ) {
        let now = context.now
        (self.id, session, self.query) = (id, request.session, query)
        phase = cursor == nil ? .starting(since: now.instant) : .following
        (openedAt, readAt) = (now.wall, cursor?.readAt ?? now.wall)
        startIntersection = cursor?.startIntersection ?? 1
        hasCursor = query.start != .existing
        let latest = max(now.wall, context.clock.latest.wall) + VersionClock.tolerance
        delivered = DeliveredStates(floor: HybridTimestamp(latest + .milliseconds(1)))
        (poll, lastReply) = ((request, now.instant), (now.instant, false, 0))
        lastFlush = cursor?.lastFlush ?? .zero
        for source in cursor?.sources ?? [] where isRelevant(source.node, context) {
            sources.append(FeedSource(source.node, progress: source))
        }
    }

    var slot: FeedSlot { FeedSlot(of: id) }

    var isStarting: Bool { if case .starting = phase { true } else { false } }

    var isOutputFull: Bool {
        output.count >= query.maxBatchEvents || outputBytes >= query.maxBatchBytes
    }

    var isPolled: Bool { poll != nil }

    func idleTime(at now: Instant) -> Duration { isPolled ? .zero : now - lastReply.at }

    func isIdle(_ context: borrowing NodeContext) -> Bool {
        !isStreamed && idleTime(at: context.now.instant) >= context.timeouts.idleStream
    }

    /// Registers the reader's request for the next batch. An earlier one is answered first.
    func beginPoll(_ request: RequestID, _ context: inout NodeContext) {
        reply(&context)
        poll = (request, context.now.instant + Self.pollTime)
        releaseSentBatch(&context)
    }

    /// Does all the work that is possible now. Returns false if the stream has ended.
    func step(_ context: inout NodeContext, _ replica: borrowing LocalReplica) -> Bool {
        guard let topology = context.topology else { return true }
        if failure == nil { advance(in: topology, &context, replica) }
        countMemory(&context)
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
        if !isStarting, hasNews || poll.due <= context.now.instant { reply(&context) }
        return true
    }

    /// Releases everything that the stream holds on any node.
    func close(_ context: inout NodeContext) {
        reply(&context)
        for index in sources.indices { sources[index].unsubscribe(&context) }
        cancelSearch()
        reopenWindow()
        (payloads, sent) = ([], (0, []))
        context.budget.release(holder)
        context.budget.countSharedPayloads()
    }

    private func advance(
        in topology: Topology, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        reads.hasNewRequests = false
        adopt(topology)
        for index in sources.indices { sources[index].checkTimeout(&context) }
        drainQueue(in: topology, &context, replica)
        if isStarting {
            requestBatches(&context)
            guard fixStart(&context) else { return }
        }
        updateWitnesses(in: topology, &context)
        guard queue.isEmpty else { return }
        if phase == .existing {
            continueExisting(in: topology, &context)
        } else {
            removeDepartedSources(in: topology, context)
            requestBatches(&context)
        }
    }

    /// A reader that stops when it has caught up must first have had the chance to gain witnesses.
    private func isCaughtUp(_ context: borrowing NodeContext) -> Bool {
        phase == .following && queue.isEmpty && !probes.delaysReader && hasReadAll(context)
    }

    /// Whether every journal that can be read has been read to its end.
    func hasReadAll(_ context: borrowing NodeContext) -> Bool {
        sources.allSatisfy { source in
            switch source.availability(context) {
            case .pending: false
            case .readable: source.hasReachedHead
            case .unavailable: true
            }
        }
    }

    /// Answers the poll, if there is one, with the output.
    private func reply(_ context: inout NodeContext) {
        guard let request = poll.take()?.request, let topology = context.topology else { return }
        let cursor = FeedCursor(
            epoch: review.epoch, readAt: readAt, lastFlush: lastFlush,
            startIntersection: startIntersection, sources: sources.compactMap(\.progress))
        let batch = ChangeBatch(
            stream: id, events: output,
            cursor: hasCursor && !isStarting ? cursor.encoded(cluster: topology.clusterID) : nil,
            isCaughtUp: isCaughtUp(context), missingPartitions: review.missingPartitions)
        sent = (unsharedOutputBytes, payloads)
        (output, outputBytes, payloads) = ([], 0, [])
        lastReply = (context.now.instant, batch.isCaughtUp, batch.missingPartitions)
        context.reply(.changes(batch), to: request)
    }
}
