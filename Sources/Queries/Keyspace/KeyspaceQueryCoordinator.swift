package import GrepvineDistCore
package import GrepvineNodeCore
import GrepvineStorage

/// Coordinates DBSIZE, SCAN, listings at QUORUM and the statistics of a prefix across the cluster.
package struct KeyspaceQueryCoordinator {
    /// The steps that wait for a reply or a timer. Every unfinished query has one. A share gets a
    /// new ID for each step, so that late replies and timers are ignored.
    private var steps: [KeyspaceStepID: (query: KeyspaceQuery, share: Int)] = [:]
    /// Until when SCAN covers each partition whose owners changed while this node was its master.
    private var formerMasterUntil: [Partition: Instant] = [:]

    /// The requests that this node answers as an owner once their read barrier has ended.
    private var waitingAnswers:
        [UInt64: (message: KeyspaceQueryMessage, request: UInt64, peer: NodeID, epoch: UInt64)] =
            [:]

    package init() {}

    package var pendingCount: Int { pendingQueries.count + waitingAnswers.count }

    private var pendingQueries: [KeyspaceQuery] {
        var seen: Set<ObjectIdentifier> = []
        return steps.values.map { $0.query }.filter { seen.insert(ObjectIdentifier($0)).inserted }
    }
}

/// The steps of all kinds of query.
extension KeyspaceQueryCoordinator {
    /// The round trips of a step with a read barrier: the step itself, two comparisons, a listing
    /// and a fetch.
    private static let barrierRoundTrips = 5

    /// Ranks this node first, and then the owners in its zone. A position within a partition is
    /// valid only on the owner that issued the cursor, so that one comes before all others.
    private func ranking(for query: KeyspaceQuery, _ context: NodeContext, _ replica: LocalReplica)
        -> OwnerRanking
    {
        let isForTransaction = query.isForTransaction
        var ranking = OwnerRanking(context, cost: .ofMessages) {
            replica.canList($0, allowsStale: $1, isForTransaction: isForTransaction, context)
        }
        if case .page(let page) = query.work, let issuer = issuer(of: page, context) {
            ranking.pinned = (page.first, issuer)
        }
        return ranking
    }

    /// Returns the level of a query's read barriers, which is ONE if the owners need none.
    private func barrierLevel(_ requested: GrepvineConsistency?, _ context: NodeContext)
        -> GrepvineConsistency
    {
        let level = requested ?? context.configuration.readConsistency
        return context.needsBarrier(at: level) ? level : .one
    }

    private mutating func start(
        _ query: KeyspaceQuery, on partitions: [Partition], _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        query.fanOut.start(PartitionSet(partitions), ranking(for: query, context, replica))
        advance(query, context, replica)
    }

    /// Begins the steps that are due, and ends the query if it is complete or cannot be completed.
    private mutating func advance(
        _ query: KeyspaceQuery, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let isLate = query.deadline <= context.now.instant
        while !isLate, query.blockingPartition == nil,
            let index = query.takeReadyShare(local: context.id)
        {
            beginStep(of: index, in: query, context, replica)
        }
        guard isLate || query.fanOut.isFinished || query.blockingPartition != nil else { return }
        for step in query.steps.values { steps[step] = nil }
        finish(query, context, replica)
    }

    private mutating func beginStep(
        of index: Int, in query: KeyspaceQuery, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let share = query.fanOut.shares[index]
        let isDirect = share.owner == context.id && !query.needsBarrier(index)
        if isDirect, query.statistics == nil {
            return takeLocalStep(of: index, in: query, context, replica)
        }
        let id = KeyspaceStepID(context.nextID())
        steps[id] = (query, index)
        query.steps[index] = id
        let remaining = query.deadline - context.now.instant
        // An owner normally replies within milliseconds, so another is tried after this interval.
        var delay = context.timeouts.retry
        if isDirect {
            // Statistics take many steps, between which this node serves other requests.
            delay = .milliseconds(1)
        } else if !share.isDeferred {
            // A query that cannot be sent times out, and is then sent to another owner.
            let message = query.message(for: index, context)
            let isSent = context.send(message, id.number, to: share.owner, deadline: query.deadline)
            // No other node knows the hot keys of a busy one.
            if isSent, share.partitions.isEmpty { delay *= 4 }
            if query.needsBarrier(index) {
                // Half of the query's time remains for another owner.
                let barrier = (context.peers.distance.roundTrip ?? .zero) * Self.barrierRoundTrips
                delay = max(delay, min(barrier, context.timeouts.operation / 2))
            }
            if share.attempts.isFinal { delay = remaining }
        }
        context.schedule(.keyspaceStep(id), after: min(delay, remaining))
    }

