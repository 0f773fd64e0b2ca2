import GrepvineDistCore
import GrepvineScan

/// Assignment of partitions to replicas. Each partition is searched exactly once on a live, in-sync
/// owner, and moves to another owner if that one fails (G2).
extension Greps {
    /// Assigns the partitions to live owners and opens a search on each.
    mutating func search(
        _ partitions: PartitionSet, after: Key?, tried: GrepTrials = GrepTrials(),
        because reason: GrepSummary.Reason = .unreachable, for id: UInt64,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        let (parts, missing) = spread(partitions, excluding: tried.all, context, replica)
        if tried.behind.isEmpty {
            streams[id]?.miss(missing, reason)
        } else if !missing.isEmpty {
            rest(missing, after: after, tried: tried, for: id, &context, replica)
        }
        open(parts, after: after, tried: tried, for: id, &context)
    }

    /// Picks a live owner for each partition, preferring responsive ones. Also returns the
    /// partitions for which no owner is left.
    func spread(
        _ partitions: PartitionSet, excluding: [NodeID], _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> (parts: [NodeID: PartitionSet], missing: PartitionSet) {
        var parts: [NodeID: PartitionSet] = [:]
        var missing = PartitionSet()
        for partition in partitions.elements {
            let owners = (context.topology?.owners(of: partition) ?? []).filter { owner in
                !excluding.contains(owner)
                    && (owner == context.id
                        ? replica.state(of: partition, context).countsForQuorum
                        : context.isReachable(owner))
            }
            if let owner = owners.first(where: { answersPromptly($0, context) }) ?? owners.first {
                parts[owner, default: PartitionSet()].insert(partition)
            } else {
                missing.insert(partition)
            }
        }
        return (parts, missing)
    }

    private func answersPromptly(_ owner: NodeID, _ context: borrowing NodeContext) -> Bool {
        context.peers[owner]?.route.isOpen != true
            && !hedging.isSlow(owner, now: context.now.instant)
    }

    /// Opens a search on each assigned owner. If `hedgeOf` is given, they are hedges of that
    /// search.
    mutating func open(
        _ parts: [NodeID: PartitionSet], after: Key?, tried: GrepTrials, rival: UInt64? = nil,
        for id: UInt64, _ context: inout NodeContext
    ) {
        for (owner, partitions) in parts.sorted(by: { $0.key < $1.key }) {
            let search = context.nextID()
            guard let stream = streams[id] else { return }
            let end = patience(with: owner, for: id, context)
            streams[id]?.add(
                GrepStream.Source(
                    owner: owner, tried: tried, partitions: partitions, search: search,
                    last: after, asked: context.now.instant,
                    deadline: end, rival: rival))
            streamOfSearch[search] = id
            hedging.budget.earn()
            var message = GrepOpenMessage(
                partitions: partitions, after: after, position: stream.start,
                query: stream.query(about: partitions))
            message.takesGaps = tried.takesGaps && context.knowsGaps(owner)
            send(message, as: search, to: owner, until: stream.deadline, &context)
        }
    }

    /// The deadline for an owner's next batch. The local search may take until the grep's deadline,
    /// because this node can be busy but not dead; hedging covers a slow local search.
    private func patience(
        with owner: NodeID, for id: UInt64, _ context: borrowing NodeContext
    ) -> Instant {
        let end = context.now.instant + context.timeouts.operation
        return owner == context.id ? max(end, streams[id]?.deadline ?? end) : end
    }

    private mutating func send(
        _ message: GrepOpenMessage, as search: UInt64, to owner: NodeID, until deadline: Instant,
        _ context: inout NodeContext
    ) {
        if !context.send(message, search, to: owner, deadline: deadline) {
            context.events.append(.searchLost(search))
        }
    }

    /// Handles a batch from a replica, ignoring duplicates and batches of ended searches.
    mutating func onGrepBatch(
        _ batch: GrepBatchMessage, of search: UInt64, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard let id = streamOfSearch[search],
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index], source.isWaiting
        else { return }
        guard batch.state.isRefusal || batch.number == source.received else { return }
        hedging.answered(source.owner)
        if let reason = batch.state.isRefusal ? batch.state.reason : nil {
            return fail(search: search, because: reason, &context, replica)
        }
        streams[id]?.receive(batch, from: index, now: context.now.instant)
        settle(id, index, batch, &context)
        if source.rival == nil { move(batch.refusals, of: source, for: id, &context, replica) }
        pump(id, &context)
    }

    /// Reassigns the partitions that a replica skipped to other owners.
    private mutating func move(
        _ refusals: GrepRefusals, of source: GrepStream.Source, for id: UInt64,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        if !refusals.foreign.isEmpty {
            search(
                refusals.foreign, after: source.last, tried: source.tried.failed([source.owner]),
                for: id, &context, replica)
        }
        guard !refusals.behind.isEmpty else { return }
        let topology = context.topology
        streams[id]?.learn(lacking: refusals.lacking, at: source.owner) {
            topology?.owners(of: Partition(of: $0)) ?? []
        }
        search(
            refusals.behind, after: source.last, tried: source.tried.behind(source.owner), for: id,
            &context, replica)
    }

    /// Handles a failed search by resuming it on other owners after the last key that it delivered
    /// (G2).
    mutating func fail(
        search: UInt64, because reason: GrepSummary.Reason = .unreachable,
        _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        guard let id = streamOfSearch.removeValue(forKey: search),
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index], !source.isOver
        else { return }
        if let slow = source.rival {
            drop(streams[id]?.dropRivals(of: slow) ?? [], &context)
            return
        }
        context.metrics.grep.replans += 1
        streams[id]?.end(index)
        if streams[id]?.promoteRivals(of: search) != true {
            self.search(
                source.partitions, after: source.last, tried: source.tried.failed([source.owner]),
                because: reason, for: id, &context, replica)
        }
        pump(id, &context)
    }

    mutating func failSearches(
        at owner: NodeID, _ context: inout NodeContext, _ replica: borrowing LocalReplica
    ) {
        for id in streams.keys.sorted() {
            for source in streams[id]?.sources ?? [] where source.owner == owner {
                fail(search: source.search, &context, replica)
            }
        }
        for (id, search) in own.sorted(by: { $0.key < $1.key }) where search.peer == owner {
            closeSearch(id, &context)
        }
    }

    mutating func askForMore(_ id: UInt64, _ index: Int, _ context: inout NodeContext) {
        guard let source = streams[id]?.sources[index], !source.isWaiting, !source.isOver
        else { return }
        let end = patience(with: source.owner, for: id, context)
        streams[id]?.wait(for: index, since: context.now.instant, until: end)
        if !context.send(GrepNextMessage(batch: source.received), source.search, to: source.owner) {
            context.events.append(.searchLost(source.search))
        }
    }

    /// Cancels the searches on their replicas.
    mutating func drop(_ sources: [GrepStream.Source], _ context: inout NodeContext) {
        for source in sources {
            streamOfSearch[source.search] = nil
            _ = context.send(GrepCancelMessage(), source.search, to: source.owner)
        }
    }
}
