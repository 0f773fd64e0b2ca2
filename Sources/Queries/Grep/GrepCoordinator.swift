package import GrepvineDistCore
import GrepvineGossip
package import GrepvineNodeCore
package import GrepvineScan
import GrepvineSearch
import GrepvineStorage

/// Coordinates cluster-wide greps for clients, and runs searches of this node's data for any
/// coordinator.
package struct GrepCoordinator {
    /// A search of the data stored on this node.
    package struct LocalSearch {
        /// The coordinator, which may be this node, and its request ID for the search.
        let peer: NodeID
        let request: UInt64
        /// The coordinator's message, and the epoch in which it was sent.
        let message: GrepOpenMessage
        let epoch: UInt64
        let deadline: Instant
        /// The partitions that are searched.
        let partitions: PartitionSet
        /// The partitions that are not searched, and that the next batch reports.
        var skipped: SkippedPartitions
        /// The position of the last hit that was sent; nil before the first.
        var lastSent: GrepPosition?
        /// The memory that the coordinator has reserved for the next batch; nil for no limit.
        var allowance: Int?
        var batchesSent: UInt64 = 0
        /// Whether the coordinator is waiting for a batch that the search thread has not produced
        /// yet.
        var isBatchRequested = true
        /// A batch that was produced before the coordinator requested it.
        var prefetched: SearchResultBatch?
        var lastUse: Instant
        var span: OpenSpan?
        /// The segments that the search's snapshot keeps in memory, until it has ended.
        var segments: [(serial: UInt64, bytes: Int)] = []
        /// Set once the search has given up its snapshot of the whole store.
        var sliced: SlicedSearch?
        /// The matcher with which each slice begins.
        var compiled: CompiledQuery?
    }

    /// A coordinator's request for a search, until the search begins.
    private struct Opening {
        let peer: NodeID
        let request: UInt64
        var message: GrepOpenMessage
        let epoch: UInt64
        let deadline: Instant
        let span: OpenSpan?
        /// The partitions that were declined before or by the read barrier.
        var declined = SkippedPartitions()
    }

    package var streams: [GrepStreamID: CoordinatedGrep] = [:]
    /// The grep and the share of each search that this node has opened or deferred.
    private var searches: [SearchID: (stream: CoordinatedGrep, index: Int)] = [:]
    package var localSearches: [LocalSearchID: LocalSearch] = [:]
    /// The searches that wait for their read barrier.
    private var openings: [UInt64: Opening] = [:]
    /// The search of each running slice, by the ID of its task.
    private var slices: [UInt64: LocalSearchID] = [:]
    /// The bytes of the freed segments and slices that local searches held at the last tick.
    package private(set) var retainedBytes = 0
    private var hedging = GrepHedging()
    private var chunkPresence = ChunkPresenceCheck()

    package init() {}

    /// The number of greps that this node coordinates for clients.
    package var clientStreamCount: Int { streams.count }

    /// Finds the local search for a coordinator's request. At most one exists, because duplicate
    /// open requests are ignored.
    func localSearchID(of peer: NodeID, request: UInt64) -> LocalSearchID? {
        localSearches.first { $0.value.peer == peer && $0.value.request == request }?.key
    }
}

/// The client side of a grep: streams hits merged in order and reports the partitions that
/// could not be searched.
extension GrepCoordinator {
    package mutating func begin(
        _ query: GrepQuery, _ request: RequestID, deadline: Duration?, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let topology = context.topology else { return }
        var query = query
        var start = GrepPosition?.none
        do throws(GrepvineError) {
            try query.checkLimits()
            try query.restriction?.checkConcurrency(
                of: "concurrent greps", among: streams.values.map(\.query.restriction),
                note: "; nothing was searched")
            // Whether a required version is met would reveal the version of a key out of scope.
            if let scope = query.scope { query.atLeast.removeAll { !scope.contains($0.key.bytes) } }
            start = try query.resolve(at: context.now.wall, cluster: topology.clusterID)
        } catch {
            return context.reply(.failure(error), to: request)
        }
        let compiled: CompiledQuery
        do throws(PatternError) {
            var searched = query
            searched.prepareForCounting()
            compiled = try CompiledQuery(searched)
            if case .jsonPath(let path) = query.grouping { _ = try JSONExtractor(path) }
            if let field = query.timeField { _ = try JSONExtractor.all(timeField: field) }
        } catch {
            return context.reply(.failure(.notApplied(.badPattern, error.description)), to: request)
        }
        guard clientStreamCount < context.limits.maxConcurrentGreps else {
            context.metrics.overloaded += 1
            let text =
                "too many concurrent greps on this node, the limit is"
                + " \(context.limits.maxConcurrentGreps) (grep-max-concurrent); nothing was"
                + " searched"
            return context.reply(.failure(.notApplied(.overloaded, text)), to: request)
        }
        context.metrics.grep.greps += 1
        let end = GrepDeadline(
            timeout: deadline ?? context.timeouts.grep, isRenewable: query.renewsTimeout,
            now: context.now.instant)
        let stream = CoordinatedGrep(
            id: GrepStreamID(context.nextID()), query: query, level: level(of: query, context),
            start: start, session: request.session, deadline: end,
            staleTimeout: context.timeouts.retry * 2,
            batchLimit: BatchLimit(maximum: 2 * context.limits.searchBatchSize),
            hashSeed: replica.store.configuration.seed, now: context.now.instant)
        stream.pendingRequest = request
        stream.span = context.currentSpan
        stream.compiled = compiled
        stream.charge = QueryCharge(
            user: context.budget.user(of: request.session), bytes: compiled.matcher.compiledBytes)
        // A budget applies to each node, so a grep that has one must use them all.
        if maxBytes(for: query, context) == nil {
            let stored = replica.store.statistics
            stream.cost = SearchCost(
                bytes: stored.liveBytes, indexedBytes: stored.searchIndexedBytes,
                partitions: replica.store.occupiedPartitionCount,
                isLimitedByMemory: compiled.matcher.prefilter != nil
                    && replica.store.holdsValuesInPlace)
        }
        streams[stream.id] = stream
        stream.fanOut.start(
            query.partitions ?? PartitionSet(Partition.all),
            ranking(cost: stream.cost, context, replica))
        openSearches(of: stream, after: nil, context)
        scheduleTimer(stream, context)
        pump(stream, context, replica)
    }