    private func takeLocalStep(
        of index: Int, in query: KeyspaceQuery, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let message = query.message(for: index, context)
        let reply = serve(message, epoch: context.epoch, context, replica)
        apply(reply, epoch: context.epoch, from: index, to: query, context, replica)
    }

    private func apply(
        _ reply: KeyspaceQueryResult, epoch: UInt64, from index: Int, to query: KeyspaceQuery,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard reply == .rejected else { return query.add(reply, from: index) }
        decline(
            query.fanOut.shares[index].partitions, of: index, epoch: epoch, query, context, replica)
    }

    /// Reassigns some partitions of a share, and asks its owner again for the rest.
    private func decline(
        _ partitions: PartitionSet, of index: Int, epoch: UInt64, _ query: KeyspaceQuery,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        if epoch < context.epoch { context.sendTopology(to: query.fanOut.shares[index].owner) }
        query.wasDeclined = true
        query.fanOut.decline(
            partitions, of: index, asStale: true, epoch: epoch,
            ranking(for: query, context, replica))
        if query.fanOut.shares[index].partitions.isEmpty {
            query.fanOut.abandon(index)
        } else {
            query.repeatStep(of: index)
        }
    }

    /// Ends the step to which a reply belongs. Returns nil if none waits for this peer.
    private mutating func takeStep(_ id: KeyspaceStepID, of peer: NodeID)
        -> (query: KeyspaceQuery, share: Int)?
    {
        guard let (query, index) = steps[id], query.fanOut.shares[index].owner == peer,
            query.fanOut.shares[index].state == .asked
        else { return nil }
        return steps.removeValue(forKey: id)
    }

    package mutating func handleDecline(
        _ message: KeyspaceDeclineMessage, _ id: KeyspaceStepID, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (query, index) = takeStep(id, of: peer) else { return }
        decline(message.partitions, of: index, epoch: epoch, query, context, replica)
        advance(query, context, replica)
    }

    package mutating func handleKeysReply(
        _ reply: KeyspaceQueryResult, _ id: KeyspaceStepID, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (query, index) = takeStep(id, of: peer) else { return }
        apply(reply, epoch: epoch, from: index, to: query, context, replica)
        advance(query, context, replica)
    }

    /// Ends the wait of a step: takes it locally, resumes its share, or replaces its silent owner.
    package mutating func handleTimeout(
        _ id: KeyspaceStepID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let (query, index) = steps.removeValue(forKey: id) else { return }
        let share = query.fanOut.shares[index]
        if share.isOpen, context.now.instant < query.deadline {
            if share.owner == context.id, !query.needsBarrier(index) {
                takeLocalStep(of: index, in: query, context, replica)
            } else if share.isDeferred {
                query.fanOut.resume(index, ranking(for: query, context, replica))
            } else {
                // A share without partitions asks for hot keys, which no other node can supply.
                if share.partitions.isEmpty { query.fanOut.report(.unreachable) }
                query.fanOut.fail(index, ranking(for: query, context, replica))
            }
        }
        advance(query, context, replica)
    }

