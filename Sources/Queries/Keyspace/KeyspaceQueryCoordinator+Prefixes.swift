import GrepvineDistCore
import GrepvineReplication
import GrepvineStorage

/// Pages of a SCAN that is restricted to prefixes (docs/design/grep.md).
///
/// Such a page may span all partitions, so their owners list them in parallel. This node fills its
/// share first, which shows how many partitions make a page, and asks the other owners for the
/// partitions in between. The page ends at the first key that any of them has left out.
extension KeyspaceQueryCoordinator {
    /// Fills the query's page from the hash `start`, whose partition is listed by `source`.
    func listByPrefix(
        _ prefixes: KeyPrefixes, from start: UInt64, on source: NodeID, for query: inout Query,
        _ id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let request = query.scanRequest else { return }
        let (first, attempt) = (KeyHash(bits: start).partition, query.attempt)
        let isWithinPartition = start != ScanCursor.start(of: first)
        let end =
            request.isSinglePartition || isWithinPartition ? Int(first.number) + 1 : Partition.count
        let range = Partition.all[Int(first.number)..<end]
        query.partition = range.last
        var page = LocalKeyPage(
            limit: request.limit, kind: request.kind, prefixes: prefixes, at: context.now.wall)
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
            let message = KeyspaceQueryMessage.Query.prefixed(
                cursor: start, limit: UInt32(page.limit), kind: request.kind, prefixes, partitions)
            sendQuery(peer, message, for: &query, id, &context)
        }
    }

    /// Chooses owners for the page's partitions that this node has not listed. The page ends at a
    /// partition without one, so that the next page starts there with a wider choice of owners.
    private func assignRemaining(
        after first: Partition, except local: PartitionSet, _ query: inout Query,
        _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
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
    var mergedKeys: [Key] {
        let last = KeyHash(bits: end?.hash ?? .max).partition
        return page.keys.map { (partition: Partition(of: $0), key: $0) }
            .filter { $0.partition <= last }.sorted { $0.partition < $1.partition }.map(\.key)
    }
}