    private func level(of query: GrepQuery, _ context: NodeContext) -> GrepvineConsistency {
        switch query.consistency {
        case .one: .one
        case .quorum: .quorum
        // A search of all owners asks what any of them has, and not what a quorum has.
        case nil: query.options.searchesAllOwners ? .one : context.configuration.readConsistency
        }
    }

    private func stream(_ id: GrepStreamID, of session: UInt64) -> CoordinatedGrep? {
        streams[id].flatMap { $0.session == session ? $0 : nil }
    }

    /// Handles a client's request for the next batch.
    package mutating func next(
        _ id: GrepStreamID, _ request: RequestID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let stream = stream(id, of: request.session) else {
            let text = "grep stream \(id.number) has ended or was not opened on this connection"
            return context.reply(.failure(.notApplied(.unknownStream, text)), to: request)
        }
        if let replaced = stream.pendingRequest {
            context.reply(.hits(GrepBatch(stream: id.number, hits: [])), to: replaced)
        }
        stream.pendingRequest = request
        stream.lastUse = context.now.instant
        stream.deadline.renew(at: context.now.instant)
        stream.batchLimit.record(delay: context.now.instant - stream.lastReply)
        pump(stream, context, replica)
    }

    package mutating func cancel(_ id: GrepStreamID, _ request: RequestID, _ context: NodeContext) {
        var summary = GrepSummary()
        if let stream = stream(id, of: request.session) {
            summary = stream.finalSummary()
            context.metrics.grep.durations.record(context.now.instant - stream.startedAt)
            closeStream(id, context)
        }
        context.reply(.hits(GrepBatch(stream: id.number, hits: [], summary: summary)), to: request)
    }

    /// Replies to the waiting client if any hits are ready, and requests the batches that the merge
    /// needs.
    private mutating func pump(
        _ stream: CoordinatedGrep, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let request = stream.pendingRequest else { return }
        var hits = HitList()
        var counted: Int?
        // Counts and unreadable values yield no hits, although more may be buffered.
        while hits.isEmpty, !stream.isDone, counted != stream.entriesTaken {
            counted = stream.entriesTaken
            hits = stream.take()
        }
        if stream.isDone {
            costlyInvariant(
                !stream.fanOut.isFinished || stream.fanOut.accountsForAllPartitions, rule: "G2",
                "a partition is neither searched nor reported")
            closeStream(stream.id, context)
            return context.reply(finalResponse(of: stream, hits, context), to: request)
        }
        if !hits.isEmpty || stream.deadline.isRenewalDue(at: context.now.instant) {
            stream.pendingRequest = nil
            stream.lastReply = context.now.instant
            context.reply(.hits(GrepBatch(stream: stream.id.number, hits: hits)), to: request)
        }
        requestBatches(stream.id, context)
    }

    /// Returns the last batch. Its summary has the nodes' names and the cursor for the next page.
    private mutating func finalResponse(
        of stream: CoordinatedGrep, _ hits: HitList, _ context: NodeContext
    ) -> Response {
        var summary = stream.finalSummary()
        if summary.limitReached || summary.deadlinePassed,
            let position = stream.position ?? stream.start
        {
            summary.cursor = cursor(at: position, of: stream.query, context)
        }
        for index in summary.nodeStats.indices {
            summary.nodeStats[index].name = context.name(of: summary.nodeStats[index].node)
        }
        for reason in summary.reasons { context.metrics.grep.incomplete[Int(reason.rawValue)] += 1 }
        guard stream.wasRejected else {
            context.metrics.grep.durations.record(context.now.instant - stream.startedAt)
            return .hits(GrepBatch(stream: stream.id.number, hits: hits, summary: summary))
        }
        context.metrics.overloaded += 1
        return .failure(
            .notApplied(
                .overloaded,
                "all replicas have reached their limit of concurrent searches"
                    + " (grep-max-concurrent), or of memory for them; nothing was searched"))
    }

    /// Returns the cursor that resumes the query after `position`; nil if this node has no
    /// topology.
    package func cursor(
        at position: GrepPosition, of query: GrepQuery, _ context: NodeContext
    ) -> String? {
        guard let cluster = context.topology?.clusterID else { return nil }
        var position = position
        var query = query
        let start = try? query.resolve(at: context.now.wall, cluster: cluster)
        // If the previous page ended within the same document, add the matching lines that earlier
        // pages returned from it.
        if position.line > 0, let start, !start.precedes(position) {
            position.matchingLines += start.matchingLines
        }
        return GrepCursor.text(at: position, of: query, cluster: cluster)
    }

    /// Runs a stream's periodic checks: idle client, grep deadline, timed-out searches and hedging.
    package mutating func handleStreamTimer(
        _ id: GrepStreamID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let stream = streams[id] else { return }
        // A stream of changes closes its own grep. It would otherwise lose the missing partitions.
        if stream.pendingRequest == nil,
            RequestOrigin(session: stream.session) != .feed,
            max(stream.lastUse, stream.lastReply) + context.timeouts.idleStream
                <= context.now.instant
        {
            return closeStream(id, context)
        }
        if stream.deadline.isRenewalDue(at: context.now.instant) {
            pump(stream, context, replica)
        } else if stream.deadline.current <= context.now.instant, stream.pendingRequest != nil {
            stream.stop()
            return pump(stream, context, replica)
        }
        failOverdueSearches(of: stream, context, replica)
        guard streams[id] != nil else { return }
        keepSearchesOpen(of: stream, context)
        if context.budget.hasWaiters { checkMemory(of: stream, context) }
        hedge(stream, context, replica)
        scheduleTimer(stream, context)
    }

    private func scheduleTimer(_ stream: CoordinatedGrep, _ context: NodeContext) {
        let hedgeTimes = stream.sources.indices.filter { !stream.sources[$0].wasHedged }
            .compactMap { stream.slowTime(of: $0, minDelay: context.timeouts.grepHedge) }
        let retry = context.now.instant + context.timeouts.retry
        let times = [retry, stream.deadline.current, hedgeTimes.min() ?? retry]
        guard let wakeTime = times.filter({ $0 > context.now.instant }).min() else { return }
        context.timers.add(.grepStream(stream.id), due: wakeTime)
    }

    package mutating func closeStream(_ id: GrepStreamID, _ context: NodeContext) {
        guard let stream = streams.removeValue(forKey: id) else { return }
        stream.pendingRequest = nil
        context.budget.release(MemoryHolder(.greps, session: stream.session, number: id.number))
        abandon(Array(stream.sources.indices), of: stream, context)
        costlyInvariant(
            !searches.values.contains { $0.stream === stream }, rule: "G3",
            "a search outlives its grep")
    }