    /// Replaces a disconnected owner, which may come back with another order of keys.
    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        endWaits(where: { $0.owner == peer }, context, replica)
    }

    /// Resumes the shares that have waited for the topology that the node has just adopted.
    package mutating func reroute(
        _ changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        endWaits(where: { $0.canResume(in: context.epoch) }, context, replica)
    }

    private mutating func endWaits(
        where isAffected: (PartitionFanOut.Share) -> Bool, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let ids = steps.filter { isAffected($1.query.fanOut.shares[$1.share]) }.keys
        for id in ids.sorted(by: { $0.number < $1.number }) { handleTimeout(id, context, replica) }
    }

    private mutating func finish(
        _ query: KeyspaceQuery, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let request = query.request
        let waiting = query.fanOut.shares.filter(\.isOpen)
        if let partition = query.blockingPartition {
            return fail(query, at: partition, context, replica)
        }
        if !waiting.isEmpty { query.fanOut.stop() }
        costlyInvariant(
            query.fanOut.accountsForAllPartitions, rule: "C8",
            "a query ends without an answer for a partition")
        switch query.work {
        case .statistics(let statistics, var result, _):
            result.reasons.formUnion(query.fanOut.reasons)
            result.missingPartitions = query.fanOut.uncovered.count
            result.ranking.keepTop(statistics.limit)
            if result.ranking.isTruncated { result.reasons.insert(.groups) }
            context.reply(.statistics(result), to: request)
        case _ where !waiting.isEmpty:
            let names = waiting.map { $0.isDeferred ? "a topology" : context.name(of: $0.owner) }
            let awaited = Set(names).sorted().joined(separator: ", ")
            let text = "timed out waiting for \(awaited) to count or list keys"
            context.reply(.failure(.notApplied(.timedOut, text)), to: request)
        case .count(_, let count):
            context.perform(.keys(KeyspaceQueryResult(count: count), request))
        case .page(let page):
            if let partition = query.fanOut.uncovered.elements.first { page.end(before: partition) }
            reply(page.mergedKeys, of: page, to: request, context, replica)
        }
    }

    /// Fails a query because a partition has too few owners, unless a smaller page may succeed.
    private mutating func fail(
        _ query: KeyspaceQuery, at partition: Partition, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard case .page(let page) = query.work, page.request.isForTransaction else {
            let lack = query.level == .one ? "no reachable replica" : "too few reachable replicas"
            let text = "partition \(partition) has \(lack); try again later"
            return context.reply(.failure(.notApplied(.unavailable, text)), to: query.request)
        }
        // An owner declines its whole share if one partition is recovering. After a removal, that
        // can apply to all owners although every partition has a quorum.
        if query.wasDeclined, !page.request.isSinglePartition {
            page.request.isSinglePartition = true
            let smaller = KeyPage(page.request, from: page.cursor)
            return listAtQuorum(smaller, query.request, until: query.deadline, context, replica)
        }
        let cause = "too few replicas of partition \(partition) can list its keys"
        let failure = GrepvineError(.unavailable, cause: cause, outcome: .notApplied)
        context.reply(.failure(failure), to: query.request)
    }
}

/// DBSIZE, SCAN, and the listings of transactions and FLUSHDB (docs/design/deletion.md).
extension KeyspaceQueryCoordinator {
    /// How long SCAN in cluster mode still covers a partition after its master has changed. A
    /// client may have passed that partition on the new master already, or not know that node.
    private static let formerMasterRetention = Duration.seconds(600)

    /// Whether this node's DBSIZE and SCAN cover the partition. In cluster mode they cover only the
    /// partitions of which it is the master, because Redis Cluster clients query every master and
    /// combine the results.
    ///
    /// - Parameter orMoved: Whether to include a partition of which it was recently the master.
    private func isInScope(
        _ partition: Partition, orMoved: Bool = false, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        context.configuration.respMode == .proxy
            || context.master(of: partition, replica) == context.id
            || orMoved && context.now.instant < formerMasterUntil[partition] ?? .start
    }

    private func isInScope(
        _ partition: Partition, of scan: KeyPage.Request, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        scan.coversAllMasters || isInScope(partition, orMoved: scan.coversMoved, context, replica)
    }

