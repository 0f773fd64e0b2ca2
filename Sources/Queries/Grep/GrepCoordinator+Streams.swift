package import GrepvineDistCore
package import GrepvineReplication
import GrepvineScan
import GrepvineSearch
import GrepvineStorage

/// The client side of a grep: streams hits merged in order and reports the partitions that
/// could not be searched.
extension GrepCoordinator {
    package mutating func begin(
        _ query: GrepQuery, _ request: RequestID, deadline: Duration?, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard let topology = context.topology else { return }
        var (query, start) = (query, GrepPosition?.none)
        do throws(Failure) {
            try query.checkLimits()
            try checkConcurrency(query.restriction)
            // Whether a required version is met would reveal the version of a key out of scope.
            if let scope = query.scope { query.atLeast.removeAll { !scope.contains($0.key.bytes) } }
            start = try query.resolve(at: context.now.wall, cluster: topology.clusterID)
        } catch {
            return context.reply(.failure(error), to: request)
        }
        let hasPrefilter: Bool
        do throws(PatternError) {
            hasPrefilter = try LineMatcher(query).prefilter != nil
            if case .jsonPath(let path) = query.grouping { _ = try JSONExtractor(path) }
        } catch {
            return context.reply(.failure(Failure(.badPattern, error.description)), to: request)
        }
        guard clientStreamCount < context.limits.maxConcurrentGreps else {
            context.metrics.overloaded += 1
            let text =
                "too many concurrent greps on this node, the limit is"
                + " \(context.limits.maxConcurrentGreps) (grep-max-concurrent); nothing was"
                + " searched"
            return context.reply(.failure(Failure(.overloaded, text)), to: request)
        }
        context.metrics.grep.greps += 1
        if query.consistency == .quorum { context.metrics.grep.quorumGreps += 1 }
        let id = context.nextID()
        let end = GrepDeadline(
            timeout: deadline ?? context.timeouts.grep, isRenewable: query.renewsTimeout,
            now: context.now.instant)
        var stream = CoordinatedGrep(
            query: query, start: start, session: request.session, deadline: end,
            batchDocuments: 2 * context.limits.searchBatchSize,
            hashSeed: replica.store.configuration.seed, now: context.now.instant)
        (stream.pendingRequest, stream.span) = (request, context.currentSpan)
        streams[id] = stream
        // A scan that is limited by memory bandwidth takes as long for a third of a node's
        // partitions as for all, so dividing it would multiply the work (docs/design/grep.md).
        let prefersLocal =
            !context.configuration.indexesForGrep && hasPrefilter && query.grouping == nil
            && !query.filter.examinesContent && maxBytes(for: query, context) == nil
            && query.target == .values && start == nil && DocumentSelector(query).admitsAllDocuments
            && replica.store.holdsValuesInPlace
        search(
            query.partitions ?? PartitionSet(Partition.all), after: nil,
            onAllOwners: query.options.searchesAllOwners, prefersLocal: prefersLocal,
            for: id, &context, replica)
        scheduleTimer(id, &context)
        pump(id, &context, replica)
    }

    /// Throws if this node already coordinates as many greps for the user as the user may have.
    private func checkConcurrency(_ restriction: GrepRestriction?) throws(Failure) {
        guard let restriction, let limit = restriction.maxConcurrent,
            streams.values.count(where: { $0.query.restriction?.user == restriction.user }) >= limit
        else { return }
        throw Failure(
            .rateLimited,
            "too many concurrent greps of user \(restriction.user) on this node, the limit is"
                + " \(limit); nothing was searched")
    }

    private func isStream(_ id: UInt64, of session: UInt64) -> Bool {
        streams[id]?.session == session && streams[id]?.confirming == nil
    }

    /// Handles a client's request for the next batch.
    package mutating func next(
        _ id: UInt64, _ request: RequestID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard isStream(id, of: request.session) else {
            let text = "grep stream \(id) has ended or was not opened on this connection"
            return context.reply(.failure(Failure(.unknownStream, text)), to: request)
        }
        if let replaced = streams[id]?.pendingRequest {
            context.reply(.hits(GrepBatch(stream: id, hits: [])), to: replaced)
        }
        streams[id]?.pendingRequest = request
        streams[id]?.lastUse = context.now.instant
        streams[id]?.deadline.renew(at: context.now.instant)
        if let lastReply = streams[id]?.lastReply {
            streams[id]?.batchLimit.record(delay: context.now.instant - lastReply)
        }
        pump(id, &context, replica)
    }

    package mutating func cancel(_ id: UInt64, _ request: RequestID, _ context: inout NodeContext) {
        guard isStream(id, of: request.session) else {
            return context.reply(
                .hits(GrepBatch(stream: id, hits: [], summary: GrepSummary())), to: request)
        }
        let summary = streams[id]?.finalSummary()
        if let start = streams[id]?.startedAt {
            context.metrics.grep.durations.record(context.now.instant - start)
        }
        closeStream(id, &context)
        context.reply(.hits(GrepBatch(stream: id, hits: [], summary: summary)), to: request)
    }

