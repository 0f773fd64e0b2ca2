import GrepvineDistCore
import GrepvineScan
import GrepvineStorage
import GrepvineTransport

/// Searching this node's own replicas, for itself and for coordinators elsewhere. The scan runs on
/// the search thread, never here.
extension Greps {
    /// Searches those of the partitions that this node owns, has in sync and is not behind in;
    /// names the others. What was looked up for that is in the snapshot.
    mutating func onGrepOpen(
        _ message: GrepOpenMessage, _ request: UInt64, from peer: NodeID, budget: Duration,
        _ ground: inout Ground
    ) {
        guard ownSearch(of: peer, request: request) == nil else { return }
        guard own.count < ground.limits.searches else {
            ground.metrics.overloaded += 1
            ground.metrics.grep.searchesRefused += 1
            return deliver(GrepBatchMessage(.overloaded), of: request, to: peer, &ground)
        }
        let refusals = refusals(of: message, ground)
        var partitions = message.partitions
        partitions.subtract(refusals.partitions)
        // Searches are equal whatever was seen: each sees all that it was admitted for.
        var query = message.query
        query.atLeast = []
        let id = ground.nextID()
        own[id] = Greps.OwnSearch(
            peer: peer, request: request, refusals: refusals, lastUse: ground.now.instant)
        ground.deadlines.add(.search(id), due: ground.now.instant + ground.timeouts.idleStream)
        ground.metrics.grep.searches += 1
        ground.effects.append(
            .search(
                SearchTask(
                    id: id, query: query, partitions: partitions, after: message.after,
                    position: message.position, time: ground.now.wall,
                    snapshot: ground.store.snapshot(),
                    budget: budget, mostBytes: mostBytes(for: query, ground),
                    batchDocuments: ground.limits.searchBatch)))
    }

    func refusals(of message: GrepOpenMessage, _ ground: borrowing Ground) -> GrepRefusals {
        var refusals = GrepRefusals()
        for partition in message.partitions.elements
        where !ground.isOwner(of: partition) || !ground.isInSync(partition) {
            refusals.foreign.insert(partition)
        }
        guard ground.configuration.plantedBug != .blindSearches else { return refusals }
        if !message.takesGaps, ground.missed.count > 0 {
            for partition in message.partitions.elements
            where ground.missed.contains(partition) && !refusals.foreign.contains(partition) {
                refusals.behind.insert(partition)
            }
        }
        for seen in message.query.atLeast {
            let partition = Partition(of: seen.key)
            guard message.partitions.contains(partition), !refusals.foreign.contains(partition)
            else { continue }
            let found = seen.key.bytes.withUnsafeBytes { ground.answer($0, partition) }
            guard found.version < seen.version else { continue }
            // What all owners agreed on up to here and is not there any more was deleted (T4).
            let isPurged = seen.version.clock <= ground.fenceTable[partition].stable
            if !found.isRecord, isPurged { continue }
            refusals.behind.insert(partition)
            if !found.isRecord { refusals.lacking.append(seen.key) }
        }
        return refusals
    }

    /// What the query allows, and what this node does.
    private func mostBytes(for query: GrepQuery, _ ground: borrowing Ground) -> Int? {
        guard let own = ground.limits.searchBytes else { return query.maxBytes }
        return min(query.maxBytes ?? own, own)
    }

    /// Batches are numbered, so that a repeated or overtaken request changes nothing.
    mutating func onGrepNext(
        _ request: UInt64, batch: UInt64, from peer: NodeID, _ ground: inout Ground
    ) {
        guard let id = ownSearch(of: peer, request: request) else {
            return deliver(GrepBatchMessage(.unknown), of: request, to: peer, &ground)
        }
        guard own[id]?.isOwed == false, own[id]?.delivered == batch else { return }
        own[id]?.isOwed = true
        own[id]?.lastUse = ground.now.instant
        if let report = own[id]?.ready.take() {
            if !report.state.isLast { ground.effects.append(.searchNext(id)) }
            deliver(report, &ground)
        } else {
            ground.effects.append(.searchNext(id))
        }
    }

    mutating func onGrepCancel(_ request: UInt64, from peer: NodeID, _ ground: inout Ground) {
        guard let id = ownSearch(of: peer, request: request) else { return }
        closeSearch(id, &ground)
    }

    mutating func closeSearch(_ id: UInt64, _ ground: inout Ground) {
        guard own.removeValue(forKey: id) != nil else { return }
        ground.effects.append(.searchCancel(id))
    }

    /// What the search thread found goes to the coordinator that asked, or waits until it asks.
    mutating func onSearched(_ report: SearchReport, _ ground: inout Ground) {
        count(report, &ground)
        if let damaged = report.damaged { ground.salvage(damaged) }
        guard !report.isCancelled, let search = own[report.id] else { return }
        guard search.isOwed else {
            own[report.id]?.ready = report
            return
        }
        deliver(report, &ground)
    }

    private mutating func deliver(_ report: SearchReport, _ ground: inout Ground) {
        guard let search = own[report.id] else { return }
        var report = report
        // A long hit is the last of its batch.
        let isCut = report.hits.last?.isTooLong ?? false
        if isCut { report.hits[report.hits.count - 1].shorten() }
        own[report.id]?.isOwed = false
        own[report.id]?.delivered += 1
        own[report.id]?.refusals = GrepRefusals()
        if report.state.isLast { own[report.id] = nil }
        var batch = GrepBatchMessage(
            number: search.delivered, report.state, refusals: search.refusals, work: report.work,
            hits: report.hits)
        batch.isCut = isCut
        deliver(batch, of: search.request, to: search.peer, &ground)
    }

    /// What was done for nobody any more was done as well.
    private mutating func count(_ report: SearchReport, _ ground: inout Ground) {
        guard report.state.isLast || report.isCancelled else { return }
        if report.isCancelled { ground.metrics.grep.searchesCancelled += 1 }
        if report.state == .bytes { ground.metrics.grep.searchesOutOfBytes += 1 }
        guard !report.isShared else {
            ground.metrics.grep.searchesShared += 1
            return
        }
        ground.metrics.grep.searchedDocuments += report.work.documents
        ground.metrics.grep.searchedBytes += report.work.scannedBytes
        ground.metrics.grep.skippedBytes += report.work.skippedBytes
    }

    private mutating func deliver(
        _ batch: GrepBatchMessage, of request: UInt64, to peer: NodeID, _ ground: inout Ground
    ) {
        _ = ground.send(batch, request, to: peer)
    }

    /// A coordinator that has not asked for more for so long is gone.
    mutating func searchDue(_ id: UInt64, _ ground: inout Ground) {
        guard let search = own[id] else { return }
        let end = search.lastUse + ground.timeouts.idleStream
        if end <= ground.now.instant {
            closeSearch(id, &ground)
        } else {
            ground.deadlines.add(.search(id), due: end)
        }
    }
}

extension DocumentHit {
    /// No frame takes its lines with what is told of each.
    fileprivate var isTooLong: Bool {
        let room = FrameHeader.longestFrame - (1 << 20)
        // Most are far from it, and need not be looked at number by number.
        return size + 8 * matches > room && LineBlock.size(of: lines) > room
    }

    /// Leaves the first lines, as many as a frame takes.
    fileprivate mutating func shorten() {
        while isTooLong {
            if matchingLines > 1 {
                _ = keepFirst(matchingLines / 2, after: 0)
            } else {
                // One line with a match nearly everywhere.
                for index in lines.indices {
                    lines[index].matches.removeLast(lines[index].matches.count / 2)
                }
                matches = lines.reduce(0) { $0 + $1.matches.count }
            }
        }
    }
}