    /// Notes the changing partitions of which this node is the master. Must be called before the
    /// node adopts the topology that changes them.
    package mutating func recordMasters(
        of changed: PartitionSet, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard context.configuration.respMode == .cluster else { return }
        for partition in changed.elements where context.master(of: partition, replica) == context.id
        {
            formerMasterUntil[partition] = context.now.instant + Self.formerMasterRetention
        }
    }

    /// - Parameter level: The client's read consistency; nil for the cluster's.
    mutating func count(
        in database: Int, at level: GrepvineConsistency?, _ request: RequestID,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let query = KeyspaceQuery(
            .count(database: database, 0), request, at: barrierLevel(level, context),
            deadline: context.operationDeadline)
        start(query, on: Partition.all.filter { isInScope($0, context, replica) }, context, replica)
    }

    /// Replies with the page of keys that starts at `cursor`; 0 starts a new scan.
    ///
    /// - Parameter coversMoved: Whether the client accepts keys that another master also returns.
    mutating func scan(
        from cursor: UInt64, limit: Int, kind: UInt8? = nil, prefixes: KeyPrefixes? = nil,
        coversMoved: Bool = false,
        isSinglePartition: Bool = false, at level: GrepvineConsistency?, _ request: RequestID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let scan = KeyPage.Request(
            limit: min(limit, LocalKeyPage.maxKeys), kind: kind, prefixes: prefixes,
            coversMoved: coversMoved, isSinglePartition: isSinglePartition)
        guard let page = page(of: scan, from: cursor, request, context, replica) else { return }
        let level = barrierLevel(level, context)
        let remaining =
            level == .one
            ? listLocally(page, context, replica) : likelyPartitions(of: page, context, replica)
        guard !remaining.isEmpty else {
            return reply(page.keys, of: page, to: request, context, replica)
        }
        let query = KeyspaceQuery(
            .page(page), request, at: level, deadline: context.operationDeadline)
        start(query, on: remaining, context, replica)
    }

    /// Replies with a page of the selected keys that includes every key acknowledged at QUORUM. It
    /// can also contain keys that only share one of the prefixes.
    ///
    /// - Parameter cursor: 0, or the cursor of the previous page.
    mutating func listAtQuorum(
        _ selection: KeySelection, prefixes: KeyPrefixes?, from cursor: UInt64,
        _ request: RequestID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let scan = KeyPage.Request(
            limit: min(selection.window?.minKeys ?? .max, LocalKeyPage.maxKeys), prefixes: prefixes,
            isForTransaction: true,
            coversAllMasters: selection.pattern == nil)
        let first = Int(selection.window?.first.number ?? 0)
        guard let page = page(of: scan, from: cursor, first: first, request, context, replica)
        else { return }
        listAtQuorum(page, request, until: context.operationDeadline, context, replica)
    }

    private mutating func listAtQuorum(
        _ page: KeyPage, _ request: RequestID, until deadline: Instant, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let isPlanted = context.configuration.plantedBugs.contains(.singleOwnerListings)
        let level = barrierLevel(isPlanted ? .one : .quorum, context)
        let query = KeyspaceQuery(.page(page), request, at: level, deadline: deadline)
        let partitions = page.partitions.filter {
            isInScope($0, of: page.request, context, replica)
        }
        start(query, on: partitions, context, replica)
    }

    /// Returns the empty page at a client's cursor. Replies and returns nil if there is none.
    ///
    /// - Parameter first: The number of the partition at which the cursor 0 begins.
    private func page(
        of scan: KeyPage.Request, from number: UInt64, first: Int = 0, _ request: RequestID,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) -> KeyPage? {
        let start = number == 0 ? cursor(from: first, scan, context, replica) : ScanCursor(number)
        guard let start else {
            if number == 0 {
                context.emit(.keyspaceStepFinished(.page(KeyspaceQueryResult()), request))
            } else {
                context.reply(.failure(.notApplied(.badCursor, "invalid cursor")), to: request)
            }
            return nil
        }
        guard
            start.orderID == ScanCursor.orderID(of: context.id, since: context.bootEpoch)
                || isInScope(start.partition, orMoved: true, context, replica)
        else {
            let text =
                "cursor \(number) was issued by another node; in cluster mode, continue the"
                + " scan on that node or restart it with cursor 0"
            context.reply(.failure(.notApplied(.badCursor, text)), to: request)
            return nil
        }
        return KeyPage(scan, from: start)
    }