    /// Replies to the waiting client if any hits are ready, and requests the batches that the merge
    /// needs.
    mutating func pump(
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let id = streams[id]?.confirming?.grep ?? id
        guard let request = streams[id]?.pendingRequest else { return }
        var hits = HitList()
        var counted: Int?
        // Counts and unreadable values yield no hits, although more may be buffered.
        while hits.isEmpty, streams[id]?.isDone == false,
            counted != streams[id]?.entriesTaken
        {
            counted = streams[id]?.entriesTaken
            if streams[id]?.isAtQuorum == true { confirmHits(of: id, &context, replica) }
            hits = streams[id]?.take() ?? hits
        }
        guard let stream = streams[id] else { return }
        if stream.isDone {
            closeStream(id, &context)
            return context.reply(finalResponse(of: stream, id, hits, &context), to: request)
        }
        if !hits.isEmpty || stream.deadline.isRenewalDue(at: context.now.instant) {
            streams[id]?.pendingRequest = nil
            streams[id]?.lastReply = context.now.instant
            context.reply(.hits(GrepBatch(stream: id, hits: hits)), to: request)
        }
        requestBatches(id, &context)
    }

    private mutating func finalResponse(
        of stream: CoordinatedGrep, _ id: UInt64, _ hits: HitList,
        _ context: inout NodeContext
    ) -> Response {
        let summary = summary(of: stream, context)
        for reason in summary.reasons { context.metrics.grep.incomplete[Int(reason.rawValue)] += 1 }
        guard stream.wasRejected else {
            context.metrics.grep.durations.record(context.now.instant - stream.startedAt)
            return .hits(GrepBatch(stream: id, hits: hits, summary: summary))
        }
        context.metrics.overloaded += 1
        return .failure(
            Failure(
                .overloaded,
                "all replicas have reached their limit of concurrent searches"
                    + " (grep-max-concurrent); nothing was searched"))
    }

    /// The final summary, with the names of the participating nodes and the cursor for the next
    /// page.
    private func summary(of stream: CoordinatedGrep, _ context: borrowing NodeContext)
        -> GrepSummary
    {
        var summary = stream.finalSummary()
        if summary.limitReached || summary.deadlinePassed,
            let position = stream.position ?? stream.start
        {
            summary.cursor = cursor(at: position, of: stream.query, context)
        }
        for index in summary.nodeStats.indices {
            summary.nodeStats[index].name = context.name(of: summary.nodeStats[index].node)
        }
        return summary
    }

    /// Returns the cursor that resumes the query after `position`; nil if this node has no
    /// topology.
    package func cursor(
        at position: GrepPosition, of query: GrepQuery, _ context: borrowing NodeContext
    ) -> String? {
        guard let cluster = context.topology?.clusterID else { return nil }
        var (position, query) = (position, query)
        let start = try? query.resolve(at: context.now.wall, cluster: cluster)
        // If the previous page ended within the same document, add the matching lines that earlier
        // pages returned from it.
        if position.line > 0, let start, !start.precedes(position) {
            position.matchingLines += start.matchingLines
        }
        return GrepCursor.text(at: position, of: query, cluster: cluster)
    }

    /// Runs a stream's periodic checks: idle client, grep deadline, timed-out searches and hedging.
    package mutating func onStreamTimer(
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let stream = streams[id] else { return }
        // A stream of changes closes its own grep. It would otherwise lose the missing partitions.
        if stream.pendingRequest == nil, stream.confirming == nil,
            RequestOrigin(session: stream.session) != .feed,
            max(stream.lastUse, stream.lastReply) + context.timeouts.idleStream
                <= context.now.instant
        {
            return closeStream(id, &context)
        }
        if stream.deadline.isRenewalDue(at: context.now.instant) {
            pump(id, &context, replica)
        } else if stream.deadline.current <= context.now.instant, stream.pendingRequest != nil {
            streams[id]?.stop()
            return pump(id, &context, replica)
        }
        failOverdueSearches(of: id, &context, replica)
        keepSearchesOpen(of: id, &context)
        if context.budget.hasWaiters { checkMemory(of: id, &context) }
        hedge(id, &context, replica)
        scheduleTimer(id, &context)
    }

    mutating func scheduleTimer(_ id: UInt64, _ context: inout NodeContext) {
        guard let stream = streams[id] else { return }
        let slow = stream.nextHedgeTime(minDelay: context.timeouts.grepHedge) ?? .distantFuture
        let times = [
            context.now.instant + context.timeouts.retry, stream.deadline.current, slow,
        ]
        guard let wakeTime = times.filter({ $0 > context.now.instant }).min() else { return }
        context.timers.add(.grepStream(id), due: wakeTime)
    }

    package mutating func closeStream(_ id: UInt64, _ context: inout NodeContext) {
        guard let stream = streams.removeValue(forKey: id) else { return }
        context.budget.release(MemoryHolder(.greps, session: stream.session, number: id))
        cancelSearches(stream.sources.filter { !$0.isFinished }, &context)
        for source in stream.sources { streamIDBySearch[source.search] = nil }
        if let confirmation = stream.confirmationID { closeStream(confirmation, &context) }
    }

    /// Closes all streams of a disconnected client.
    package mutating func sessionClosed(_ session: UInt64, _ context: inout NodeContext) {
        for id in streams.keys.sorted() where streams[id]?.session == session {
            closeStream(id, &context)
        }
    }
}
