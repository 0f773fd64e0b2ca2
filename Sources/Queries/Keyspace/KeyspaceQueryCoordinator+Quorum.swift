package import GrepvineDistCore
package import GrepvineReplication
package import GrepvineStorage

/// A page of keys that a read quorum of each partition lists (rule C8). It consists of whole
/// partitions, because each owner has its own order within a partition.
struct QuorumPage {
    let first: Partition
    /// The last partition that no owner has left for the next page.
    private(set) var last: Partition
    /// The owners that have listed only a part of `first`, with the hashes at which they resume.
    var unfinished: [NodeID: UInt64] = [:]
    private var keys: Set<Key> = []

    init(from first: Partition, isSinglePartition: Bool) {
        self.first = first
        last = isSinglePartition ? first : Partition(number: UInt16(Partition.count - 1))
    }

    /// The keys that any owner has listed, without those of later pages.
    var sortedKeys: [Key] { keys.filter { Partition(of: $0) <= last }.sorted() }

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
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let scan = ScanRequest(
            cursor: cursor, limit: LocalKeyPage.maxKeys, kind: nil, prefixes: prefixes,
            coversMoved: false, isSinglePartition: false, isAtQuorum: true,
            coversAllMasters: selection.pattern == nil)
        let attempt = RetryState(deadline: context.operationDeadline)
        self.scan(scan, request, attempt, &context, replica)
    }

    /// Whether this node's keys count towards a quorum. Their expiry depends on the cluster time.
    ///
    /// - Parameter allowsStale: Whether it may have missed writes, and so may list deleted keys.
    func canVote(
        on partition: Partition, allowsStale: Bool, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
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
    mutating func listAtQuorum(
        from first: Partition, _ query: Query, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard let scan = query.scanRequest else { return }
        var query = query
        var page = QuorumPage(from: first, isSinglePartition: scan.isSinglePartition)
        var shares: [NodeID: [Partition]] = [:]
        for partition in Partition.all[Int(first.number)...Int(page.last.number)]
        where isInScope(partition, of: scan, context, replica) {
            guard let owners = chooseQuorum(of: partition, query.attempt, context, replica) else {
                return handleMissingQuorum(of: partition, query, &context, replica)
            }
            for owner in owners { shares[owner, default: []].append(partition) }
        }
        let start = ScanCursor.start(of: first)
        if let own = shares.removeValue(forKey: context.id) {
            page.add(answer(scan.query(own, from: start), &context, replica), from: context.id)
            while let cursor = page.unfinished.removeValue(forKey: context.id) {
                let rest = answer(scan.query([first], from: cursor), &context, replica)
                page.add(rest, from: context.id)
            }
        }
        query.quorumPage = page
        let id = context.nextID()
        for (owner, share) in shares.sorted(by: { $0.key < $1.key }) where share[0] <= page.last {
            let message = scan.query(share.filter { $0 <= page.last }, from: start)
            sendQuery(owner, message, for: &query, id, &context)
        }
        wait(for: query, id, &context, replica)
    }

    /// Repeats a page with more owners or fewer partitions, or fails it if neither is possible.
    private mutating func handleMissingQuorum(
        of partition: Partition, _ query: Query, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard var scanRequest = query.scanRequest else { return }
        var attempt = query.attempt
        if attempt.relax() { return scan(scanRequest, query.request, attempt, &context, replica) }
        // An owner declines its whole share if one partition is recovering. After a removal, that
        // can apply to all owners although every partition has a quorum.
        if !attempt.stale.isEmpty, !scanRequest.isSinglePartition {
            scanRequest.isSinglePartition = true
            attempt = RetryState(deadline: attempt.deadline)
            return scan(scanRequest, query.request, attempt, &context, replica)
        }
        let cause = "too few replicas of partition \(partition) can list its keys"
        let failure = Failure(.unavailable, cause: cause, outcome: .notApplied)
        context.reply(.failure(failure), to: query.request)
    }

    /// Returns a read quorum of the partition, with this node if possible; nil if none is left.
    private func chooseQuorum(
        of partition: Partition, _ attempt: RetryState, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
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
    mutating func handleQuorumReply(
        _ result: KeyspaceQueryResult, from peer: NodeID, to query: Query, _ id: UInt64,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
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
            return retry(id, query, &context, replica)
        }
        query.quorumPage?.unfinished = [:]
        let next = context.nextID()
        for (owner, cursor) in page.unfinished.sorted(by: { $0.key < $1.key }) {
            sendQuery(owner, scan.query([page.first], from: cursor), for: &query, next, &context)
        }
        wait(for: query, next, &context, replica)
    }
}

extension KeyspaceQueryCoordinator.ScanRequest {
    fileprivate func query(_ partitions: [Partition], from hash: UInt64)
        -> KeyspaceQueryMessage.Query
    {
        .prefixed(
            cursor: hash, limit: UInt32(limit), kind: kind, prefixes, PartitionSet(partitions))
    }
}
