package import GrepvineDistCore
import GrepvineGossip
package import GrepvineReplication
package import GrepvineScan
import GrepvineSearch
import GrepvineStorage
import GrepvineTransport

/// Coordinates cluster-wide greps for clients, and runs searches of this node's data for any
/// coordinator.
package struct GrepCoordinator {
    /// A search of the data stored on this node.
    package struct LocalSearch {
        /// The coordinator, which may be this node, and its request ID for the search.
        let peer: NodeID
        let request: UInt64
        /// The partitions that are not searched; reported with the first batch.
        var skipped: SkippedPartitions
        var batchesSent: UInt64 = 0
        /// Whether the coordinator is waiting for a batch that the search thread has not produced
        /// yet.
        var isBatchRequested = true
        /// A batch that was produced before the coordinator requested it.
        var prefetched: SearchResultBatch?
        var lastUse: Instant
        var span: OpenSpan?
    }

    package var streams: [UInt64: CoordinatedGrep] = [:]
    /// Maps the ID of each search that is open on a replica to the ID of the client's grep stream
    /// that it belongs to.
    var streamIDBySearch: [UInt64: UInt64] = [:]
    package var localSearches: [UInt64: LocalSearch] = [:]
    private var hedging = GrepHedging()
    private var chunkPresence = ChunkPresenceCheck()

    package init() {}

    /// Returns the span of the client's grep for which this node has opened a search.
    func span(ofSearch search: UInt64) -> OpenSpan? {
        guard let id = streamIDBySearch[search] else { return nil }
        return streams[streams[id]?.confirming?.grep ?? id]?.span
    }

    /// Finds the local search for a coordinator's request. At most one exists, because duplicate
    /// open requests are ignored.
    func localSearchID(of peer: NodeID, request: UInt64) -> UInt64? {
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
        var (query, start) = (query, GrepPosition?.none)
        do throws(GrepvineFailure) {
            try query.checkLimits()
            try checkConcurrency(query.restriction)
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
            return context.reply(
                .failure(GrepvineFailure(.badPattern, error.description)), to: request)
        }
        guard clientStreamCount < context.limits.maxConcurrentGreps else {
            context.metrics.overloaded += 1
            let text =
                "too many concurrent greps on this node, the limit is"
                + " \(context.limits.maxConcurrentGreps) (grep-max-concurrent); nothing was"
                + " searched"
            return context.reply(.failure(GrepvineFailure(.overloaded, text)), to: request)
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
        stream.compiled = compiled
        // A budget applies to each node, so a grep that has one must use them all.
        if maxBytes(for: query, context) == nil {
            let stored = replica.store.statistics
            stream.cost = SearchCost(
                bytes: stored.liveBytes, indexedBytes: stored.searchIndexedBytes,
                partitions: replica.store.occupiedPartitionCount,
                isLimitedByMemory: compiled.matcher.prefilter != nil
                    && replica.store.holdsValuesInPlace)
        }
        streams[id] = stream
        search(
            query.partitions ?? PartitionSet(Partition.all), after: nil,
            onAllOwners: query.options.searchesAllOwners, for: id, context, replica)
        scheduleTimer(id, context)
        pump(id, context, replica)
    }

    /// Throws if this node already coordinates as many greps for the user as the user may have.
    private func checkConcurrency(_ restriction: GrepRestriction?) throws(GrepvineFailure) {
        guard let restriction, let limit = restriction.maxConcurrent,
            streams.values.count(where: { $0.query.restriction?.user == restriction.user }) >= limit
        else { return }
        throw GrepvineFailure(
            .rateLimited,
            "too many concurrent greps of user \(restriction.user) on this node, the limit is"
                + " \(limit); nothing was searched")
    }

    private func isStream(_ id: UInt64, of session: UInt64) -> Bool {
        streams[id]?.session == session && streams[id]?.confirming == nil
    }

    /// Handles a client's request for the next batch.
    package mutating func next(
        _ id: UInt64, _ request: RequestID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard isStream(id, of: request.session) else {
            let text = "grep stream \(id) has ended or was not opened on this connection"
            return context.reply(.failure(GrepvineFailure(.unknownStream, text)), to: request)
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
        pump(id, context, replica)
    }

    package mutating func cancel(_ id: UInt64, _ request: RequestID, _ context: NodeContext) {
        guard isStream(id, of: request.session) else {
            return context.reply(
                .hits(GrepBatch(stream: id, hits: [], summary: GrepSummary())), to: request)
        }
        let summary = streams[id]?.finalSummary()
        if let start = streams[id]?.startedAt {
            context.metrics.grep.durations.record(context.now.instant - start)
        }
        closeStream(id, context)
        context.reply(.hits(GrepBatch(stream: id, hits: [], summary: summary)), to: request)
    }

    /// Replies to the waiting client if any hits are ready, and requests the batches that the merge
    /// needs.
    private mutating func pump(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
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
            if streams[id]?.isAtQuorum == true { confirmHits(of: id, context, replica) }
            hits = streams[id]?.take() ?? hits
        }
        guard let stream = streams[id] else { return }
        if stream.isDone {
            closeStream(id, context)
            return context.reply(finalResponse(of: stream, id, hits, context), to: request)
        }
        if !hits.isEmpty || stream.deadline.isRenewalDue(at: context.now.instant) {
            streams[id]?.pendingRequest = nil
            streams[id]?.lastReply = context.now.instant
            context.reply(.hits(GrepBatch(stream: id, hits: hits)), to: request)
        }
        requestBatches(id, context)
    }

    private mutating func finalResponse(
        of stream: CoordinatedGrep, _ id: UInt64, _ hits: HitList,
        _ context: NodeContext
    ) -> Response {
        let summary = summary(of: stream, context)
        for reason in summary.reasons { context.metrics.grep.incomplete[Int(reason.rawValue)] += 1 }
        guard stream.wasRejected else {
            context.metrics.grep.durations.record(context.now.instant - stream.startedAt)
            return .hits(GrepBatch(stream: id, hits: hits, summary: summary))
        }
        context.metrics.overloaded += 1
        return .failure(
            GrepvineFailure(
                .overloaded,
                "all replicas have reached their limit of concurrent searches"
                    + " (grep-max-concurrent); nothing was searched"))
    }

    /// The final summary, with the names of the participating nodes and the cursor for the next
    /// page.
    private func summary(of stream: CoordinatedGrep, _ context: NodeContext)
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
        at position: GrepPosition, of query: GrepQuery, _ context: NodeContext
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
    package mutating func handleStreamTimer(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let stream = streams[id] else { return }
        // A stream of changes closes its own grep. It would otherwise lose the missing partitions.
        if stream.pendingRequest == nil, stream.confirming == nil,
            RequestOrigin(session: stream.session) != .feed,
            max(stream.lastUse, stream.lastReply) + context.timeouts.idleStream
                <= context.now.instant
        {
            return closeStream(id, context)
        }
        if stream.deadline.isRenewalDue(at: context.now.instant) {
            pump(id, context, replica)
        } else if stream.deadline.current <= context.now.instant, stream.pendingRequest != nil {
            streams[id]?.stop()
            return pump(id, context, replica)
        }
        failOverdueSearches(of: id, context, replica)
        keepSearchesOpen(of: id, context)
        if context.budget.hasWaiters { checkMemory(of: id, context) }
        hedge(id, context, replica)
        scheduleTimer(id, context)
    }

    private mutating func scheduleTimer(_ id: UInt64, _ context: NodeContext) {
        guard let stream = streams[id] else { return }
        let slow = stream.nextHedgeTime(minDelay: context.timeouts.grepHedge) ?? .distantFuture
        let times = [
            context.now.instant + context.timeouts.retry, stream.deadline.current, slow,
        ]
        guard let wakeTime = times.filter({ $0 > context.now.instant }).min() else { return }
        context.timers.add(.grepStream(id), due: wakeTime)
    }

    package mutating func closeStream(_ id: UInt64, _ context: NodeContext) {
        guard let stream = streams.removeValue(forKey: id) else { return }
        context.budget.release(MemoryHolder(.greps, session: stream.session, number: id))
        cancelSearches(stream.sources.filter { !$0.isFinished }, context)
        for source in stream.sources { streamIDBySearch[source.search] = nil }
        if let confirmation = stream.confirmationID { closeStream(confirmation, context) }
    }

    /// Closes all streams of a disconnected client.
    package mutating func sessionClosed(_ session: UInt64, _ context: NodeContext) {
        for id in streams.keys.sorted() where streams[id]?.session == session {
            closeStream(id, context)
        }
    }
}

/// Assignment of partitions to replicas. Each partition is searched on one live, in-sync owner or
/// on a quorum, and another owner takes over from one that fails (rules G2 and G5).
extension GrepCoordinator {
    /// Assigns the partitions to live owners and opens a search on each.
    mutating func search(
        _ partitions: PartitionSet, after: GrepPosition?, onAllOwners: Bool = false,
        attempts: FailedSearchAttempts = FailedSearchAttempts(),
        because reason: GrepSummary.IncompleteReason = .unreachable, for id: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let (assignments, missing) =
            if let stream = streams[id], stream.isAtQuorum {
                assignQuorums(partitions, of: stream, excluding: attempts.all, context, replica)
            } else {
                assign(
                    partitions, toAllOwners: onAllOwners, cost: streams[id]?.cost ?? SearchCost(),
                    excluding: attempts.all, context, replica)
            }
        if attempts.stale.isEmpty {
            streams[id]?.markMissing(missing, reason)
        } else if !missing.isEmpty {
            deferSearch(missing, after: after, attempts: attempts, for: id, context, replica)
        }
        open(assignments, after: after, attempts: attempts, for: id, context)
    }

    /// Picks a live owner for each partition, preferring responsive ones. Also returns the
    /// partitions for which no owner is left.
    func assign(
        _ partitions: PartitionSet, toAllOwners: Bool = false, cost: SearchCost = SearchCost(),
        excluding: [NodeID],
        _ context: NodeContext, _ replica: LocalReplica
    ) -> (parts: [NodeID: PartitionSet], missing: PartitionSet) {
        guard let topology = context.topology else { return ([:], partitions) }
        let elements = partitions.elements
        var owners = OwnerRanking(
            topology, for: elements, excluding: excluding, cost: cost, hedging, context, replica)
        var missing = PartitionSet()
        for partition in elements
        where !owners.assign(partition, count: toAllOwners ? nil : 1, isAlone: true) {
            missing.insert(partition)
        }
        return (owners.assignments, missing)
    }

    /// Opens a search on each assigned owner. If `hedgeOf` is given, they are hedges of that
    /// search.
    mutating func open(
        _ assignments: [NodeID: PartitionSet], after: GrepPosition?, attempts: FailedSearchAttempts,
        hedgeOf: UInt64? = nil,
        for id: UInt64, _ context: NodeContext
    ) {
        for (owner, partitions) in assignments.sorted(by: { $0.key < $1.key }) {
            let search = context.nextID()
            guard let stream = streams[id] else { return }
            let after = stream.isAtQuorum ? stream.merger.last : after
            let end = batchDeadline(with: owner, for: id, context)
            let allowance = context.budget.spareGrepAllowance
            streams[id]?.add(
                CoordinatedGrep.ReplicaSearch(
                    owner: owner, attempts: attempts, partitions: partitions, search: search,
                    last: after, requestedAt: context.now.instant,
                    deadline: end, hedgeOf: hedgeOf, epoch: context.epoch, allowance: allowance))
            countMemory(of: id, context)
            streamIDBySearch[search] = id
            hedging.budget.recordRequest()
            var message = GrepOpenMessage(
                partitions: partitions, after: after, position: stream.start,
                query: stream.query(about: partitions))
            (message.allowsStale, message.allowance) = (attempts.allowsStale, allowance)
            message.unconfirmed = stream.confirming?.hits.filter { hit in
                partitions.contains(Partition(of: hit.key))
                    && after?.precedes(hit.position(in: stream.query.order)) != false
            }
            send(message, as: search, to: owner, until: stream.deadline.latest, context)
        }
    }

    /// The deadline for an owner's next batch. The local search may take until the grep's deadline,
    /// because this node can be busy but not dead; hedging covers a slow local search.
    private func batchDeadline(
        with owner: NodeID, for id: UInt64, _ context: NodeContext
    ) -> Instant {
        let end = context.now.instant + context.timeouts.operation
        return owner == context.id ? max(end, streams[id]?.deadline.latest ?? end) : end
    }

    private mutating func send(
        _ message: GrepOpenMessage, as search: UInt64, to owner: NodeID, until deadline: Instant,
        _ context: NodeContext
    ) {
        let outer = context.enter(span(ofSearch: search))
        defer { context.enter(outer) }
        if !context.send(message, search, to: owner, deadline: deadline) {
            context.emit(.searchSendFailed(search))
        }
    }

    /// Handles a batch from a replica, ignoring duplicates and batches of ended searches.
    ///
    /// - Parameter epoch: The replica's epoch when it sent the batch.
    package mutating func handleGrepBatch(
        _ batch: GrepBatchMessage, of search: UInt64, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let id = streamIDBySearch[search],
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index], source.isWaiting
        else { return }
        guard batch.state.isRejection || batch.number == source.batchesReceived else { return }
        hedging.recordReply(source.owner)
        if batch.state.isFinal {
            context.spans.call(CallID(.grep, search), to: source.owner)?.end(batch.state.errorType)
        }
        if let reason = batch.state.isRejection ? batch.state.reason : nil {
            return fail(search: search, because: reason, context, replica)
        }
        streams[id]?.receive(batch, from: index, now: context.now.instant)
        streams[streams[id]?.confirming?.grep ?? id]?.deadline.recordProgress()
        resolveHedge(id, index, batch, context, replica)
        if source.hedgeOf == nil {
            reassign(batch.skipped.unavailable, of: source, at: epoch, for: id, context, replica)
            reassignStale(batch.skipped, of: source, for: id, context, replica)
        }
        pump(id, context, replica)
    }

    /// Reassigns the partitions that a replica skipped as stale to other owners.
    private mutating func reassignStale(
        _ skipped: SkippedPartitions, of source: CoordinatedGrep.ReplicaSearch, for id: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !skipped.stale.isEmpty else { return }
        let topology = context.topology
        streams[id]?.recordKeys(missing: skipped.missingKeys, at: source.owner) {
            topology?.establishedOwners(of: Partition(of: $0)) ?? []
        }
        search(
            skipped.stale, after: source.last, attempts: source.attempts.stale(source.owner),
            for: id,
            context, replica)
    }

    /// Fails the searches whose batch is overdue. An owner that still sends other frames is only
    /// slow, so unless others can take over, the grep waits until the owner closes the search.
    private mutating func failOverdueSearches(
        of id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let grace = context.gossip.gracePeriod
        for source in streams[id]?.sources ?? []
        where source.isWaiting && source.deadline <= context.linkTime(of: source.owner) - grace {
            guard let stream = streams[id] else { return }
            let isSlow =
                context.timeSinceLastFrame(from: source.owner) < context.timeouts.operation + grace
                && context.now.instant < source.requestedAt + context.timeouts.idleStream
            let excluded = source.attempts.all + [source.owner] + doubtfulMembers(context)
            let others = replacements(
                for: source, of: stream, excluding: excluded, context, replica)
            if isSlow, others == nil { continue }
            fail(search: source.search, context, replica)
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

    /// Assigns the partitions of a search to other owners. Returns nil unless that covers all.
    private func replacements(
        for source: CoordinatedGrep.ReplicaSearch, of stream: CoordinatedGrep, excluding: [NodeID],
        _ context: NodeContext, _ replica: LocalReplica
    ) -> [NodeID: PartitionSet]? {
        let (assignments, missing) =
            stream.isAtQuorum
            ? assignQuorums(
                source.partitions, of: stream, excluding: excluding, replacing: source.search,
                context, replica)
            : assign(source.partitions, excluding: excluding, context, replica)
        return missing.isEmpty ? assignments : nil
    }

    /// Keeps replicas from closing their searches as idle while the grep waits for memory or for a
    /// slower replica. A request for a batch that has been sent has no other effect.
    mutating func keepSearchesOpen(of id: UInt64, _ context: NodeContext) {
        // A follower that has stopped reading must not hold the replicas' snapshots.
        guard streams[streams[id]?.confirming?.grep ?? id]?.pendingRequest != nil else { return }
        let now = context.now.instant
        for (index, source) in (streams[id]?.sources ?? []).enumerated()
        where !source.isWaiting && !source.isFinished
            && source.requestedAt + context.timeouts.idleStream / 4 <= now
        {
            streams[id]?.sources[index].requestedAt = now
            _ = context.send(GrepNextMessage(batch: 0), source.search, to: source.owner)
        }
    }

    /// Handles a failed search by resuming it on other owners after the last key that it delivered
    /// (rule G2).
    package mutating func fail(
        search: UInt64, because reason: GrepSummary.IncompleteReason = .unreachable,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let id = streamIDBySearch.removeValue(forKey: search),
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index], !source.isFinished
        else { return }
        context.spans.call(CallID(.grep, search), to: source.owner)?.end(.unavailable)
        if let slow = source.hedgeOf {
            cancelSearches(streams[id]?.dropHedges(of: slow) ?? [], context)
            return
        }
        context.metrics.grep.replans += 1
        streams[id]?.abandon(index)
        if streams[id]?.promoteHedges(of: search) != true || streams[id]?.isAtQuorum == true {
            self.search(
                source.partitions, after: source.last,
                attempts: source.attempts.failed([source.owner]),
                because: reason, for: id, context, replica)
        }
        pump(id, context, replica)
    }

    package mutating func linkDown(
        _ owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for id in streams.keys.sorted() {
            for source in streams[id]?.sources ?? [] where source.owner == owner {
                fail(search: source.search, context, replica)
            }
        }
        for (id, search) in localSearches.sorted(by: { $0.key < $1.key }) where search.peer == owner
        {
            closeSearch(id, context)
        }
    }

    private mutating func requestNextBatch(_ id: UInt64, _ index: Int, _ context: NodeContext) {
        guard let source = streams[id]?.sources[index], !source.isWaiting, !source.isFinished
        else { return }
        let end = batchDeadline(with: source.owner, for: id, context)
        streams[id]?.wait(for: index, since: context.now.instant, until: end)
        let allowance = max(source.allowance, context.budget.spareGrepAllowance)
        streams[id]?.sources[index].allowance = allowance
        countMemory(of: id, context)
        let message = GrepNextMessage(batch: source.batchesReceived, allowance: allowance)
        if !context.send(message, source.search, to: source.owner) {
            context.emit(.searchSendFailed(source.search))
        }
    }

    /// Cancels the searches on their replicas.
    mutating func cancelSearches(
        _ sources: [CoordinatedGrep.ReplicaSearch], _ context: NodeContext
    ) {
        for source in sources {
            streamIDBySearch[source.search] = nil
            context.spans.call(CallID(.grep, source.search), to: source.owner)?.end()
            _ = context.send(GrepCancelMessage(), source.search, to: source.owner)
        }
    }
}

/// Searches of partitions whose owners change during a grep (rules G2 and M1).
extension GrepCoordinator {
    /// Reassigns the partitions that a replica reported as unavailable. The replica is ruled out
    /// only if no change of the topology can explain its answer.
    ///
    /// - Parameter epoch: The replica's epoch when it replied.
    private mutating func reassign(
        _ partitions: PartitionSet, of source: CoordinatedGrep.ReplicaSearch, at epoch: UInt64,
        for id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !partitions.isEmpty, let topology = context.topology else { return }
        let onAllOwners = streams[id]?.query.options.searchesAllOwners ?? false
        let moved = PartitionSet(
            partitions.elements.filter { topology.changedAt($0) > source.epoch })
        search(moved, after: source.last, onAllOwners: onAllOwners, for: id, context, replica)
        var remaining = partitions
        remaining.subtract(moved)
        guard !remaining.isEmpty else { return }
        var attempts = source.attempts
        attempts.epochMismatches += 1
        guard epoch < source.epoch || epoch > context.epoch,
            attempts.epochMismatches <= FailedSearchAttempts.maxEpochMismatches
        else {
            return search(
                remaining, after: source.last, attempts: source.attempts.failed([source.owner]),
                for: id, context, replica)
        }
        guard epoch < source.epoch else {
            return addDeferredSearch(
                remaining, after: source.last, attempts: attempts, untilEpoch: epoch,
                onAllOwners: onAllOwners, for: id, context)
        }
        context.sendTopology(to: source.owner)
        open(
            [source.owner: remaining], after: source.last, attempts: attempts, for: id, context)
    }

    /// Resumes the searches that have waited for the topology that the node has just adopted.
    package mutating func reroute(_ context: NodeContext, _ replica: LocalReplica) {
        for id in streams.keys.sorted() {
            for source in streams[id]?.sources ?? []
            where source.isDeferred && !source.isFinished && source.epoch <= context.epoch {
                resumeDeferredSearch(source.search, context, replica)
            }
        }
    }
}

/// Hedging, so that a grep does not wait for a slow replica when another has the same data
/// (rule G2).
extension GrepCoordinator {
    /// Starts hedged searches on other replicas for each slow search, within the hedging budget.
    private mutating func hedge(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let minDelay = context.timeouts.grepHedge
        guard let stream = streams[id] else { return }
        let slow = stream.sources.filter {
            stream.isSlow($0, minDelay: minDelay, now: context.now.instant)
        }
        for source in stream.slowSources(minDelay: minDelay, now: context.now.instant) {
            guard streams[id]?.mayHedge(source) == true else { continue }
            let attempts = source.attempts.failed(slow.map(\.owner))
            let assignments = replacements(
                for: source, of: stream, excluding: attempts.all, context, replica)
            guard let assignments, !assignments.isEmpty else { continue }
            guard hedging.budget.tryAcquire() else { continue }
            context.metrics.grep.hedges += 1
            hedging.markSlow(source.owner, now: context.now.instant)
            streams[id]?.markHedged(source.search)
            open(
                assignments, after: source.last, attempts: attempts, hedgeOf: source.search,
                for: id, context)
        }
    }

    /// Cancels the losing searches if this batch decides a hedge race.
    private mutating func resolveHedge(
        _ id: UInt64, _ index: Int, _ batch: GrepBatchMessage, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let (lost, won) = streams[id]?.resolveHedge(index, batch) else { return }
        if won { context.metrics.grep.hedgesWon += 1 }
        cancelSearches(lost, context)
        guard won, streams[id]?.isAtQuorum == true, let slow = lost.first else { return }
        // A hedge may run on an owner that has meanwhile taken another place in the quorum.
        search(slow.partitions, after: nil, attempts: slow.attempts, for: id, context, replica)
    }
}

/// Waiting for replicas that have missed writes or lack a version that the client has already seen
/// (rule G4).
extension GrepCoordinator {
    /// Schedules a retry for partitions whose live owners are all stale, since the missing writes
    /// are usually in flight.
    private mutating func deferSearch(
        _ partitions: PartitionSet, after: GrepPosition?, attempts: FailedSearchAttempts,
        for id: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard !attempts.allowsStale else { return }
        let delay = context.timeouts.retry
        let since = attempts.staleSince ?? context.now.instant
        guard context.now.instant < since + delay * 2 else {
            streams[id]?.markMissing(partitions, .stale)
            // Stop waiting: search the stale data, and report the result as incomplete.
            var finalAttempt = FailedSearchAttempts(failed: attempts.failed)
            finalAttempt.allowsStale = true
            return search(
                partitions, after: after, attempts: finalAttempt, for: id, context, replica)
        }
        let retry = FailedSearchAttempts(failed: attempts.failed, staleSince: since)
        addDeferredSearch(partitions, after: after, attempts: retry, for: id, context)
    }

    /// Adds a placeholder that is assigned after the retry interval, or once the node has adopted
    /// `epoch`. It holds back the other replicas' hits, because results are in key order and these
    /// partitions may contain earlier keys.
    private mutating func addDeferredSearch(
        _ partitions: PartitionSet, after: GrepPosition?, attempts: FailedSearchAttempts,
        untilEpoch epoch: UInt64 = .max, onAllOwners: Bool = false, for id: UInt64,
        _ context: NodeContext
    ) {
        let search = context.nextID()
        streams[id]?.add(
            CoordinatedGrep.ReplicaSearch(
                owner: .none, attempts: attempts, partitions: partitions, search: search,
                last: after,
                requestedAt: context.now.instant, deadline: .distantFuture, epoch: epoch,
                resumesOnAllOwners: onAllOwners))
        streamIDBySearch[search] = id
        context.schedule(.deferredSearch(search), after: context.timeouts.retry)
    }

    package mutating func resumeDeferredSearch(
        _ search: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let id = streamIDBySearch.removeValue(forKey: search),
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index]
        else { return }
        streams[id]?.end(index)
        if let stream = streams[id], prefersQuorum(for: source, of: stream, context) {
            cancelSearches(stream.sources.filter { !$0.isFinished }, context)
            for source in stream.sources { streamIDBySearch[source.search] = nil }
            streams[id]?.raiseToQuorum(hashSeed: replica.store.configuration.seed)
            context.metrics.grep.quorumGreps += 1
            let partitions = stream.query.partitions ?? PartitionSet(Partition.all)
            self.search(partitions, after: nil, for: id, context, replica)
        } else {
            self.search(
                source.partitions, after: source.last, onAllOwners: source.resumesOnAllOwners,
                attempts: source.attempts, for: id, context, replica)
        }
        pump(id, context, replica)
    }

    /// Whether a grep at ONE should continue at QUORUM instead of retrying a deferred search. Nodes
    /// that keep stalling may never know that they have caught up, but a quorum of them has every
    /// acknowledged write (rule G5). It scans more, so a grep with a byte limit stays at ONE.
    private func prefersQuorum(
        for deferred: CoordinatedGrep.ReplicaSearch, of stream: CoordinatedGrep,
        _ context: NodeContext
    ) -> Bool {
        // A quorum is no more likely than one owner to have a version that the client requires.
        var behind = deferred.partitions
        for seen in stream.query.atLeast { behind.remove(Partition(of: seen.key)) }
        guard deferred.attempts.staleSince != nil, !behind.isEmpty, !stream.isAtQuorum,
            !stream.query.options.searchesAllOwners, stream.missing.isEmpty,
            maxBytes(for: stream.query, context) == nil, let topology = context.topology
        else { return false }
        // Without a quorum of every partition, stale hits are better than none.
        let doubtful = Set(doubtfulMembers(context))
        return Partition.all.allSatisfy {
            topology.owners(of: $0).count { !doubtful.contains($0) }
                >= topology.repliesNeeded(at: .quorum, for: $0)
        }
    }
}

