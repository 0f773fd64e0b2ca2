package import GrepvineDistCore
import GrepvineGossip
package import GrepvineNodeCore
import GrepvineScan
import GrepvineSearch
import GrepvineStorage

/// Coordinates cluster-wide greps for clients. Each owner's `LocalSearches` searches its data.
package struct GrepCoordinator {
    package var streams: [GrepStreamID: CoordinatedGrep] = [:]
    /// The grep and the share of each search that this node has opened or deferred.
    private var searches: [SearchID: (stream: CoordinatedGrep, index: Int)] = [:]
    private var hedging = GrepHedging()

    package init() {}

    /// The number of greps that this node coordinates for clients.
    package var clientStreamCount: Int { streams.count }

    /// The grep for which this node has opened a search; nil if it no longer needs that search.
    func grep(of search: SearchID) -> CoordinatedGrep? { searches[search]?.stream }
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
        if LocalSearches.maxBytes(for: query, context) == nil {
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
