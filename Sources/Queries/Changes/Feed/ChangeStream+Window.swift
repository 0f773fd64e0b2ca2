import GrepvineDistCore
import GrepvineReplication

/// The selection of the candidates that are delivered.
extension ChangeStream {
    /// The bounds on the number of candidates that are decided together.
    private static let windowSizes = 256...1024
    private static let maxUnsearched = 128
    /// The age up to which existing keys are always recorded as delivered. Older versions rarely
    /// appear in a journal, and would displace the recent ones.
    private static let recentAge = Duration.seconds(60)

    var countsExpiry: Bool { query.includesExpiries }

    /// Moves items from the queue to the output, until one is undecided or the output is full.
    func drainQueue(
        in topology: Topology, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        repeat {
            finishInspection(in: topology, &context)
            while let item = queue.first, take(item, in: topology, &context) { queue.removeFirst() }
        } while window.isEmpty && openWindow(in: topology, &context)
        guard inspection == nil, !window.isEmpty else { return }
        requestReads(&context, replica)
        if phase == .following { searchUnsearched(in: topology, &context) }
    }

    /// Sets the stage of a candidate that the reader needs.
    func prepare(_ candidate: FeedCandidate, _ context: borrowing NodeContext) {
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
    func rewind(_ node: NodeID, _ context: inout NodeContext) {
        guard let index = index(of: node) else { return }
        sources[index].fail(retryingAfter: context.timeouts.retry, &context)
        queue.removeAll(from: node)
        reopenWindow()
    }

    /// Decides the window's candidates again, because some may have been dropped in favour of one
    /// that cannot be delivered.
    func reopenWindow() {
        for candidate in window where !candidate.isLost { candidate.reset() }
        (window, reads) = ([], FeedReads())
    }

    func emit(_ event: ChangeEvent, _ context: inout NodeContext) {
        switch event {
        case .change, .hit: context.metrics.feed.events += 1
        case .gap(let gap): context.metrics.feed.gaps[gap.reason, default: 0] += 1
        case .endOfExisting: hasCursor = true
        case .flush(let version):
            guard version > lastFlush else { return }
            lastFlush = version
        }
        output.append(event)
    }

    /// Begins to decide the next candidates. Returns false if the queue does not start with one.
    private func openWindow(in topology: Topology, _ context: inout NodeContext) -> Bool {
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
        beginInspection(in: topology, &context)
        return true
    }

    private func isCovered(_ candidate: FeedCandidate) -> Bool {
        let rank = StateRank(candidate.state, countsExpiry: countsExpiry)
        return rank.version <= lastFlush || delivered.covers(rank, of: candidate.fingerprint)
    }

    /// Applies the first item to the output and the cursor. Returns false if it has to wait.
    private func take(_ item: FeedQueue.Item, in topology: Topology, _ context: inout NodeContext)
        -> Bool
    {
        let index = item.source.flatMap(index(of:))
        switch item.content {
        case .batchStart(let batch, let clock):
            if let index { begin(batch, clock: clock, at: index, in: topology, context) }
            if batch.followsHole, context.configuration.plantedBugs.contains(.needlessGaps) {
                emit(.gap(GrepvineGap(reason: .lost, partitions: 1)), &context)
            }
        case .batchEnd(let batch):
            guard let index else { break }
            if batch.isAtHead, !sources[index].hasReachedHead { review.due = .start }
            sources[index].end(batch)
            if batch.isAtHead, hasReadAll(context) { readAt = context.now.wall }
        case .event(let event):
            guard !isOutputFull else { return false }
            emit(event, &context)
        case .candidate(let candidate):
            guard candidate.stage == .ready || candidate.stage == .dropped else { return false }
            if candidate.stage == .dropped || isCovered(candidate) {
                context.metrics.feed.duplicates += 1
            } else {
                guard !isOutputFull else { return false }
                deliver(candidate, &context)
            }
            reads.discardValue(of: candidate)
            candidate.hit = nil
            window = window.count > 1 ? window.dropFirst() : []
        }
        if let index, let place = item.place { sources[index].pass(to: place) }
        return true
    }

    private func deliver(_ candidate: FeedCandidate, _ context: inout NodeContext) {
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
            if candidate.source != nil, !candidate.isUnsearched { reportUnsearched(1, &context) }
            if hit.totals.matchingLines == 0 { return }
        }
        if let hit = candidate.hit { return emit(.hit(hit), &context) }
        var change = candidate.change(includesExpiries: countsExpiry)
        if let payload = candidate.payload {
            payloads.append(payload)
            if isStreamed { change.isText = payload.isText }
        }
        emit(.change(change), &context)
    }
}
