package import GrepvineDistCore
package import GrepvineReplication

/// The owner's side of DBSIZE, SCAN and the statistics of a prefix.
extension KeyspaceQueryCoordinator {
    /// Answers a peer's query, which was sent in `epoch`. A node that is behind the peer declines,
    /// because the partitions may have moved away from it.
    package mutating func onKeys(
        _ message: KeyspaceQueryMessage, _ id: UInt64, from peer: NodeID, epoch: UInt64,
        _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        let result = serve(message, epoch: epoch, &context, replica)
        _ = context.send(result, id, to: peer)
    }

    /// Returns the result of a query, or `rejected` if this node cannot serve all its partitions.
    func serve(
        _ message: KeyspaceQueryMessage, epoch: UInt64, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> KeyspaceQueryResult {
        let isServed =
            (epoch <= context.epoch || message.query.partitions.isEmpty)
            && message.query.partitions.allSatisfy {
                message.isForQuorum
                    ? context.admits(epoch: epoch, for: $0)
                        && canVote(on: $0, allowsStale: message.allowsStale, context, replica)
                    : canServe(for: $0, allowsStale: message.allowsStale, context, replica)
            }
        return isServed ? answer(message.query, &context, replica) : .rejected
    }

    func answer(
        _ query: KeyspaceQueryMessage.Query, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) -> KeyspaceQueryResult {
        switch query {
        case .count(let partitions):
            return KeyspaceQueryResult(count: liveKeys(in: partitions, replica))
        case .page(let cursor, let limit, let kind):
            var page = LocalKeyPage(limit: Int(limit), kind: kind, at: context.now.wall)
            // The peer chooses the owner for the next partition itself.
            let next = Partition.all.dropFirst(Int(KeyHash(bits: cursor).partition.number) + 1)
            let resume =
                page.scan(from: cursor, of: replica.store) ?? next.first.map(ScanCursor.start)
            context.metrics.listedRecords += UInt64(page.visited)
            return KeyspaceQueryResult(keys: page.keys, cursor: resume ?? 0)
        case .prefixed(let cursor, let limit, let kind, let prefixes, let partitions):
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
