import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage

/// Coordinates DBSIZE and SCAN across the cluster.
package struct KeyQueries {
    /// A DBSIZE or SCAN request that is waiting for replies from peers.
    struct Query {
        let request: RequestID
        /// Nodes that have not replied yet.
        var waiting: [NodeID]
        /// The partition being scanned; nil for a count.
        var partition: Partition?
        var page = KeysPage()
        /// The client's SCAN arguments; nil for a count.
        var asked: PageQuestion?
        var attempt: Attempt
    }

    /// The arguments of a SCAN.
    struct PageQuestion {
        /// The client's cursor; 0 starts a new scan.
        var cursor: UInt64
        /// Approximate number of keys to return.
        var limit: Int
        /// The type of value that the keys must have; nil for any.
        var kind: UInt8?
    }

    /// The owners that a query has tried without success, and how far its requirements have been
    /// relaxed.
    struct Attempt {
        let deadline: Instant
        /// Owners that are recovering, or may have missed writes.
        var behind: Set<NodeID> = []
        /// Owners that did not reply in time.
        var silent: Set<NodeID> = []
        /// Set when no up-to-date owner is left, so that owners that may have missed writes are
        /// accepted.
        var takesGaps = false
        /// Set when all owners have been tried. Unresponsive ones are retried and get until the
        /// deadline.
        var isLast = false

        init(deadline: Instant) { self.deadline = deadline }

        /// Widens the choice of owners after a partition has run out of them: first to stale
        /// owners, then to unresponsive ones. Returns false if no option is left.
        mutating func relax() -> Bool {
            if !takesGaps {
                (takesGaps, behind) = (true, [])
            } else if !silent.isEmpty {
                (isLast, silent) = (true, [])
            } else {
                return false
            }
            return true
        }
    }

    private(set) var table: [UInt64: Query] = [:]
}