    /// Closes all streams of a disconnected client.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let ids = streams.values.filter { $0.session == session }.map(\.id)
        for id in ids.sorted(by: { $0.number < $1.number }) { closeStream(id, context) }
    }
}

/// The searches of a grep, one for each share of its `PartitionFanOut` (rule G2).
extension GrepCoordinator {
    func ranking(cost: SearchCost, _ context: NodeContext, _ replica: LocalReplica) -> OwnerRanking
    {
        OwnerRanking(
            context, cost: cost,
            isSlow: {
                context.peers[$0]?.health.isBreakerOpen == true
                    || hedging.isSlow($0, now: context.now.instant)
            },
            canServe: { partition, _ in replica.state(of: partition, context).countsForQuorum })
    }

    /// Opens a search for each new share. A deferred one holds back the other replicas' hits,
    /// because results are in order and its partitions may contain earlier keys.
    ///
    /// - Parameter last: The last hit of the search that they continue.
    mutating func openSearches(
        of stream: CoordinatedGrep, after last: GrepPosition?, _ context: NodeContext
    ) {
        let after = stream.resumesAtMerge ? stream.merger.last : last
        for share in stream.shares[stream.sources.count...] {
            let id = SearchID(context.nextID())
            let allowance = share.isDeferred ? 0 : context.budget.spareGrepAllowance
            searches[id] = (stream, stream.sources.count)
            stream.add(
                CoordinatedGrep.ReplicaSearch(
                    id: id, last: after, requestedAt: context.now.instant,
                    deadline: batchDeadline(with: share.owner, for: stream, context),
                    allowance: allowance))
            guard !share.isDeferred else {
                context.schedule(.deferredSearch(id), after: context.timeouts.retry)
                continue
            }
            invariant(
                !share.attempts.allowsStale
                    || share.partitions.elements.allSatisfy(stream.fanOut.uncovered.contains),
                rule: "G4", "stale data is searched without being reported")
            countMemory(of: stream, context)
            hedging.budget.recordRequest()
            var message = GrepOpenMessage(
                partitions: share.partitions, after: after, position: stream.start,
                query: stream.query(about: share.partitions))
            message.allowsStale = share.attempts.allowsStale
            message.allowance = allowance
            message.level = stream.level
            // An owner that has missed many writes is slow to catch up, so others are tried first.
            message.allowsBehind = stream.level != .one && share.attempts.staleSince != nil
            message.charge = stream.charge
            let outer = context.enter(stream.span)
            defer { context.enter(outer) }
            if !context.send(message, id.number, to: share.owner, deadline: stream.deadline.latest)
            {
                context.emit(.searchSendFailed(id))
            }
        }
    }

    /// The deadline for an owner's next batch. The local search may take until the grep's deadline,
    /// because this node can be busy but not dead; hedging covers a slow local search.
    private func batchDeadline(
        with owner: NodeID, for stream: CoordinatedGrep, _ context: NodeContext
    ) -> Instant {
        let end = context.now.instant + context.timeouts.operation
        return owner == context.id ? max(end, stream.deadline.latest) : end
    }

    /// Handles a batch from a replica, ignoring duplicates, and batches of ended searches or from
    /// a node that was not asked.
    ///
    /// - Parameter epoch: The replica's epoch when it sent the batch.
    package mutating func handleGrepBatch(
        _ batch: GrepBatchMessage, of id: SearchID, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (stream, index) = searches[id] else { return }
        let share = stream.shares[index]
        let source = stream.sources[index]
        guard share.owner == peer, share.state == .asked, source.isWaiting,
            batch.state.rejection != nil || batch.number == source.batchesReceived
        else { return }
        hedging.recordReply(share.owner)
        if batch.state.isFinal {
            context.spans.call(CallID(.grep, id.number), to: share.owner)?.end(
                batch.state.errorType)
        }
        if let reason = batch.state.rejection {
            return fail(search: id, because: reason, reopens: source.hasResult, context, replica)
        }
        if share.hedgeOf == nil, !batch.skipped.isEmpty {
            let skipped = batch.skipped
            let ranking = ranking(cost: stream.cost, context, replica)
            if epoch < context.epoch { context.sendTopology(to: share.owner) }
            stream.recordKeys(missing: skipped.missingKeys, at: share.owner) {
                context.topology?.establishedOwners(of: Partition(of: $0)) ?? []
            }
            stream.fanOut.decline(
                skipped.unavailable, of: index, asStale: false, epoch: epoch, ranking)
            stream.fanOut.decline(
                skipped.stale, of: index, asStale: true, epoch: context.epoch, ranking)
        }
        stream.receive(batch, from: index, now: context.now.instant)
        stream.deadline.recordProgress()
        resolveHedge(stream, index, batch, context, replica)
        openSearches(of: stream, after: source.last, context)
        pump(stream, context, replica)
    }

    /// Fails the searches whose batch is overdue. An owner that still sends other frames is only
    /// slow, so unless others can take over, the grep waits until the owner closes the search.
    private mutating func failOverdueSearches(
        of stream: CoordinatedGrep, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let grace = context.gossip.gracePeriod
        for index in stream.sources.indices where stream.shares[index].state == .asked {
            let owner = stream.shares[index].owner
            let source = stream.sources[index]
            guard source.isWaiting, source.deadline <= context.linkTime(of: owner) - grace else {
                continue
            }
            let isSlow =
                context.timeSinceLastFrame(from: owner) < context.timeouts.operation + grace
                && context.now.instant < source.requestedAt + context.timeouts.idleStream
            let others = stream.fanOut.replacements(
                for: index, excluding: doubtfulMembers(context),
                ranking(cost: stream.cost, context, replica))
            if isSlow, others == nil { continue }
            fail(search: source.id, context, replica)
        }
    }

    /// The members that may be unable to search: the unreachable, suspected and recovering ones.
    private func doubtfulMembers(_ context: NodeContext) -> [NodeID] {
        (context.topology?.members ?? []).map(\.id).filter { id in
            let member = context.gossip.member(id)
            return id != context.id && !context.isReachable(id) || member?.liveness == .suspect
                || member?.metadata.recovering ?? 0 > 0
        }
    }