    /// The cursor for the start of the first covered partition at or after `number`.
    private func cursor(
        from number: Int, _ scan: KeyPage.Request, _ context: NodeContext, _ replica: LocalReplica
    ) -> ScanCursor? {
        Partition.all.dropFirst(number).first { isInScope($0, of: scan, context, replica) }.map {
            ScanCursor(ScanCursor.start(of: $0), of: context.id, since: context.bootEpoch)
        }
    }

    /// The reachable owner in whose order of keys the page's cursor has a position.
    private func issuer(of page: KeyPage, _ context: NodeContext) -> NodeID? {
        context.topology?.establishedOwners(of: page.first).first {
            page.isIssuer($0, context) && context.isReachable($0)
        }
    }

    /// Adds the keys of this node's current partitions to a page, which shows how many partitions
    /// make one. Returns the partitions in between, for which other owners are needed.
    private func listLocally(_ page: KeyPage, _ context: NodeContext, _ replica: LocalReplica)
        -> [Partition]
    {
        let scan = page.request
        let first = page.first
        let source = issuer(of: page, context) ?? context.id
        var keys = LocalKeyPage(
            limit: localLimit(of: scan, context, replica), kind: scan.kind, prefixes: scan.prefixes,
            at: context.now.wall)
        var remaining: [Partition] = []
        var localCount: Int = 0
        let start = page.start(on: source, context)
        let resume = keys.fill(from: start, through: page.last, of: replica.store) { partition in
            guard partition == first || isInScope(partition, of: scan, context, replica) else {
                return false
            }
            let isLocal =
                (partition != first || source == context.id)
                && replica.canList(partition, allowsStale: false, isForTransaction: false, context)
            if isLocal { localCount += 1 } else { remaining.append(partition) }
            return isLocal
        }
        context.metrics.listedRecords += UInt64(keys.visited)
        page.request.limit = max(keys.limit, scan.limit)
        // If one local partition fills the page, the first partition probably does too.
        if resume != nil, localCount == 1, remaining.first == first {
            page.end(before: Partition(number: first.number + 1))
            return [first]
        }
        _ = page.add(KeyspaceQueryResult(keys: keys.keys, cursor: resume ?? 0), from: context.id)
        return remaining
    }

    /// Returns the partitions of a page for which read barriers are needed. Without a filter, the
    /// page ends after a few more than should fill it.
    private func likelyPartitions(of page: KeyPage, _ context: NodeContext, _ replica: LocalReplica)
        -> [Partition]
    {
        let scan = page.request
        let keys = replica.store.liveKeys
        var count = Partition.count
        if scan.prefixes == nil, scan.kind == nil, keys > 0 {
            count = scan.limit * replica.quorumPartitions(context).count / keys + 8
        }
        var likely: [Partition] = []
        for partition in page.partitions
        where partition == page.first || isInScope(partition, of: scan, context, replica) {
            guard likely.count < count else {
                page.end(before: partition)
                break
            }
            likely.append(partition)
        }
        return likely
    }

    /// The number of keys that this node contributes to a page: its share of the partitions, but
    /// at least one partition.
    private func localLimit(
        of request: KeyPage.Request, _ context: NodeContext, _ replica: LocalReplica
    ) -> Int {
        let limit = request.limit
        guard request.prefixes == nil, !request.isSinglePartition,
            context.configuration.respMode == .proxy, let topology = context.topology,
            topology.replicas < topology.members.count
        else { return limit }
        let replicas = topology.replicas
        let members = topology.members.count
        let perPartition = replica.store.recordCount * members / (replicas * Partition.count)
        return min(limit, max(limit * replicas / members, perPartition + 1))
    }

