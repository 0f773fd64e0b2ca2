import GrepvineDistCore
import GrepvineScan

/// The parts of a grep that owners do: every partition exactly once at a live owner in sync, and at
/// another one when that owner fails (G2).
extension Greps {
    /// Spreads partitions over live owners and opens a search at each.
    mutating func search(
        _ partitions: PartitionSet, after: Key?, tried: GrepTrials = GrepTrials(),
        because reason: GrepSummary.Reason = .unreachable, for id: UInt64, _ ground: inout Ground
    ) {
        let (parts, missing) = spread(partitions, excluding: tried.all, ground)
        if tried.behind.isEmpty {
            streams[id]?.miss(missing, reason)
        } else if !missing.isEmpty {
            rest(missing, after: after, tried: tried, for: id, &ground)
        }
        open(parts, after: after, tried: tried, for: id, &ground)
    }

    /// Which live owner in sync searches which of the partitions, and those that have none.
    func spread(
        _ partitions: PartitionSet, excluding: [NodeID], _ ground: borrowing Ground
    ) -> (parts: [NodeID: PartitionSet], missing: PartitionSet) {
        var parts: [NodeID: PartitionSet] = [:]
        var missing = PartitionSet()
        for partition in partitions.elements {
            let owners = (ground.topology?.owners(of: partition) ?? []).filter { owner in
                !excluding.contains(owner)
                    && (owner == ground.id ? ground.isInSync(partition) : ground.isReachable(owner))
            }
            if let owner = owners.first(where: { answersPromptly($0, ground) }) ?? owners.first {
                parts[owner, default: PartitionSet()].insert(partition)
            } else {
                missing.insert(partition)
            }
        }
        return (parts, missing)
    }

    private func answersPromptly(_ owner: NodeID, _ ground: borrowing Ground) -> Bool {
        ground.peers[owner]?.route.isOpen != true && !hedging.isSlow(owner, now: ground.now.instant)
    }

    /// Opens a search at each owner; as a rival of another search when there is one.
    mutating func open(
        _ parts: [NodeID: PartitionSet], after: Key?, tried: GrepTrials, rival: UInt64? = nil,
        for id: UInt64, _ ground: inout Ground
    ) {
        for (owner, partitions) in parts.sorted(by: { $0.key < $1.key }) {
            let search = ground.nextID()
            guard let stream = streams[id] else { return }
            let end = patience(with: owner, for: id, ground)
            streams[id]?.add(
                GrepStream.Source(
                    owner: owner, tried: tried, partitions: partitions, search: search,
                    last: after, asked: ground.now.instant,
                    deadline: end, rival: rival))
            streamOfSearch[search] = id
            hedging.budget.earn()
            var message = GrepOpenMessage(
                partitions: partitions, after: after, position: stream.start,
                query: stream.query(about: partitions))
            message.takesGaps = tried.takesGaps && ground.knowsGaps(owner)
            send(message, as: search, to: owner, until: stream.deadline, &ground)
        }
    }

    /// How long an owner may say nothing. This node itself is not dead but busy, and takes as long
    /// as it takes; others get ahead of it by hedging.
    private func patience(
        with owner: NodeID, for id: UInt64, _ ground: borrowing Ground
    ) -> Instant {
        let end = ground.now.instant + ground.timeouts.operation
        return owner == ground.id ? max(end, streams[id]?.deadline ?? end) : end
    }

    private mutating func send(
        _ message: GrepOpenMessage, as search: UInt64, to owner: NodeID, until deadline: Instant,
        _ ground: inout Ground
    ) {
        if !ground.send(message, search, to: owner, deadline: deadline) {
            ground.events.append(.searchLost(search))
        }
    }

    /// A batch of an owner.
    mutating func onGrepBatch(
        _ batch: GrepBatchMessage, of search: UInt64, _ ground: inout Ground
    ) {
        guard let id = streamOfSearch[search],
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index], source.isWaiting
        else { return }
        guard batch.state.isRefusal || batch.number == source.received else { return }
        hedging.answered(source.owner)
        if let reason = batch.state.isRefusal ? batch.state.reason : nil {
            return fail(search: search, because: reason, &ground)
        }
        streams[id]?.receive(batch, from: index, now: ground.now.instant)
        settle(id, index, batch, &ground)
        if source.rival == nil { move(batch.refusals, of: source, for: id, &ground) }
        pump(id, &ground)
    }

    /// What an owner refused goes to others.
    private mutating func move(
        _ refusals: GrepRefusals, of source: GrepStream.Source, for id: UInt64,
        _ ground: inout Ground
    ) {
        if !refusals.foreign.isEmpty {
            search(
                refusals.foreign, after: source.last, tried: source.tried.failed([source.owner]),
                for: id, &ground)
        }
        guard !refusals.behind.isEmpty else { return }
        let topology = ground.topology
        streams[id]?.learn(lacking: refusals.lacking, at: source.owner) {
            topology?.owners(of: Partition(of: $0)) ?? []
        }
        search(
            refusals.behind, after: source.last, tried: source.tried.behind(source.owner), for: id,
            &ground)
    }

    /// An owner will not finish its part: only what it has not delivered moves to others (G2).
    mutating func fail(
        search: UInt64, because reason: GrepSummary.Reason = .unreachable, _ ground: inout Ground
    ) {
        guard let id = streamOfSearch.removeValue(forKey: search),
            let index = streams[id]?.source(of: search),
            let source = streams[id]?.sources[index], !source.isOver
        else { return }
        if let slow = source.rival {
            drop(streams[id]?.dropRivals(of: slow) ?? [], &ground)
            return
        }
        ground.metrics.grep.replans += 1
        streams[id]?.end(index)
        if streams[id]?.promoteRivals(of: search) != true {
            self.search(
                source.partitions, after: source.last, tried: source.tried.failed([source.owner]),
                because: reason, for: id, &ground)
        }
        pump(id, &ground)
    }

    mutating func failSearches(at owner: NodeID, _ ground: inout Ground) {
        for id in streams.keys.sorted() {
            for source in streams[id]?.sources ?? [] where source.owner == owner {
                fail(search: source.search, &ground)
            }
        }
        for (id, search) in own.sorted(by: { $0.key < $1.key }) where search.peer == owner {
            closeSearch(id, &ground)
        }
    }

    mutating func askForMore(_ id: UInt64, _ index: Int, _ ground: inout Ground) {
        guard let source = streams[id]?.sources[index], !source.isWaiting, !source.isOver
        else { return }
        let end = patience(with: source.owner, for: id, ground)
        streams[id]?.wait(for: index, since: ground.now.instant, until: end)
        if !ground.send(GrepNextMessage(batch: source.received), source.search, to: source.owner) {
            ground.events.append(.searchLost(source.search))
        }
    }

    /// Ends searches at their owners.
    mutating func drop(_ sources: [GrepStream.Source], _ ground: inout Ground) {
        for source in sources {
            streamOfSearch[source.search] = nil
            _ = ground.send(GrepCancelMessage(), source.search, to: source.owner)
        }
    }
}