    /// Keeps replicas from closing their searches as idle while the grep waits for memory or for a
    /// slower replica. A request for a batch that has been sent has no other effect.
    func keepSearchesOpen(of stream: CoordinatedGrep, _ context: NodeContext) {
        // A follower that has stopped reading must not hold the replicas' snapshots.
        guard stream.pendingRequest != nil else { return }
        let now = context.now.instant
        for (index, source) in stream.sources.enumerated()
        where !source.isWaiting && stream.shares[index].isOpen
            && source.requestedAt + context.timeouts.idleStream / 4 <= now
        {
            stream.sources[index].requestedAt = now
            _ = context.send(
                GrepNextMessage(batch: 0), source.id.number, to: stream.shares[index].owner)
        }
    }

    /// Handles a failed search by resuming it on other owners after the last key that it delivered
    /// (rule G2). With `reopens`, the same owner continues on a new snapshot.
    package mutating func fail(
        search id: SearchID, because reason: GrepSummary.IncompleteReason = .unreachable,
        reopens: Bool = false, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (stream, index) = searches[id], stream.shares[index].state == .asked else {
            return
        }
        let share = stream.shares[index]
        context.spans.call(CallID(.grep, id.number), to: share.owner)?.end(.unavailable)
        if let slow = share.hedgeOf {
            return abandon(stream.fanOut.hedges(of: slow), of: stream, context)
        }
        context.metrics.grep.replans += 1
        searches[id] = nil
        stream.close(index, keepsHits: !stream.resumesAtMerge)
        if reopens {
            abandon(stream.fanOut.hedges(of: index), of: stream, context)
            stream.fanOut.abandon(index)
            stream.fanOut.ask(
                share.owner, for: share.partitions, after: share.attempts, epoch: share.epoch)
        } else {
            stream.fanOut.fail(index, because: reason, ranking(cost: stream.cost, context, replica))
        }
        openSearches(of: stream, after: stream.sources[index].last, context)
        pump(stream, context, replica)
    }

    package mutating func linkDown(
        _ owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in searchIDs(where: { $0.owner == owner }) { fail(search: id, context, replica) }
        let orphans = localSearches.filter { $0.value.peer == owner }.keys
        closeOpenings(context) { $0.peer == owner }
        for id in orphans.sorted(by: { $0.number < $1.number }) { closeSearch(id, context) }
    }

    /// Resumes the searches that have waited for the topology that the node has just adopted.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in searchIDs(where: { $0.canResume(in: context.epoch) }) {
            resumeDeferredSearch(id, context, replica)
        }
    }

    private func searchIDs(where isAffected: (PartitionFanOut.Share) -> Bool) -> [SearchID] {
        searches.filter { isAffected($1.stream.shares[$1.index]) }.keys.sorted {
            $0.number < $1.number
        }
    }

    private func requestNextBatch(_ stream: CoordinatedGrep, _ index: Int, _ context: NodeContext) {
        let owner = stream.shares[index].owner
        var source = stream.sources[index]
        source.isWaiting = true
        source.requestedAt = context.now.instant
        source.deadline = batchDeadline(with: owner, for: stream, context)
        source.allowance = max(source.allowance, context.budget.spareGrepAllowance)
        stream.sources[index] = source
        countMemory(of: stream, context)
        let message = GrepNextMessage(batch: source.batchesReceived, allowance: source.allowance)
        if !context.send(message, source.id.number, to: owner) {
            context.emit(.searchSendFailed(source.id))
        }
    }

    /// Gives up searches and their buffered hits without replacing them.
    private mutating func abandon(
        _ indexes: [Int], of stream: CoordinatedGrep, _ context: NodeContext
    ) {
        for index in indexes {
            cancelSearch(index, of: stream, context)
            stream.fanOut.abandon(index)
        }
    }

    /// Stops a search on its replica (rule G3), and discards its buffered hits.
    private mutating func cancelSearch(
        _ index: Int, of stream: CoordinatedGrep, _ context: NodeContext
    ) {
        let id = stream.sources[index].id
        let share = stream.shares[index]
        searches[id] = nil
        stream.close(index)
        guard share.state == .asked else { return }
        context.spans.call(CallID(.grep, id.number), to: share.owner)?.end()
        _ = context.send(.grepCancel, id.number, to: share.owner)
    }
}

/// Hedging, so that a grep does not wait for a slow replica when another has the same data
/// (rule G2).
extension GrepCoordinator {
    /// Starts hedged searches on other replicas for each slow search, within the hedging budget.
    private mutating func hedge(
        _ stream: CoordinatedGrep, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let minDelay = context.timeouts.grepHedge
        let now = context.now.instant
        let slow = stream.sources.indices.filter {
            stream.slowTime(of: $0, minDelay: minDelay) ?? .distantFuture <= now
        }
        for index in slow where stream.mayHedge(index) {
            let hedges = stream.fanOut.replacements(
                for: index, excluding: slow.map { stream.shares[$0].owner },
                ranking(cost: stream.cost, context, replica))
            guard let hedges, !hedges.isEmpty, hedging.budget.tryAcquire() else { continue }
            context.metrics.grep.hedges += 1
            hedging.markSlow(stream.shares[index].owner, now: now)
            stream.sources[index].wasHedged = true
            stream.fanOut.hedge(with: hedges)
            openSearches(of: stream, after: stream.sources[index].last, context)
        }
    }

    /// Cancels the losers if this batch decides the race between a slow search and its hedges.
    private mutating func resolveHedge(
        _ stream: CoordinatedGrep, _ index: Int, _ batch: GrepBatchMessage, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let hasResult = !batch.hits.isEmpty || batch.state.isFinal
        if hasResult { stream.sources[index].hasResult = true }
        let slow = stream.shares[index].hedgeOf ?? index
        let hedges = stream.fanOut.hedges(of: slow)
        let isComplete =
            !batch.isBudgetExhausted && (batch.state == .inProgress || batch.state == .complete)
        // Partitions that the slow search skips are reassigned, so hedges would search them twice.
        if !batch.skipped.isEmpty || (index == slow ? hasResult : !isComplete) {
            return abandon(hedges, of: stream, context)
        }
        guard index != slow, hedges.allSatisfy({ stream.sources[$0].hasResult }) else { return }
        context.metrics.grep.hedgesWon += 1
        cancelSearch(slow, of: stream, context)
        stream.fanOut.replace(slow, ranking(cost: stream.cost, context, replica))
    }
}

/// Waiting for a topology, or for replicas that have missed writes or lack a version that the
/// client has already seen (rule G4).
extension GrepCoordinator {
    package mutating func resumeDeferredSearch(
        _ id: SearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (stream, index) = searches[id] else { return }
        cancelSearch(index, of: stream, context)
        stream.fanOut.resume(index, ranking(cost: stream.cost, context, replica))
        openSearches(of: stream, after: stream.sources[index].last, context)
        pump(stream, context, replica)
    }
}

