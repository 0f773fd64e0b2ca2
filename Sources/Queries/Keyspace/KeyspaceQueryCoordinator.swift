package import GrepvineDistCore
package import GrepvineReplication
package import GrepvineStorage

/// Coordinates DBSIZE, SCAN and the statistics of a prefix across the cluster.
package struct KeyspaceQueryCoordinator {
    /// A DBSIZE or SCAN request that is waiting for replies from peers.
    package struct Query {
        let request: RequestID
        /// Nodes that have not replied yet.
        var waiting: [NodeID]
        /// The last partition that the page may cover; nil for a count.
        var partition: Partition?
        /// The first key hash that an owner has left for the next page, in that owner's order; nil
        /// if the page is complete up to the end of `partition`.
        var end: (hash: UInt64, owner: NodeID)?
        var page = KeyspaceQueryResult()
        /// Whether the page's keys may come from several owners, or lie beyond `end`.
        var needsMerge = false
        /// The client's SCAN arguments; nil for a count.
        var scanRequest: ScanRequest?
        var attempt: RetryState
        /// The epoch in which the owners were chosen.
        let epoch: UInt64
        /// The epoch of an owner that has declined and was ahead of this node. The query restarts
        /// when the node has adopted it.
        var awaitedEpoch: UInt64?
        /// The progress of a page that a quorum lists; nil for any other query.
        var quorumPage: QuorumPage?

        /// Ends the page at a key hash, unless it already ends earlier.
        mutating func endPage(at hash: UInt64, of owner: NodeID) {
            if hash < end?.hash ?? .max { end = (hash, owner) }
        }
    }

    /// The arguments of a SCAN.
    struct ScanRequest {
        /// The client's cursor; 0 starts a new scan.
        var cursor: UInt64
        /// Approximate number of keys to return.
        var limit: Int
        /// The type of value that the keys must have; nil for any.
        var kind: UInt8?
        /// The prefixes of the wanted keys; nil for all keys. The page may still contain others.
        var prefixes: KeyPrefixes?
        /// Whether the scan also covers the partitions of which this node was recently the master.
        var coversMoved: Bool
        /// Whether the page ends with its first partition, even if it is not full.
        var isSinglePartition: Bool
        /// Whether a read quorum lists each partition, instead of one owner.
        var isAtQuorum = false
        /// Whether the scan covers the partitions of other masters in cluster mode.
        var coversAllMasters = false
    }

    /// The owners that a query has tried without success, and how far its requirements have been
    /// relaxed.
    struct RetryState {
        let deadline: Instant
        /// Owners that are recovering, or may have missed writes.
        var stale: Set<NodeID> = []
        /// Owners that did not reply in time.
        var unresponsive: Set<NodeID> = []
        /// Set when no up-to-date owner is left, so that owners that may have missed writes are
        /// accepted.
        var allowsStale = false
        /// Set for the last attempt, when all owners have been tried. Owners that timed out are
        /// queried again and may take until the query's deadline.
        var isFinal = false
        /// How often an owner declined while it was in another epoch than the query.
        var epochMismatches = 0

        init(deadline: Instant) { self.deadline = deadline }

        /// Widens the choice of owners after a partition has run out of them: first to stale
        /// owners, then to unresponsive ones. Returns false if no option is left.
        mutating func relax() -> Bool {
            if !allowsStale {
                (allowsStale, stale) = (true, [])
            } else if !unresponsive.isEmpty {
                (isFinal, unresponsive) = (true, [])
            } else {
                return false
            }
            return true
        }
    }

    package var pending: [UInt64: Query] = [:]
    package var statistics: [UInt64: PendingStatistics] = [:]
    /// The unfinished shares of `statistics`, by the ID of their current step.
    var statisticsShares: [UInt64: StatisticsShare] = [:]
    /// Until when SCAN covers each partition whose owners changed while this node was its master.
    var formerMasterUntil: [Partition: Instant] = [:]

    package init() {}
}

