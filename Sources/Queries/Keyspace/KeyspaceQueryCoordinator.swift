package import GrepvineDistCore
import GrepvineGossip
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
    private var statisticsShares: [UInt64: StatisticsShare] = [:]
    /// Until when SCAN covers each partition whose owners changed while this node was its master.
    private var formerMasterUntil: [Partition: Instant] = [:]

    package init() {}
}

/// Each partition is counted or scanned on one owner, preferably this node.
extension KeyspaceQueryCoordinator {
    /// Chooses the owner to query for a partition: this node if possible, otherwise the first
    /// reachable owner not yet ruled out, preferably in this zone.
    private func chooseOwner(
        for partition: Partition, _ attempt: RetryState, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> NodeID? {
        if canServe(for: partition, allowsStale: attempt.allowsStale, context, replica) {
            return context.id
        }
        let owners = (context.topology?.establishedOwners(of: partition) ?? []).filter {
            $0 != context.id && context.isReachable($0) && !attempt.stale.contains($0)
                && !attempt.unresponsive.contains($0)
        }
        return owners.first { !context.isInOtherZone($0) } ?? owners.first
    }

    private func canServe(
        for partition: Partition, allowsStale: Bool, _ context: NodeContext,
        _ replica: LocalReplica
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
    private func isInScope(
        _ partition: Partition, orMoved: Bool = false, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        context.configuration.respMode == .proxy
            || context.master(of: partition, replica) == context.id
            || orMoved && context.now.instant < formerMasterUntil[partition] ?? .start
    }

    package mutating func count(
        _ request: RequestID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        count(request, RetryState(deadline: context.operationDeadline), context, replica)
    }

    private mutating func count(
        _ request: RequestID, _ attempt: RetryState, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        var attempt = attempt
        var assignments: [NodeID: PartitionSet] = [:]
        for partition in Partition.all where isInScope(partition, context, replica) {
            guard let source = chooseOwner(for: partition, attempt, context, replica) else {
                guard attempt.relax() else {
                    return context.reply(.failure(Self.noOwner(of: partition)), to: request)
                }
                return count(request, attempt, context, replica)
            }
            assignments[source, default: PartitionSet()].insert(partition)
        }
        let id = context.nextID()
        var query = Query(request: request, waiting: [], attempt: attempt, epoch: context.epoch)
        query.page.count = assignments[context.id].map { liveKeys(in: $0, replica) } ?? 0
        for peer in assignments.keys.sorted() where peer != context.id {
            sendQuery(peer, .count(assignments[peer]!), for: &query, id, context)
        }
        wait(for: query, id, context, replica)
    }

    private func sendQuery(
        _ peer: NodeID, _ keysQuery: KeyspaceQueryMessage.Query, for query: inout Query,
        _ id: UInt64,
        _ context: NodeContext
    ) {
        let message = KeyspaceQueryMessage(
            keysQuery, allowsStale: query.attempt.allowsStale, isForQuorum: query.quorumPage != nil)
        // A query that cannot be sent times out, and is then sent to another owner.
        _ = context.send(message, id, to: peer, deadline: query.attempt.deadline)
        query.waiting.append(peer)
    }

    private static func noOwner(of partition: Partition) -> GrepvineFailure {
        let text = "partition \(partition) has no reachable replica; try again later"
        return GrepvineFailure(.unavailable, text)
    }

    /// Replies with the page of keys that starts at `cursor`; 0 starts a new scan.
    ///
    /// - Parameter coversMoved: Whether the client accepts keys that another master also returns.
    package mutating func scan(
        from cursor: UInt64, limit: Int, kind: UInt8? = nil, prefixes: KeyPrefixes? = nil,
        coversMoved: Bool = false,
        isSinglePartition: Bool = false, _ request: RequestID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        scan(
            ScanRequest(
                cursor: cursor, limit: limit, kind: kind,
                prefixes: prefixes, coversMoved: coversMoved,
                isSinglePartition: isSinglePartition),
            request,
            RetryState(deadline: context.operationDeadline), context, replica)
    }

    mutating func scan(
        _ scanRequest: ScanRequest, _ request: RequestID, _ attempt: RetryState,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let cursor = ScanCursor(scanRequest.cursor) else {
            return context.reply(
                .failure(GrepvineFailure(.badCursor, "invalid cursor")), to: request)
        }
        var attempt = attempt
        var query = Query(
            request: request, waiting: [], scanRequest: scanRequest, attempt: attempt,
            epoch: context.epoch)
        var partition = cursor.partition
        if scanRequest.cursor == 0 {
            guard let first = firstInScope(from: 0, scanRequest, context, replica) else {
                return context.perform(.keys(query.page, request))
            }
            partition = first
        } else if cursor.orderID != ScanCursor.orderID(of: context.id, since: context.bootEpoch),
            !isInScope(partition, orMoved: true, context, replica)
        {
            return context.reply(.failure(Self.foreignCursor(scanRequest.cursor)), to: request)
        }
        if scanRequest.isAtQuorum { return listAtQuorum(from: partition, query, context, replica) }
        let issuer = cursor.position == 0 ? nil : cursorOwner(of: cursor, attempt, context, replica)
        guard let source = issuer ?? chooseOwner(for: partition, attempt, context, replica) else {
            guard attempt.relax() else {
                return context.reply(.failure(Self.noOwner(of: partition)), to: request)
            }
            return scan(scanRequest, request, attempt, context, replica)
        }
        let start = issuer == nil ? ScanCursor.start(of: partition) : cursor.hash
        let id = context.nextID()
        list(from: start, on: source, for: &query, id, context, replica)
        wait(for: query, id, context, replica)
    }

    package func randomNumber(_ context: NodeContext) -> UInt64 {
        FastHash.fold(context.nextID(), context.clock.origin)
    }

    /// Returns a cursor at a random position, from which to look for a random key.
    package mutating func randomCursor(
        _ context: NodeContext, _ replica: LocalReplica
    )
        -> UInt64
    {
        let candidates = Partition.all.filter { isInScope($0, context, replica) }
        guard !candidates.isEmpty else { return 0 }
        let index = Int(randomNumber(context) % UInt64(candidates.count))
        let hash = ScanCursor.start(of: candidates[index]) | randomNumber(context) >> 10
        return ScanCursor(hash, of: context.id, since: context.bootEpoch).number
    }

    /// The owner that issued the cursor, whose position is valid only in that owner's key order.
    /// Nil if that owner is unreachable, has restarted, is stale or has timed out.
    private func cursorOwner(
        of cursor: ScanCursor, _ attempt: RetryState, _ context: NodeContext,
        _ replica: LocalReplica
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

    private static func foreignCursor(_ number: UInt64) -> GrepvineFailure {
        GrepvineFailure(
            .badCursor,
            "cursor \(number) was issued by another node; in cluster mode, continue the"
                + " scan on that node or restart it with cursor 0")
    }

    /// The first partition at or after `number` that this node's scans cover.
    private func firstInScope(
        from number: Int, _ scanRequest: ScanRequest, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Partition? {
        Partition.all.dropFirst(number).first { isInScope($0, of: scanRequest, context, replica) }
    }

    private func isInScope(
        _ partition: Partition, of scanRequest: ScanRequest, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        if scanRequest.coversAllMasters { return true }
        return isInScope(partition, orMoved: scanRequest.coversMoved, context, replica)
    }

    /// The cursor for the start of the next covered partition; 0 if there is none.
    private func cursor(
        after partition: Partition, _ scanRequest: ScanRequest, _ context: NodeContext,
        _ replica: LocalReplica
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
        for query: Query, _ id: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        if query.waiting.isEmpty {
            finish(query, context, replica)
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

    func liveKeys(in partitions: PartitionSet, _ replica: LocalReplica) -> UInt64 {
        UInt64(partitions.elements.reduce(0) { $0 + replica.store.liveKeys(in: $1) })
    }

    package mutating func handleKeysReply(
        _ page: KeyspaceQueryResult, _ id: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard var query = pending[id], query.waiting.contains(peer) else {
            return handleStatisticsReply(page, id, from: peer, epoch: epoch, context, replica)
        }
        if page == .rejected {
            return handleRejection(of: id, by: peer, epoch: epoch, context, replica)
        }
        query.waiting.removeAll { $0 == peer }
        if query.quorumPage != nil {
            return handleQuorumReply(page, from: peer, to: query, id, context, replica)
        }
        query.page.count &+= page.count
        query.page.keys += page.keys
        if page.cursor != 0 { query.endPage(at: page.cursor, of: peer) }
        pending[id] = query.waiting.isEmpty ? nil : query
        if query.waiting.isEmpty { finish(query, context, replica) }
    }

    /// Restarts a query with its updated retry state, so that other owners are chosen.
    mutating func retry(
        _ id: UInt64, _ query: Query, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        pending[id] = nil
        if let scanRequest = query.scanRequest {
            scan(scanRequest, query.request, query.attempt, context, replica)
        } else {
            count(query.request, query.attempt, context, replica)
        }
    }

    /// Retries all queries that are waiting for a disconnected peer.
    package mutating func linkDown(
        _ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        reassignStatistics(at: peer, context, replica)
        for id in pending.keys.sorted() {
            guard var query = pending[id], query.waiting.contains(peer) else { continue }
            query.attempt.unresponsive.insert(peer)
            retry(id, query, context, replica)
        }
    }

    /// Retries a query without its unresponsive owners, or fails it if the deadline has passed.
    package mutating func handleTimeout(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var query = pending[id] else { return handleStatisticsTimer(id, context, replica) }
        guard query.attempt.deadline <= context.now.instant else {
            if query.awaitedEpoch == nil { query.attempt.unresponsive.formUnion(query.waiting) }
            return retry(id, query, context, replica)
        }
        pending[id] = nil
        let names = query.waiting.map { context.name(of: $0) }.joined(separator: ", ")
        context.reply(
            .failure(
                GrepvineFailure(.timedOut, "timed out waiting for \(names) to count or list keys")),
            to: query.request)
    }

    /// Replies to the client, with the cursor at which the next page starts.
    private func finish(
        _ query: Query, _ context: NodeContext, _ replica: LocalReplica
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
        context.perform(.keys(page, query.request))
    }
}

/// The owner's side of DBSIZE, SCAN and the statistics of a prefix.
extension KeyspaceQueryCoordinator {
    /// Answers a peer's query, which was sent in `epoch`. A node that is behind the peer declines,
    /// because the partitions may have moved away from it.
    package mutating func handleKeys(
        _ message: KeyspaceQueryMessage, _ id: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        let result = serve(message, epoch: epoch, context, replica)
        _ = context.send(result, id, to: peer)
    }

    /// Returns the result of a query, or `rejected` if this node cannot serve all its partitions.
    func serve(
        _ message: KeyspaceQueryMessage, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> KeyspaceQueryResult {
        let isServed =
            (epoch <= context.epoch || message.query.partitions.isEmpty)
            && message.query.partitions.allSatisfy {
                message.isForQuorum
                    ? context.admits(epoch: epoch, for: $0)
                        && canVote(on: $0, allowsStale: message.allowsStale, context, replica)
                    : canServe(for: $0, allowsStale: message.allowsStale, context, replica)
            }
        return isServed ? answer(message.query, context, replica) : .rejected
    }

    func answer(
        _ query: KeyspaceQueryMessage.Query, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> KeyspaceQueryResult {
        switch query {
        case .count(let partitions):
            return KeyspaceQueryResult(count: liveKeys(in: partitions, replica))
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
            (result.totals, result.ranking) = (totals.types, totals.ranking())
            return result
        }
    }
}

/// DBSIZE and SCAN while partitions move.
extension KeyspaceQueryCoordinator {
    /// How long SCAN in cluster mode still covers a partition after its master has changed. A
    /// client may have passed that partition on the new master already, or not know that node.
    private static let formerMasterRetention = Duration.seconds(600)

    func bootEpoch(of node: NodeID, _ context: NodeContext) -> UInt64? {
        node == context.id ? context.bootEpoch : context.gossip.member(node)?.bootEpoch
    }

    /// Notes the changing partitions of which this node is the master. Must be called before the
    /// node adopts the topology that changes them.
    package mutating func recordMasters(
        of changed: PartitionSet, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard context.configuration.respMode == .cluster else { return }
        for partition in changed.elements where context.master(of: partition, replica) == context.id
        {
            formerMasterUntil[partition] = context.now.instant + Self.formerMasterRetention
        }
    }

    /// Restarts a query that an owner has declined in `epoch`. The owner is ruled out unless it was
    /// in another epoch than the query.
    private mutating func handleRejection(
        of id: UInt64, by peer: NodeID, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard var query = pending[id], query.awaitedEpoch == nil else { return }
        if epoch != query.epoch { query.attempt.epochMismatches += 1 }
        if epoch == query.epoch
            || query.attempt.epochMismatches > FailedSearchAttempts.maxEpochMismatches
        {
            query.attempt.stale.insert(peer)
        } else if epoch > context.epoch {
            query.awaitedEpoch = epoch
            pending[id] = query
            return
        } else if epoch < query.epoch {
            context.sendTopology(to: peer)
        }
        retry(id, query, context, replica)
    }

    /// Restarts the queries that have waited for the topology that the node has just adopted.
    package mutating func reroute(_ context: NodeContext, _ replica: LocalReplica) {
        for id in pending.keys.sorted() {
            guard let query = pending[id], query.awaitedEpoch ?? .max <= context.epoch else {
                continue
            }
            retry(id, query, context, replica)
        }
    }
}

/// A page of keys that a read quorum of each partition lists (rule C8). It consists of whole
/// partitions, because each owner has its own order within a partition.
struct QuorumPage {
    let first: Partition
    /// The last partition that no owner has left for the next page.
    private(set) var last: Partition
    /// The owners that have listed only a part of `first`, with the hashes at which they resume.
    var unfinished: [NodeID: UInt64] = [:]
    private var keys: Set<GrepvineKey> = []

    init(from first: Partition, isSinglePartition: Bool) {
        self.first = first
        last = isSinglePartition ? first : Partition(number: UInt16(Partition.count - 1))
    }

    /// The keys that any owner has listed, without those of later pages.
    var sortedKeys: [GrepvineKey] { keys.filter { Partition(of: $0) <= last }.sorted() }

    mutating func add(_ result: KeyspaceQueryResult, from owner: NodeID) {
        keys.formUnion(result.keys)
        guard result.cursor != 0 else { return }
        let next = KeyHash(bits: result.cursor).partition
        if next <= first { unfinished[owner] = result.cursor }
        last = next <= first ? first : min(last, Partition(number: next.number - 1))
    }
}

/// The listings of transactions and FLUSHDB (docs/design/deletion.md).
extension KeyspaceQueryCoordinator {
    /// Replies with a page of the selected keys that includes every key acknowledged at QUORUM. It
    /// can also contain deleted keys, and keys that only share one of the prefixes.
    ///
    /// - Parameter cursor: 0, or the cursor of the previous page.
    package mutating func listAtQuorum(
        _ selection: KeySelection, prefixes: KeyPrefixes?, from cursor: UInt64,
        _ request: RequestID,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        let scan = ScanRequest(
            cursor: cursor, limit: LocalKeyPage.maxKeys, kind: nil, prefixes: prefixes,
            coversMoved: false, isSinglePartition: false, isAtQuorum: true,
            coversAllMasters: selection.pattern == nil)
        let attempt = RetryState(deadline: context.operationDeadline)
        self.scan(scan, request, attempt, context, replica)
    }

    /// Whether this node's keys count towards a quorum. Their expiry depends on the cluster time.
    ///
    /// - Parameter allowsStale: Whether it may have missed writes, and so may list deleted keys.
    private func canVote(
        on partition: Partition, allowsStale: Bool, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        guard context.isOwner(of: partition), context.isSoleOwner || context.time.isKnown else {
            return false
        }
        guard replica.partitions.countsForQuorum(partition),
            !replica.promises.hasProvisionalKeys(in: partition)
        else { return false }
        return allowsStale || !replica.state(of: partition, context).hasMissedWrites
    }

    /// Starts a page. This node lists its share first, which shows how many partitions make a page.
    private mutating func listAtQuorum(
        from first: Partition, _ query: Query, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let scan = query.scanRequest else { return }
        var query = query
        var page = QuorumPage(from: first, isSinglePartition: scan.isSinglePartition)
        var shares: [NodeID: [Partition]] = [:]
        for partition in Partition.all[Int(first.number)...Int(page.last.number)]
        where isInScope(partition, of: scan, context, replica) {
            guard let owners = chooseQuorum(of: partition, query.attempt, context, replica) else {
                return handleMissingQuorum(of: partition, query, context, replica)
            }
            for owner in owners { shares[owner, default: []].append(partition) }
        }
        let start = ScanCursor.start(of: first)
        if let own = shares.removeValue(forKey: context.id) {
            page.add(answer(scan.query(own, from: start), context, replica), from: context.id)
            while let cursor = page.unfinished.removeValue(forKey: context.id) {
                let rest = answer(scan.query([first], from: cursor), context, replica)
                page.add(rest, from: context.id)
            }
        }
        query.quorumPage = page
        let id = context.nextID()
        for (owner, share) in shares.sorted(by: { $0.key < $1.key }) where share[0] <= page.last {
            let message = scan.query(share.filter { $0 <= page.last }, from: start)
            sendQuery(owner, message, for: &query, id, context)
        }
        wait(for: query, id, context, replica)
    }

    /// Repeats a page with more owners or fewer partitions, or fails it if neither is possible.
    private mutating func handleMissingQuorum(
        of partition: Partition, _ query: Query, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard var scanRequest = query.scanRequest else { return }
        var attempt = query.attempt
        if attempt.relax() { return scan(scanRequest, query.request, attempt, context, replica) }
        // An owner declines its whole share if one partition is recovering. After a removal, that
        // can apply to all owners although every partition has a quorum.
        if !attempt.stale.isEmpty, !scanRequest.isSinglePartition {
            scanRequest.isSinglePartition = true
            attempt = RetryState(deadline: attempt.deadline)
            return scan(scanRequest, query.request, attempt, context, replica)
        }
        let cause = "too few replicas of partition \(partition) can list its keys"
        let failure = GrepvineFailure(.unavailable, cause: cause, outcome: .notApplied)
        context.reply(.failure(failure), to: query.request)
    }

    /// Returns a read quorum of the partition, with this node if possible; nil if none is left.
    private func chooseQuorum(
        of partition: Partition, _ attempt: RetryState, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> [NodeID]? {
        let isVoter = canVote(on: partition, allowsStale: attempt.allowsStale, context, replica)
        var owners = isVoter ? [context.id] : []
        let needed =
            context.configuration.plantedBugs.contains(.singleOwnerListings)
            ? 1 : context.repliesNeeded(at: .quorum, for: partition)
        for owner in context.topology?.owners(of: partition) ?? []
        where owners.count < needed && owner != context.id && context.isReachable(owner) {
            if attempt.stale.contains(owner) || attempt.unresponsive.contains(owner) { continue }
            owners.append(owner)
        }
        return owners.count < needed ? nil : owners
    }

    /// Adds an owner's keys to the page. Once all owners have replied, asks those that have not
    /// finished the first partition for more.
    private mutating func handleQuorumReply(
        _ result: KeyspaceQueryResult, from peer: NodeID, to query: Query, _ id: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        var query = query
        pending[id] = nil
        query.quorumPage?.add(result, from: peer)
        guard query.waiting.isEmpty, let page = query.quorumPage, let scan = query.scanRequest
        else {
            pending[id] = query
            return
        }
        guard page.unfinished.isEmpty || context.admits(epoch: query.epoch, for: page.first) else {
            return retry(id, query, context, replica)
        }
        query.quorumPage?.unfinished = [:]
        let next = context.nextID()
        for (owner, cursor) in page.unfinished.sorted(by: { $0.key < $1.key }) {
            sendQuery(owner, scan.query([page.first], from: cursor), for: &query, next, context)
        }
        wait(for: query, next, context, replica)
    }
}

extension KeyspaceQueryCoordinator.ScanRequest {
    fileprivate func query(_ partitions: [Partition], from hash: UInt64)
        -> KeyspaceQueryMessage.Query
    {
        .page(
            cursor: hash, limit: UInt32(limit), kind: kind, prefixes, PartitionSet(partitions))
    }
}

/// Pages of a SCAN (docs/design/grep.md).
///
/// A page may span all partitions, so their owners list them in parallel. This node fills its
/// share first, which shows how many partitions make a page, and asks the other owners for the
/// partitions in between. The page ends at the first key that any of them has left out.
extension KeyspaceQueryCoordinator {
    /// Fills the query's page from the hash `start`, whose partition is listed by `source`.
    private func list(
        from start: UInt64, on source: NodeID, for query: inout Query,
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let request = query.scanRequest else { return }
        let (first, attempt) = (KeyHash(bits: start).partition, query.attempt)
        let prefixes = request.prefixes
        // A lookup by prefix can begin only with a whole partition.
        let isWithinPartition = prefixes != nil && start != ScanCursor.start(of: first)
        let end =
            request.isSinglePartition || isWithinPartition ? Int(first.number) + 1 : Partition.count
        let range = Partition.all[Int(first.number)..<end]
        query.partition = range.last
        var page = LocalKeyPage(
            limit: localLimit(of: request, context, replica), kind: request.kind,
            prefixes: prefixes,
            at: context.now.wall)
        var local = PartitionSet()
        if source == context.id || range.count > 1, let last = range.last {
            let resume = page.fill(from: start, through: last, of: replica.store) { partition in
                let isLocal =
                    partition == first
                    ? source == context.id
                    : isInScope(partition, orMoved: request.coversMoved, context, replica)
                        && canServe(
                            for: partition, allowsStale: attempt.allowsStale, context, replica)
                if isLocal { local.insert(partition) }
                return isLocal
            }
            query.page.keys = page.keys
            if let resume { query.endPage(at: resume, of: context.id) }
            context.metrics.listedRecords += UInt64(page.visited)
        }
        // If one local partition fills the page, the first partition probably does too.
        if query.end != nil, local.count == 1, source != context.id {
            (query.page.keys, query.end, query.partition) = ([], nil, first)
        }
        var assignments = assignRemaining(after: first, except: local, &query, context, replica)
        if source != context.id { assignments[source, default: PartitionSet()].insert(first) }
        if !assignments.isEmpty, !query.page.keys.isEmpty || assignments.count > 1 {
            query.needsMerge = true
        }
        for (peer, partitions) in assignments.sorted(by: { $0.key < $1.key }) {
            let message = KeyspaceQueryMessage.Query.page(
                cursor: start,
                limit: UInt32(max(page.limit, min(request.limit, LocalKeyPage.maxKeys))),
                kind: request.kind, prefixes, partitions)
            sendQuery(peer, message, for: &query, id, context)
        }
    }

    /// The number of keys that this node contributes to a page: its share of the partitions, but
    /// at least one partition.
    private func localLimit(
        of request: ScanRequest, _ context: NodeContext, _ replica: LocalReplica
    ) -> Int {
        let limit = min(request.limit, LocalKeyPage.maxKeys)
        guard request.prefixes == nil, !request.isSinglePartition,
            context.configuration.respMode == .proxy, let topology = context.topology,
            topology.replicas < topology.members.count
        else { return limit }
        let (replicas, members) = (topology.replicas, topology.members.count)
        let perPartition = replica.store.recordCount * members / (replicas * Partition.count)
        return min(limit, max(limit * replicas / members, perPartition + 1))
    }

    /// Chooses owners for the page's partitions that this node has not listed. The page ends at a
    /// partition without one, so that the next page starts there with a wider choice of owners.
    private func assignRemaining(
        after first: Partition, except local: PartitionSet, _ query: inout Query,
        _ context: NodeContext, _ replica: LocalReplica
    ) -> [NodeID: PartitionSet] {
        let last = query.end.map { KeyHash(bits: $0.hash).partition } ?? query.partition ?? first
        let coversMoved = query.scanRequest?.coversMoved ?? false
        var assignments: [NodeID: PartitionSet] = [:]
        for partition in Partition.all[Int(first.number)...Int(last.number)].dropFirst() {
            guard !local.contains(partition),
                isInScope(partition, orMoved: coversMoved, context, replica)
            else { continue }
            guard let owner = chooseOwner(for: partition, query.attempt, context, replica) else {
                query.endPage(at: ScanCursor.start(of: partition), of: context.id)
                query.needsMerge = true
                break
            }
            assignments[owner, default: PartitionSet()].insert(partition)
        }
        return assignments
    }
}

extension KeyspaceQueryCoordinator.Query {
    /// The page's keys in the order of their partitions, without those that later pages return.
    var mergedKeys: [GrepvineKey] {
        let last = KeyHash(bits: end?.hash ?? .max).partition
        return page.keys.map { (partition: Partition(of: $0), key: $0) }
            .filter { $0.partition <= last }.sorted { $0.partition < $1.partition }.map(\.key)
    }
}

/// A request for the statistics of a prefix that is in progress.
package struct PendingStatistics {
    let request: RequestID
    let query: StatisticsQuery
    var result = PrefixStatistics()
    /// The partitions that are not in `result` yet.
    var uncounted: PartitionSet
}

/// The partitions that one owner counts for a `PendingStatistics`, in steps of bounded work.
struct StatisticsShare {
    /// The ID of the `PendingStatistics`.
    let statistics: UInt64
    /// The owner; nil while the share waits for the nodes to agree on the topology.
    var owner: NodeID?
    /// The partitions that are left; none in a share that asks a node for its hot keys.
    var partitions: PartitionSet
    var attempt: KeyspaceQueryCoordinator.RetryState
    /// The epoch in which the current step began.
    var epoch: UInt64 = 0
    /// The key hash, in the owner's order, at which the current step begins.
    var cursor: UInt64 = 0
    /// The totals of the partition that `cursor` is within.
    var partial = PrefixStatistics()
}

/// Statistics for a prefix. As for DBSIZE, each partition is counted on one owner. A partition
/// enters the result only when it is finished, so a change of its owner counts no key twice.
extension KeyspaceQueryCoordinator {
    /// The maximum number of requests for statistics that a node coordinates at a time. Each takes
    /// one step in every iteration of the event loop.
    static let maxConcurrentStatistics = 8
    private static let topologyDelay = Duration.milliseconds(50)

    package mutating func beginStatistics(
        _ query: StatisticsQuery, _ request: RequestID, deadline: Duration?,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        if let failure = refusal(of: query) {
            return context.reply(.failure(failure), to: request)
        }
        // An incomplete result must reach the client before its own timeout.
        let timeout = min(deadline.map { $0 * 0.9 } ?? context.timeouts.grep, .seconds(600))
        let id = context.nextID()
        let partitions = query.includesSizes ? PartitionSet(Partition.all) : PartitionSet()
        statistics[id] = PendingStatistics(request: request, query: query, uncounted: partitions)
        context.schedule(.keyspaceQuery(id), after: timeout)
        let attempt = RetryState(deadline: context.now.instant + timeout)
        for member in context.topology?.members ?? [] where query.limit > 0 {
            let share = StatisticsShare(
                statistics: id, owner: member.id, partitions: PartitionSet(), attempt: attempt)
            beginStep(of: share, context)
        }
        assign(partitions, of: id, attempt, context, replica)
    }

    private func refusal(of query: StatisticsQuery) -> GrepvineFailure? {
        if let restriction = query.restriction, let limit = restriction.maxConcurrent,
            statistics.values.count(where: { $0.query.restriction?.user == restriction.user })
                >= limit
        {
            return GrepvineFailure(
                .rateLimited,
                "too many concurrent requests for statistics of user \(restriction.user) on this"
                    + " node, the limit is \(limit)")
        }
        guard statistics.count >= Self.maxConcurrentStatistics else { return nil }
        return GrepvineFailure(
            .overloaded,
            "too many concurrent requests for statistics on this node, the limit is"
                + " \(Self.maxConcurrentStatistics)")
    }

    /// Starts a share on each owner that is chosen for some of the partitions.
    private mutating func assign(
        _ partitions: PartitionSet, of id: UInt64, _ attempt: RetryState,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        var assignments: [NodeID: PartitionSet] = [:]
        var unassigned = PartitionSet()
        for partition in partitions.elements {
            if let owner = chooseOwner(for: partition, attempt, context, replica) {
                assignments[owner, default: PartitionSet()].insert(partition)
            } else {
                unassigned.insert(partition)
            }
        }
        for (owner, partitions) in assignments.sorted(by: { $0.key < $1.key }) {
            let share = StatisticsShare(
                statistics: id, owner: owner, partitions: partitions, attempt: attempt)
            beginStep(of: share, context)
        }
        var relaxed = attempt
        if !unassigned.isEmpty {
            if relaxed.relax() { return assign(unassigned, of: id, relaxed, context, replica) }
            statistics[id]?.result.reasons.insert(.unreachable)
        }
        finishIfIdle(id, context)
    }

    /// Gives the share a new ID, so that late replies and timers of earlier steps are ignored.
    private mutating func beginStep(of share: StatisticsShare, _ context: NodeContext) {
        let step = context.nextID()
        var share = share
        share.epoch = context.epoch
        statisticsShares[step] = share
        guard let owner = share.owner else {
            return context.schedule(.keyspaceQuery(step), after: Self.topologyDelay)
        }
        // This node's steps run from a timer, so that it serves other requests in between.
        guard owner != context.id, let message = message(for: share) else {
            return context.schedule(.keyspaceQuery(step), after: .milliseconds(1))
        }
        // A query that cannot be sent times out, and is then sent to another owner.
        let isSent = context.send(message, step, to: owner, deadline: share.attempt.deadline)
        guard !share.attempt.isFinal else { return }
        // No other node knows the hot keys of a busy one.
        let factor = isSent && share.partitions.isEmpty ? 4 : 1
        context.schedule(.keyspaceQuery(step), after: context.timeouts.retry * factor)
    }

    private func message(for share: StatisticsShare) -> KeyspaceQueryMessage? {
        statistics[share.statistics].map {
            KeyspaceQueryMessage(
                .totals(cursor: share.cursor, $0.query, share.partitions),
                allowsStale: share.attempt.allowsStale)
        }
    }

    /// Handles the timer of a request for statistics or of a step, if `id` is either.
    private mutating func handleStatisticsTimer(
        _ id: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        if statistics[id] != nil {
            statistics[id]?.result.reasons.insert(.deadline)
            statisticsShares = statisticsShares.filter { $0.value.statistics != id }
            return finishIfIdle(id, context)
        }
        guard let share = statisticsShares[id] else { return }
        guard share.owner == context.id, let message = message(for: share) else {
            return reassign(id, context, replica)
        }
        let reply = serve(message, epoch: context.epoch, context, replica)
        handleStatisticsReply(reply, id, from: context.id, epoch: context.epoch, context, replica)
    }

    /// Handles the result of a step, if `step` is one.
    private mutating func handleStatisticsReply(
        _ reply: KeyspaceQueryResult, _ step: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var share = statisticsShares[step], share.owner == peer else { return }
        statisticsShares[step] = nil
        guard reply != .rejected else {
            return handleRejection(of: share, by: peer, epoch: epoch, context, replica)
        }
        if reply.count > 0 { statistics[share.statistics]?.result.reasons.insert(.stale) }
        share.partial.add(reply.totals)
        share.partial.ranking.add(reply.ranking)
        share.cursor = reply.cursor
        let next = KeyHash(bits: reply.cursor).partition
        if reply.cursor == ScanCursor.start(of: next) {
            let finished = PartitionSet(
                share.partitions.elements.filter { reply.cursor == 0 || $0 < next })
            statistics[share.statistics]?.result.add(share.partial.types)
            statistics[share.statistics]?.result.ranking.add(share.partial.ranking)
            statistics[share.statistics]?.uncounted.subtract(finished)
            share.partitions.subtract(finished)
            share.partial = PrefixStatistics()
        }
        guard share.partitions.isEmpty else { return beginStep(of: share, context) }
        finishIfIdle(share.statistics, context)
    }

    /// Chooses other owners for a share. The owner that has rejected it is excluded, unless it was
    /// in another epoch than the step.
    private mutating func handleRejection(
        of share: StatisticsShare, by peer: NodeID, epoch: UInt64, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        var share = share
        guard epoch != share.epoch,
            share.attempt.epochMismatches < FailedSearchAttempts.maxEpochMismatches
        else {
            share.attempt.stale.insert(peer)
            return assign(share.partitions, of: share.statistics, share.attempt, context, replica)
        }
        if epoch < context.epoch { context.sendTopology(to: peer) }
        share.attempt.epochMismatches += 1
        share.owner = nil
        beginStep(of: share, context)
    }

    /// Gives the rest of a share to other owners, because its owner has not replied.
    private mutating func reassign(
        _ step: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard var share = statisticsShares.removeValue(forKey: step) else { return }
        if share.partitions.isEmpty {
            statistics[share.statistics]?.result.reasons.insert(.unreachable)
        }
        if let owner = share.owner { share.attempt.unresponsive.insert(owner) }
        assign(share.partitions, of: share.statistics, share.attempt, context, replica)
    }

    /// Reassigns the shares of a disconnected peer, which may come back with another key order.
    private mutating func reassignStatistics(
        at peer: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for step in statisticsShares.filter({ $0.value.owner == peer }).keys.sorted() {
            reassign(step, context, replica)
        }
    }

    private mutating func finishIfIdle(_ id: UInt64, _ context: NodeContext) {
        guard !statisticsShares.values.contains(where: { $0.statistics == id }),
            var finished = statistics.removeValue(forKey: id)
        else { return }
        finished.result.missingPartitions = finished.uncounted.count
        finished.result.ranking.keepTop(finished.query.limit)
        if finished.result.ranking.isTruncated { finished.result.reasons.insert(.groups) }
        context.reply(.statistics(finished.result), to: finished.request)
    }

    /// Abandons the requests for statistics of a closed connection.
    package mutating func sessionClosed(_ session: UInt64) {
        guard !statistics.isEmpty else { return }
        let others = statistics.filter { $0.value.request.session != session }
        statistics = others
        statisticsShares = statisticsShares.filter { others[$0.value.statistics] != nil }
    }
}