    /// Replies with the keys of a page, and the cursor at which the next one starts.
    private func reply(
        _ keys: [GrepvineKey], of page: KeyPage, to request: RequestID, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let next =
            page.resume.map { ScanCursor($0, of: $1, since: context.bootEpoch(of: $1) ?? 0) }
            ?? cursor(from: Int(page.last.number) + 1, page.request, context, replica)
        let result = KeyspaceQueryResult(keys: keys, cursor: next?.number ?? 0)
        context.emit(.keyspaceStepFinished(.page(result), request))
    }

    func randomNumber(_ context: NodeContext) -> UInt64 {
        FastHash.fold(context.nextID(), context.clock.origin)
    }

    /// Returns a cursor at a random position, from which to look for a random key.
    mutating func randomCursor(_ context: NodeContext, _ replica: LocalReplica) -> UInt64 {
        let candidates = Partition.all.filter { isInScope($0, context, replica) }
        guard !candidates.isEmpty else { return 0 }
        let index = Int(randomNumber(context) % UInt64(candidates.count))
        let hash = ScanCursor.start(of: candidates[index]) | randomNumber(context) >> 10
        return ScanCursor(hash, of: context.id, since: context.bootEpoch).number
    }
}

/// Statistics for a prefix. As for DBSIZE, each partition is counted on one owner.
extension KeyspaceQueryCoordinator {
    /// The maximum number of requests for statistics that a node coordinates at a time. Each takes
    /// one step in every iteration of the event loop.
    static let maxConcurrentStatistics = 8

    package mutating func beginStatistics(
        _ query: StatisticsQuery, _ request: RequestID, deadline: Duration?,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        do { try checkLimits(of: query) } catch {
            return context.reply(.failure(error), to: request)
        }
        // An incomplete result must reach the client before its own timeout.
        let timeout = min(deadline.map { $0 * 0.9 } ?? context.timeouts.grep, .seconds(600))
        let pending = KeyspaceQuery(
            .statistics(query, result: PrefixStatistics(), partial: [:]), request,
            at: barrierLevel(nil, context), deadline: context.now.instant + timeout)
        for member in context.topology?.members ?? [] where query.limit > 0 {
            pending.fanOut.ask(member.id, for: PartitionSet(), epoch: context.epoch)
        }
        start(pending, on: query.includesSizes ? Partition.all : [], context, replica)
    }

    private func checkLimits(of query: StatisticsQuery) throws(GrepvineError) {
        let running = pendingQueries.compactMap(\.statistics).map(\.restriction)
        let kind = "concurrent requests for statistics"
        let limit = Self.maxConcurrentStatistics
        try query.restriction?.checkConcurrency(of: kind, among: running)
        guard running.count >= limit else { return }
        throw .notApplied(.overloaded, "too many \(kind) on this node, the limit is \(limit)")
    }

    /// Abandons the requests for statistics of a closed connection.
    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        steps = steps.filter { $1.query.request.session != session || $1.query.statistics == nil }
    }
}

/// The owner's side of DBSIZE, SCAN and the statistics of a prefix.
extension KeyspaceQueryCoordinator {
    /// Answers a peer's query, which was sent in `epoch`. A node that is behind the peer declines,
    /// because the partitions may have moved away from it.
    package mutating func handleKeys(
        _ message: KeyspaceQueryMessage, _ id: UInt64, from peer: NodeID, epoch: UInt64,
        deadline: Instant?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard context.needsBarrier(at: message.level),
            canServe(message, epoch: epoch, context, replica)
        else {
            _ = context.send(serve(message, epoch: epoch, context, replica), id, to: peer)
            return
        }
        let number = context.nextID()
        waitingAnswers[number] = (message, id, peer, epoch)
        let barrier = BarrierRequest(
            .keyspace(number), for: PartitionSet(message.query.partitions), at: message.level,
            coordinator: peer, deadline: deadline ?? context.operationDeadline)
        context.emit(.barrierRequested(barrier))
    }