/// Each partition is counted or scanned on one owner, preferably this node.
extension KeyspaceQueryCoordinator {
    /// Chooses the owner to query for a partition: this node if possible, otherwise the first
    /// reachable owner not yet ruled out.
    func chooseOwner(
        for partition: Partition, _ attempt: RetryState, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> NodeID? {
        if canServe(for: partition, allowsStale: attempt.allowsStale, context, replica) {
            return context.id
        }
        return context.topology?.establishedOwners(of: partition).first {
            $0 != context.id && context.isReachable($0) && !attempt.stale.contains($0)
                && !attempt.unresponsive.contains($0)
        }
    }

    func canServe(
        for partition: Partition, allowsStale: Bool, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Bool {
        guard context.isEstablishedOwner(of: partition) else { return false }
        let state = replica.state(of: partition, context)
        return allowsStale ? state.countsForQuorum : state == .inSync
    }

    /// Whether this node's DBSIZE and SCAN cover the partition. In cluster mode they cover only the
    /// partitions of which it is the master, because Redis Cluster clients query every master and
    /// combine the results.
    ///
    /// - Parameter orMoved: Whether to include a partition of which it was recently the master.
    func isInScope(
        _ partition: Partition, orMoved: Bool = false, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Bool {
        context.configuration.respMode == .proxy
            || context.master(of: partition, replica) == context.id
            || orMoved && context.now.instant < formerMasterUntil[partition] ?? .start
    }

    package mutating func count(
        _ request: RequestID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        count(request, RetryState(deadline: context.operationDeadline), &context, replica)
    }

    private mutating func count(
        _ request: RequestID, _ attempt: RetryState, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        var attempt = attempt
        var assignments: [NodeID: PartitionSet] = [:]
        for partition in Partition.all where isInScope(partition, context, replica) {
            guard let source = chooseOwner(for: partition, attempt, context, replica) else {
                guard attempt.relax() else {
                    return context.reply(.failure(Self.noOwner(of: partition)), to: request)
                }
                return count(request, attempt, &context, replica)
            }
            assignments[source, default: PartitionSet()].insert(partition)
        }
        let id = context.nextID()
        var query = Query(request: request, waiting: [], attempt: attempt, epoch: context.epoch)
        query.page.count = assignments[context.id].map { liveKeys(in: $0, replica) } ?? 0
        for peer in assignments.keys.sorted() where peer != context.id {
            sendQuery(peer, .count(assignments[peer]!), for: &query, id, &context)
        }
        wait(for: query, id, &context, replica)
    }

    func sendQuery(
        _ peer: NodeID, _ keysQuery: KeyspaceQueryMessage.Query, for query: inout Query,
        _ id: UInt64,
        _ context: inout NodeContext
    ) {
        let message = KeyspaceQueryMessage(
            keysQuery, allowsStale: query.attempt.allowsStale, isForQuorum: query.quorumPage != nil)
        // A query that cannot be sent times out, and is then sent to another owner.
        _ = context.send(message, id, to: peer, deadline: query.attempt.deadline)
        query.waiting.append(peer)
    }

    private static func noOwner(of partition: Partition) -> Failure {
        let text = "partition \(partition) has no reachable replica; try again later"
        return Failure(.unavailable, text)
    }

    /// Replies with the page of keys that starts at `cursor`; 0 starts a new scan.
    ///
    /// - Parameter coversMoved: Whether the client accepts keys that another master also returns.
    package mutating func scan(
        from cursor: UInt64, limit: Int, kind: UInt8? = nil, prefixes: KeyPrefixes? = nil,
        coversMoved: Bool = false,
        isSinglePartition: Bool = false, _ request: RequestID,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        scan(
            ScanRequest(
                cursor: cursor, limit: limit, kind: kind,
                prefixes: prefixes, coversMoved: coversMoved,
                isSinglePartition: isSinglePartition),
            request,
            RetryState(deadline: context.operationDeadline), &context, replica)
    }

    mutating func scan(
        _ scanRequest: ScanRequest, _ request: RequestID, _ attempt: RetryState,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let cursor = ScanCursor(scanRequest.cursor) else {
            return context.reply(.failure(Failure(.badCursor, "invalid cursor")), to: request)
        }
        var attempt = attempt
        var query = Query(
            request: request, waiting: [], scanRequest: scanRequest, attempt: attempt,
            epoch: context.epoch)
        var partition = cursor.partition
        if scanRequest.cursor == 0 {
            guard let first = firstInScope(from: 0, scanRequest, context, replica) else {
                return context.effects.append(.keys(query.page, request))
            }
            partition = first
        } else if cursor.orderID != ScanCursor.orderID(of: context.id, since: context.bootEpoch),
            !isInScope(partition, orMoved: true, context, replica)
        {
            return context.reply(.failure(Self.foreignCursor(scanRequest.cursor)), to: request)
        }
        if scanRequest.isAtQuorum { return listAtQuorum(from: partition, query, &context, replica) }
        let issuer = cursor.position == 0 ? nil : cursorOwner(of: cursor, attempt, context, replica)
        guard let source = issuer ?? chooseOwner(for: partition, attempt, context, replica) else {
            guard attempt.relax() else {
                return context.reply(.failure(Self.noOwner(of: partition)), to: request)
            }
            return scan(scanRequest, request, attempt, &context, replica)
        }
        let start = issuer == nil ? ScanCursor.start(of: partition) : cursor.hash
        let id = context.nextID()
        if let prefixes = scanRequest.prefixes {
            listByPrefix(prefixes, from: start, on: source, for: &query, id, &context, replica)
        } else if source == context.id {
            listLocally(from: start, scanRequest, for: &query, &context, replica)
        } else {
            query.partition = partition
            let limit = UInt32(scanRequest.limit)
            sendQuery(
                source, .page(cursor: start, limit: limit, kind: scanRequest.kind), for: &query, id,
                &context)
        }
        wait(for: query, id, &context, replica)
    }

    package func randomNumber(_ context: inout NodeContext) -> UInt64 {
        FastHash.fold(context.nextID(), context.clock.origin)
    }

    /// Returns a cursor at a random position, from which to look for a random key.
    package mutating func randomCursor(
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    )
        -> UInt64
    {
        let candidates = Partition.all.filter { isInScope($0, context, replica) }
        guard !candidates.isEmpty else { return 0 }
        let index = Int(randomNumber(&context) % UInt64(candidates.count))
        let hash = ScanCursor.start(of: candidates[index]) | randomNumber(&context) >> 10
        return ScanCursor(hash, of: context.id, since: context.bootEpoch).number
    }

    /// The owner that issued the cursor, whose position is valid only in that owner's key order.
    /// Nil if that owner is unreachable, has restarted, is stale or has timed out.
    private func cursorOwner(
        of cursor: ScanCursor, _ attempt: RetryState, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> NodeID? {
        context.topology?.establishedOwners(of: cursor.partition).first { owner in
            let epoch = bootEpoch(of: owner, context)
            return context.isReachable(owner)
                && epoch.map { ScanCursor.orderID(of: owner, since: $0) } == cursor.orderID
                && !attempt.stale.contains(owner) && !attempt.unresponsive.contains(owner)
                && (owner != context.id || attempt.allowsStale
                    || !replica.state(of: cursor.partition, context).hasMissedWrites)
        }
    }

    private static func foreignCursor(_ number: UInt64) -> Failure {
        Failure(
            .badCursor,
            "cursor \(number) was issued by another node; in cluster mode, continue the"
                + " scan on that node or restart it with cursor 0")
    }

    /// The first partition at or after `number` that this node's scans cover.
    private func firstInScope(
        from number: Int, _ scanRequest: ScanRequest, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Partition? {
        Partition.all.dropFirst(number).first { isInScope($0, of: scanRequest, context, replica) }
    }

    func isInScope(
        _ partition: Partition, of scanRequest: ScanRequest, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Bool {
        if scanRequest.coversAllMasters { return true }
        return isInScope(partition, orMoved: scanRequest.coversMoved, context, replica)
    }

    /// The cursor for the start of the next covered partition; 0 if there is none.
    private func cursor(
        after partition: Partition, _ scanRequest: ScanRequest, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> UInt64 {
        guard
            let next = firstInScope(from: Int(partition.number) + 1, scanRequest, context, replica)
        else {
            return 0
        }
        return ScanCursor(ScanCursor.start(of: next), of: context.id, since: context.bootEpoch)
            .number
    }

    mutating func wait(
        for query: Query, _ id: UInt64, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        if query.waiting.isEmpty {
            finish(query, &context, replica)
        } else {
            pending[id] = query
            // An owner normally replies within milliseconds, so try another replica after the retry
            // interval.
            let end = query.attempt.deadline
            let onTimeout = context.now.instant + context.timeouts.retry
            context.timers.add(
                .keyspaceQuery(id), due: query.attempt.isFinal ? end : min(onTimeout, end))
        }
    }

    func liveKeys(in partitions: PartitionSet, _ replica: borrowing LocalReplica) -> UInt64 {
        UInt64(partitions.elements.reduce(0) { $0 + replica.store.liveKeys(in: $1) })
    }

    /// Scans local partitions from `start` until the page is full or the next partition must be
    /// scanned on another node.
    private func listLocally(
        from start: UInt64, _ scanRequest: ScanRequest, for query: inout Query,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        var page = LocalKeyPage(
            limit: scanRequest.limit, kind: scanRequest.kind, at: context.now.wall)
        var partition = KeyHash(bits: start).partition
        var resumeHash = page.scan(from: start, of: replica.store)
        while resumeHash == nil, !scanRequest.isSinglePartition, !page.isFull,
            let next = firstInScope(from: Int(partition.number) + 1, scanRequest, context, replica),
            chooseOwner(for: next, query.attempt, context, replica) == context.id
        {
            partition = next
            resumeHash = page.scan(from: ScanCursor.start(of: next), of: replica.store)
        }
        (query.page.keys, query.partition) = (page.keys, partition)
        if let resumeHash { query.endPage(at: resumeHash, of: context.id) }
        context.metrics.listedRecords += UInt64(page.visited)
    }

    package mutating func onKeysReply(
        _ page: KeyspaceQueryResult, _ id: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard var query = pending[id], query.waiting.contains(peer) else {
            return onStatisticsReply(page, id, from: peer, epoch: epoch, &context, replica)
        }
        if page == .rejected {
            return handleRejection(of: id, by: peer, epoch: epoch, &context, replica)
        }
        query.waiting.removeAll { $0 == peer }
        if query.quorumPage != nil {
            return handleQuorumReply(page, from: peer, to: query, id, &context, replica)
        }
        query.page.count &+= page.count
        query.page.keys += page.keys
        if page.cursor != 0 { query.endPage(at: page.cursor, of: peer) }
        pending[id] = query.waiting.isEmpty ? nil : query
        if query.waiting.isEmpty { finish(query, &context, replica) }
    }

    /// Restarts a query with its updated retry state, so that other owners are chosen.
    mutating func retry(
        _ id: UInt64, _ query: Query, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        pending[id] = nil
        if let scanRequest = query.scanRequest {
            scan(scanRequest, query.request, query.attempt, &context, replica)
        } else {
            count(query.request, query.attempt, &context, replica)
        }
    }

    /// Retries all queries that are waiting for a disconnected peer.
    package mutating func linkDown(
        _ peer: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        reassignStatistics(at: peer, &context, replica)
        for id in pending.keys.sorted() {
            guard var query = pending[id], query.waiting.contains(peer) else { continue }
            query.attempt.unresponsive.insert(peer)
            retry(id, query, &context, replica)
        }
    }

    /// Retries a query without its unresponsive owners, or fails it if the deadline has passed.
    package mutating func onTimeout(
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard var query = pending[id] else { return onStatisticsTimer(id, &context, replica) }
        guard query.attempt.deadline <= context.now.instant else {
            if query.awaitedEpoch == nil { query.attempt.unresponsive.formUnion(query.waiting) }
            return retry(id, query, &context, replica)
        }
        pending[id] = nil
        let names = query.waiting.map { context.name(of: $0) }.joined(separator: ", ")
        context.reply(
            .failure(Failure(.timedOut, "timed out waiting for \(names) to count or list keys")),
            to: query.request)
    }

    /// Replies to the client, with the cursor at which the next page starts.
    private func finish(
        _ query: Query, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        var page = query.page
        if let scanRequest = query.scanRequest, let last = query.quorumPage?.last ?? query.partition
        {
            if let quorumPage = query.quorumPage { page.keys = quorumPage.sortedKeys }
            if query.needsMerge { page.keys = query.mergedKeys }
            if let (hash, owner) = query.end, KeyHash(bits: hash).partition <= last {
                let partition = KeyHash(bits: hash).partition
                let issuer = hash == ScanCursor.start(of: partition) ? context.id : owner
                page.cursor =
                    ScanCursor(hash, of: issuer, since: bootEpoch(of: issuer, context) ?? 0).number
            } else {
                page.cursor = cursor(after: last, scanRequest, context, replica)
            }
        }
        context.effects.append(.keys(page, query.request))
    }
}
