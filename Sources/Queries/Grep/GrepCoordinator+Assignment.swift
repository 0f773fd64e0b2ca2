package import GrepvineDistCore
import GrepvineGossip
package import GrepvineReplication
import GrepvineScan
import GrepvineSearch

/// Assignment of partitions to replicas. Each partition is searched on one live, in-sync owner or
/// on a quorum, and another owner takes over from one that fails (rules G2 and G5).
extension GrepCoordinator {
    /// Assigns the partitions to live owners and opens a search on each.
    mutating func search(
        _ partitions: PartitionSet, after: GrepPosition?, onAllOwners: Bool = false,
        prefersLocal: Bool = false,
        attempts: FailedSearchAttempts = FailedSearchAttempts(),
        because reason: GrepSummary.IncompleteReason = .unreachable, for id: UInt64,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let (assignments, missing) =
            if let stream = streams[id], stream.isAtQuorum {
                assignQuorums(partitions, of: stream, excluding: attempts.all, context, replica)
            } else {
                assign(
                    partitions, toAllOwners: onAllOwners, prefersLocal: prefersLocal,
                    excluding: attempts.all, context, replica)
            }
        if attempts.stale.isEmpty {
            streams[id]?.markMissing(missing, reason)
        } else if !missing.isEmpty {
            deferSearch(missing, after: after, attempts: attempts, for: id, &context, replica)
        }
        open(assignments, after: after, attempts: attempts, for: id, &context)
    }