/// The replica side of a grep: searches of this node's data for a local or remote coordinator. The
/// scan itself runs on the search thread.
extension GrepCoordinator {
    /// Handles a request for a search, which above ONE first waits for a read barrier (rule G5).
    package mutating func handleGrepOpen(
        _ message: GrepOpenMessage, _ request: UInt64, from peer: NodeID, epoch: UInt64,
        budget: Duration,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard localSearchID(of: peer, request: request) == nil,
            !openings.values.contains(where: { $0.peer == peer && $0.request == request })
        else { return }
        // Replying at once shows the coordinator that this node was behind it.
        guard epoch <= context.epoch else {
            let skipped = SkippedPartitions(unavailable: message.partitions)
            let batch = GrepBatchMessage(state: .complete, skipped: skipped)
            return deliver(batch, of: request, to: peer, context)
        }
        guard localSearches.count + openings.count < context.limits.maxConcurrentSearches else {
            return rejectSearch(request, of: peer, context)
        }
        guard context.compiledQueries.admit(message.query, message.charge, &context.budget) else {
            return rejectSearch(request, of: peer, context)
        }
        let span =
            peer == context.id
            ? searches[SearchID(request)]?.stream.span?.child(PeerMessageKind.searchSpanName)
            : context.keepServerSpan()
        var opening = Opening(
            peer: peer, request: request, message: message, epoch: epoch,
            deadline: context.now.instant + budget, span: span)
        guard context.needsBarrier(at: message.level) else {
            return startSearch(opening, context, replica)
        }
        if !message.allowsBehind, !message.allowsStale {
            opening.declined.stale = partitionsBehind(among: message.partitions, context, replica)
        }
        opening.message.partitions.subtract(opening.declined.stale)
        opening.message.allowsBehind = true
        let id = context.nextID()
        openings[id] = opening
        let barrier = BarrierRequest(
            .search(id), for: opening.message.partitions, at: message.level, coordinator: peer,
            deadline: opening.deadline)
        context.emit(.barrierRequested(barrier))
    }

    /// Starts a search whose read barrier has ended.
    ///
    /// - Parameter missing: The partitions for which the barrier has found no quorum.
    package mutating func resumeSearch(
        _ id: UInt64, without missing: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var opening = openings.removeValue(forKey: id) else { return }
        opening.declined.unavailable = missing
        opening.message.partitions.subtract(missing)
        startSearch(opening, context, replica)
    }

    private mutating func closeOpenings(_ context: NodeContext, where isClosed: (Opening) -> Bool) {
        for id in openings.filter({ isClosed($1) }).keys.sorted() {
            guard let opening = openings.removeValue(forKey: id) else { continue }
            opening.span?.end()
            context.compiledQueries.release(
                opening.message.query, opening.message.charge, &context.budget)
        }
    }

    /// Starts a search of the requested partitions that this node owns and has up to date, and
    /// reports the rest as skipped. The minimum key versions that the query requires are checked
    /// here, and the snapshot that is searched includes them.
    private mutating func startSearch(
        _ opening: Opening, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let message = opening.message
        var (partitions, skipped) = searchablePartitions(
            of: message, epoch: opening.epoch, context, replica)
        skipped.formUnion(opening.declined)
        let id = LocalSearchID(context.nextID())
        opening.span?.set("grepvine.partitions", partitions.count)
        localSearches[id] = LocalSearch(
            peer: opening.peer, request: opening.request, message: message, epoch: opening.epoch,
            deadline: opening.deadline, partitions: partitions, skipped: skipped,
            allowance: message.allowance, lastUse: context.now.instant, span: opening.span)
        context.timers.add(.localSearch(id), due: context.now.instant + context.timeouts.idleStream)
        context.metrics.grep.searches += 1
        var task = makeTask(
            id.number, for: message, in: partitions, of: replica.store.snapshot(),
            timeout: max(.zero, opening.deadline - context.now.instant), context, replica)
        // A later page belongs to a grep that has been counted.
        if message.after == nil, message.position == nil {
            let owned = context.topology?.partitions(ownedBy: context.id).count ?? 0
            replica.searchDemand.recordGrep(
                share: Double(partitions.count) / Double(max(1, owned)), at: context.now.instant)
        }
        if opening.peer == context.id {
            task.compiled = searches[SearchID(opening.request)]?.stream.compiled.take()
        }
        task.allowance = message.allowance
        localSearches[id]?.segments = Self.memory(of: task.snapshot)
        context.perform(.search(task))
    }

    private func rejectSearch(_ request: UInt64, of peer: NodeID, _ context: NodeContext) {
        context.metrics.overloaded += 1
        context.metrics.grep.searchesRejected += 1
        deliver(GrepBatchMessage(state: .overloaded), of: request, to: peer, context)
    }