    /// Answers a query whose read barrier has ended.
    ///
    /// - Parameter missing: The partitions for which the barrier has found no quorum.
    package mutating func resumeAnswer(
        _ number: UInt64, without missing: PartitionSet, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let waiting = waitingAnswers.removeValue(forKey: number) else {
            invariantFailure(rule: "G5", "the barrier \(number) ends twice")
        }
        guard missing.isEmpty else {
            let decline = KeyspaceDeclineMessage(partitions: missing)
            _ = context.send(decline, waiting.request, to: waiting.peer)
            return
        }
        var message = waiting.message
        message.allowsStale = true
        let result = serve(message, epoch: waiting.epoch, context, replica)
        _ = context.send(result, waiting.request, to: waiting.peer)
    }

    /// Returns the result of a query, or `rejected` if this node cannot serve all its partitions.
    private func serve(
        _ message: KeyspaceQueryMessage, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> KeyspaceQueryResult {
        canServe(message, epoch: epoch, context, replica)
            ? answer(message.query, context, replica) : .rejected
    }

    private func canServe(
        _ message: KeyspaceQueryMessage, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        let partitions = message.query.partitions
        return (epoch <= context.epoch || partitions.isEmpty)
            && partitions.allSatisfy {
                replica.canList(
                    $0, allowsStale: message.allowsStale,
                    isForTransaction: message.isForTransaction, context)
            }
    }

    private func answer(
        _ query: KeyspaceQueryMessage.Query, _ context: NodeContext, _ replica: LocalReplica
    ) -> KeyspaceQueryResult {
        switch query {
        case .count(let partitions, let database):
            let size = replica.store.databaseSizes(in: partitions.elements)[Int(database)]
            return KeyspaceQueryResult(count: UInt64(size?.keys ?? 0))
        case .page(let cursor, let limit, let kind, let prefixes, let partitions):
            guard let last = partitions.elements.last else { return KeyspaceQueryResult() }
            var page = LocalKeyPage(
                limit: Int(limit), kind: kind, prefixes: prefixes, at: context.now.wall)
            let resume = page.fill(
                from: cursor, through: last, of: replica.store, where: partitions.contains)
            context.metrics.listedRecords += UInt64(page.visited)
            return KeyspaceQueryResult(keys: page.keys, cursor: resume ?? 0)
        case .totals(_, let query, let partitions) where partitions.isEmpty:
            var result = KeyspaceQueryResult()
            result.ranking = context.hotKeys.ranking(for: query, at: context.now.instant)
            return result
        case .totals(let cursor, let query, let partitions):
            var totals = LocalKeyTotals(query, at: context.now.wall)
            let resume = totals.count(partitions, from: cursor, in: replica.store)
            context.metrics.listedRecords += UInt64(totals.visited)
            let stale = partitions.elements.count { replica.state(of: $0, context) != .inSync }
            var result = KeyspaceQueryResult(count: UInt64(stale), cursor: resume ?? 0)
            result.totals = totals.types
            result.ranking = totals.ranking()
            return result
        }
    }
}

extension LocalReplica {
    /// Whether this node may count or list the keys of a partition.
    ///
    /// - Parameter allowsStale: Whether it may have missed writes, and so may list deleted keys.
    fileprivate func canList(
        _ partition: Partition, allowsStale: Bool, isForTransaction: Bool, _ context: NodeContext
    ) -> Bool {
        let state = state(of: partition, context)
        guard allowsStale ? state.countsForQuorum : state == .inSync else { return false }
        guard context.isEstablishedOwner(of: partition) else { return false }
        guard isForTransaction else { return true }
        // The expiry of keys depends on the cluster time.
        return (context.isSoleOwner || context.time.isKnown)
            && !promises.hasProvisionalKeys(in: partition)
    }
}