/// Each partition is counted or scanned on one owner, preferably this node.
extension KeyQueries {
    /// Chooses the owner to query for a partition: this node if possible, otherwise the first
    /// reachable owner not yet ruled out.
    private func speaker(
        for partition: Partition, _ attempt: Attempt, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> NodeID? {
        if context.isOwner(of: partition),
            canTell(of: partition, takesGaps: attempt.takesGaps, context, replica)
        {
            return context.id
        }
        return context.topology?.owners(of: partition).first {
            $0 != context.id && context.isReachable($0) && !attempt.behind.contains($0)
                && !attempt.silent.contains($0)
        }
    }

    private func canTell(
        of partition: Partition, takesGaps: Bool, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Bool {
        let state = replica.state(of: partition, context)
        return takesGaps ? state.countsForQuorum : state == .inSync
    }

    /// Whether this node's DBSIZE and SCAN cover the partition. In cluster mode they cover only the
    /// partitions of which it is the master, because Redis Cluster clients query every master and
    /// combine the results.
    private func tellsOf(
        _ partition: Partition, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> Bool {
        context.configuration.respMode == .proxy
            || context.master(of: partition, replica) == context.id
    }

    package mutating func count(
        _ request: RequestID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        count(request, Attempt(deadline: context.endOfOperation), &context, replica)
    }

    private mutating func count(
        _ request: RequestID, _ attempt: Attempt, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        var attempt = attempt
        var parts: [NodeID: PartitionSet] = [:]
        for partition in Partition.all where tellsOf(partition, context, replica) {
            guard let speaker = speaker(for: partition, attempt, context, replica) else {
                guard attempt.relax() else {
                    return context.reply(.failure(Self.noOwner(of: partition)), to: request)
                }
                return count(request, attempt, &context, replica)
            }
            parts[speaker, default: PartitionSet()].insert(partition)
        }
        let id = context.nextID()
        var query = Query(request: request, waiting: [], attempt: attempt)
        query.page.count = parts[context.id].map { liveKeys(in: $0, replica) } ?? 0
        for peer in parts.keys.sorted() where peer != context.id {
            ask(peer, .count(parts[peer]!), for: &query, id, &context)
        }
        wait(for: query, id, &context)
    }

    private func ask(
        _ peer: NodeID, _ question: KeysMessage.Question, for query: inout Query, _ id: UInt64,
        _ context: inout NodeContext
    ) {
        let takesGaps = query.attempt.takesGaps && context.knowsGaps(peer)
        if context.send(
            KeysMessage(question, takesGaps: takesGaps), id, to: peer,
            deadline: query.attempt.deadline)
        {
            query.waiting.append(peer)
        }
    }

    private static func noOwner(of partition: Partition) -> Failure {
        let text = "partition \(partition) has no reachable replica; try again later"
        return Failure(.unavailable, text)
    }

    /// Replies with the page of keys that starts at `cursor`; 0 starts a new scan.
    package mutating func scan(
        from cursor: UInt64, limit: Int, kind: UInt8? = nil, _ request: RequestID,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        scan(
            PageQuestion(cursor: cursor, limit: limit, kind: kind), request,
            Attempt(deadline: context.endOfOperation), &context, replica)
    }

    private mutating func scan(
        _ asked: PageQuestion, _ request: RequestID, _ attempt: Attempt,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let cursor = ScanCursor(asked.cursor) else {
            return context.reply(.failure(Failure(.badCursor, "invalid cursor")), to: request)
        }
        var attempt = attempt
        var query = Query(request: request, waiting: [], asked: asked, attempt: attempt)
        var partition = cursor.partition
        if asked.cursor == 0 {
            guard let first = firstTold(from: 0, context, replica) else {
                return context.effects.append(.keys(query.page, request))
            }
            partition = first
        } else if cursor.order != ScanCursor.order(of: context.id, since: context.bootEpoch),
            !tellsOf(partition, context, replica)
        {
            return context.reply(.failure(Self.foreignCursor(asked.cursor)), to: request)
        }
        let holder = cursor.place == 0 ? nil : holder(of: cursor, attempt, context, replica)
        guard let speaker = holder ?? speaker(for: partition, attempt, context, replica) else {
            guard attempt.relax() else {
                return context.reply(.failure(Self.noOwner(of: partition)), to: request)
            }
            return scan(asked, request, attempt, &context, replica)
        }
        let start = holder == nil ? ScanCursor.start(of: partition) : cursor.hash
        let id = context.nextID()
        if speaker == context.id {
            query.page = keys(from: start, asked, attempt, context, replica)
        } else {
            query.partition = partition
            let limit = UInt32(asked.limit)
            ask(
                speaker, .page(cursor: start, limit: limit, kind: asked.kind), for: &query, id,
                &context)
        }
        wait(for: query, id, &context)
    }

    package func anyNumber(_ context: inout NodeContext) -> UInt64 {
        Mix.fold(context.nextID(), context.clock.origin)
    }

    /// Returns a cursor at a random position, from which to look for a random key.
    package mutating func anyCursor(_ context: inout NodeContext, _ replica: borrowing LocalReplica)
        -> UInt64
    {
        let told = Partition.all.filter { tellsOf($0, context, replica) }
        guard !told.isEmpty else { return 0 }
        let place = Int(anyNumber(&context) % UInt64(told.count))
        let hash = ScanCursor.start(of: told[place]) | anyNumber(&context) >> 10
        return ScanCursor(hash, of: context.id, since: context.bootEpoch).number
    }

    /// The owner whose hash order the cursor refers to, if it is reachable, has not restarted and
    /// is not ruled out.
    private func holder(
        of cursor: ScanCursor, _ attempt: Attempt, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> NodeID? {
        context.topology?.owners(of: cursor.partition).first { owner in
            let epoch =
                owner == context.id ? context.bootEpoch : context.gossip.member(owner)?.bootEpoch
            return context.isReachable(owner)
                && epoch.map { ScanCursor.order(of: owner, since: $0) } == cursor.order
                && !attempt.behind.contains(owner) && !attempt.silent.contains(owner)
                && (owner != context.id || attempt.takesGaps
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
    private func firstTold(
        from number: Int, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> Partition? {
        Partition.all.dropFirst(number).first { tellsOf($0, context, replica) }
    }

    /// The cursor for the start of the next covered partition; 0 if there is none.
    private func cursor(
        after partition: Partition, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> UInt64 {
        guard let next = firstTold(from: Int(partition.number) + 1, context, replica) else {
            return 0
        }
        return ScanCursor(ScanCursor.start(of: next), of: context.id, since: context.bootEpoch)
            .number
    }

    private mutating func wait(for query: Query, _ id: UInt64, _ context: inout NodeContext) {
        if query.waiting.isEmpty {
            context.effects.append(.keys(query.page, query.request))
        } else {
            table[id] = query
            // An owner normally replies within milliseconds, so try another replica after the retry
            // interval.
            let end = query.attempt.deadline
            let due = context.now.instant + context.timeouts.retry
            context.timers.add(.keys(id), due: query.attempt.isLast ? end : min(due, end))
        }
    }

    private func liveKeys(in partitions: PartitionSet, _ replica: borrowing LocalReplica) -> UInt64
    {
        UInt64(partitions.elements.reduce(0) { $0 + replica.store.liveKeys(in: $1) })
    }

    /// Scans local partitions from `start` until the page is full or the next partition must be
    /// scanned on another node.
    private func keys(
        from start: UInt64, _ asked: PageQuestion, _ attempt: Attempt,
        _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> KeysPage {
        var page = KeysPage()
        var partition = KeyHash(bits: start).partition
        var rest = addKeys(
            from: start, in: partition, limit: asked.limit, kind: asked.kind, to: &page, context,
            replica)
        while rest == nil, page.keys.count < asked.limit,
            let next = firstTold(from: Int(partition.number) + 1, context, replica),
            speaker(for: next, attempt, context, replica) == context.id
        {
            partition = next
            rest = addKeys(
                from: ScanCursor.start(of: next), in: next, limit: asked.limit, kind: asked.kind,
                to: &page, context, replica)
        }
        page.cursor =
            rest.map { ScanCursor($0, of: context.id, since: context.bootEpoch).number }
            ?? cursor(after: partition, context, replica)
        return page
    }

    /// Adds live keys of one partition to the page. Returns the hash at which to resume, or nil at
    /// the end of the partition.
    private func addKeys(
        from start: UInt64, in partition: Partition, limit: Int, kind: UInt8?,
        to page: inout KeysPage, _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> UInt64? {
        var bytes = 0
        return replica.store.scan(from: start, in: partition, limit: limit - page.keys.count) {
            record in
            guard record.isLive(at: context.now.wall), !record.contentType.isHidden,
                kind ?? record.contentType.kind == record.contentType.kind
            else { return true }
            page.keys.append(Key(Array(record.key)))
            bytes += record.key.count
            return bytes < Self.mostKeyBytes
        }
    }

    /// Maximum bytes of keys in one page, which must fit into a frame.
    private static let mostKeyBytes = 4 << 20

    mutating func onKeys(
        _ message: KeysMessage, _ id: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let takesGaps = message.takesGaps
        var page = KeysPage.refusal
        switch message.question {
        case .count(let partitions)
        where partitions.elements.allSatisfy({
            canTell(of: $0, takesGaps: takesGaps, context, replica)
        }):
            page.count = liveKeys(in: partitions, replica)
        case .page(let cursor, let limit, let kind)
        where canTell(of: KeyHash(bits: cursor).partition, takesGaps: takesGaps, context, replica):
            page = keysForPeer(from: cursor, limit: Int(limit), kind: kind, context, replica)
        case .count, .page: break
        }
        _ = context.send(page, id, to: peer)
    }

    /// Scans a single partition for a peer, which chooses the owner for the next partition itself.
    private func keysForPeer(
        from cursor: UInt64, limit: Int, kind: UInt8?, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> KeysPage {
        var page = KeysPage()
        let partition = KeyHash(bits: cursor).partition
        let rest = addKeys(
            from: cursor, in: partition, limit: min(limit, 10_000), kind: kind, to: &page, context,
            replica)
        let next = Int(partition.number) + 1
        page.cursor =
            rest
            ?? (next < Partition.count
                ? ScanCursor.start(of: Partition(number: UInt16(next))) : 0)
        return page
    }

    mutating func onKeysReply(
        _ page: KeysPage, _ id: UInt64, from peer: NodeID, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard var query = table[id], query.waiting.contains(peer) else { return }
        if page == .refusal {
            query.attempt.behind.insert(peer)
            return again(id, query, &context, replica)
        }
        query.waiting.removeAll { $0 == peer }
        query.page.count += page.count
        query.page.keys += page.keys
        if let partition = query.partition {
            query.page.cursor = cursor(page.cursor, in: partition, of: peer, context, replica)
        }
        table[id] = query
        if query.waiting.isEmpty { finish(id, &context) }
    }

    /// Converts the resume hash in a peer's reply into a client cursor.
    private func cursor(
        _ hash: UInt64, in partition: Partition, of peer: NodeID, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> UInt64 {
        guard hash != 0, KeyHash(bits: hash).partition == partition,
            let epoch = context.gossip.member(peer)?.bootEpoch
        else { return cursor(after: partition, context, replica) }
        return ScanCursor(hash, of: peer, since: epoch).number
    }

    /// Restarts a query with its updated retry state, so that other owners are chosen.
    private mutating func again(
        _ id: UInt64, _ query: Query, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        table[id] = nil
        if let asked = query.asked {
            scan(asked, query.request, query.attempt, &context, replica)
        } else {
            count(query.request, query.attempt, &context, replica)
        }
    }

    /// Retries all queries that are waiting for a disconnected peer.
    mutating func failAll(
        at peer: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        for id in table.keys.sorted() {
            guard var query = table[id], query.waiting.contains(peer) else { continue }
            query.attempt.silent.insert(peer)
            again(id, query, &context, replica)
        }
    }

    /// Retries a query without its unresponsive owners, or fails it if the deadline has passed.
    mutating func due(_ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica)
    {
        guard var query = table[id] else { return }
        guard query.attempt.deadline <= context.now.instant else {
            query.attempt.silent.formUnion(query.waiting)
            return again(id, query, &context, replica)
        }
        table[id] = nil
        let names = query.waiting.map { context.name(of: $0) }.joined(separator: ", ")
        context.reply(
            .failure(Failure(.timedOut, "timed out waiting for \(names) to count or list keys")),
            to: query.request)
    }

    private mutating func finish(_ id: UInt64, _ context: inout NodeContext) {
        guard let query = table.removeValue(forKey: id) else { return }
        context.effects.append(.keys(query.page, query.request))
    }
}