    /// Divides the requested partitions into those that a snapshot can answer now, and the rest.
    private mutating func searchablePartitions(
        of message: GrepOpenMessage, epoch: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> (partitions: PartitionSet, skipped: SkippedPartitions) {
        var skipped = skippedPartitions(of: message, epoch: epoch, context, replica)
        var partitions = message.partitions
        partitions.subtract(skipped.partitions)
        guard !message.allowsStale else { return (partitions, skipped) }
        let incomplete = chunkPresence.incompletePartitions(
            among: partitions, for: message.query, at: context.now.wall, in: replica.store)
        skipped.stale.formUnion(incomplete)
        partitions.subtract(incomplete)
        return (partitions, skipped)
    }

    private func makeTask(
        _ id: UInt64, for message: GrepOpenMessage, in partitions: PartitionSet,
        of snapshot: [SegmentSnapshot], timeout: Duration,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> SearchTask {
        // The minimum key versions that the query requires have been checked. Removing them lets
        // otherwise identical searches share a scan.
        var query = message.query
        query.atLeast = []
        var task = SearchTask(
            id: id, query: query, partitions: partitions, after: message.after,
            position: message.position, time: context.now.wall, snapshot: snapshot,
            timeout: timeout, maxBytes: maxBytes(for: query, context),
            maxBatchDocuments: context.limits.searchBatchSize)
        task.hasCollections = replica.store.collections.count > 0
        task.hasExpiringValues = task.hasCollections || replica.store.statistics.expiringKeys > 0
        task.storedPartitions = replica.store.occupiedPartitionCount
        task.hashSeed = replica.store.configuration.seed
        return task
    }

    private static func memory(of snapshot: [SegmentSnapshot]) -> [(serial: UInt64, bytes: Int)] {
        snapshot.filter { !$0.isCold }.map { ($0.serial, $0.tail + ($0.index?.footprint ?? 0)) }
    }

    /// The most memory in bytes that the snapshots of all searches may keep from being freed.
    private func maxRetainedBytes(_ context: NodeContext) -> Int {
        let limit = context.limits.maxRetainedBytes ?? context.limits.maxMemory ?? .max
        return min(limit, context.memoryShare)
    }

    /// Takes the snapshots from the oldest searches if they keep too many freed segments in memory
    /// (rule G3).
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        retainedBytes = 0
        guard !localSearches.isEmpty else { return }
        replica.searchDemand.recordActivity(at: context.now.instant)
        let searches = localSearches.sorted { $0.key.number > $1.key.number }
        var slicedBytes = 0
        var freedBytes = 0
        var counted = Set(replica.store.snapshot().map(\.serial))
        for (id, search) in searches {
            let freed = search.segments.filter { !counted.contains($0.serial) }
            let total = freed.reduce(freedBytes) { $0 + $1.bytes }
            let sliceTotal = slicedBytes + (search.sliced?.bytes ?? 0)
            if total <= maxRetainedBytes(context), sliceTotal <= context.memoryShare {
                freedBytes = total
                slicedBytes = sliceTotal
                counted.formUnion(freed.map(\.serial))
            } else if search.mayContinueInSlices {
                continueInSlices(id, context, replica)
            } else {
                closeSearch(id, context)
                guard search.isBatchRequested else { continue }
                let batch = GrepBatchMessage(state: .overloaded)
                deliver(batch, of: search.request, to: search.peer, context)
            }
        }
        retainedBytes = freedBytes + slicedBytes
    }

    /// The partitions that this node declines to search for a coordinator in `epoch`.
    func skippedPartitions(
        of message: GrepOpenMessage, epoch: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> SkippedPartitions {
        var skipped = SkippedPartitions()
        for partition in message.partitions.elements
        where !replica.state(of: partition, context).countsForQuorum
            || !context.isEstablishedOwner(of: partition)
            || !context.admits(epoch: epoch, for: partition)
        {
            skipped.unavailable.insert(partition)
        }
        guard !context.configuration.plantedBugs.contains(.staleSearches) else { return skipped }
        if !message.allowsBehind, !message.allowsStale {
            skipped.stale = partitionsBehind(among: message.partitions, context, replica)
                .subtracting(skipped.unavailable)
        }
        for seen in message.query.atLeast {
            let partition = Partition(of: seen.key)
            guard message.partitions.contains(partition), !skipped.unavailable.contains(partition)
            else { continue }
            let found = seen.key.bytes.withUnsafeBytes { replica.readReply($0, partition, context) }
            guard found.version < seen.version else { continue }
            // Tombstones up to the `stable` timestamp may have been purged, so a required version
            // that old with no record means that the key was deleted (rule T4).
            let isPurged = seen.version.clock <= replica.horizons[partition].stable
            if !found.isStoredRecord, isPurged { continue }
            skipped.stale.insert(partition)
            if !found.isStoredRecord { skipped.missingKeys.append(seen.key) }
        }
        return skipped
    }

    /// The partitions in which this replica knows that it may have missed writes.
    private func partitionsBehind(
        among partitions: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) -> PartitionSet {
        guard replica.partitions.behindCount > 0 else { return PartitionSet() }
        return PartitionSet(
            partitions.elements.filter { replica.state(of: $0, context) == .catchingUp })
    }

    /// The lower of the query's and this node's limit on scanned bytes; nil if neither has one.
    func maxBytes(for query: GrepQuery, _ context: NodeContext) -> Int? {
        guard let nodeLimit = context.limits.maxSearchBytes else { return query.maxBytes }
        return min(query.maxBytes ?? nodeLimit, nodeLimit)
    }

    /// Handles a request for the next batch. Duplicate and reordered requests are recognised by the
    /// batch number, and only keep the search open.
    package mutating func handleGrepNext(
        _ message: GrepNextMessage, _ request: UInt64, from peer: NodeID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let id = localSearchID(of: peer, request: request) else {
            return deliver(GrepBatchMessage(state: .unavailable), of: request, to: peer, context)
        }
        localSearches[id]?.lastUse = context.now.instant
        guard localSearches[id]?.isBatchRequested == false,
            localSearches[id]?.batchesSent == message.batch
        else { return }
        localSearches[id]?.isBatchRequested = true
        localSearches[id]?.allowance = message.allowance
        guard localSearches[id]?.sliced == nil else {
            return advanceSlices(of: id, context, replica)
        }
        let next = NodeEffect.searchNext(id.number, allowance: message.allowance)
        let report = localSearches[id]?.prefetched.take()
        if report?.state.isFinal != true { context.perform(next) }
        if let report { deliver(report, context) }
    }

    package mutating func handleGrepCancel(
        _ request: UInt64, from peer: NodeID, _ context: NodeContext
    ) {
        closeOpenings(context) { $0.peer == peer && $0.request == request }
        if let id = localSearchID(of: peer, request: request) { closeSearch(id, context) }
    }

    mutating func closeSearch(_ id: LocalSearchID, _ context: NodeContext) {
        guard let search = localSearches.removeValue(forKey: id) else { return }
        search.span?.end()
        context.compiledQueries.release(
            search.message.query, search.message.charge, &context.budget)
        guard let sliced = search.sliced else { return context.perform(.searchCancel(id.number)) }
        guard let task = sliced.slice?.task else { return }
        slices[task] = nil
        context.perform(.searchCancel(task))
    }

    /// Sends a batch from the search thread to the coordinator, or buffers it until the coordinator
    /// requests it.
    package mutating func handleSearched(
        _ report: SearchResultBatch, _ context: NodeContext, _ replica: LocalReplica
    ) {
        recordMetrics(report, context)
        if let corrupt = report.corruptSegment { replica.salvage(corrupt, context) }
        guard !report.isCancelled else { return }
        if let id = slices[report.id] { return handleSlice(report, of: id, context, replica) }
        let id = LocalSearchID(report.id)
        guard let search = localSearches[id], search.sliced == nil else { return }
        if search.isBatchRequested { return deliver(report, context) }
        localSearches[id]?.prefetched = report
        if report.state.isFinal { localSearches[id]?.segments = [] }
    }

    private mutating func deliver(_ report: SearchResultBatch, _ context: NodeContext) {
        let id = LocalSearchID(report.id)
        guard let search = localSearches[id], search.isBatchRequested else {
            invariantFailure(rule: "G3", "search \(report.id) sends a batch that was not requested")
        }
        localSearches[id]?.isBatchRequested = false
        localSearches[id]?.batchesSent += 1
        localSearches[id]?.skipped = SkippedPartitions()
        if let last = report.hits.lastPosition(in: search.message.query.order) {
            localSearches[id]?.lastSent = last
        }
        if report.state.isFinal {
            localSearches[id] = nil
            context.compiledQueries.release(
                search.message.query, search.message.charge, &context.budget)
            search.span?.set("grepvine.scanned_bytes", Int(clamping: report.work.scannedBytes))
            search.span?.end(report.state.errorType)
        }
        let batch = GrepBatchMessage(
            number: search.batchesSent, state: report.state, skipped: search.skipped,
            work: report.work, isTruncated: report.isTruncated,
            isBudgetExhausted: report.isBudgetExhausted, neededBytes: report.neededBytes,
            hits: report.hits)
        deliver(batch, of: search.request, to: search.peer, context)
    }

    /// Adds a finished or cancelled search to the metrics.
    private mutating func recordMetrics(_ report: SearchResultBatch, _ context: NodeContext) {
        guard report.state.isFinal || report.isCancelled else { return }
        if report.isCancelled { context.metrics.grep.searchesCancelled += 1 }
        guard !report.isShared else {
            context.metrics.grep.searchesShared += 1
            return
        }
        context.metrics.grep.searchedBytes += report.work.scannedBytes
        context.metrics.grep.skippedBytes += report.work.skippedBytes
    }

    private func deliver(
        _ batch: GrepBatchMessage, of request: UInt64, to peer: NodeID, _ context: NodeContext
    ) {
        _ = context.send(batch, request, to: peer)
    }

    /// Closes a search whose coordinator has requested no batch within the idle timeout.
    package mutating func handleSearchTimer(_ id: LocalSearchID, _ context: NodeContext) {
        guard let search = localSearches[id] else { return }
        let end = search.lastUse + context.timeouts.idleStream
        if end <= context.linkTime(of: search.peer) {
            closeSearch(id, context)
        } else {
            let retry = context.now.instant + context.timeouts.retry
            context.timers.add(.localSearch(id), due: end > context.now.instant ? end : retry)
        }
    }
}

extension GrepCoordinator.LocalSearch {
    /// Whether the search is worth continuing without its snapshot. One whose reader has stalled is
    /// not; the coordinator opens it again after its last hit.
    fileprivate var mayContinueInSlices: Bool {
        sliced == nil && (isBatchRequested || lastSent == nil)
    }
}

/// Local searches that run on copies of a few partitions at a time; see `SlicedSearch`.
extension GrepCoordinator {
    /// The most bytes that a slice copies, which takes about a millisecond.
    private static let maxSliceBytes = 2 << 20
    /// The most bytes of hits that a pass keeps.
    private static let maxPassBytes = 8 << 20
    /// The least of either, however small the limit on retained bytes is.
    private static let minSliceBytes = 16 << 10
    /// The time after which the coordinator learns that a pass is still running.
    private static let sliceProgressInterval = Duration.milliseconds(250)

    private mutating func continueInSlices(
        _ id: LocalSearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var search = localSearches[id] else { invariantFailure("search \(id) is unknown") }
        context.perform(.searchCancel(id.number))
        context.log(.debug, "search-sliced", ["coordinator": .text(context.name(of: search.peer))])
        let passBytes = min(
            Self.maxPassBytes, max(Self.minSliceBytes, maxRetainedBytes(context) / 2))
        search.sliced = SlicedSearch(
            search.message.query, in: search.partitions,
            after: search.lastSent ?? search.message.after,
            maxHitBytes: passBytes)
        search.segments = []
        search.prefetched = nil
        search.compiled = try? CompiledQuery(search.message.query)
        localSearches[id] = search
        advanceSlices(of: id, context, replica)
    }

    private mutating func handleSlice(
        _ report: SearchResultBatch, of id: LocalSearchID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        localSearches[id]?.sliced?.add(report)
        if localSearches[id]?.sliced?.slice == nil {
            slices[report.id] = nil
            localSearches[id]?.segments = []
            if !report.state.isFinal { context.perform(.searchCancel(report.id)) }
        } else {
            context.perform(.searchNext(report.id, allowance: nil))
        }
        advanceSlices(of: id, context, replica)
    }

    /// Sends the batch that the coordinator waits for, if there is one, and starts the next slice.
    private mutating func advanceSlices(
        of id: LocalSearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let search = localSearches[id] else { invariantFailure("search \(id) is unknown") }
        if search.isBatchRequested {
            let batch = localSearches[id]?.sliced?.takeBatch(
                id: id.number, maxHits: context.limits.searchBatchSize,
                allowance: search.allowance ?? .max, clock: context.clock.latest)
            if let batch {
                deliver(batch, context)
            } else if search.lastUse + Self.sliceProgressInterval <= context.now.instant {
                deliver(SearchResultBatch(id: id.number, state: .inProgress), context)
            }
        }
        if localSearches[id]?.sliced?.needsSlice == true { startSlice(of: id, context, replica) }
    }

    private mutating func startSlice(
        of id: LocalSearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var search = localSearches[id], let sliced = search.sliced else {
            invariantFailure("search \(id) has no slices")
        }
        let maxBytes = min(
            Self.maxSliceBytes, max(Self.minSliceBytes, maxRetainedBytes(context) / 16))
        guard
            let copy = replica.store.slice(
                of: sliced.unsearched, from: sliced.nextBucket, maxBytes: maxBytes)
        else { return abandonPass(of: id, context, replica) }
        // The partitions may have moved since the search began.
        var message = search.message
        message.partitions = PartitionSet(Array(sliced.unsearched.prefix(copy.partitionCount)))
        message.after = sliced.after
        let (partitions, skipped) = searchablePartitions(
            of: message, epoch: search.epoch, context, replica)
        guard sliced.nextBucket == 0 || !partitions.isEmpty else {
            return abandonPass(of: id, context, replica)
        }
        search.skipped.formUnion(skipped)
        var task = makeTask(
            context.nextID(), for: message, in: partitions, of: copy.segments,
            timeout: max(.zero, search.deadline - context.now.instant), context, replica)
        task.maxBytes = task.maxBytes.map { max(0, $0 - Int(clamping: sliced.work.scannedBytes)) }
        task.compiled = search.compiled
        task.isSlice = true
        task.storedPartitions = max(1, copy.partitionCount)
        message.partitions.subtract(partitions)
        search.sliced?.begin(copy, task: task.id, declining: message.partitions)
        search.segments = copy.copiedBytes > 0 ? [] : Self.memory(of: copy.segments)
        localSearches[id] = search
        slices[task.id] = id
        context.perform(.search(task))
    }

    /// Ends a search that cannot finish a partition which it has begun. To decline only that
    /// partition would count its first part twice, here and on the owner that takes over.
    private mutating func abandonPass(
        of id: LocalSearchID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        localSearches[id]?.sliced?.add(SearchResultBatch(id: id.number, state: .unavailable))
        advanceSlices(of: id, context, replica)
    }
}

extension SearchState {
    /// The `error.type` of a search that ends in this state; nil if it has not failed.
    var errorType: GrepvineError.Code? {
        switch self {
        case .timedOut: .timedOut
        case .unavailable: .unavailable
        case .overloaded: .overloaded
        default: nil
        }
    }
}

/// The memory of greps (docs/design/node.md).
///
/// Each request for a batch carries an allowance. A replica whose next hit is larger discards it
/// and reports its size, and the coordinator reserves that before it asks again. One holder covers
/// a grep, the reply collected so far and the batches that replicas prefetch.
/// Replicas reserve nothing, so greps on different nodes never wait for each other.
extension GrepCoordinator {
    /// Requests the batches that a grep needs, once there is memory for them.
    package func requestBatches(_ id: GrepStreamID, _ context: NodeContext) {
        guard let stream = streams[id], !context.budget.isWaiting(stream.holder) else { return }
        let missing = stream.missingBytes
        let bytes = missing + stream.heldBytes
        let holder = stream.holder
        if missing > 0 {
            let isReserved =
                stream.pendingRequest == nil
                ? context.budget.reserveIfPossible(bytes, for: holder)
                : context.reserve(bytes, for: holder, then: .event(.grepMemoryGranted(id)))
            guard isReserved else { return }
            stream.grantMissingBytes()
        }
        context.budget.hold(bytes, for: holder)
        for index in stream.sourcesToFetch { requestNextBatch(stream, index, context) }
    }

    /// Brings the holder of a grep up to date.
    private func countMemory(of stream: CoordinatedGrep, _ context: NodeContext) {
        context.budget.hold(stream.heldBytes, for: stream.holder)
    }

    /// Frees the memory of an idle grep that keeps others waiting.
    private mutating func checkMemory(of grep: CoordinatedGrep, _ context: NodeContext) {
        let now = context.now.instant
        let timeout = ClientEviction.stallTimeout
        guard now - max(grep.lastUse, grep.lastReply) >= timeout else { return }
        if grep.pendingRequest == nil {
            guard context.budget.starvation(causedBy: grep.session, at: now) >= timeout
            else { return }
            context.budget.release(grep.holder)
            restartLargeSearches(of: grep, context)
        } else if context.budget.isWaiting(grep.holder) {
            guard mayExceed(context.budget, for: grep.session) else { return }
            context.budget.release(grep.holder)
            grep.grantMissingBytes()
            requestBatches(grep.id, context)
        }
    }

    /// The feeds or jobs that wait for greps may hold the memory for which those greps wait, so one
    /// grep of each component can always proceed.
    private func mayExceed(_ budget: MemoryBudget, for session: UInt64) -> Bool {
        RequestOrigin(session: session) != .client
            && streams.keys.allSatisfy {
                let other = MemoryHolder(.greps, session: session, number: $0.number)
                return budget.isWaiting(other)
                    || budget.bytes(of: other) < SearchTask.maxPrefetchBytes
            }
    }

    /// Discards large batches, and opens their searches again after the last key merged.
    private mutating func restartLargeSearches(of stream: CoordinatedGrep, _ context: NodeContext) {
        let minBytes = 4 * context.budget.spareGrepAllowance
        for (index, share) in stream.shares.enumerated()
        where share.hedgeOf == nil && stream.batchMemory(of: index) > minBytes {
            let isNeeded = share.isOpen || stream.merger.hasBufferedHits(index)
            stream.merger.discardBuffered(index)
            guard isNeeded else { continue }
            abandon(stream.fanOut.hedges(of: index) + [index], of: stream, context)
            stream.fanOut.ask(
                share.owner, for: share.partitions, after: share.attempts, epoch: context.epoch)
            openSearches(of: stream, after: stream.merger.last, context)
        }
        countMemory(of: stream, context)
    }
}

extension CoordinatedGrep {
    fileprivate var holder: MemoryHolder {
        MemoryHolder(.greps, session: session, number: id.number)
    }

    fileprivate var heldBytes: Int {
        sources.indices.reduce(reservedBytes) {
            $0 + batchMemory(of: $1)
        }
    }

    /// Returns the memory for a search's batch and for the one that its replica prefetches.
    fileprivate func batchMemory(of index: Int) -> Int {
        let allowance = shares[index].isOpen ? sources[index].allowance : 0
        let prefetched = allowance > SearchTask.maxPrefetchBytes ? 0 : allowance
        return max(merger.memory(of: index), allowance) + prefetched
    }

    /// The memory that must be reserved before more batches are requested.
    fileprivate var missingBytes: Int {
        let reply = collectedBytes < 4 * MemoryBudget.smallSize ? 0 : collectedBytes - reservedBytes
        return sourcesToFetch.reduce(reply) { $0 + missingAllowance(of: $1) }
    }

    fileprivate func grantMissingBytes() {
        reservedBytes = collectedBytes
        for index in sourcesToFetch { sources[index].allowance += missingAllowance(of: index) }
    }

    /// A margin of an eighth saves the following hits of about the same size a round trip.
    private func missingAllowance(of index: Int) -> Int {
        let needed = sources[index].neededBytes
        let allowance = sources[index].allowance
        return needed > allowance ? needed + needed / 8 - allowance : 0
    }
}

extension MemoryBudget {
    /// The allowance that a search gets without waiting. It shrinks to that of a small request as
    /// the first quarter of the budget fills.
    var spareGrepAllowance: Int {
        min(max((limit / 4 - bytes) / 32, Self.smallSize), SearchTask.maxPrefetchBytes)
    }
}