    /// Picks a live owner for each partition, preferring responsive ones. Also returns the
    /// partitions for which no owner is left.
    func assign(
        _ partitions: PartitionSet, toAllOwners: Bool = false, prefersLocal: Bool = false,
        excluding: [NodeID],
        _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
    ) -> (parts: [NodeID: PartitionSet], missing: PartitionSet) {
        guard let topology = context.topology else { return ([:], partitions) }
        let elements = partitions.elements
        var owners = OwnerRanking(
            topology, for: elements, excluding: excluding, hedging, context, replica)
        if prefersLocal { owners.preferLocal() }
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
        for id: UInt64, _ context: inout NodeContext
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
            countMemory(of: id, &context)
            streamIDBySearch[search] = id
            hedging.budget.recordRequest()
            var message = GrepOpenMessage(
                partitions: partitions, after: after, position: stream.start,
                query: stream.query(about: partitions))
            (message.allowsStale, message.allowance) = (attempts.allowsStale, allowance)
            message.unconfirmed = stream.confirming?.hits.filter { hit in
                let rank = stream.query.order.rank(of: hit.version.clock)
                return partitions.contains(Partition(of: hit.key))
                    && after?.precedes(GrepPosition(key: hit.key, rank: rank)) != false
            }
            send(message, as: search, to: owner, until: stream.deadline.latest, &context)
        }
    }

    /// The deadline for an owner's next batch. The local search may take until the grep's deadline,
    /// because this node can be busy but not dead; hedging covers a slow local search.
    private func batchDeadline(
        with owner: NodeID, for id: UInt64, _ context: borrowing NodeContext
    ) -> Instant {
        let end = context.now.instant + context.timeouts.operation
        return owner == context.id ? max(end, streams[id]?.deadline.latest ?? end) : end
    }

    private mutating func send(
        _ message: GrepOpenMessage, as search: UInt64, to owner: NodeID, until deadline: Instant,
        _ context: inout NodeContext
    ) {
        let outer = context.enter(span(ofSearch: search))
        defer { context.enter(outer) }
        if !context.send(message, search, to: owner, deadline: deadline) {
            context.events.append(.searchSendFailed(search))
        }
    }

    /// Handles a batch from a replica, ignoring duplicates and batches of ended searches.
    ///
    /// - Parameter epoch: The replica's epoch when it sent the batch.
    package mutating func onGrepBatch(
        _ batch: GrepBatchMessage, of search: UInt64, epoch: UInt64, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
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
            return fail(search: search, because: reason, &context, replica)
        }
        streams[id]?.receive(batch, from: index, now: context.now.instant)
        streams[streams[id]?.confirming?.grep ?? id]?.deadline.recordProgress()
        resolveHedge(id, index, batch, &context, replica)
        if source.hedgeOf == nil {
            reassign(batch.skipped.unavailable, of: source, at: epoch, for: id, &context, replica)
            reassignStale(batch.skipped, of: source, for: id, &context, replica)
        }
        pump(id, &context, replica)
    }

    /// Reassigns the partitions that a replica skipped as stale to other owners.
    private mutating func reassignStale(
        _ skipped: SkippedPartitions, of source: CoordinatedGrep.ReplicaSearch, for id: UInt64,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard !skipped.stale.isEmpty else { return }
        let topology = context.topology
        streams[id]?.recordKeys(missing: skipped.missingKeys, at: source.owner) {
            topology?.establishedOwners(of: Partition(of: $0)) ?? []
        }
        search(
            skipped.stale, after: source.last, attempts: source.attempts.stale(source.owner),
            for: id,
            &context, replica)
    }

    /// Fails the searches whose batch is overdue. An owner that still sends other frames is only
    /// slow, so unless others can take over, the grep waits until the owner closes the search.
    mutating func failOverdueSearches(
        of id: UInt64, _ context: inout NodeContext, _ replica: borrowing LocalReplica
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
            fail(search: source.search, &context, replica)
        }
    }

    /// The members that may be unable to search: the unreachable, suspected and recovering ones.
    func doubtfulMembers(_ context: borrowing NodeContext) -> [NodeID] {
        (context.topology?.members ?? []).map(\.id).filter { id in
            let member = context.gossip.member(id)
            return id != context.id && !context.isReachable(id) || member?.liveness == .suspect
                || member?.metadata.recovering ?? 0 > 0
        }
    }

    /// Assigns the partitions of a search to other owners. Returns nil unless that covers all.
    func replacements(
        for source: CoordinatedGrep.ReplicaSearch, of stream: CoordinatedGrep, excluding: [NodeID],
        _ context: borrowing NodeContext, _ replica: borrowing LocalReplica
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
    mutating func keepSearchesOpen(of id: UInt64, _ context: inout NodeContext) {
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
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let id = streamIDBySearch.removeValue(forKey: search),
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index], !source.isFinished
        else { return }
        context.spans.call(CallID(.grep, search), to: source.owner)?.end(.unavailable)
        if let slow = source.hedgeOf {
            cancelSearches(streams[id]?.dropHedges(of: slow) ?? [], &context)
            return
        }
        context.metrics.grep.replans += 1
        streams[id]?.abandon(index)
        if streams[id]?.promoteHedges(of: search) != true || streams[id]?.isAtQuorum == true {
            self.search(
                source.partitions, after: source.last,
                attempts: source.attempts.failed([source.owner]),
                because: reason, for: id, &context, replica)
        }
        pump(id, &context, replica)
    }

    package mutating func linkDown(
        _ owner: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        for id in streams.keys.sorted() {
            for source in streams[id]?.sources ?? [] where source.owner == owner {
                fail(search: source.search, &context, replica)
            }
        }
        for (id, search) in localSearches.sorted(by: { $0.key < $1.key }) where search.peer == owner
        {
            closeSearch(id, &context)
        }
    }

    mutating func requestNextBatch(_ id: UInt64, _ index: Int, _ context: inout NodeContext) {
        guard let source = streams[id]?.sources[index], !source.isWaiting, !source.isFinished
        else { return }
        let end = batchDeadline(with: source.owner, for: id, context)
        streams[id]?.wait(for: index, since: context.now.instant, until: end)
        let allowance = max(source.allowance, context.budget.spareGrepAllowance)
        streams[id]?.sources[index].allowance = allowance
        countMemory(of: id, &context)
        let message = GrepNextMessage(batch: source.batchesReceived, allowance: allowance)
        if !context.send(message, source.search, to: source.owner) {
            context.events.append(.searchSendFailed(source.search))
        }
    }

    /// Cancels the searches on their replicas.
    mutating func cancelSearches(
        _ sources: [CoordinatedGrep.ReplicaSearch], _ context: inout NodeContext
    ) {
        for source in sources {
            streamIDBySearch[source.search] = nil
            context.spans.call(CallID(.grep, source.search), to: source.owner)?.end()
            _ = context.send(GrepCancelMessage(), source.search, to: source.owner)
        }
    }
}