/// Grep at QUORUM (rule G5, docs/design/grep.md).
///
/// A read quorum of each partition is searched, so one of the replicas has every acknowledged
/// write. A replica that does not report a hit may have a newer version that does not match, so the
/// hits on which the quorum disagrees are confirmed by a second grep of only those keys.
extension GrepCoordinator {
    /// The number of greps that this node coordinates for clients.
    package var clientStreamCount: Int { streams.values.count { $0.confirming == nil } }

    private static func quorum(
        of partition: Partition, _ topology: Topology, _ bugs: PlantedBugs
    ) -> Int {
        bugs.contains(.singleReplicaGreps) ? 1 : topology.repliesNeeded(at: .quorum, for: partition)
    }

    /// Picks the live owners that each partition needs to complete its quorum. Also returns the
    /// partitions for which too few are left.
    ///
    /// - Parameter replaced: A slow search that the new ones may replace.
    private func assignQuorums(
        _ partitions: PartitionSet, of stream: CoordinatedGrep, excluding: [NodeID],
        replacing replaced: UInt64? = nil, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> (parts: [NodeID: PartitionSet], missing: PartitionSet) {
        guard let topology = context.topology else { return ([:], partitions) }
        let elements = partitions.elements
        var owners = OwnerRanking(
            topology, for: elements, excluding: excluding, cost: stream.cost, hedging, context,
            replica)
        var missing = PartitionSet()
        for partition in elements {
            let voters = stream.voters(of: partition, in: topology, ignoring: replaced)
            let quorum = Self.quorum(of: partition, topology, context.configuration.plantedBugs)
            let count = max(0, quorum - voters.count)
            if !owners.assign(partition, count: count, isAlone: false, except: voters) {
                missing.insert(partition)
            }
        }
        return (owners.assignments, missing)
    }

    /// Confirms merged hits until the first one may be returned, or a replica has to reply.
    private mutating func confirmHits(
        of id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        while streams[id]?.window.isReady == false {
            if let confirmation = streams[id]?.confirmationID {
                guard collect(confirmation, for: id, context) else { return }
            } else {
                guard streams[id]?.window.isEmpty == true, fillWindow(of: id, context, replica)
                else { return }
            }
        }
    }

    /// Fills the window, and starts its confirmation if it needs one. Returns whether there were
    /// any hits.
    private mutating func fillWindow(
        of id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) -> Bool {
        guard let topology = context.topology else { return false }
        let bugs = context.configuration.plantedBugs
        streams[id]?.fillWindow(in: topology) {
            bugs.contains(.unconfirmedHits) ? 0 : Self.quorum(of: $0, topology, bugs)
        }
        guard let window = streams[id]?.window, !window.isEmpty else { return false }
        let hits = window.unconfirmed
        guard !hits.isEmpty, streams[id]?.isStopping == false else { return true }
        let confirmationID = context.nextID()
        let confirmation = streams[id]?.confirmation(of: hits, for: id, now: context.now.instant)
        streams[confirmationID] = confirmation
        streams[id]?.confirmationID = confirmationID
        context.metrics.grep.confirmations += 1
        context.metrics.grep.unconfirmedHits += UInt64(hits.count)
        let partitions = PartitionSet(hits.map { Partition(of: $0.key) })
        search(partitions, after: nil, for: confirmationID, context, replica)
        scheduleTimer(confirmationID, context)
        return true
    }

    /// Applies the results that a confirmation has ready. Returns false if it has to wait.
    private mutating func collect(
        _ confirmationID: UInt64, for id: UInt64, _ context: NodeContext
    ) -> Bool {
        guard let results = streams[confirmationID]?.take(),
            let confirmation = streams[confirmationID]
        else { return false }
        streams[id]?.apply(results, of: confirmation)
        context.metrics.grep.supersededHits += UInt64(results.count)
        if confirmation.isDone {
            streams[id]?.confirmationID = nil
            closeStream(confirmationID, context)
            return true
        }
        return !results.isEmpty
    }
}

extension LocalReplica {
    /// Returns the keys of a confirmation whose state here supersedes the hit, by the rules of a
    /// quorum read. A partition in which the replica cannot tell is added to `skipped`.
    func newerVersions(
        than hits: [UnconfirmedHit], in order: GrepQuery.Order,
        skipped: inout SkippedPartitions,
        _ context: NodeContext
    ) -> [NewerVersion] {
        var versions: [NewerVersion] = []
        for hit in hits {
            let partition = Partition(of: hit.key)
            // Unlike a read, this does not protect the record from eviction.
            let record = store.find(hit.key)
            let reply = hit.key.bytes.withUnsafeBytes { readReply($0, record, partition, context) }
            // A grep does not wait for transactions, nor for their recovery.
            if reply.isProvisional ? promises.hasProvisionalKeys(in: partition) : reply.isRecovering
            {
                skipped.unavailable.insert(partition)
                skipped.stale.remove(partition)
            }
            // Versions up to the stable point were flushed, or deleted and purged (rule T4).
            let version = reply.state == .absent ? .upperBound(reply.stablePoint) : reply.version
            guard version > hit.version else { continue }
            // In an order by time the newer version has its own place, so the hit is withdrawn.
            if order.rank(of: version.clock) != order.rank(of: hit.version.clock)
                || order != .key && hit.recordTime != nil
            {
                var retraction = NewerVersion(
                    key: hit.key, version: .upperBound(hit.version.clock), location: nil)
                retraction.recordTime = hit.recordTime
                versions.append(retraction)
                continue
            }
            let location = reply.state == .value ? record.map(RecordLocation.init(of:)) : nil
            versions.append(NewerVersion(key: hit.key, version: version, location: location))
        }
        let declined = skipped.partitions
        return versions.filter { !declined.contains(Partition(of: $0.key)) }
    }
}

/// The replica side of a grep: searches of this node's data for a local or remote coordinator. The
/// scan itself runs on the search thread.
extension GrepCoordinator {
    /// Starts a search of the requested partitions that this node owns and has up to date, and
    /// reports the rest as skipped. The minimum key versions that the query requires are checked
    /// here, and the snapshot that is searched includes them.
    package mutating func handleGrepOpen(
        _ message: GrepOpenMessage, _ request: UInt64, from peer: NodeID, epoch: UInt64,
        budget: Duration,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard localSearchID(of: peer, request: request) == nil else { return }
        // Replying at once shows the coordinator that this node was behind it.
        guard epoch <= context.epoch else {
            let skipped = SkippedPartitions(unavailable: message.partitions)
            let batch = GrepBatchMessage(state: .complete, skipped: skipped)
            return deliver(batch, of: request, to: peer, context)
        }
        // Each search that was admitted may need a confirmation to finish.
        let limit = context.limits.maxConcurrentSearches
        guard localSearches.count / (message.unconfirmed == nil ? 1 : 2) < limit else {
            context.metrics.overloaded += 1
            context.metrics.grep.searchesRejected += 1
            return deliver(GrepBatchMessage(state: .overloaded), of: request, to: peer, context)
        }
        var skipped = skippedPartitions(of: message, epoch: epoch, context, replica)
        var partitions = message.partitions
        partitions.subtract(skipped.partitions)
        if !message.allowsStale {
            let incomplete = chunkPresence.incompletePartitions(
                among: partitions, for: message.query, at: context.now.wall, in: replica.store)
            skipped.stale.formUnion(incomplete)
            partitions.subtract(incomplete)
        }
        let newer = message.unconfirmed.map {
            replica.newerVersions(than: $0, in: message.query.order, skipped: &skipped, context)
        }
        if let newer, newer.allSatisfy({ $0.location == nil }) {
            let hits = HitList(newer.map(\.retraction))
            let batch = GrepBatchMessage(state: .complete, skipped: skipped, hits: hits)
            return deliver(batch, of: request, to: peer, context)
        }
        // The minimum key versions that the query requires were checked above. Removing them lets
        // otherwise identical searches share a scan.
        var query = message.query
        query.atLeast = []
        let id = context.nextID()
        let span =
            peer == context.id
            ? span(ofSearch: request)?.child(PeerMessageKind.searchSpanName)
            : context.keepServerSpan()
        span?.set("grepvine.partitions", partitions.count)
        localSearches[id] = GrepCoordinator.LocalSearch(
            peer: peer, request: request, skipped: skipped, lastUse: context.now.instant, span: span
        )
        context.timers.add(.localSearch(id), due: context.now.instant + context.timeouts.idleStream)
        context.metrics.grep.searches += 1
        var task = SearchTask(
            id: id, query: query, partitions: partitions, after: message.after,
            position: message.position, time: context.now.wall, snapshot: replica.store.snapshot(),
            timeout: budget, maxBytes: maxBytes(for: query, context),
            maxBatchDocuments: context.limits.searchBatchSize)
        task.hasCollections = replica.store.collections.count > 0
        task.storedPartitions = replica.store.occupiedPartitionCount
        task.newerVersions = newer
        if peer == context.id, let stream = streamIDBySearch[request] {
            task.compiled = streams[stream]?.compiled.take()
        }
        (task.allowance, task.hashSeed) = (message.allowance, replica.store.configuration.seed)
        context.perform(.search(task))
    }

    /// The partitions that this node declines to search for a coordinator in `epoch`.
    func skippedPartitions(
        of message: GrepOpenMessage, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> SkippedPartitions {
        var skipped = SkippedPartitions()
        // The destination of a move and a replica that has missed writes count towards a quorum.
        let isAlone = message.query.consistency == .one
        for partition in message.partitions.elements
        where !replica.state(of: partition, context).countsForQuorum
            || isAlone && !context.isEstablishedOwner(of: partition)
            || !context.admits(epoch: epoch, for: partition)
        {
            skipped.unavailable.insert(partition)
        }
        guard !context.configuration.plantedBugs.contains(.staleSearches) else { return skipped }
        if isAlone, !message.allowsStale, replica.partitions.behindCount > 0 {
            for partition in message.partitions.elements
            where replica.state(of: partition, context) == .catchingUp
                && !skipped.unavailable.contains(partition)
            {
                skipped.stale.insert(partition)
            }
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

    /// The lower of the query's and this node's limit on scanned bytes; nil if neither has one.
    func maxBytes(for query: GrepQuery, _ context: NodeContext) -> Int? {
        guard let nodeLimit = context.limits.maxSearchBytes else { return query.maxBytes }
        return min(query.maxBytes ?? nodeLimit, nodeLimit)
    }

    /// Handles a request for the next batch. Duplicate and reordered requests are recognised by the
    /// batch number, and only keep the search open.
    package mutating func handleGrepNext(
        _ message: GrepNextMessage, _ request: UInt64, from peer: NodeID,
        _ context: NodeContext
    ) {
        guard let id = localSearchID(of: peer, request: request) else {
            return deliver(GrepBatchMessage(state: .unavailable), of: request, to: peer, context)
        }
        localSearches[id]?.lastUse = context.now.instant
        guard localSearches[id]?.isBatchRequested == false,
            localSearches[id]?.batchesSent == message.batch
        else { return }
        localSearches[id]?.isBatchRequested = true
        let next = NodeEffect.searchNext(id, allowance: message.allowance)
        if let report = localSearches[id]?.prefetched.take() {
            if !report.state.isFinal { context.perform(next) }
            deliver(report, context)
        } else {
            context.perform(next)
        }
    }

    package mutating func handleGrepCancel(
        _ request: UInt64, from peer: NodeID, _ context: NodeContext
    ) {
        guard let id = localSearchID(of: peer, request: request) else { return }
        closeSearch(id, context)
    }

    mutating func closeSearch(_ id: UInt64, _ context: NodeContext) {
        guard let search = localSearches.removeValue(forKey: id) else { return }
        search.span?.end()
        context.perform(.searchCancel(id))
    }

    /// Sends a batch from the search thread to the coordinator, or buffers it until the coordinator
    /// requests it.
    package mutating func handleSearched(
        _ report: SearchResultBatch, _ context: NodeContext, _ replica: LocalReplica
    ) {
        recordMetrics(report, context)
        if let corrupt = report.corruptSegment { replica.salvage(corrupt, context) }
        guard !report.isCancelled, let search = localSearches[report.id] else { return }
        guard search.isBatchRequested else {
            localSearches[report.id]?.prefetched = report
            return
        }
        deliver(report, context)
    }

    private mutating func deliver(_ report: SearchResultBatch, _ context: NodeContext) {
        guard let search = localSearches[report.id] else { return }
        localSearches[report.id]?.isBatchRequested = false
        localSearches[report.id]?.batchesSent += 1
        localSearches[report.id]?.skipped = SkippedPartitions()
        if report.state.isFinal {
            localSearches[report.id] = nil
            search.span?.set("grepvine.scanned_bytes", Int(clamping: report.work.scannedBytes))
            search.span?.end(report.state.errorType)
        }
        var batch = GrepBatchMessage(
            number: search.batchesSent, state: report.state, skipped: search.skipped,
            work: report.work,
            hits: report.hits)
        (batch.isTruncated, batch.neededBytes) = (report.isTruncated, report.neededBytes)
        batch.isBudgetExhausted = report.isBudgetExhausted
        deliver(batch, of: search.request, to: search.peer, context)
    }

    /// Adds a finished or cancelled search to the metrics.
    private mutating func recordMetrics(_ report: SearchResultBatch, _ context: NodeContext) {
        guard report.state.isFinal || report.isCancelled else { return }
        if report.isCancelled { context.metrics.grep.searchesCancelled += 1 }
        if report.state == .byteLimitReached { context.metrics.grep.searchesOutOfBytes += 1 }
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
    package mutating func handleSearchTimer(_ id: UInt64, _ context: NodeContext) {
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

extension SearchState {
    /// The `error.type` of a search that ends in this state; nil if it has not failed.
    var errorType: GrepvineFailure.Code? {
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
/// a grep, its confirmation, the reply collected so far and the batches that replicas prefetch.
/// Replicas reserve nothing, so greps on different nodes never wait for each other.
extension GrepCoordinator {
    /// Requests the batches that a grep and its confirmation need, once there is memory for them.
    package mutating func requestBatches(_ id: UInt64, _ context: NodeContext) {
        guard let holder = memoryHolder(of: id), !context.budget.isWaiting(holder) else { return }
        let (held, missing) = memory(of: id)
        if missing > 0 {
            let isReserved =
                streams[id]?.pendingRequest == nil
                ? context.budget.reserveIfPossible(held + missing, for: holder)
                : context.reserve(held + missing, for: holder, then: .event(.grepMemoryGranted(id)))
            guard isReserved else { return }
            for part in parts(of: id) { streams[part]?.grantMissingBytes() }
        }
        context.budget.hold(held + missing, for: holder)
        for part in parts(of: id) {
            for index in streams[part]?.sourcesToFetch ?? [] {
                requestNextBatch(part, index, context)
            }
        }
    }

    /// Brings the holder of a grep or a confirmation up to date.
    private func countMemory(of id: UInt64, _ context: NodeContext) {
        guard let holder = memoryHolder(of: id) else { return }
        context.budget.hold(memory(of: holder.number).held, for: holder)
    }

    /// Frees the memory of an idle grep that keeps others waiting.
    private mutating func checkMemory(of id: UInt64, _ context: NodeContext) {
        guard let holder = memoryHolder(of: id), let grep = streams[holder.number] else { return }
        let (now, timeout) = (context.now.instant, ClientEviction.stallTimeout)
        guard now - max(grep.lastUse, grep.lastReply) >= timeout else { return }
        if grep.pendingRequest == nil {
            guard context.budget.starvation(causedBy: grep.session, at: now) >= timeout
            else { return }
            context.budget.release(holder)
            restartLargeSearches(of: id, context)
        } else if context.budget.isWaiting(holder) {
            guard mayExceed(context.budget, for: grep.session) else { return }
            context.budget.release(holder)
            for part in parts(of: holder.number) { streams[part]?.grantMissingBytes() }
            requestBatches(holder.number, context)
        }
    }

    /// The feeds or jobs that wait for greps may hold the memory for which those greps wait, so one
    /// grep of each component can always proceed.
    private func mayExceed(_ budget: MemoryBudget, for session: UInt64) -> Bool {
        RequestOrigin(session: session) != .client
            && streams.keys.allSatisfy {
                let other = MemoryHolder(.greps, session: session, number: $0)
                return budget.isWaiting(other)
                    || budget.bytes(of: other) < SearchTask.maxPrefetchBytes
            }
    }

    /// Discards large batches, and opens their searches again after the last key merged.
    private mutating func restartLargeSearches(of id: UInt64, _ context: NodeContext) {
        guard let stream = streams[id] else { return }
        let minBytes = 4 * context.budget.spareGrepAllowance
        for (index, source) in stream.sources.enumerated()
        where source.hedgeOf == nil && stream.batchMemory(of: index) > minBytes {
            streams[id]?.merger.discardBuffered(index)
            guard !source.isFinished || stream.merger.hasBufferedHits(index) else { continue }
            let hedges = streams[id]?.dropHedges(of: source.search) ?? []
            cancelSearches(hedges + [source], context)
            streams[id]?.abandon(index)
            open(
                [source.owner: source.partitions], after: stream.merger.last,
                attempts: source.attempts, for: id, context)
        }
        countMemory(of: id, context)
    }

    private func memoryHolder(of id: UInt64) -> MemoryHolder? {
        guard let session = streams[id]?.session else { return nil }
        return MemoryHolder(.greps, session: session, number: streams[id]?.confirming?.grep ?? id)
    }

    /// Returns the IDs of a grep's confirmation, if it has one, and of the grep.
    private func parts(of id: UInt64) -> [UInt64] {
        guard let confirmation = streams[id]?.confirmationID else { return [id] }
        return [confirmation, id]
    }

    private func memory(of id: UInt64) -> (held: Int, missing: Int) {
        var (held, missing) = (0, 0)
        for part in parts(of: id) {
            held += streams[part]?.heldBytes ?? 0
            missing += streams[part]?.missingBytes ?? 0
        }
        return (held, missing)
    }
}

extension CoordinatedGrep {
    fileprivate var heldBytes: Int {
        sources.indices.reduce(reservedBytes + window.memory) {
            $0 + batchMemory(of: $1)
        }
    }

    /// Returns the memory for a search's batch and for the one that its replica prefetches.
    fileprivate func batchMemory(of index: Int) -> Int {
        let allowance = sources[index].isFinished ? 0 : sources[index].allowance
        let prefetched = allowance > SearchTask.maxPrefetchBytes ? 0 : allowance
        return max(merger.memory(of: index), allowance) + prefetched
    }

    /// The memory that must be reserved before more batches are requested.
    fileprivate var missingBytes: Int {
        let reply = collectedBytes < 4 * MemoryBudget.smallSize ? 0 : collectedBytes - reservedBytes
        return sourcesToFetch.reduce(reply) { $0 + missingAllowance(of: $1) }
    }

    fileprivate mutating func grantMissingBytes() {
        reservedBytes = collectedBytes
        for index in sourcesToFetch {
            let bytes = missingAllowance(of: index)
            sources[index].allowance += bytes
        }
    }

    /// A margin of an eighth saves the following hits of about the same size a round trip.
    private func missingAllowance(of index: Int) -> Int {
        let (needed, allowance) = (sources[index].neededBytes, sources[index].allowance)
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
